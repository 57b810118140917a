"""A result reaches only its own request, whichever request IDs the members choose."""

import itertools
from random import Random

import pytest

from petcd.api.v3.lease import LeaseService
from petcd.core.member.apply import LEASE_GRANT, TXN
from petcd.core.member.v2.expiry import LEASE_BASE
from petcd.core.raft.types import ConfChange, ConfChangeType, Entry, Message, MessageType
from petcd.server.cycle.request_ids import RequestIds
from petcd.wire.fast.hot import internal_request
from petcd.wire.kv import Compare, CompareTarget, PutRequest, RequestOp, TxnRequest
from petcd.wire.lease import LeaseGrantRequest, LeaseGrantResponse

SAME_ID = 0x1234 << 48 | 77
TAKE_LOCK = TxnRequest(
    compare=[Compare(key=b"lock", target=CompareTarget.CREATE, create_revision=0)],
    success=[RequestOp(request_put=PutRequest(key=b"lock"))],
).encode()
GRANT = LeaseGrantRequest(ID=5, TTL=100).encode()


class Process:
    def __init__(self, randrange=None, member_ids=(1,)):
        self.wall_ms, self.now_s = 1_700_000_000_000, 0.0
        self.ids = RequestIds(
            member_id=member_ids[0],
            member_ids=lambda: list(member_ids),
            wall_ns=lambda: self.wall_ms * 10**6,
            now_s=lambda: self.now_s,
            randrange=randrange or Random(1).randrange,
        )

    def take_after(self, span_ms):
        self.wall_ms += span_ms
        self.now_s += abs(span_ms) / 1000
        return self.ids.take()


def test_ids_increase_when_the_wall_clock_goes_back_but_stamps_follow_the_clock():
    process = Process()
    taken = [process.take_after(span_ms) for span_ms in (0, 0, 60_000, -60_000, 100)]
    assert taken == sorted(set(taken))
    assert int.from_bytes(process.ids.stamp()[-6:]) == process.wall_ms


def test_an_id_has_the_time_that_the_backups_of_released_members_read():
    process = Process()
    assert process.take_after(3_600_000) >> 8 & (1 << 40) - 1 == process.wall_ms % (1 << 40)


def test_processes_with_the_same_clock_and_prefix_start_at_different_counters():
    first, second = (Process(lambda count, n=n: n if count == 256 else 7) for n in (3, 200))
    assert first.take_after(5) != second.take_after(5)


def test_the_prefix_is_one_that_no_etcd_or_released_member_uses():
    process = Process(lambda count: count - 1, member_ids=(0xAFFFF, 0xBFFFF, 0x10000))
    assert process.take_after(0) >> 48 == 1


@pytest.mark.parametrize("draw", [lambda count: 0, lambda count: count - 1])
def test_a_lease_id_is_positive_and_never_one_of_the_v2_api(draw):
    assert 1 << 60 <= Process(draw).ids.take_lease_id() < LEASE_BASE - 10**17


@pytest.fixture
def trio(in_memory_cluster):
    cluster = in_memory_cluster("a", "b", "c")
    cluster.run_until(lambda: all(cluster[name].published for name in "abc"))
    cluster.run(1.0)
    return cluster


def propose(node, field_number, body):
    outcomes = []
    data = internal_request(SAME_ID, field_number, body)
    node.engine.runtime.propose(SAME_ID, data, lambda _, outcome: outcomes.append(outcome), None)
    return outcomes


def test_only_one_of_three_equal_requests_with_the_same_id_takes_the_lock(trio):
    outcomes = [propose(trio[name], TXN, TAKE_LOCK) for name in "abc"]
    trio.run_until(lambda: all(outcomes))
    assert sorted(outcome.succeeded for (outcome,) in outcomes) == [False, False, True]


@pytest.mark.parametrize("is_queued", [False, True])
def test_an_equal_entry_of_etcd_or_a_released_member_is_not_the_members_own(trio, is_queued):
    node, data = trio[trio.followers()[0]], internal_request(SAME_ID, LEASE_GRANT, GRANT)
    trio.net.dropped_kinds.add(MessageType.TERM_PROP)
    outcomes = propose(node, LEASE_GRANT, GRANT)
    if not is_queued:
        trio.run(0.1)
    node.engine.requests.proposals.pending.deliver([(SAME_ID, data, "foreign")])
    assert not outcomes


def test_a_restarted_member_does_not_get_the_result_of_its_earlier_process(trio):
    name, leader = trio.followers()[0], trio[trio.leader()]
    delayed = []
    post, trio.net.post = trio.net.post, lambda sender, message: delayed.append(message)
    propose(trio[name], TXN, TAKE_LOCK)
    trio.run(0.01)
    trio.net.post = post
    trio.stop(name)
    trio.start(name)
    trio.run_until(lambda: trio[name].published)
    (earlier,) = [message for message in delayed if message.type == MessageType.TERM_PROP]
    leader.engine.replication.mailbox.received(earlier)
    outcomes = propose(trio[name], TXN, TAKE_LOCK)
    trio.run_until(lambda: outcomes)  # The leader does not drop the second proposal as a copy.
    assert not outcomes[0].succeeded


def test_a_membership_change_does_not_get_the_result_of_a_request_with_its_id(trio):
    outcomes, follower = [], trio[trio.followers()[0]]
    change = ConfChange(ConfChangeType.REMOVE_NODE, 99, b"", SAME_ID)
    follower.engine.requests.proposals.propose_change(
        change, lambda _, found: outcomes.append(found), None
    )
    propose(trio[trio.leader()], LEASE_GRANT, GRANT)
    trio.run_until(lambda: outcomes)
    assert type(outcomes[0]).__name__ == "MemberNotFound"


def test_a_read_index_for_an_earlier_process_confirms_no_read(trio, monkeypatch):
    name, contexts = trio.followers()[0], []
    post = trio.net.post

    def withhold_reads(sender, message):
        if message.type == MessageType.READ_INDEX:
            contexts.append(message.entries[0].data)
        else:
            post(sender, message)

    trio.net.post = withhold_reads
    for _ in range(2):
        trio.stop(name)
        trio.start(name)
        trio.run_until(lambda: trio[name].published)
        with monkeypatch.context() as patch:
            patch.setattr(RequestIds, "take", lambda self: SAME_ID)
            outcomes = trio.read(name, b"k")
            trio.run(0.01)
    leader = trio[trio.leader()].member
    late = Message(MessageType.READ_INDEX_RESP, trio[name].id, index=1)
    late.from_, late.term, late.entries = leader.id, leader.term, [Entry(data=contexts[0])]
    trio[name].engine.replication.mailbox.received(late)
    trio.run(0.1)
    assert not outcomes


def test_a_grant_gets_another_id_if_the_chosen_lease_exists(trio, monkeypatch):
    responses, node = [], trio["a"]
    propose(node, LEASE_GRANT, GRANT)
    monkeypatch.setattr(node.engine.runtime, "next_lease_id", itertools.count(5).__next__)
    call = type("Call", (), {"identity": None, "reply": responses.append})()
    LeaseService(node.engine.runtime).grant(call, LeaseGrantRequest(TTL=100).encode())
    trio.run_until(lambda: responses)
    assert LeaseGrantResponse.decode(responses[0]).ID == 6


def test_a_forwarded_proposal_without_entries_is_dropped(trio):
    leader, follower = trio[trio.leader()], trio[trio.followers()[0]]
    leader.engine.replication.mailbox.received(Message(MessageType.PROP, leader.id, follower.id))
    trio.run(0.1)
    assert leader.running and not leader.deaths
