"""The `apply` suite: one run, its invariants, and the seeded bugs."""

from __future__ import annotations

from collections import Counter
from random import Random
from unittest.mock import patch

from petcd.base.steps import STEP_ITEMS
from petcd.core.cluster import MemberInfo, Membership
from petcd.core.lease import Lessor
from petcd.core.member import Member
from petcd.core.member.v2 import V2View
from petcd.core.member.v2.access import V2Access
from petcd.core.member.v2.watch import V2Watchers
from petcd.core.raft import ConfChange, ConfChangeType, Entry, EntryType, encode_conf_change
from petcd.storage.memory import MemoryStore
from petcd.wire.kv import KeyValue
from sim.apply.entries import Entries
from sim.apply.replica import TERM, Replica
from sim.apply.v2_checks import check_access, check_polls, check_stream
from sim.check.invariants import InvariantViolation
from sim.options import Options
from sim.outcome import BugSearch, Outcome

ENTRIES = 400
STEP_WORK = (1, 3, 20, STEP_ITEMS)
COMMIT_CHANCE, CRASH_CHANCE, COMPACT_CHANCE = 0.3, 0.04, 0.1  # after each entry
CHECK_INTERVAL_ENTRIES = 10
_FIRST_MEMBER = ConfChange(ConfChangeType.ADD_NODE, 1, MemberInfo(1, ("http://m1:2380",)).to_json())


def run_seed(options: Options, history_path: str = "") -> Outcome:
    """Generate a log on one replica, and compare a second replica with it."""
    random, counts = Random(options.seed), Counter[str]()
    reference = Replica(1, MemoryStore(), STEP_ITEMS)
    member, entries = reference.member, Entries(random, reference.member.applier)
    log: list[Entry] = []
    results: list[object] = []
    for index in range(1, ENTRIES + 1):
        drawn = entries.draw() if log else _FIRST_MEMBER
        if isinstance(drawn, bytes):
            kind, data = EntryType.NORMAL, drawn
        else:
            kind, data = encode_conf_change(drawn)
        log.append(Entry(kind, TERM, index, data))
        before = _summary(member)
        outcome, result = reference.apply_next(log)
        results.append(result)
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
    replica = _replay(log, results, random, counts)
    _check_leases(replica.member)
    if different := reference.rows() ^ replica.rows():
        raise InvariantViolation("replicas store different rows", str(sorted(different)[:4]))
    return Outcome(options, counts=counts)


def _replay(
    log: list[Entry], results: list[object], random: Random, counts: Counter[str]
) -> Replica:
    replica = Replica(2, MemoryStore(), random.choice(STEP_WORK))
    while (applied := replica.member.applied_index) < len(log):
        _, result = replica.apply_next(log)
        if result != results[applied]:
            raise InvariantViolation(
                "replicas return different results", f"{results[applied]} and {result}"
            )
        if random.random() < COMPACT_CHANCE:
            replica.compact_step()
        if random.random() < COMMIT_CHANCE:
            replica.backend.commit()
        if random.random() < CRASH_CHANCE:
            counts["crashes"] += 1
            replica = Replica(2, replica.disk, random.choice(STEP_WORK))
    return replica


def _summary(member: Member) -> object:
    revisions = member.store.revision, member.store.compact_revision, member.applier.users.revision
    return revisions, member.lessor.leases(), member.membership.members()


def _check_membership(member: Member) -> None:
    members, config = member.membership.members(), member.node.raft.tracker.config
    voters = {each.id for each in members if not each.is_learner}
    learners = {each.id for each in members if each.is_learner}
    if (
        (voters, learners) != (config.voters.ids(), config.learners)
        or len(learners) > 1
        or len({each.peer_urls for each in members}) < len(members)
        or any(member.membership.is_removed(each.id) for each in members)
    ):
        raise InvariantViolation("the membership is invalid", f"{members}; Raft has {config}")


def _check_v2(replica: Replica) -> None:
    events, replica.recent_events = replica.recent_events, []
    compacted = replica.member.store.compact_revision
    check_access(replica.member.applier, events)
    retained = [event for event in events if event.index > compacted]
    check_polls(replica.watchers, retained)
    check_stream(replica.watchers, retained)


def _check_leases(member: Member) -> None:
    store, lessor = member.store, member.lessor
    pairs = [KeyValue.decode(store.get(key) or b"") for key in store.keys_from(b"", b"~", 10_000)]
    stored = {(pair.lease, pair.key) for pair in pairs if pair.lease}
    attached = {(lease, key) for lease in lessor.leases() for key in lessor.keys(lease)}
    if stored != attached:
        raise InvariantViolation("keys and leases disagree", str(sorted(stored ^ attached)[:4]))


def _without(owner: type, method: str, violation: str) -> BugSearch:
    return BugSearch(lambda: patch.object(owner, method, lambda *_: None), [violation], seeds=20)


BUGS = {
    "v2 reads need no permission": _without(V2Access, "check_read", "ignores a permission"),
    "a restart forgets the v2 state": _without(V2View, "load", "different results"),
    "v2 watches miss a large revision": _without(V2Watchers, "notify_large", "different results"),
    "an overwritten key keeps its lease": _without(Lessor, "detach", "keys and leases disagree"),
    "members may share a peer URL": _without(Membership, "_check_urls_free", "is invalid"),
}
