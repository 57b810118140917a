"""The detection of a leader and a follower whose logs come from different histories."""

from itertools import product
from random import Random

import pytest

from petcd.core.raft.errors import OtherHistory
from petcd.core.raft.history import append_context, check_append, check_snapshot, last_stamp
from petcd.core.raft.kinds import MessageType as M
from petcd.core.raft.log import Log
from petcd.core.raft.types import ConfState, Entry, HardState, Message
from petcd.storage.wal.log import Wal
from petcd.storage.wal.reader import read_wal
from petcd.wire.stamp import encode_stamp
from sim.disk import Disk
from tests.unit.core.raft.harness import Member, entries, idle_leader, select, snapshot


def stamp(history, index):
    return encode_stamp(bytes([history]) * 16, index)


def stamped(history, index, term=2):
    return Entry(term=term, index=index, data=stamp(history, index))


def log_of(history, last, compacted=0):
    """Entries 1 and 2 have stamps, and the later entries have none, as after elections."""
    log = Log()
    log.load([stamped(history, 1), stamped(history, 2), *entries(*[2] * (last - 2), after=2)], 0, 0)
    log.commit_to(compacted)
    log.applied_to(compacted)
    log.compact(compacted, last_stamp(log, compacted))
    return log


@pytest.mark.parametrize("last", [2, 3, 4])
def test_the_end_of_the_log_is_compared_wherever_either_log_starts(last):
    for leader_start, follower_start in product(range(last + 1), repeat=2):
        leader = log_of(1, last, leader_start)
        same, other = (log_of(history, last, follower_start) for history in (1, 2))
        probe = Message(M.APP, 2, 1, 3, 2, last, context=append_context(leader, last))
        offer = Message(M.SNAP, 2, 1, 3, context=last_stamp(leader, last))
        check_append(same, probe)
        check_snapshot(same, offer, last, 2)
        with pytest.raises(OtherHistory):
            check_append(other, probe)
        with pytest.raises(OtherHistory):
            check_snapshot(other, offer, last, 2)


def test_a_stamp_is_unknown_outside_the_log_and_far_from_a_stamped_entry():
    log = log_of(1, 40, compacted=2)
    assert append_context(log, 17) == (2).to_bytes(8, "big") + stamp(1, 2)
    assert [last_stamp(log, index) for index in (1, 18, 41)] == [b""] * 3


def test_an_unknown_stamp_on_either_side_is_no_contradiction():
    follower = Member(log=[2])
    (with_stamp,) = follower.receive(M.APP, 2, index=1, log_term=2, context=stamp(1, 1))
    (without,) = Member(log=[stamped(1, 1)]).receive(M.APP, 2, index=1, log_term=2)
    assert with_stamp == without == Message(M.APP_RESP, 2, 1, 2, index=1)


@pytest.mark.parametrize("context", [stamp(1, 9), b""], ids=["known", "unknown"])
def test_a_snapshot_replaces_the_last_stamp(context):
    member = Member(log=[stamped(1, 1)])
    member.receive(M.SNAP, 2, snapshot=snapshot(9, 2), context=context)
    assert last_stamp(member.log, 9) == context


@pytest.mark.parametrize(
    "fields",
    [
        {"index": 2, "log_term": 3},
        {"index": 3, "log_term": 2},
        {"index": 9, "log_term": 3},
        {"index": 1, "log_term": 5},
        {"index": 2, "log_term": 2, "entries": entries(5, after=2)},
        {"index": 3, "log_term": 4, "entries": [stamped(2, 4, term=4)]},
    ],
)
def test_a_follower_neither_accepts_nor_answers_a_contradicting_append(fields):
    member = Member(log=[2, 2, 4, stamped(1, 4, term=4)], term=6, commit=3)
    member.apply()
    member.log.compact(2, b"")
    with pytest.raises(OtherHistory, match=r"leader b .* log entry .*petcd recover") as caught:
        member.step(M.APP, 11, **fields)
    assert (caught.value.leader_id, member.flush(), member.log.last) == (11, [], 4)


def test_an_uncommitted_entry_of_another_term_may_have_another_stamp():
    member = Member(log=[stamped(1, 1)])
    member.receive(M.APP, 2, term=3, entries=[stamped(2, 1, term=3)])
    assert member.disk_entries == [stamped(2, 1, term=3)]


def test_a_follower_does_not_install_a_contradicting_snapshot():
    member = Member(log=[2, 4], term=6, commit=2)
    with pytest.raises(OtherHistory):
        member.step(M.SNAP, 2, snapshot=snapshot(9, 3))
    assert (member.flush(), member.log.last) == ([], 2)


def test_appends_carry_a_stamp_up_to_the_first_entries_after_a_probe():
    leader = Member(log=[stamped(1, 1)]).win()
    sent = leader.acknowledge(2)
    for data in (b"a", b"b"):
        leader.propose(data)
        sent += leader.flush()
    context = append_context(leader.log, 1)
    assert [each.context for each in select(sent, M.APP, to=2)] == [context] * 3 + [b""]


def probe_below_the_commit_index(follower_tail):
    """Return a leader and a follower that has committed entry 1 and `follower_tail`.

    The leader has entries 1 to 3, and the follower has answered an empty append after entry 1.
    """
    leader = Member(log=[1]).win()
    leader.propose(stamp(1, 3))
    leader.flush()
    log = [1, *follower_tail]
    follower = Member(2, log=log, term=2, commit=len(log))
    (acknowledgement,) = follower.receive(M.APP, 1, index=1, log_term=1)
    assert (acknowledgement.index, acknowledgement.reject) == (len(log), False)
    leader.node.step(acknowledgement)
    return leader, follower


@pytest.mark.parametrize("last", [stamped(1, 3), 2], ids=["same stamp", "unknown stamp"])
def test_an_acknowledged_commit_index_that_fits_the_log_is_counted(last):
    leader, _ = probe_below_the_commit_index([2, last])
    assert leader.log.committed == 3


@pytest.mark.parametrize(
    "tail",
    [[1, 1], [2, stamped(2, 3)], [2, 2, 2]],
    ids=["another term", "another stamp", "beyond the log"],
)
def test_an_acknowledged_commit_index_of_another_history_is_not_counted(tail):
    leader, follower = probe_below_the_commit_index(tail)
    assert (leader.node.replicas[2].match, leader.log.committed) == (0, 0)
    (append,) = leader.flush()
    assert append.log_term == (2 if append.index == leader.log.last else 0)
    with pytest.raises(OtherHistory):
        follower.node.step(append)


def test_of_the_compacted_entries_only_the_last_is_compared_with_an_acknowledgement():
    leader = idle_leader(log=[1, 1])
    leader.compact()
    assert leader.receive(M.APP_RESP, 2, index=1, log_term=1) == []
    (append,) = leader.receive(M.APP_RESP, 2, index=3, log_term=1)
    assert (append.index, append.log_term) == (3, 2)


def test_a_power_loss_during_the_write_of_a_term_does_not_make_a_leader_look_foreign():
    """Term 4 commits an entry of term 2, which the deposed leader of term 3 never had."""
    member = Member(voters=range(1, 6), log=[1, 2])
    member.step(M.APP, 2, term=4, index=2, log_term=2, entries=entries(4, after=2), commit=3)
    member.node.begin_write()
    member.apply()
    member.restart(applied=member.log.applied)
    (response,) = member.receive(M.APP, 3, term=3, index=1, log_term=1, entries=entries(3, after=1))
    assert (response.type, response.to) == (M.APP_RESP, 3)


@pytest.mark.parametrize("last", [stamp(1, 1), b""], ids=["known", "unknown"])
def test_the_wal_returns_the_stamp_of_the_snapshot_at_its_start(last):
    disk = Disk(Random(1))
    wal = Wal.create("/wal", b"m", files=disk, segment_bytes=4096, background=False)
    wal.save_snapshot(1, 2, ConfState([1]), stamp(1, 9))
    wal.save_snapshot(2, 2, ConfState([1]), last)
    wal.save(HardState(3, 0, 2), [])
    assert read_wal("/wal", (2, 2), disk).start_stamp == last
    assert wal.rewrite(2, 2, ConfState([1]), [], last) == ""
    assert read_wal("/wal", (2, 2), disk).start_stamp == last
