"""How a follower handles appends, heartbeats and snapshots."""

import pytest

from petcd.base.data_faults import Fault, fault_of
from petcd.core.raft.errors import AcknowledgedEntriesLost, InvariantBroken
from petcd.core.raft.kinds import MessageType as M
from petcd.core.raft.types import ConfState, Message
from tests.unit.core.raft.harness import REMOVE, Member, change_entry, entries, snapshot, terms_of


def acknowledgement(index, log_term=0):
    return Message(M.APP_RESP, 2, 1, 6, log_term, index)


def follower(commit=0):
    return Member(log=[1, 3, 3, 5], term=6, commit=commit)


def test_an_append_extends_the_log_and_raises_the_commit_index():
    member = follower()
    sent = member.receive(M.APP, 2, index=4, log_term=5, entries=entries(6, 6, after=4), commit=5)
    assert (sent, member.log.last, member.log.applied) == ([acknowledgement(6)], 6, 5)


def test_an_append_replaces_conflicting_entries_on_disk():
    member = follower()
    sent = member.receive(M.APP, 2, index=1, log_term=1, entries=entries(3, 6, after=1))
    assert (sent, member.disk_entries) == ([acknowledgement(3)], entries(1, 3, 6))


def test_a_short_append_neither_removes_nor_acknowledges_nor_commits_later_entries():
    member = follower()
    sent = member.receive(M.APP, 2, index=1, log_term=1, entries=entries(3, after=1), commit=4)
    assert (sent, member.log.committed, member.log.last) == ([acknowledgement(2)], 2, 4)


@pytest.mark.parametrize(
    ("index", "log_term", "hint", "hint_term"),
    [(9, 6, 4, 5), (4, 6, 4, 5), (4, 4, 3, 3), (9, 2, 1, 1)],
)
def test_an_append_after_an_unknown_entry_is_rejected_with_a_hint(index, log_term, hint, hint_term):
    member = follower()
    fields = {"entries": entries(6, after=index), "commit": index}
    sent = member.receive(M.APP, 2, index=index, log_term=log_term, **fields)
    assert sent == [Message(M.APP_RESP, 2, 1, 6, hint_term, index, reject=True, reject_hint=hint)]
    assert (terms_of(member.log), member.log.committed) == ([1, 3, 3, 5], 0)


@pytest.mark.parametrize("is_compacted", [False, True])
def test_an_append_below_the_commit_index_gets_a_description_of_that_entry(is_compacted):
    member = follower(commit=3)
    member.flush()
    if is_compacted:
        member.compact()
    sent = member.receive(M.APP, 2, index=1, log_term=1, entries=entries(3, 3, 6, after=1))
    assert (sent, member.log.last_term) == ([acknowledgement(3, log_term=3)], 5)


def test_the_appends_of_one_write_share_the_highest_acknowledgement():
    member = Member(term=6)
    member.step(M.APP, 2, entries=entries(6))
    member.step(M.APP, 2, entries=entries(6, 6))
    sent = member.receive(M.APP, 2, index=1, log_term=6, entries=entries(6, after=1))
    assert sent == [acknowledgement(2)]


def test_an_acknowledgement_replaces_no_higher_one_and_no_other_response():
    member = follower()
    member.step(M.VOTE, 2, index=4, log_term=5)
    member.step(M.APP, 2, index=4, log_term=5)
    member.step(M.APP, 2, index=1, log_term=1)
    member.step(M.APP, 2, index=2, log_term=4)
    member.step(M.APP, 2, index=3, log_term=3)
    member.step(M.HEARTBEAT, 3, term=5)
    sent = member.receive(M.APP, 2, index=4, log_term=5)
    expected = [(2, 0), (2, 4), (2, 1), (2, 2), (2, 3), (3, 0), (2, 4)]
    assert [(each.to, each.index) for each in sent] == expected


def test_an_append_that_only_raises_the_commit_index_is_acknowledged_when_it_is_repeated():
    member = follower()
    assert member.receive(M.APP, 2, index=4, log_term=5, commit=1) == [acknowledgement(4)]
    assert member.receive(M.APP, 2, index=4, log_term=5, commit=4) == []
    assert member.log.applied == 4
    assert member.receive(M.APP, 2, index=4, log_term=5, commit=9) == [acknowledgement(4)]


def test_a_new_leader_gets_an_acknowledgement_that_its_predecessor_has_got_already():
    member = follower()
    member.receive(M.APP, 3, index=4, log_term=5)
    (response,) = member.receive(M.APP, 2, term=7, index=4, log_term=5, commit=4)
    assert (response.to, response.index) == (2, 4)


@pytest.mark.parametrize(("commit", "expected"), [(1, 2), (4, 4)])
def test_a_heartbeat_is_echoed_without_a_write_and_can_raise_the_commit_index(commit, expected):
    member = follower(commit=2)
    member.step(M.HEARTBEAT, 2, commit=commit, context=b"any")
    assert member.node.take_messages() == [Message(M.HEARTBEAT_RESP, 2, 1, 6, context=b"any")]
    assert member.log.committed == expected


def test_a_heartbeat_beyond_the_log_reveals_lost_entries():
    with pytest.raises(AcknowledgedEntriesLost, match="entry 5, but its log ends at 4") as raised:
        follower().step(M.HEARTBEAT, 2, commit=5)
    assert fault_of(raised.value) == Fault.OUTDATED


@pytest.mark.parametrize(("index", "term"), [(9, 5), (3, 4)], ids=["longer", "conflicting"])
def test_a_snapshot_replaces_the_log_and_the_configuration(index, term):
    member = follower()
    sent = member.receive(M.SNAP, 2, snapshot=snapshot(index, term, [2, 7], [1]))
    assert sent == [acknowledgement(index, log_term=term)]
    for _ in range(2):
        assert (member.log.applied, member.log.last, terms_of(member.log)) == (index, index, [])
        assert member.state.config.to_state() == ConfState([2, 7], [1])
        member.restart()


@pytest.mark.parametrize(
    ("offered", "committed"),
    [(snapshot(1, 1), 2), (snapshot(2, 3), 2), (snapshot(3, 3), 3), (snapshot(9, 5, [2, 3]), 2)],
    ids=["older", "at the commit index", "known entry", "without this member"],
)
def test_a_snapshot_that_is_not_needed_or_not_usable_keeps_the_log(offered, committed):
    member = follower(commit=2)
    assert member.receive(M.SNAP, 2, snapshot=offered) == [acknowledgement(committed, log_term=3)]
    assert (terms_of(member.log), member.log.committed) == ([1, 3, 3, 5], committed)


@pytest.mark.parametrize("commit", [0, 1])
def test_a_change_that_a_snapshot_has_replaced_is_never_applied(commit):
    member = Member(log=[change_entry(REMOVE, 3, index=1, term=1)], term=6, commit=commit)
    member.receive(M.SNAP, 2, snapshot=snapshot(5, 6, [1, 2, 3, 4]))
    assert member.state.config.voters == {1, 2, 3, 4} and member.node.may_campaign


def test_a_snapshot_below_the_compacted_entries_keeps_the_log():
    member = follower(commit=3)
    member.apply()
    member.compact()
    assert member.receive(M.SNAP, 2, snapshot=snapshot(2, 3)) == [acknowledgement(3, log_term=3)]
    assert (member.log.applied, member.log.last) == (3, 4)


def test_a_second_snapshot_must_wait_for_the_installation_of_the_first():
    member = follower()
    member.step(M.SNAP, 2, snapshot=snapshot(7, 6))
    with pytest.raises(InvariantBroken, match="before the previous one was installed"):
        member.step(M.SNAP, 2, snapshot=snapshot(9, 6))


def test_one_write_stores_a_snapshot_and_the_entries_after_it():
    member = follower()
    member.step(M.SNAP, 2, snapshot=snapshot(9, 6))
    member.step(M.APP, 2, index=9, log_term=6, entries=entries(6, after=9), commit=10)
    write = member.node.begin_write()
    assert (write.snapshot, write.entries) == (snapshot(9, 6), entries(6, after=9))
    assert member.finish(write) == [acknowledgement(10)] and member.log.appliable == 10


def test_a_member_does_not_campaign_until_its_snapshot_is_installed():
    member = follower()
    member.step(M.SNAP, 2, snapshot=snapshot(9, 6))
    write = member.node.begin_write()
    assert write.must_sync and not member.node.may_campaign
    member.finish(write)
    assert member.node.may_campaign
