"""Raft invariants detect their violations in constructed states. `sim/mutations` has more cases."""

import pytest

from petcd.core.cluster import MemberInfo
from petcd.core.raft.log import Log
from petcd.core.raft.node import Node
from petcd.core.raft.types import ConfState, Entry, HardState, Message, MessageType
from petcd.storage.wal.reader import Replay
from sim.check.durable import Durable
from sim.check.invariants import Invariants, InvariantViolation
from tests.support.raft.nodes import restarted_node

pytestmark = pytest.mark.slow


def test_a_check_reads_only_new_entries(monkeypatch: pytest.MonkeyPatch) -> None:
    """The invariants are checked after every step, so unchanged entries must not be reread."""
    read: list[int] = []

    def between(self: Log, after: int, last: int) -> list[Entry]:
        read.extend(range(after + 1, last + 1))
        return plain(self, after, last)

    plain = Log.between
    monkeypatch.setattr(Log, "between", between)
    invariants = Invariants()
    entries = [Entry(0, 2, index) for index in range(2, 50)]
    durable = invariants.durable(1)
    durable.snapshot(1, 1)
    durable.saved(HardState(3, 0, 1), entries)
    durable.synced()
    raw = node(3, 0, tuple(entries))
    for _ in range(10):
        invariants.observe(1, raw)
    assert read == list(range(2, 50))
    raw.log.merge([Entry(0, 3, 40), Entry(0, 3, 41)])
    invariants.observe(1, raw)
    assert read[48:] == [40, 41]


def node(term: int = 1, vote: int = 0, entries: tuple[Entry, ...] = ()) -> Node:
    """One of three voters, with a log after a snapshot at index 1."""
    log = Log(1, 1)
    log.load(list(entries), 1, 1)
    return restarted_node(1, log, HardState(term, vote, 1), ConfState([1, 2, 3]))


def violation_of(invariants: Invariants, raw: Node) -> str:
    with pytest.raises(InvariantViolation) as caught:
        invariants.observe(1, raw)
    return caught.value.violation.invariant


def synced(hard: HardState, *entries: Entry) -> Invariants:
    invariants = Invariants()
    durable = invariants.durable(1)
    durable.snapshot(1, 1)
    durable.saved(hard, list(entries))
    durable.synced()
    return invariants


def test_losing_synced_state_in_a_restart_is_a_violation() -> None:
    invariants = synced(HardState(5, 2, 1), Entry(0, 4, 2), Entry(0, 5, 3))
    entries = (Entry(0, 4, 2), Entry(0, 5, 3))
    invariants.observe(1, node(5, 2, entries))
    assert violation_of(invariants, node(4, 2, entries)) == "a term went back"
    assert violation_of(invariants, node(5, 3, entries)) == "a vote was changed"
    assert violation_of(invariants, node(5, 2, entries[:1])) == "what was synced is forgotten"
    invariants.observe(1, node(6, 3, entries))


def test_unsynced_state_may_be_lost_in_a_restart() -> None:
    invariants = synced(HardState(5, 2, 1), Entry(0, 4, 2))
    invariants.durable(1).saved(HardState(6, 3, 1), [Entry(0, 5, 3)])
    invariants.observe(1, node(5, 2, (Entry(0, 4, 2),)))


def test_term_vote_and_commit_index_do_not_regress_within_a_run() -> None:
    for field, invariant in (("term", "a term went back"), ("vote", "a vote was changed")):
        invariants, raw = Invariants(), node(5, 2)
        invariants.observe(1, raw)
        setattr(raw.state, field, 3)
        assert violation_of(invariants, raw) == invariant
    entries = (Entry(0, 1, 2), Entry(0, 1, 3))
    invariants, raw = Invariants(), node(1, 0, entries)
    raw.log.commit_to(3)
    invariants.observe(1, raw)
    raw.log.committed = 2
    assert violation_of(invariants, raw) == "a commit index out of order"


def test_an_entry_is_the_same_on_every_member() -> None:
    invariants = Invariants()
    invariants.observe(1, node(3, 0, (Entry(0, 2, 2, b"a"), Entry(0, 3, 3, b"b"))))
    invariants.observe(2, node(3, 0, (Entry(0, 2, 2, b"a"),)))
    for other in ((Entry(0, 2, 2, b"x"),), (Entry(0, 1, 2, b"y"), Entry(0, 3, 3, b"b"))):
        with pytest.raises(InvariantViolation, match="logs do not match"):
            invariants.observe(3, node(3, 0, other))


def test_outgoing_promises_are_checked_before_they_are_sent() -> None:
    invariants = synced(HardState(5, 2, 1), Entry(0, 4, 2))
    vote = Message(MessageType.VOTE_RESP, 2, 1, 5)
    invariants.sent(1, vote)
    invariants.sent(1, Message(MessageType.APP_RESP, 2, 1, 5, 0, 2))
    invariants.observe(1, node(5, 2, (Entry(0, 4, 2),)))
    bad = {
        "two votes in one term": Message(MessageType.VOTE_RESP, 3, 1, 5),
        "a vote before it is on disk": Message(MessageType.VOTE_RESP, 3, 1, 6),
        "an acknowledgement before the term is on disk": Message(MessageType.APP_RESP, 2, 1, 6),
        "an acknowledgement before the entries are on disk": Message(
            MessageType.APP_RESP, 2, 1, 5, 0, 3
        ),
    }
    for invariant, message in bad.items():
        invariants = synced(HardState(5, 2, 1), Entry(0, 4, 2))
        invariants.sent(1, vote)
        invariants.sent(1, message)
        assert violation_of(invariants, node(5, 2, (Entry(0, 4, 2),))) == invariant


@pytest.mark.parametrize("term", [4, 5])
def test_an_acknowledgement_must_not_outlast_its_entries_in_the_next_term(term: int) -> None:
    """Entry 3 of term 4 is acknowledged, but the sync in term 5 has stored only entry 2."""
    invariants = synced(HardState(5, 0, 1), Entry(0, term, 2))
    invariants.sent(1, Message(MessageType.APP_RESP, 2, 1, 4, 0, 3))
    invariant = "an acknowledgement before the entries are on disk"
    assert violation_of(invariants, node(5, 0, (Entry(0, term, 2),))) == invariant


class Listed:
    """A list of members."""

    def __init__(self, *members: MemberInfo) -> None:
        self._members = list(members)

    def members(self) -> list[MemberInfo]:
        return self._members


def test_raft_and_the_list_of_members_agree() -> None:
    members = [MemberInfo(one, (f"http://m{one}:2380",)) for one in (1, 2, 3)]
    Invariants().compare(1, node(), Listed(*members))  # type: ignore[arg-type]
    learner = MemberInfo(3, ("http://m3:2380",), is_learner=True)
    for listed in (Listed(*members[:2]), Listed(*members[:2], learner)):
        with pytest.raises(InvariantViolation, match="disagree"):
            Invariants().compare(1, node(), listed)  # type: ignore[arg-type]


def test_the_durable_part_of_a_log_follows_writes_and_syncs() -> None:
    durable = Durable()
    durable.saved(HardState(1, 1, 0), [Entry(0, 1, 1), Entry(0, 1, 2), Entry(0, 1, 3)])
    assert durable.last_index == 0
    durable.synced()
    assert (durable.term, durable.vote, durable.last_index) == (1, 1, 3)
    durable.saved(HardState(2, 0, 0), [Entry(0, 2, 2)])
    durable.synced()
    assert durable.last_index == 2
    assert durable.holds(2, 2)
    assert not durable.holds(2, 1)
    assert not durable.holds(3, 1)
    durable.snapshot(10, 2)
    assert not durable.holds(10, 2)
    durable.saved(HardState(2, 0, 10), [])
    durable.synced()
    assert durable.holds(10, 2)
    assert durable.last_index == 10


def test_a_start_that_misses_something_synced_is_noted() -> None:
    for kept, expected in ((2, ""), (1, "entry 2 of term 1")):
        durable = Durable()
        durable.saved(HardState(1, 1, 0), [Entry(0, 1, 1), Entry(0, 1, 2)])
        durable.synced()
        replay = Replay()
        replay.hard_state = HardState(1, 1, 0)
        replay.entries = [Entry(0, 1, index) for index in range(1, kept + 1)]
        durable.resumed((0, 0), replay)
        assert durable.forgotten.startswith(expected)
        assert bool(durable.forgotten) is bool(expected)
