"""One simulation run from one seed: a cluster, its clients, its faults and the final checks.

    safety     clients run while faults are injected; requests may fail, but guarantees must hold
    liveness   all faults heal; within a time limit, all members converge and writes succeed
    verdict    the checkers examine the history of the whole run

All randomness comes from the seed, so every failure is reproducible. This module prints nothing;
`sim.__main__` prints the results.
"""

from collections.abc import Callable
from random import Random

from petcd.core.member import Member
from petcd.core.mvcc.authors import author_of
from petcd.storage.errors import BackendCorrupt
from sim.admin import NUMBER as ADMIN
from sim.admin import Admin
from sim.check import history as h
from sim.check.checkers import CheckResult, check_history
from sim.check.data_size import DataSizes
from sim.check.order import check_order
from sim.check.user_model import ROOT
from sim.check.v2_records import LEASE_BASE
from sim.cluster import Slot, leader_of, running, state_of
from sim.faults import Nemesis
from sim.faults.injector import RESTART_S
from sim.leadership import DegradingDisks
from sim.lease_holders import HOLDERS, TTLS_S, LeaseHolder
from sim.lease_volleys import LeaseVolleys
from sim.loop import Process
from sim.old_credentials import OldCredentialsClient
from sim.options import Options
from sim.quota_operator import QuotaOperator
from sim.state import SimulationState
from sim.user_workload import AuthAdmin, UserClient
from sim.users import CLIENT_USERS, WATCHER_USERS, Users
from sim.v2_watchers import V2WatchClient
from sim.v2_workload import V2Client
from sim.versions import VersionOperator
from sim.watchers import SlowWatchClient, WatchClient
from sim.workload import V2_KEYS, Client

# A generous limit on the time to recover after all faults have healed.
LIVENESS_S = 30.0
# The fault-free periods before and during the throughput measurement.
SETTLE_S = 5.0
MEASURE_S = 5.0
V2_WATCHERS = 2
# The interval between samples of member state. One in HASH_ONE_IN samples includes hashes.
SAMPLE_S = 5.0
HASH_ONE_IN = 4
COMPARED = (
    *(b"alarm", b"auth", b"authRoles", b"authUsers", b"cluster", b"lease", b"members"),
    *(b"members_removed", b"v2"),
)
# A run is invalid if it commits fewer requests per simulated second while no fault is active.
COMMITTED_PER_S_MIN = 20


class Failed(Exception):
    """The run violated the guarantee that the message names."""


class Simulation(SimulationState):
    """A simulated cluster and its clients. Call `run` only once."""

    def __init__(self, options: Options) -> None:
        super().__init__(options)
        self.clients: list[Client] = []
        self.holders: list[LeaseHolder | LeaseVolleys] = []
        self.quota_operator: QuotaOperator | None = None
        self._data_sizes = DataSizes()
        self.auth_admin: AuthAdmin | None = None
        self.old_credentials: OldCredentialsClient | None = None
        self.version_operator: VersionOperator | None = None
        self.degrading_disks: DegradingDisks | None = None
        self.watch_clients: list[WatchClient] = []
        self.v2_watch_clients: list[V2WatchClient] = []
        self.nemesis: Nemesis | None = None
        self.admin: Admin | None = None
        self.healed_per_s = 0.0
        self.check_result: CheckResult | None = None
        self._samples = 0
        self.schedule.killed = self._killed

    def add(self, slot: Slot) -> None:
        """Add the slot of a new member, and subject it to faults."""
        super().add(slot)
        if self.nemesis is not None:
            self.nemesis.prepare(slot)

    def _killed(self, process: Process) -> None:
        slot = self._by_number[process.number]
        slot.ended(process)
        if slot.deaths:
            raise Failed(f"{slot.info.name} exited on its own: {slot.deaths[0]}")
        self.supervise(slot, self.random.uniform(*RESTART_S))

    # -- the run ------------------------------------------------------------------------------

    def run(self) -> None:
        """Run the safety phase, the liveness phase and the checkers. Raises Failed."""
        options = self.options
        if options.faults:
            self.admin = Admin(self, Random(f"admin {options.seed}"))
            self.nemesis = Nemesis(self, Random(f"faults {options.seed}"), self.admin)
            if self.features.has("priorities"):
                self.degrading_disks = DegradingDisks(self, Random(f"disks {options.seed}"))
        self._start()
        self._sample()
        if self.features.conditions is not None:
            self.environment.start(self.features.conditions)
        self.schedule.run(options.duration_s)
        self.environment.stop()
        if self.nemesis is not None:
            self.nemesis.heal()
        try:
            self._settle()
        except Failed as problem:
            # An earlier safety violation is the best explanation for a failure to converge.
            self._check_partial_history(problem)
            raise
        self._check_history()

    def _start(self) -> None:
        """Start the members, clients and watchers."""
        options = self.options
        if self.features.has("versions"):
            self.version_operator = VersionOperator(self, Random(f"versions {options.seed}"))
        for slot in self.slots:
            slot.start()
        pause_s = max(0.0, options.clients / options.operations_per_s - self.beat_s / 2)
        client = V2Client if self.features.has("v2") else Client
        if self.users is not None:
            client = UserClient
            self._name_users(self.users)
        self.clients = [
            client(self, number, pause_s, Random(f"client {number} {options.seed}"))
            for number in range(1, options.clients + 1)
        ]
        self.client_states.extend(self.clients)
        if self.features.has("shared-leases"):
            randoms = [Random(f"holder {number} {options.seed}") for number in range(HOLDERS)]
            self.holders = [LeaseHolder(self, random) for random in randoms]
            self.holders.append(LeaseVolleys(self, Random(f"volleys {options.seed}")))
        if self.features.quota_bytes:
            self.quota_operator = QuotaOperator(
                self, options.clients + 1, Random(f"keeper {options.seed}")
            )
        if self.users is not None:
            random = Random(f"warden {options.seed}")
            self.auth_admin = AuthAdmin(self, options.clients + 2, random, self.users)
            if self.features.has("old-credentials"):
                number, random = options.clients + 3, Random(f"credentials {options.seed}")
                self.old_credentials = OldCredentialsClient(self, number, random, self.users.record)
        if self.features.has("v2"):
            numbers = range(2001, 2001 + V2_WATCHERS)
            self.v2_watch_clients = [V2WatchClient(self, number) for number in numbers]
        watching = SlowWatchClient if self.features.has("slow-watchers") else WatchClient
        self.watch_clients = [
            watching(self, 1000 + number, Random(f"watching {number} {options.seed}"))
            for number in range(1, options.watchers + 1)
        ]

    def _name_users(self, users: Users) -> None:
        """Assign users to the clients, watchers, operator and administrators."""
        clients, watchers = self.options.clients, self.options.watchers
        for number in range(1, clients + 1):
            users.name(number, CLIENT_USERS[number % len(CLIENT_USERS)])
        for number in (ADMIN, clients + 1, clients + 2, clients + 3):
            users.name(number, ROOT)
        for number in range(1001, 1001 + watchers):
            users.name(number, WATCHER_USERS[number % len(WATCHER_USERS)])

    def _settle(self) -> None:
        """Check that the healed cluster serves at full rate and then converges."""
        schedule = self.schedule
        if self.version_operator is not None:
            self.version_operator.stop()
        if self.degrading_disks is not None:
            self.degrading_disks.stop()
        for slot in self.slots:
            if slot.run is None:
                slot.start()
            elif slot.run.process.held_until_s > schedule.now_s:
                slot.run.process.resume()
        self.healed_s = schedule.now_s
        for watching in self.watch_clients:
            watching.begin_liveness_phase()
        self._until(self.healed_s + LIVENESS_S, "no leader after healing", self._has_leader)
        self.healed_s = schedule.now_s  # leases expire only under a leader, which restarts them
        if self.quota_operator is not None:
            self.quota_operator.begin_liveness_phase()
            self._until(
                schedule.now_s + LIVENESS_S, "the NOSPACE alarm is not cleared", self._has_space
            )
        # Wait until all earlier requests have completed or timed out.
        schedule.run(schedule.now_s + SETTLE_S)
        self._check_rate()
        self._until(
            schedule.now_s + LIVENESS_S, "membership changes do not finish", self._is_placed
        )
        if self.version_operator is not None:
            is_settled = self.version_operator.is_settled
            self._until(schedule.now_s + LIVENESS_S, "the versions do not settle", is_settled)
        if self.degrading_disks is not None:
            if failure := self.degrading_disks.settle():
                raise Failed(failure)
            self.healed_s = schedule.now_s  # each leader change until now has extended the leases
        for client in self._all_clients():
            client.stop()
        self._until(schedule.now_s + LIVENESS_S, "members do not agree in time", self._agree)
        schedule.run(schedule.now_s + SETTLE_S)

    def _until(self, limit_s: float, problem: str, done: Callable[[], bool]) -> None:
        schedule = self.schedule
        while not done():
            if schedule.now_s >= limit_s:
                raise Failed(problem)
            schedule.run(schedule.now_s + 0.25)

    def _has_leader(self) -> bool:
        leader = leader_of(self.slots)
        return leader is not None and all(
            engine is not None and engine.member.leader_id == leader.id
            for engine in (slot.engine for slot in self.slots)
        )

    def _check_rate(self) -> None:
        """Fail unless the healed cluster serves its clients.

        A small quota can fill up again during the measurement, so such a run gets more attempts.
        """
        schedule = self.schedule
        for _ in range(1 if self.quota_operator is None else 4):
            answered = self.answered
            schedule.run(schedule.now_s + MEASURE_S)
            self.healed_per_s = (self.answered - answered) / MEASURE_S
            if self.healed_per_s >= min(COMMITTED_PER_S_MIN, self.options.operations_per_s / 4):
                return
        raise Failed(
            f"invalid run: only {self.healed_per_s:.0f} responses per second without faults"
        )

    def _has_space(self) -> bool:
        """Whether the operator has freed space, and no alarm remains."""
        return self.quota_operator is None or self.quota_operator.has_space

    def _is_placed(self) -> bool:
        return self.admin is None or self.admin.is_idle

    def _agree(self) -> bool:
        """Whether all members have applied the same entries, and no v3 lease is left to expire."""
        members = [slot.engine.member for slot in self.slots if slot.engine is not None]
        states = {
            (m.applied_index, m.committed_index, m.store.revision, _leases_left(m)) for m in members
        }
        return (
            len(members) == len(self.slots)
            and len(states) == 1
            and all(state[3] == 0 for state in states)
        )

    # -- the verdict --------------------------------------------------------------------------

    def _sample(self) -> None:
        """Record the members' state every SAMPLE_S."""
        history, now_s = self.history, self.schedule.now_s
        for slot in running(self.slots):
            assert slot.engine is not None
            self._data_sizes.observe(slot.number, slot.disk.store)
            if not slot.engine.replication.wal_writer.is_free:
                continue  # its current term may not be durable yet
            member = slot.engine.member
            if member.is_entry_unfinished:
                continue  # the entry may have completed a revision before its last step
            store = member.store
            history.members.append(
                h.MemberSample(
                    slot.number, slot.runs, now_s, member.term, member.applied_index,
                    store.revision, store.compact_revision,
                )
            )  # fmt: skip
        self._samples += 1
        if self._samples % HASH_ONE_IN == 0:
            self._sample_hashes()
        self.clients_process.call_later(SAMPLE_S, self._sample)

    def _sample_hashes(self) -> None:
        """HashKV of all members at the newest revision that all of them have."""
        stores = [
            (slot.number, slot.engine.member.store)
            for slot in self.slots
            if slot.engine is not None
        ]
        revision = min(store.revision for _, store in stores) if stores else 0
        for number, store in stores:
            if revision <= 1 or store.compacting or revision < store.compact_revision:
                continue
            try:
                found, _ = store.hash_kv(revision)
            except BackendCorrupt:  # The member has noticed, and stops by itself.
                continue
            self.history.hashes.append(
                h.HashSample(
                    number, self.schedule.now_s, revision, found.compact_revision, found.hash
                )
            )

    def _check_partial_history(self, problem: Failed) -> None:
        """Check the history of a run that failed in the liveness phase."""
        self._sample_hashes()
        drift = 0.0 if self.nemesis is None else self.nemesis.drift
        found = check_history(
            self.history,
            first_revision=self.origin.revision,
            drift=drift,
            alarm_record=self.alarm_record,
            lease_ends=self.lease_ends.wanted,
            observers=self.revision_observer.watchers,
            users=None if self.users is None else self.users.record,
        )
        violations = found.violations
        if violations:
            raise Failed(f"{violations[0]}; {problem}") from problem

    def _check_history(self) -> None:
        """Check that the history violates no guarantee, and that all members have equal data."""
        self._sample_hashes()
        stores = [slot.engine.member.store for slot in self.slots if slot.engine is not None]
        drift = 0.0 if self.nemesis is None else self.nemesis.drift
        self.check_result = check_history(
            self.history,
            first_revision=self.origin.revision,
            drift=drift,
            healed_since_s=SETTLE_S if self.nemesis is None else self.healed_s,
            alive={watching.watcher_id for watching in self.watch_clients},
            final_revision=stores[0].revision,
            alarm_record=self.alarm_record,
            v2_resting={watching.resting_id for watching in self.v2_watch_clients},
            search_factor=self.options.search_factor,
            lease_ends=self.lease_ends.wanted,
            observers=self.revision_observer.watchers,
            users=None if self.users is None else self.users.record,
        )
        if self.check_result.violations:
            raise Failed("; ".join(str(each) for each in self.check_result.violations[:3]))
        if not self.features.has("old-leaders"):  # etcd's leaders keep no order.
            check_order(self.history, V2_KEYS)
        self._compare_buckets()
        self._compare_authors()
        for slot in self.slots:
            self._data_sizes.observe(slot.number, slot.disk.store)

    def _compare_buckets(self) -> None:
        """Check that the other replicated buckets are identical on all members."""
        for bucket in COMPARED:
            rows = []
            for slot in self.slots:
                assert slot.engine is not None
                rows.append(list(slot.engine.opened.backend.scan(bucket, b"", None)))
            if any(other != rows[0] for other in rows):
                raise Failed(f"bucket {bucket.decode()} differs: {rows}")

    def _compare_authors(self) -> None:
        """Check that all members know the same time and user of each revision in the history."""
        engines = [slot.engine for slot in self.slots if slot.engine is not None]
        first = max(1, *(engine.member.store.compact_revision for engine in engines)) + 1
        for revision in range(first, min(engine.member.store.revision for engine in engines) + 1):
            found = {author_of(engine.opened.backend, revision) for engine in engines}
            if len(found) > 1 or found == {(0, None)}:
                raise Failed(f"the authors of revision {revision} are {found}")

    def _all_clients(self) -> list[Client | LeaseHolder | LeaseVolleys]:
        others = (self.quota_operator, self.auth_admin, self.old_credentials)
        return [*self.clients, *self.holders, *(client for client in others if client is not None)]

    @property
    def answered(self) -> int:
        """The number of requests that received a response."""
        return sum(client.answered for client in self.clients)

    def digest(self) -> int:
        """Return a hash of the run, which is equal for runs with equal options."""
        parts: list[object] = [self.schedule.digest, self.schedule.steps, self.wires.sent]
        for slot in self.slots:
            parts.append((slot.disk.bytes_written, slot.disk.syncs, slot.runs))
        for operation in self.history.operations:
            parts.append((operation.call_s, operation.return_s or 0.0, operation.revision))
        for watcher in self.history.watchers:
            parts.append(tuple((each.time_s, each.revision) for each in watcher.messages))
        return hash(tuple(parts)) & (1 << 64) - 1

    def states(self) -> list[str]:
        """Describe the members' state for a failure report."""
        leader = leader_of(self.slots)
        lines = [str(state_of(slot)) for slot in self.slots]
        lines.append(f"leader: {leader.info.name if leader else 'none'}")
        lines.append(f"running: {len(running(self.slots))}")
        return lines


def _leases_left(member: Member) -> int:
    """Count leases, except those of v2 nodes, whose wall-clock expiry may be a day away."""
    return sum(each in TTLS_S or each & LEASE_BASE != LEASE_BASE for each in member.lessor.leases())
