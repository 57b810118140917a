"""Writes that a leader change has lost are proposed again, and no write is applied twice."""

from types import SimpleNamespace

import pytest

from petcd.base.scheduler import CallerGone
from petcd.core.member.apply import DELETE_RANGE, LEASE_GRANT, LEASE_REVOKE, PUT, TXN
from petcd.core.member.errors import TimedOut, TimedOutByLeaderFailure
from petcd.core.member.user_requests import ROLE_ADD
from petcd.core.raft import forwarding
from petcd.core.raft.types import ConfChange, ConfChangeType, EntryType, MessageType
from petcd.server.cycle import proposal_queue
from petcd.server.metrics.member_samples import counters
from petcd.wire.auth import AuthRoleAddRequest
from petcd.wire.fast.hot import internal_request, parse_internal
from petcd.wire.kv import DeleteRangeRequest, PutRequest, RequestOp, TxnRequest
from petcd.wire.lease import LeaseGrantRequest, LeaseRevokeRequest
from petcd.wire.stamp import has_own_mark
from tests.unit.server.test_v2_in_order import Queue

TERM_PROP = MessageType.TERM_PROP
V3_WRITES = {
    "put": (PUT, PutRequest(key=b"new")),
    "txn": (TXN, TxnRequest(success=[RequestOp(request_put=PutRequest(key=b"new"))])),
    "delete": (DELETE_RANGE, DeleteRangeRequest(key=b"old")),
    "grant": (LEASE_GRANT, LeaseGrantRequest(ID=2, TTL=100)),
    "revoke": (LEASE_REVOKE, LeaseRevokeRequest(ID=1)),
    "add role": (ROLE_ADD, AuthRoleAddRequest(name="reader")),
}
V2_WRITES = {"v2 PUT": ("PUT", "/q/key?prevExist=false"), "v2 POST": ("POST", "/q")}


class Failover:
    """A cluster with a leader that will fail, and a follower whose clients write."""

    def __init__(self, cluster):
        self.cluster = cluster
        cluster.run_until(lambda: all(node.published for node in cluster.nodes.values()))
        cluster.run(1.0)
        self.old = cluster.leader()
        self.writer, self.other, *_ = cluster.followers()
        self.drops = lambda sender, message: False
        self.dropped = []
        self._post, cluster.net.post = cluster.net.post, self._filter
        self.forget_writes()

    def _filter(self, sender, message):
        if self.drops(sender, message):
            self.dropped.append(message)
        else:
            self._post(sender, message)

    def forget_writes(self):
        self._start_index = self.cluster[self.old].member.log.last

    def propose(self, kind, request):
        outcome, runtime = [], self.cluster[self.writer].engine.runtime
        request_id = runtime.next_request_id()
        data = internal_request(request_id, kind, request.encode())
        runtime.propose(request_id, data, lambda _, found: outcome.append(found), None)
        return outcome

    def put(self, key, caller=None):
        outcome = self.cluster.put(self.writer, key, b"", caller)
        self.cluster.run(0.01)
        return outcome

    def lose_put(self, key, caller=None):
        """Put a key at the writer, and drop the messages that forward it in this term."""
        term = self.cluster[self.writer].member.term
        self.drops = lambda _, message: (
            message.type == MessageType.PROP or (message.type, message.term) == (TERM_PROP, term)
        )
        outcome = self.put(key, caller)
        assert self.batches and not outcome
        return outcome

    def heal(self):
        self.drops = lambda *_: False

    @property
    def batches(self):
        """The dropped messages, without the probes."""
        return [message for message in self.dropped if message.entries]

    def transfer(self, to):
        leader = self.cluster[self.cluster.leader()]
        leader.member.node.transfer_leader(self.cluster[to].id)
        leader.engine.context.trigger.request()

    def fail(self, failure):
        match failure:
            case "crash":
                self.cluster.crash(self.old)
            case "freeze":
                self.cluster[self.old].pause()
            case "partition":
                self.cluster.net.cut(self.old)
            case "transfer":
                self.transfer(self.other)

    def bring_back(self, failure):
        match failure:
            case "crash":
                self.cluster.start(self.old)
            case "freeze":
                self.cluster[self.old].resume()
            case "partition":
                self.cluster.net.heal()

    def succeed(self, *outcomes):
        self.cluster.run_until(lambda: all(outcomes), 7.0)
        assert not [found for (found,) in outcomes if isinstance(found, Exception)]

    def error_of(self, outcome):
        self.cluster.run_until(lambda: outcome, 10.0)
        return type(outcome[0])

    def writes_in_log(self, name):
        log = self.cluster[name].member.log
        entries = map(log.entry, range(self._start_index + 1, log.last + 1))
        return [
            e for e in entries if e.type == EntryType.NORMAL and e.data and not has_own_mark(e.data)
        ]

    def applied_writes(self):
        """Let the running members catch up, and return the writes that each has applied."""
        self.cluster.run(3.0)
        running = [node for node in self.cluster.nodes.values() if node.running]
        assert all(node.member.applied_index == node.member.log.last for node in running)
        first, *others = (self.writes_in_log(node.name) for node in running)
        assert all(writes == first for writes in others)
        return first

    def applied_keys(self):
        return [PutRequest.decode(parse_internal(e.data)[2]).key for e in self.applied_writes()]

    @property
    def retried(self):
        return self.cluster[self.writer].engine.requests.proposals.lost.retried_total


def connection():
    return SimpleNamespace(share=object(), cancelled=False)


@pytest.fixture
def rig(in_memory_cluster):
    return Failover(in_memory_cluster("a", "b", "c"))


# -- retries ---------------------------------------------------------------------------------------


@pytest.mark.parametrize("is_inherited", [False, True], ids=["lost", "inherited"])
@pytest.mark.parametrize("write", [*V3_WRITES, *V2_WRITES])
@pytest.mark.parametrize("failure", ["crash", "freeze", "partition", "transfer"])
def test_a_leaders_failure_fails_no_write_on_the_other_members(rig, failure, write, is_inherited):
    cluster, v2 = rig.cluster, Queue(rig.cluster)
    rig.succeed(rig.put(b"old"), rig.propose(LEASE_GRANT, LeaseGrantRequest(ID=1, TTL=100)))
    rig.forget_writes()
    old_term = cluster[rig.old].member.term

    def hides_the_entry(sender, message):
        """Only the other follower gets the entry. A transfer needs its acknowledgement."""
        if message.type == MessageType.APP_RESP and failure != "transfer":
            return message.term == old_term
        return sender == rig.old and message.to == cluster[rig.writer].id

    if is_inherited:
        rig.drops = hides_the_entry
    else:
        rig.fail(failure)
    if write in V2_WRITES:
        answer = v2.send(rig.writer, *V2_WRITES[write])
    else:
        outcome = rig.propose(*V3_WRITES[write])
    if is_inherited:
        cluster.run_until(lambda: rig.writes_in_log(rig.other))
        assert not rig.writes_in_log(rig.writer)
        rig.fail(failure)

    if write in V2_WRITES:
        cluster.run_until(lambda: answer.status)
        assert answer.status == 201, answer.body
    else:
        rig.succeed(outcome)
    rig.drops = lambda *_: False
    rig.bring_back(failure)
    (entry,) = rig.applied_writes()
    assert (entry.term == old_term, rig.retried) == (is_inherited, 0 if is_inherited else 1)


@pytest.mark.parametrize("is_inherited", [False, True], ids=["lost", "inherited"])
@pytest.mark.parametrize("failure", ["freeze", "partition"])
def test_the_old_leaders_own_clients_succeed_once_it_is_back(rig, failure, is_inherited):
    rig.writer = rig.old
    rig.cluster.net.dropped_kinds.add(MessageType.APP_RESP if is_inherited else MessageType.APP)
    outcome = rig.put(b"key")
    rig.fail(failure)
    rig.cluster.net.dropped_kinds.clear()
    rig.cluster.run_until(lambda: rig.cluster.leader(besides=rig.old))
    rig.cluster.run(0.1)
    assert not outcome
    rig.bring_back(failure)
    rig.succeed(outcome)
    assert (rig.applied_keys(), rig.retried) == ([b"key"], 0 if is_inherited else 1)


def test_a_write_survives_two_leader_changes_that_both_lose_it(rig):
    rig.drops = lambda _, message: message.type == TERM_PROP
    outcome = rig.put(b"key")
    rig.transfer(rig.other)
    rig.cluster.run_until(lambda: len(rig.batches) == 2)
    rig.drops = lambda *_: False
    rig.cluster.crash(rig.other)
    rig.succeed(outcome)
    assert (rig.applied_keys(), rig.retried) == ([b"key"], 2)


def test_the_metrics_count_a_retried_write_and_no_failure(rig):
    outcomes = [rig.lose_put(key) for key in (b"1", b"2")]
    rig.fail("crash")
    rig.succeed(*outcomes)
    for name, retried in ((rig.writer, 2), (rig.other, 0)):
        found = {family.name: family.samples for family in counters(rig.cluster[name].engine)}
        assert [sample[-1] for sample in found["petcd_proposals_retried_total"]] == [retried]
        assert [sample[-1] for sample in found["etcd_server_proposals_failed_total"]] == [0]


# -- order -----------------------------------------------------------------------------------------


@pytest.mark.parametrize("sync_s", [0.0, 0.02])
@pytest.mark.parametrize("successor", ["writer", "other"])
def test_a_connections_writes_keep_their_order_throughout_an_election(rig, successor, sync_s):
    """Some writes arrive when the new leader is known, but its first entry is not applied."""
    cluster, caller, outcomes = rig.cluster, connection(), []
    for node in cluster.nodes.values():
        node.slow_sync_s = sync_s
    outcomes += [rig.lose_put(b"%d" % number, caller) for number in range(3)]
    rig.transfer(getattr(rig, successor))
    for number in range(3, 200):
        outcomes.append(cluster.put(rig.writer, b"%d" % number, b"", caller))
        cluster.run(0.0007)
    rig.succeed(*outcomes)
    assert rig.applied_keys() == [b"%d" % number for number in range(200)]
    assert rig.retried >= 3


def test_writes_that_arrive_without_a_leader_follow_the_lost_writes(rig):
    caller = connection()
    rig.fail("crash")
    outcomes = [rig.put(key, caller) for key in (b"1", b"2")]
    rig.cluster.run_until(lambda: not rig.cluster[rig.writer].member.leader_id)
    outcomes.append(rig.put(b"3", caller))
    rig.succeed(*outcomes)
    assert (rig.applied_keys(), rig.retried) == ([b"1", b"2", b"3"], 2)


# -- a broken link ---------------------------------------------------------------------------------


@pytest.mark.parametrize("has_successor", [False, True])
@pytest.mark.parametrize("outage_s", [0.0, 3.0])
def test_a_write_that_a_link_has_lost_is_sent_again_in_order(rig, outage_s, has_successor):
    caller, term = connection(), rig.cluster[rig.old].member.term
    outcomes = [rig.lose_put(key, caller) for key in (b"1", b"2")]
    rig.cluster.run(outage_s)
    rig.heal()
    outcomes += [rig.put(b"3", caller)] if has_successor else []
    rig.cluster.run(0.2)
    assert all(outcomes)
    rig.succeed(*outcomes)
    assert rig.applied_keys() == [b"1", b"2", b"3"][: len(outcomes)]
    assert rig.cluster[rig.old].member.term == term


@pytest.mark.parametrize("ending", ["timeout", "cancellation"])
def test_a_write_that_nobody_awaits_is_skipped_and_its_late_copy_is_dropped(rig, ending):
    caller = connection()
    outcome = rig.lose_put(b"abandoned", caller)
    caller.cancelled = ending == "cancellation"
    assert caller.cancelled or rig.error_of(outcome) is TimedOut
    rig.heal()
    rig.succeed(rig.put(b"later"))
    rig.cluster[rig.old].engine.replication.mailbox.received(rig.batches[0])
    assert rig.applied_keys() == [b"later"]


def test_a_gap_causes_one_retransmission_and_a_slow_commit_causes_none(rig):
    lost, sent = rig.lose_put(b"lost"), []
    rig.drops = lambda _, message: (
        message.type == MessageType.APP_RESP
        or (message.type == TERM_PROP and sent.extend(message.entries))
    )
    outcomes = []
    for number in range(10):
        outcomes.append(rig.cluster.put(rig.writer, b"%d" % number, b""))
        rig.cluster.run(0.00001)
    rig.cluster.run(0.8)
    assert not lost and len(sent) <= 1 + 2 * 10
    rig.heal()
    rig.succeed(lost, *outcomes)
    assert len(rig.applied_keys()) == 11


def test_writes_keep_up_on_a_link_that_swaps_every_few_messages(rig):
    """Without a stream, each message is a request of its own, and four of them run at a time."""
    caller, queued, outcomes = connection(), [], []
    mailbox = rig.cluster[rig.old].engine.replication.mailbox
    rig.drops = lambda _, message: message.type == TERM_PROP and not queued.append(message)
    for number in range(220):
        if number < 200:
            outcomes.append(rig.cluster.put(rig.writer, b"%d" % number, b"", caller))
        rig.cluster.run(0.005)
        if number % 3 == 2:
            running, queued[:] = queued[:4], queued[4:64]
            for message in running[:1] + running[:0:-1]:
                mailbox.received(message)
    assert sum(map(bool, outcomes)) > 180
    rig.heal()
    rig.succeed(*outcomes)
    assert rig.applied_keys() == [b"%d" % number for number in range(200)]


def test_a_late_batch_that_overtakes_its_merged_retransmission_is_appended_once(rig):
    outcomes = [rig.lose_put(key) for key in (b"1", b"2")]
    rig.drops = lambda _, message: message.type == TERM_PROP and bool(message.entries)
    rig.cluster.run_until(lambda: len(rig.batches[-1].entries) == 2)
    for message in (rig.batches[0], rig.batches[-1]):
        rig.cluster[rig.old].engine.replication.mailbox.received(message)
    rig.heal()
    rig.succeed(*outcomes)
    assert rig.applied_keys() == [b"1", b"2"]


@pytest.mark.parametrize(
    ("bound", "limit"), [("BATCH_PROPOSALS_MAX", 2), ("BATCH_BYTES_MAX", 2500)]
)
def test_a_retransmission_keeps_the_limits_of_a_batch(rig, monkeypatch, bound, limit):
    monkeypatch.setattr(proposal_queue, bound, limit)
    keys, sizes = [b"%d" % number * 1000 for number in range(5)], []
    outcomes = [rig.lose_put(key) for key in keys]
    rig.drops = lambda _, message: message.type == TERM_PROP and sizes.append(len(message.entries))
    rig.succeed(*outcomes)
    assert [size for size in sizes if size] == [2, 2, 1] and rig.applied_keys() == keys


@pytest.mark.parametrize("failure", ["freeze", "partition"])
def test_lease_requests_that_wait_for_a_failed_leader_go_to_its_successor(rig, failure):
    rig.succeed(rig.propose(LEASE_GRANT, LeaseGrantRequest(ID=1, TTL=100)))
    leases, outcomes = rig.cluster[rig.writer].engine.requests.leases, [[] for _ in range(201)]
    rig.fail(failure)
    for outcome in outcomes[1:]:  # more than are forwarded at a time
        leases.renew(1, list.append, outcome)
    leases.time_to_live(1, False, list.append, outcomes[0])
    rig.cluster.run_until(lambda: rig.cluster.leader(besides=rig.old))
    rig.cluster.run(0.3)
    assert outcomes[1:] == [[100]] * 200 and outcomes[0][0][0].granted_s == 100


# -- no retry --------------------------------------------------------------------------------------


def test_a_write_is_not_retried_after_a_later_write_of_its_connection(rig, monkeypatch):
    """A leader of 0.7.0 appends a batch without waiting for its predecessor."""
    monkeypatch.setattr(forwarding.Receiver, "admit", lambda _, batch: True)
    caller = connection()
    overtaken, unrelated = rig.lose_put(b"first", caller), rig.lose_put(b"other", connection())
    rig.heal()
    rig.succeed(rig.put(b"second", caller))
    rig.fail("crash")
    assert rig.error_of(overtaken) is TimedOutByLeaderFailure
    rig.succeed(unrelated)
    assert (rig.applied_keys(), rig.retried) == ([b"second", b"other"], 1)


def test_a_write_that_a_snapshot_includes_is_not_retried(in_memory_cluster):
    rig = Failover(in_memory_cluster(*"abc", snapshot_count=20, snapshot_catchup_entries=5))
    cluster, writer = rig.cluster, rig.cluster[rig.writer]
    rig.drops = lambda _, message: message.to == writer.id
    outcome = rig.put(b"key")
    cluster.net.cut(rig.writer)
    rig.transfer(rig.other)
    cluster.run_until(lambda: cluster.leader() == rig.other)
    leader = cluster[rig.other].member
    while leader.log.compacted <= writer.member.log.last + 1:
        rig.succeed(*[cluster.put(rig.other, b"filler", b"") for _ in range(30)])
        cluster.run(0.2)
        assert not outcome
    revision = leader.store.revision
    rig.drops = lambda *_: False
    cluster.net.heal()
    assert rig.error_of(outcome) is TimedOutByLeaderFailure
    cluster.run(3.0)
    assert writer.member.store.get(b"key") is not None
    assert (writer.member.store.revision, rig.retried) == (revision, 0)


def test_a_cancelled_write_is_not_proposed_again(rig):
    caller = connection()
    outcome = rig.lose_put(b"key", caller)
    caller.cancelled = True
    rig.fail("crash")
    assert rig.error_of(outcome) is CallerGone
    assert rig.applied_keys() == []


def test_a_write_that_has_timed_out_is_not_retried(rig):
    outcome = rig.lose_put(b"key")
    assert rig.error_of(outcome) is TimedOut
    rig.fail("transfer")
    rig.succeed(rig.put(b"later"))
    assert (rig.applied_keys(), len(outcome)) == ([b"later"], 1)


def test_a_retry_does_not_extend_the_deadline(rig):
    cluster, started_s = rig.cluster, rig.cluster.loop.now_s
    rig.drops = lambda _, message: message.type == TERM_PROP
    outcome = rig.put(b"key")
    cluster.run(4.0)
    rig.fail("transfer")
    assert issubclass(rig.error_of(outcome), (TimedOut, TimedOutByLeaderFailure))
    assert cluster.loop.now_s - started_s == pytest.approx(7.0, abs=0.2)
    assert rig.retried == 1


def test_a_membership_change_is_not_retried(rig):
    outcome, engine = [], rig.cluster[rig.writer].engine
    removed_id = rig.cluster[rig.old].id
    rig.fail("crash")
    change = ConfChange(
        ConfChangeType.REMOVE_NODE, removed_id, b"", engine.runtime.next_request_id()
    )
    engine.requests.proposals.propose_change(change, list.append, outcome)
    assert rig.error_of(outcome) is TimedOutByLeaderFailure
    rig.cluster.run(3.0)
    assert not engine.member.membership.is_removed(removed_id) and rig.retried == 0


def test_a_write_that_went_to_an_older_leader_is_not_retried(in_memory_cluster, monkeypatch):
    """Its published feature level is current, as after etcd has restored petcd's snapshot."""
    monkeypatch.setattr("petcd.core.raft.replica.KNOWS_TERM_PROP", 0)
    rig = Failover(in_memory_cluster("a", "b", "c"))
    outcome = rig.lose_put(b"key")
    assert [message.type for message in rig.dropped] == [MessageType.PROP]
    rig.fail("crash")
    assert rig.error_of(outcome) is TimedOutByLeaderFailure
    assert (rig.applied_keys(), rig.retried) == ([], 0)


# -- copies of a forwarded proposal ----------------------------------------------------------------


def test_a_leader_appends_each_of_several_repeated_and_reordered_proposals_once(rig):
    outcomes = [rig.lose_put(key, connection()) for key in (b"1", b"2")]
    first, second = rig.batches
    for message in (second, second, first, second, first):
        rig.cluster[rig.old].engine.replication.mailbox.received(message)
        rig.cluster.run(0.1)
    rig.succeed(*outcomes)
    assert rig.applied_keys() == [b"1", b"2"]


def test_an_aborted_transfer_appends_the_kept_proposals_once(rig):
    cluster, term = rig.cluster, rig.cluster[rig.old].member.term
    cluster.net.dropped_kinds.add(MessageType.TIMEOUT_NOW)
    rig.fail("transfer")
    outcomes = [rig.lose_put(key) for key in (b"1", b"2")]
    for message in rig.batches * 2:
        cluster[rig.old].engine.replication.mailbox.received(message)
    cluster.run(0.1)
    assert not rig.writes_in_log(rig.old)
    rig.succeed(*outcomes)
    assert (rig.applied_keys(), rig.retried) == ([b"1", b"2"], 0)
    assert cluster[rig.old].member.term == term


@pytest.mark.parametrize("was_appended", [False, True])
@pytest.mark.parametrize("event", ["restart", "re-election"])
def test_a_leader_does_not_append_a_delayed_copy_from_its_earlier_term(rig, event, was_appended):
    cluster, old = rig.cluster, rig.cluster[rig.old]
    outcome = rig.lose_put(b"key")
    (copy,) = rig.batches
    if was_appended:
        old.engine.replication.mailbox.received(copy)
        rig.succeed(outcome)
    if event == "restart":
        cluster.stop(rig.old)
        cluster.start(rig.old)
        old.engine.replication.mailbox.received(copy)
    else:
        rig.fail("transfer")
    cluster.run_until(lambda: cluster.leader() and old.member.term > copy.term)
    rig.succeed(outcome)
    cluster.run(1.5)
    rig.transfer(rig.old)
    cluster.run_until(lambda: old.member.is_leader)
    for node in cluster.nodes.values():
        copy.to = node.id
        node.engine.replication.mailbox.received(copy)
        cluster.run(0.1)
    assert (rig.applied_keys(), rig.retried) == ([b"key"], 0 if was_appended else 1)


def test_a_members_own_request_is_not_retried(rig):
    engine, outcome = rig.cluster[rig.writer].engine, []
    rig.drops = lambda _, message: message.type == TERM_PROP
    request_id = engine.runtime.next_request_id()
    data = internal_request(request_id, PUT, PutRequest(key=b"own").encode())
    engine.runtime.propose_own(request_id, data, list.append, outcome)
    rig.cluster.run(0.01)
    assert rig.dropped
    rig.drops = lambda *_: False
    rig.fail("crash")
    assert rig.error_of(outcome) is TimedOutByLeaderFailure
