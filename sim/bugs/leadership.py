"""Seeded bugs in automatic leadership transfers."""

from __future__ import annotations

from collections.abc import Sequence

from petcd.server.autopilot import leader_choice
from petcd.server.autopilot.disk_health import DiskHealth
from petcd.server.autopilot.leader_choice import Voter
from sim.bugs.definition import SHORT_RUN, SeededBug
from sim.bugs.patching import Patch


def _priority_overrides_health() -> list[Patch]:
    def obstacle_to_priority(voter: Voter, everyone: Sequence[Voter], quorum: int) -> str:
        return leader_choice._obstacle(voter, everyone, quorum)

    return [Patch(leader_choice, "_obstacle_to_priority", obstacle_to_priority)]


def _slow_leader_stays() -> list[Patch]:
    def is_degraded(self: DiskHealth, now_s: float) -> bool:
        return False

    return [Patch(DiskHealth, "is_degraded", is_degraded)]


_UNSETTLED = ("leadership does not settle",)
_OPTIONS = {
    **SHORT_RUN,
    "features": "priorities",
    "kinds": "leadership-transfer",
    "duration_s": 5.0,
}

SEEDED_BUGS = (
    SeededBug(
        "priority overrides a slow disk",
        "Raft dissertation section 3.10, the choice of a more suitable leader",
        "Leadership returns to the preferred member although its disk is still slow.",
        _UNSETTLED,
        _priority_overrides_health,
        options=_OPTIONS,
    ),
    SeededBug(
        "slow leader stays",
        "etcd, which has no automatic leadership transfer",
        "A leader with a slow disk keeps the leadership as long as it sends heartbeats.",
        _UNSETTLED,
        _slow_leader_stays,
        options=_OPTIONS,
    ),
)
