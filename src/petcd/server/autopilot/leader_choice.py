"""Decides whether the leader should transfer its leadership, and to which voter.

1. A leader with a full disk chooses a voter that has room. It may be unable to send a snapshot, and
   its successor may reach a quorum with room that it does not reach itself.
2. A leader with a degraded disk chooses a voter whose disk is several times faster.
3. Any other leader chooses a healthy voter with a higher priority, unless an operator has moved the
   leadership recently.

Leadership cannot oscillate between the rules: no rule chooses a full disk, rule 3 only raises the
leader's priority, it demands a faster disk than rule 2 tolerates, and it skips a member that rule 2
has recently replaced.

This module is deterministic and does no I/O. `leadership` collects the reports and starts the
transfer.
"""

from collections.abc import Sequence
from typing import NamedTuple

from petcd.server.autopilot.disk_health import SLOW_S
from petcd.wire.member_report import LeadershipReport

FULL_DISK = "leave-full-disk"
SLOW_DISK = "leave-slow-disk"
PRIORITY = "prefer-priority"

# A degraded leader needs a successor whose syncs are this many times faster.
FASTER = 4
# For a transfer by priority, a voter's syncs must take less than `HEALTHY_US`, or at most `SLOWER`
# times as long as the syncs of the fastest voter.
HEALTHY_US = SLOW_S * 1e6 / 2
SLOWER = 2

HELD = "the member is in a hold-down period"
MOVED = "an operator moved the leadership recently"
UNAVAILABLE = "the member is shutting down, or has a CORRUPT alarm or a full disk"
BEHIND = "the member has not caught up"
DISCONNECTED = "the member is not connected to enough voters"
UNMEASURED = "the member has not measured its disk yet"
SLOW = "the member's disk is slow"
NONE_FASTER = "the leader's disk is slow, but no available voter has a much faster disk"


class Voter(NamedTuple):
    """A voter and its current report. `is_caught_up` is the leader's judgment."""

    id: int
    report: LeadershipReport
    is_caught_up: bool = True


class Choice(NamedTuple):
    """The result of `choose`.

    Attributes:
        action: `FULL_DISK`, `SLOW_DISK` or `PRIORITY`, or "" if the leader should stay.
        voter: The next leader. If the leader should stay, the voter that `reason` is about, if any.
        reason: Why the leader should change or stay. Empty if no other leader would be better.
    """

    action: str = ""
    voter: Voter | None = None
    reason: str = ""

    @property
    def needs_disk_samples(self) -> bool:
        """Whether this choice of a preferred voter depends on the speed of the disks."""
        return self.action == PRIORITY or self.reason in (UNMEASURED, SLOW)


def choose(
    leader: Voter, followers: Sequence[Voter], quorum: int, is_degraded: bool, *, is_full: bool
) -> Choice:
    """Choose the next leader among `followers`, the voters that have reported recently.

    `is_degraded` is whether the leader's disk has been slow for a while, and `is_full` whether it
    has no room.
    """
    ranked = sorted(followers, key=lambda voter: (-voter.report.priority, voter.id))
    everyone = [leader, *ranked]
    if is_full:
        for voter in ranked:
            if not _obstacle(voter, everyone, quorum):
                return Choice(FULL_DISK, voter, "the leader's disk is full")
    if is_degraded:
        for voter in ranked:
            if not _obstacle(voter, everyone, quorum) and _is_much_faster(voter, leader):
                return Choice(SLOW_DISK, voter, "the leader's disk is much slower")
    stay = Choice(reason=NONE_FASTER if is_degraded else "")
    for voter in ranked:
        if voter.report.priority <= leader.report.priority:
            break
        obstacle = _obstacle_to_priority(voter, everyone, quorum)
        if not obstacle:
            return Choice(PRIORITY, voter, "the transferee has a higher priority")
        if stay.voter is None or obstacle in (UNMEASURED, SLOW):
            stay = Choice("", voter, obstacle)
    return stay


def _is_much_faster(voter: Voter, leader: Voter) -> bool:
    sync_us, leader_us = voter.report.sync_us, leader.report.sync_us
    return sync_us is not None and leader_us is not None and sync_us * FASTER <= leader_us


def _obstacle(voter: Voter, everyone: Sequence[Voter], quorum: int) -> str:
    """Return why `voter` must not become the leader for any reason, or ""."""
    if any(voter.id in other.report.unfit for other in everyone):
        return HELD
    if voter.report.is_unavailable:
        return UNAVAILABLE
    if not voter.is_caught_up:
        return BEHIND
    return DISCONNECTED if len(voter.report.connected) < quorum else ""


def _obstacle_to_priority(voter: Voter, everyone: Sequence[Voter], quorum: int) -> str:
    """Return why `voter` must not replace a working leader (the first of `everyone`), or ""."""
    if _is_moved(everyone):
        return MOVED
    if any(voter.id in other.report.unstable for other in everyone):
        return HELD
    if obstacle := _obstacle(voter, everyone, quorum):
        return obstacle
    if any(other.id not in voter.report.connected for other in everyone):
        return DISCONNECTED
    sync_us = voter.report.sync_us
    if sync_us is None:
        return UNMEASURED
    if sync_us < HEALTHY_US:
        return ""
    known_us = [other.report.sync_us for other in everyone if other.report.sync_us is not None]
    is_typical = len(known_us) == len(everyone) and sync_us <= SLOWER * min(known_us)
    return "" if is_typical else SLOW


def _is_moved(everyone: Sequence[Voter]) -> bool:
    """Whether a MoveLeader request overrides the priorities.

    A leader with priority 0 keeps the leadership only if the operator chose this leader.
    """
    leader = everyone[0]
    targets = {voter.report.moved_to for voter in everyone} - {0}
    return bool(targets) if leader.report.priority else leader.id in targets
