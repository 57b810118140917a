"""Checks that a cluster with an initial root password is never open, despite faults as it forms.

Each start of a member has its own password, or none. As soon as a member serves clients, an
operator changes the root password or disables authentication, and no member may undo that change.
"""

from dataclasses import replace

from petcd.client import methods
from petcd.core.auth.store import ROOT
from petcd.core.cluster import MemberInfo
from petcd.core.member.initial_auth import initial_cluster_id, is_root_locked, unlock_request
from petcd.core.member.user_requests import AUTH_DISABLE
from petcd.server.config.bcrypt_hashes import matches
from petcd.server.config.settings import default_config
from petcd.server.engine import Engine
from petcd.wire.fast.hot import internal_request
from petcd.wire.kv import PutRequest
from sim.bounds import with_bounds
from sim.check.invariants import InvariantViolation
from sim.cluster import Slot
from sim.loop import Process
from sim.options import Options
from sim.outcome import Outcome
from sim.static_cluster import StaticCluster

STEP_S = 0.04
FAULTS_S, CONVERGENCE_S = 3.0, 60.0
# The auth revision after the bootstrap entries and the entry that sets the password.
UNLOCKED_REVISION = 5
OPERATOR_HASH = b"set by the operator"
_DEFAULTS = default_config("/", heartbeat_ms=50, election_ms=250)


class Formation(StaticCluster):
    """The run of one seed."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self._is_healed = False
        self._disables = self.random.random() < 0.3
        names = [f"m{number}" for number in range(self.random.choice((1, self.size, self.size)))]
        members = tuple(MemberInfo(i, (f"http://{n}:2380",), n) for i, n in enumerate(names, 1))
        cluster_id = initial_cluster_id(members, with_auth=True)
        for member in members:
            config = replace(
                _DEFAULTS,
                name=member.name,
                initial_advertise_peer_urls=member.peer_urls,
            )
            self.create(config, member, cluster_id, members)
        self._first_hash = b""

    def run(self) -> None:
        """Run the scenario. Raises InvariantViolation, also if the cluster does not form."""
        while self.schedule.now_s < FAULTS_S:
            self._inject()
            self._step()
        self._is_healed = True
        self.partition(set())
        while not all(map(_has_operator_change, self.slots)):
            if self.schedule.now_s > CONVERGENCE_S:
                raise InvariantViolation("no convergence", "a member does not serve clients")
            self._step()
        if not any(matches(slot.info.name, self._first_hash) for slot in self.slots):
            raise InvariantViolation("root cannot log in", "no member's password was set")

    def _inject(self) -> None:
        slot, draw = self.random.choice(self.slots), self.random.random()
        if draw < 0.06 and slot.run is not None:
            self.counts["kills"] += 1
            slot.end(power_lost=self.random.random() < 0.5)
        elif draw > 0.92:
            self.counts["partitions"] += not self.isolated
            self.partition(set() if self.isolated else {slot.info.name})

    def _step(self) -> None:
        for slot in self.slots:
            if slot.run is None:
                self._start(slot)
            elif slot.run.ready and slot.engine and not _has_operator_change(slot):
                self.call(slot.run, methods.PUT, PutRequest(key=b"k").encode(), self._responded)
                slot.run.process.call_soon(self._operate, slot.engine)
        self.schedule.run(self.schedule.now_s + STEP_S)

    def _start(self, slot: Slot) -> None:
        has_password = self._is_healed or self.random.random() < 0.8
        password = slot.info.name if has_password else ""
        slot.config = replace(slot.config, initial_root_password=password, require_auth=True)
        if not self._is_healed and self.random.random() < 0.7:
            slot.disk.crash_in = self.random.randint(1, 20)
        slot.start()

    def _operate(self, engine: Engine) -> None:
        users, request_id = engine.member.applier.users, engine.runtime.next_request_id()
        if self._disables:
            data = internal_request(request_id, AUTH_DISABLE, b"", *users.as_root())
        else:
            data = unlock_request(request_id, users, OPERATOR_HASH)
        engine.runtime.propose(request_id, data, lambda context, outcome: None, None)

    def _responded(self, outcome: object) -> None:
        if not isinstance(outcome, bytes):
            self.counts["rejected anonymous writes"] += 1
        elif not self._disables:
            raise InvariantViolation("a member is open", "an anonymous write succeeded")

    def _ran(self, process: Process) -> None:
        super()._ran(process)
        slot = self.slots[process.number - 1]
        if slot.run is None or slot.engine is None:
            return
        users, name = slot.engine.member.applier.users, slot.info.name
        root_hash = users.password_hash(ROOT) or b""
        if users.revision > UNLOCKED_REVISION:
            expected = (False, self._first_hash) if self._disables else (True, OPERATOR_HASH)
            if (users.enabled, root_hash) != expected:
                raise InvariantViolation("an existing cluster was changed", name)
        elif slot.run.ready and not users.enabled:
            raise InvariantViolation("a member is open", name)
        elif slot.run.ready and is_root_locked(users):
            raise InvariantViolation("root cannot log in", name)
        elif users.revision == UNLOCKED_REVISION:
            self._first_hash = root_hash

    def _killed(self, process: Process) -> None:
        slot = self.slots[process.number - 1]
        if not slot.config.initial_root_password and "root has no password" in str(slot.deaths):
            self.counts["leaders without a password"] += 1
            slot.deaths.clear()
        else:
            self.counts["crashes in a disk call"] += 1
        super()._killed(process)


def _has_operator_change(slot: Slot) -> bool:
    engine = slot.engine if slot.run is not None and slot.run.ready else None
    return engine is not None and engine.member.applier.users.revision > UNLOCKED_REVISION


@with_bounds()
def run_seed(options: Options, history_path: str = "") -> Outcome:
    """Form one cluster under faults."""
    formation = Formation(options.seed)
    formation.run()
    return Outcome(options, counts=formation.counts)
