"""A simulated operator who raises and lowers the cluster version while faults are injected.

Every few seconds the operator sends `downgrade enable` or `downgrade cancel` to some member, or
changes the `--etcd-version` that a member gets at its next start. When the faults stop, the
operator removes the flag everywhere. Any open downgrade must then complete, and all members must
have the same cluster version and the matching storage version.
"""

from dataclasses import replace
from random import Random

from petcd.core.cluster.versions import OLDEST, load_storage_version
from petcd.wire.maintenance import DowngradeAction, DowngradeRequest
from sim.cluster import Slot
from sim.state import SimulationState

PAUSE_S = 3.0
FLAG_VALUES = ("3.5", "3.5", "3.6", "3.7")
_DOWNGRADE = b"/etcdserverpb.Maintenance/Downgrade"


class VersionOperator:
    """Changes versions at random. `seen` collects the cluster versions that members have had."""

    def __init__(self, sim: SimulationState, random: Random) -> None:
        self.seen: set[str | None] = set()
        self.accepted = 0  # the number of successful Downgrade requests
        self._sim = sim
        self._random = random
        self._is_stopped = False
        self._set_flag(sim.slots[0], "3.7")
        self._pause()

    def _pause(self) -> None:
        self._sim.clients_process.call_later(self._random.uniform(0, 2 * PAUSE_S), self._act)

    def _act(self) -> None:
        if self._is_stopped:
            return
        self._pause()
        slot = self._random.choice(self._sim.slots)
        if slot.engine is not None:
            self.seen.add(slot.engine.member.membership.version)
        if self._random.random() < 0.4:
            self._set_flag(slot, self._random.choice(FLAG_VALUES))
        elif connection := self._sim.connect_to(slot, self._random):
            is_cancel = self._random.random() < 0.25
            request = DowngradeRequest(
                action=DowngradeAction.CANCEL if is_cancel else DowngradeAction.ENABLE,
                version=self._random.choice(("3.5", "3.6")),
            )
            connection.call(_DOWNGRADE, request.encode(), self._count, lambda code, text: None)

    def _count(self, response: bytes) -> None:
        self.accepted += 1

    def _set_flag(self, slot: Slot, version: str) -> None:
        slot.config = replace(slot.config, etcd_version=version)

    def stop(self) -> None:
        """Remove `--etcd-version` from all members, and kill the members that run with the flag.

        The caller starts the killed members again.
        """
        self._is_stopped = True
        for slot in self._sim.slots:
            self._set_flag(slot, "3.5")
            if slot.run is not None and slot.run.config.etcd_version != "3.5":
                slot.end(power_lost=False)

    def is_settled(self) -> bool:
        """Whether no downgrade is open, and all members have the same, consistent versions."""
        versions = set()
        for slot in self._sim.slots:
            if slot.engine is None:
                return False
            membership = slot.engine.member.membership
            expected = membership.storage_version if membership.etcd_version > OLDEST else ""
            stored = load_storage_version(slot.engine.opened.backend)
            if membership.downgrade.enabled or stored != expected:
                return False
            versions.add(membership.version)
        return len(versions) == 1
