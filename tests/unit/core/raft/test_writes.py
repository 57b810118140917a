"""What waits for the disk, and what may happen while a write runs (sections 3.8 and 10.2.1)."""

import pytest

from petcd.core.raft.errors import InvariantBroken
from petcd.core.raft.kinds import NONE
from petcd.core.raft.kinds import MessageType as M
from petcd.core.raft.types import HardState, Message
from tests.unit.core.raft.harness import (
    ADD,
    TIMEOUT,
    Member,
    change_entry,
    entries,
    idle_leader,
    select,
    snapshot,
)


def test_a_vote_is_sent_after_one_write_of_the_term_and_the_vote():
    member = Member()
    member.step(M.VOTE, 2, term=2)
    assert member.node.take_messages() == []
    write = member.node.begin_write()
    assert (write.hard_state, write.must_sync) == (HardState(2, 2, 0), True)
    assert write.messages == [Message(M.VOTE_RESP, 2, 1, 2)]


def test_a_vote_in_a_known_term_is_synced_too():
    member = Member()
    member.receive(M.VOTE, 2)
    assert member.disk_state == HardState(1, 2, 0)


def test_vote_requests_are_sent_after_the_own_vote_is_written():
    member = Member(pre_vote=False)
    member.node.campaign()
    assert member.node.take_messages() == []
    assert len(select(member.write(), M.VOTE)) == 2 and member.disk_state == HardState(2, 1, 0)


def test_the_write_of_an_earlier_election_does_not_count_as_the_own_vote():
    member = Member(voters=[1], pre_vote=False)
    member.node.campaign()
    write = member.node.begin_write()
    member.node.campaign()
    member.finish(write)
    assert member.role == "Candidate"
    member.write()
    assert (member.role, member.state.term) == ("Leader", 3)


def test_an_append_during_a_write_is_acknowledged_by_the_next_write():
    member = Member()
    member.step(M.APP, 2, entries=entries(1), commit=1)
    write = member.node.begin_write()
    member.step(M.APP, 2, index=1, log_term=1, entries=entries(1, after=1), commit=2)
    assert (member.node.take_messages(), member.log.appliable) == ([], 0)
    assert ([each.index for each in member.finish(write)], member.log.appliable) == ([1], 1)
    write = member.node.begin_write()
    assert write.entries == entries(1, after=1)
    assert ([each.index for each in member.finish(write)], member.log.appliable) == ([2], 2)


def test_a_duplicate_append_is_not_acknowledged_before_the_write_of_the_original_ends():
    member = Member()
    member.step(M.APP, 2, entries=entries(1))
    write = member.node.begin_write()
    member.step(M.APP, 2, entries=entries(1))
    assert member.node.take_messages() == []
    member.finish(write)
    write = member.node.begin_write()
    assert (write.entries, write.hard_state, write.must_sync) == ([], None, False)
    assert [each.index for each in write.messages] == [1]


def test_two_writes_cannot_overlap():
    member = Member()
    member.node.begin_write()
    with pytest.raises(InvariantBroken, match="two writes overlap"):
        member.node.begin_write()


def test_a_write_does_not_count_for_entries_that_were_replaced_while_it_ran():
    member = Member()
    member.step(M.APP, 2, term=2, entries=entries(1, 2, 2))
    write = member.node.begin_write()
    member.step(M.APP, 3, term=3, entries=entries(1, 3), commit=2)
    assert [(each.to, each.term) for each in member.finish(write)] == [(2, 2)]
    assert member.log.appliable <= member.log.durable == 1
    assert member.flush() == [Message(M.APP_RESP, 3, 1, 3, index=2)]
    assert (member.disk_entries, member.log.applied) == (entries(1, 3), 2)


def test_an_entry_that_is_replaced_and_restored_during_its_write_is_written_again():
    member = Member()
    member.step(M.APP, 2, term=2, entries=entries(2))
    write = member.node.begin_write()
    member.step(M.APP, 3, term=3, entries=entries(3))
    member.step(M.APP, 2, term=4, entries=entries(2))
    member.finish(write)
    assert (member.log.durable, member.node.begin_write().entries) == (0, entries(2))


def test_a_snapshot_that_arrives_during_a_write_waits_for_the_next_write():
    member = Member()
    member.step(M.APP, 2, entries=entries(1), commit=1)
    write = member.node.begin_write()
    member.step(M.SNAP, 2, snapshot=snapshot(5, 1))
    assert ([each.index for each in member.finish(write)], member.log.appliable) == ([1], 0)
    assert ([each.index for each in member.write()], member.log.applied) == ([5], 5)


def test_compaction_during_a_write_does_not_disturb_it():
    leader = idle_leader(voters=[1])
    leader.propose(b"a")
    write = leader.node.begin_write()
    leader.compact()
    leader.propose(b"b")
    leader.finish(write)
    assert leader.log.committed == 2
    leader.flush()
    assert leader.applied_data == [b"a", b"b"] and len(leader.disk_entries) == 3


def test_a_leader_sends_entries_before_its_write_but_counts_its_copy_afterwards():
    leader = idle_leader()
    leader.propose(b"x")
    write = leader.node.begin_write()
    assert len(select(leader.node.take_messages(), M.APP)) == 2
    leader.step(M.APP_RESP, 2, index=2)
    assert leader.log.committed == 1
    leader.finish(write)
    assert leader.log.committed == 2


def test_followers_can_commit_an_entry_that_the_leader_cannot_apply_before_its_write():
    leader = idle_leader()
    leader.propose(b"x")
    write = leader.node.begin_write()
    for follower in (2, 3):
        leader.step(M.APP_RESP, follower, index=2)
    assert (leader.log.committed, leader.log.appliable) == (2, 1)
    leader.finish(write)
    assert leader.log.appliable == 2


def test_the_commit_of_a_normal_entry_needs_no_sync():
    member = Member(log=[1])
    member.step(M.HEARTBEAT, 2, commit=1)
    assert member.log.appliable == 1
    write = member.node.begin_write()
    assert (write.hard_state, write.must_sync) == (HardState(1, NONE, 1), False)


@pytest.mark.parametrize("has_unsynced_write", [False, True])
def test_a_change_is_appliable_only_once_its_commit_index_is_synced(has_unsynced_write):
    member = Member(log=[1, change_entry(ADD, 4, index=2, term=1), 1])
    if has_unsynced_write:
        member.receive(M.HEARTBEAT, 2, commit=1)
        assert member.disk_state.commit == 0
    member.step(M.HEARTBEAT, 2, commit=3)
    assert member.node.has_write
    write = member.node.begin_write()
    assert write.must_sync and member.log.appliable == 1
    member.finish(write)
    assert (member.log.appliable, member.disk_state.commit) == (3, 3)


def test_a_sync_that_began_before_the_commit_of_a_change_does_not_make_it_appliable():
    member = Member(log=[1])
    member.receive(M.HEARTBEAT, 2, commit=1)
    member.step(M.APP, 2, index=1, log_term=1, entries=[change_entry(ADD, 4, index=2, term=1)])
    write = member.node.begin_write()
    member.step(M.HEARTBEAT, 2, commit=2)
    member.finish(write)
    assert (write.hard_state, member.log.synced_commit, member.log.appliable) == (None, 1, 1)
    member.write()
    assert member.log.appliable == 2


def test_initial_members_start_from_a_committed_log_of_term_1():
    member = Member(voters=[], term=0)
    member.node.bootstrap([change_entry(ADD, id, index=id, term=1) for id in (1, 2, 3)])
    assert member.log.appliable == 0 and not member.node.may_campaign
    member.flush()
    assert (member.disk_state, member.state.config.voters) == (HardState(1, NONE, 3), {1, 2, 3})
    assert {each.term for each in member.tick(TIMEOUT)} == {2}
