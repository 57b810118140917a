"""What has really happened in a run, and the invariants of startup and repair.

Each check runs at the step that it concerns, and uses no report or decision of a server. The checks
are called from inside a server, so they record a violation, and `observe` raises it after the step.
"""

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from petcd.core.cluster import MemberInfo
from petcd.core.cluster.startup import Candidate
from petcd.core.member import Member
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig
from petcd.server.start.identity import MemberRemoved
from petcd.server.start.opening import Opened
from petcd.storage.backend import KEY
from petcd.storage.errors import BackendCorrupt
from petcd.wire.kv import KeyValue
from sim.check.automatic import AutomaticChanges
from sim.check.invariants import Invariants, InvariantViolation
from sim.startup.tcp import Network
from sim.startup.volume import Facts


@dataclass
class ProcessRecord:
    """One server process.

    Attributes:
        member: Set once the process runs Raft, which it has done since `raft_s`.
        terms: The synced term of each member at the start of the process.
        donor_id: The member whose database the process has copied, or 0.
    """

    host: str
    config: ServerConfig
    facts: Facts
    started_s: float
    terms: dict[int, int] = field(default_factory=dict)
    member: Member | None = None
    raft_s: float = 0.0
    donor_id: int = 0


class Evidence:
    """The record of one history.

    Attributes:
        members: The most recent member list that any member has applied.
        dismissed: The IDs whose removal the operator has requested.
        moved: The hosts whose name or peer URL may conflict with the member list.
        on_change: Receives the host of a leader that has appended an automatic change.
        written: The value of each key that the client has tried to write.
        acknowledged: The revision of each acknowledged write.
    """

    def __init__(self, network: Network, size: int) -> None:
        self.raft = Invariants(None, size)
        self.automatic = AutomaticChanges(network.schedule)
        self.lives: dict[str, ProcessRecord] = {}
        self.members: list[MemberInfo] = []
        self.dismissed: set[int] = set()
        self.has_bootstrapped = False
        self.moved: set[str] = set()
        self.on_change: Callable[[str], None] = lambda leader: None
        self.written: dict[bytes, bytes] = {}
        self.acknowledged: dict[bytes, int] = {}
        self.counts: Counter[str] = Counter()
        self.violation: InvariantViolation | None = None
        self._network, self._size = network, size
        self._lost: set[bytes] = set()  # the keys that only an earlier history has
        self._first_flags: dict[int, ServerConfig] = {}
        self._cluster_id = self._timeline_id = self._applied_index = self._commit_index = 0
        self._foreign_s = -1.0

    def _require(
        self, holds: object, invariant: str, life: ProcessRecord, detail: object = ""
    ) -> None:
        if not holds and self.violation is None:
            self.violation = InvariantViolation(
                invariant, f"{life.host} ({life.facts.member_id:x}) {detail}"
            )

    def begin_history(self, kept: set[bytes]) -> None:
        """Continue from disks that have the writes of the keys `kept`. No process may be running.

        The new history may repeat the indexes, terms and votes of the previous one.
        """
        assert not self.lives, self.lives
        self.raft = Invariants(None, self._size)
        self.automatic.forget_terms()
        self.acknowledged = {key: at for key, at in self.acknowledged.items() if key in kept}
        self._lost = self.written.keys() - kept
        self._cluster_id = self._timeline_id = self._applied_index = self._commit_index = 0

    def started(self, life: ProcessRecord) -> None:
        """Record the start of a process."""
        self.lives[life.host] = life
        life.terms = {each: self.raft.durable(each).term for each in self._first_flags}

    def observe(self, life: ProcessRecord) -> None:
        """Check a process after one of its steps. Raises InvariantViolation."""
        if life.facts.is_foreign:
            self._foreign_s = self._network.schedule.now_s
        elif self.violation is None and (member := life.member) is not None:
            self.raft.observe(member.id, member.node)
            self._commit_index = max(self._commit_index, member.committed_index)
            changes, promotions = self.automatic.changes, self.automatic.promotions
            self.automatic.observe(member, life.config)
            if changes != self.automatic.changes:
                self.on_change(life.host)
            if promotions != self.automatic.promotions:
                self._require(not life.facts.has_wrong_rows, "a promotion with another hash", life)
            if member.applied_index > self._applied_index:
                self._applied_index = member.applied_index
                if not self._timeline_id or life.facts.is_survivor:  # which begins a timeline
                    self._timeline_id = member.timeline_id
                self.members = member.membership.members()
        if self.violation is not None:
            raise self.violation

    def bootstrapping(
        self, life: ProcessRecord, own: Candidate, initial: tuple[Candidate, ...]
    ) -> None:
        """Check a process that has chosen the initial members for --bootstrap-expect."""
        self.has_bootstrapped = True
        is_complete = len(initial) == life.config.bootstrap_expect and own in initial
        self._require(is_complete, "a bootstrap without all members", life, initial)

    def ran_after_failure(self, life: ProcessRecord) -> None:
        """Record that a member has completed a Raft cycle after its fatal error."""
        self._require(False, "a failed member runs Raft", life)

    def opened(self, life: ProcessRecord, opened: Opened) -> None:
        """Check a process that has passed its startup checks, and is about to run Raft."""
        member, facts = opened.member, life.facts
        if opened.forced_out:
            self._forced(life)
        if not facts.is_foreign:
            self._check_identity(life, member)
            self._check_data(life, opened)
        life.member, life.raft_s = member, self._network.schedule.now_s
        facts.member_id, facts.is_corrupt = member.id, False

    def _check_identity(self, life: ProcessRecord, member: Member) -> None:
        cluster_id = member.membership.cluster_id
        self._cluster_id = self._cluster_id or cluster_id
        self._require(cluster_id == self._cluster_id, "two clusters", life)
        is_own = life.facts.member_id == member.id or member.id not in self._first_flags
        is_running = any(each.facts.member_id == member.id for each in self._running())
        self._require(is_own and not is_running, "an ID is used twice", life)
        self._require(not life.facts.is_unsafe, "outdated data runs Raft", life)
        self._require(not life.facts.has_wrong_flags, "wrong flags are accepted", life)
        self._first_flags.setdefault(member.id, life.config)

    def _check_data(self, life: ProcessRecord, opened: Opened) -> None:
        member = opened.member
        is_same = member.timeline_id in (0, self._timeline_id) or not self._timeline_id
        self._require(is_same or life.facts.is_survivor, "another history is accepted", life)
        if life.donor_id:
            is_adopted = member.term >= life.terms.get(life.donor_id, 0)
            self._require(is_adopted, "a repair keeps an old term", life, member.term)
            is_committed = member.committed_index <= self._commit_index
            self._require(is_committed, "a repair commits an entry", life, member.committed_index)
        if not life.facts.has_wrong_rows:
            rows = opened.backend.scan(KEY, b"", None)
            wrong = self.wrong_key((KeyValue.decode(row) for _, row in rows), member.store.revision)
            self._require(not wrong, "a member has wrong data", life, wrong)

    def wrong_key(self, kvs: Iterable[KeyValue], revision: float) -> bytes:
        """Return a key that is wrong or missing in a store at `revision`, or b""."""
        found = {kv.key: kv.value for kv in kvs if kv.key}  # A revision bump has no key.
        if lost := self._lost & found.keys():
            return min(lost)
        due = {key for key, at in self.acknowledged.items() if at <= revision}
        return min(
            (k for k in due | set(found) if found.get(k) != self.written.get(k)), default=b""
        )

    def _running(self) -> list[ProcessRecord]:
        return [each for each in self.lives.values() if each.member and not each.facts.is_foreign]

    def _reachable(self, life: ProcessRecord) -> list[ProcessRecord]:
        """Return the members that `life` could have asked at any time since its start."""
        return [
            each
            for each in self._running()
            if max(each.raft_s, self._network.changed_s) <= life.started_s
            if self._network.reaches(life.host, each.host)
        ]

    def _is_quorum(self, lives: list[ProcessRecord]) -> bool:
        voters = {member.id for member in self.members if not member.is_learner}
        return 2 * len(voters & {each.facts.member_id for each in lives}) > len(voters)

    def _forced(self, life: ProcessRecord) -> None:
        self.counts["forced starts"] += 1
        if (reachable := self._reachable(life)) and not life.facts.is_foreign:
            has_quorum = self._is_quorum([*reachable, life])
            self._require(not has_quorum, "a working cluster is split", life)
        life.facts.is_foreign = not life.facts.is_survivor

    def repaired(self, life: ProcessRecord, donor_id: int) -> None:
        """Check the replacement of a database. `opened` checks the new data."""
        self.counts["repairs"] += 1
        facts, life.donor_id = life.facts, donor_id
        self._require(facts.is_corrupt or facts.has_wrong_rows, "a repair without a cause", life)
        if not facts.is_corrupt or any(x.facts.has_wrong_rows for x in self._reachable(life)):
            correct = [each for each in self._running() if not each.facts.has_wrong_rows]
            self._require(self._is_quorum(correct), "a disputed repair without a majority", life)
        facts.has_wrong_rows = False

    def setting_aside(self, life: ProcessRecord) -> None:
        """Check a process that is about to give up its data."""
        self.counts["rejoins"] += 1
        facts, config = life.facts, life.config
        first = self._first_flags.get(facts.member_id, config)
        has_moved = first.initial_advertise_peer_urls != config.initial_advertise_peer_urls
        has_cause = facts.is_unsafe or facts.is_outdated or self._is_removed(life)
        was_joining = any(each.id == facts.member_id and each.is_learner for each in self.members)
        has_cause = has_cause or (has_moved and (was_joining or first.name != config.name))
        is_allowed = config.join.urls and facts.member_id not in self.dismissed
        self._require(has_cause and is_allowed, "data is set aside without a cause", life)
        has_quorum = self.automatic.quorum_s >= life.started_s
        self._require(has_quorum, "data is set aside without a quorum", life)
        self.automatic.replaceable.add(facts.member_id)

    def _is_removed(self, life: ProcessRecord) -> bool:
        return all(each.id != life.facts.member_id for each in self.members)

    def exiting(self, life: ProcessRecord, error: BaseException) -> None:
        """Check a process that exits by itself."""
        facts = life.facts
        if isinstance(error, MemberRemoved):
            has_cause = self._is_removed(life)
        elif isinstance(error, BackendCorrupt):
            has_cause = facts.is_corrupt
        elif isinstance(error, ConfigError):
            has_cause = life.config.force_new_cluster or facts.has_wrong_flags
            has_cause = has_cause or life.host in self.moved
        elif "another history" in str(error):
            has_cause = self._foreign_s >= life.started_s
        else:
            has_cause = facts.is_unsafe or facts.is_outdated or facts.has_wrong_rows
            has_cause = has_cause or bool(facts.member_id and self._is_removed(life))
        self._require(has_cause or facts.is_foreign, "a healthy member exits", life, repr(error))
