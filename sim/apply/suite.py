"""The `apply` suite: one run, and its invariants."""

from collections import Counter
from contextlib import suppress
from itertools import chain
from random import Random
from typing import NamedTuple

from petcd.base.steps import STEP_ITEMS
from petcd.core.auth import AuthError
from petcd.core.cluster import MemberInfo
from petcd.core.member import Member
from petcd.core.member.v2.nodes import Event
from petcd.core.raft.changes import encode_conf_change
from petcd.core.raft.types import ConfChange, ConfChangeType, Entry, EntryType
from petcd.storage.memory import MemoryStore
from petcd.wire.kv import KeyValue
from sim.apply.entries import Entries
from sim.apply.replica import TERM, Copy, Replica, Seen
from sim.apply.v2_checks import check_access, check_listings, check_polls, check_stream
from sim.bounds import with_bounds
from sim.check.invariants import InvariantViolation
from sim.options import Options
from sim.outcome import Outcome

ENTRIES = 400
STEP_WORK = (1, 3, 20, STEP_ITEMS)
COMMIT_CHANCE, CRASH_CHANCE, COMPACT_CHANCE, LAG_CHANCE = 0.3, 0.04, 0.1, 0.03  # after each entry
CHECK_INTERVAL_ENTRIES, SNAPSHOT_INTERVAL_ENTRIES = 10, 25
_FIRST_MEMBER = ConfChange(ConfChangeType.ADD_NODE, 1, MemberInfo(1, ("http://m1:2380",)).to_json())


class _Record(NamedTuple):
    """The log, and what the first replica made of each entry. `copies` is by index."""

    log: list[Entry]
    results: list[object]
    events: list[Seen]
    copies: dict[int, Copy]


@with_bounds()
def run_seed(options: Options, history_path: str = "") -> Outcome:
    """Generate a log on one replica, and compare a second replica with it."""
    counts = Counter[str]()
    random, reference = Random(options.seed), Replica(1, MemoryStore(), STEP_ITEMS)
    record = _generate(reference, random, counts)
    replica = _replay(record, random, counts)
    _check_leases(replica.member)
    if different := reference.rows() ^ replica.rows():
        raise InvariantViolation("replicas store different rows", str(sorted(different)[:4]))
    return Outcome(options, counts=counts)


def _generate(reference: Replica, random: Random, counts: Counter[str]) -> _Record:
    member, entries = reference.member, Entries(random, reference.member.applier)
    record = _Record([], [], [], {})
    for index in range(1, ENTRIES + 1):
        drawn = entries.draw() if record.log else _FIRST_MEMBER
        if isinstance(drawn, bytes):
            kind, data = EntryType.NORMAL, drawn
        else:
            kind, data = EntryType.CONF_CHANGE, encode_conf_change(drawn)
        record.log.append(Entry(kind, TERM, index, data))
        before = _summary(member)
        outcome, result, seen = reference.apply_next(record.log)
        record.results.append(result)
        record.events.append(seen)
        is_rejected = isinstance(outcome, Exception)
        counts["rejected entries" if is_rejected else "accepted entries"] += 1
        if is_rejected and _summary(member) != before:
            raise InvariantViolation("a rejected entry changed the state", f"{index}: {outcome!r}")
        if kind != EntryType.NORMAL:
            _check_membership(member)
        if index % CHECK_INTERVAL_ENTRIES == 0:
            _check_leases(member)
            _check_v2(reference)
        reference.compact_step()
        if index % SNAPSHOT_INTERVAL_ENTRIES == 0:
            record.copies[index] = reference.copy()
    return record


def _replay(record: _Record, random: Random, counts: Counter[str]) -> Replica:
    # Raft accepts only a snapshot whose configuration has the replica.
    [(member_id, _)] = Counter(chain(*map(_members_of, record.copies.values()))).most_common(1)
    replica = Replica(member_id, MemoryStore(), random.choice(STEP_WORK))
    while (applied := replica.member.applied_index) < len(record.log):
        index = min(index for index in record.copies if index > applied)
        if random.random() < LAG_CHANCE and member_id in _members_of(record.copies[index]):
            counts["snapshots"] += 1
            _install(replica, record.copies[index], record.events[applied:index])
            continue
        _, *results = replica.apply_next(record.log)
        if results != (expected := [record.results[applied], record.events[applied]]):
            raise InvariantViolation("replicas return different results", f"{expected}, {results}")
        if random.random() < COMPACT_CHANCE:
            replica.compact_step()
        if random.random() < COMMIT_CHANCE:
            replica.backend.commit()
        if random.random() < CRASH_CHANCE:
            counts["crashes"] += 1
            replica = Replica(member_id, replica.disk, random.choice(STEP_WORK))
    return replica


def _members_of(copy: Copy) -> list[int]:
    state = copy.snapshot.metadata.conf_state
    return [*state.voters, *state.learners]


def _install(replica: Replica, copy: Copy, skipped: list[Seen]) -> None:
    """Install a snapshot. The watches get the skipped entries' events, unless compacted."""
    member = replica.member
    _check_reads(replica, [])  # fills the caches
    with suppress(AuthError):
        member.applier.users.log_in("root", "token", member.applied_index, 0.0)
    next_revision = member.store.revision + 1
    for number, events in enumerate(replica.install(copy)):
        expected = [event for seen in skipped for event in seen[number]]
        may_end = next_revision <= member.store.compact_revision
        if events != expected and not (may_end and events == ["None"]):
            raise InvariantViolation("a snapshot changes a watch", f"{events}, {expected}")
    _check_reads(replica, [])


def _summary(member: Member) -> object:
    revisions = member.store.revision, member.store.compact_revision, member.applier.users.revision
    return revisions, member.lessor.leases(), member.membership.members()


def _check_membership(member: Member) -> None:
    members, config = member.membership.members(), member.node.state.config
    voters = {each.id for each in members if not each.is_learner}
    learners = {each.id for each in members if each.is_learner}
    if (
        voters != config.voters
        or learners != config.learners
        or len(learners) > 1
        or len({each.peer_urls for each in members}) < len(members)
        or any(member.membership.is_removed(each.id) for each in members)
    ):
        raise InvariantViolation("the membership is invalid", f"{members}; Raft has {config}")


def _check_v2(replica: Replica) -> None:
    events, replica.recent_events = replica.recent_events, []
    compacted = replica.member.store.compact_revision
    _check_reads(replica, events)
    retained = [event for event in events if event.index > compacted]
    check_polls(replica.listeners.v2, retained)
    check_stream(replica.listeners.v2, retained)


def _check_reads(replica: Replica, events: list[Event]) -> None:
    check_access(replica.member.applier, events)
    check_listings(replica.listeners.listings, replica.member.applier.v2)


def _check_leases(member: Member) -> None:
    store, lessor = member.store, member.lessor
    pairs = [KeyValue.decode(store.get(key) or b"") for key in store.keys_from(b"", b"~", 10_000)]
    stored = {(pair.lease, pair.key) for pair in pairs if pair.lease}
    attached = {(lease, key) for lease in lessor.leases() for key in lessor.keys(lease)}
    if stored != attached:
        raise InvariantViolation("keys and leases disagree", str(sorted(stored ^ attached)[:4]))
