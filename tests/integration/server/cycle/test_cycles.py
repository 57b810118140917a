"""When a Raft cycle runs, what shares an fsync, and what continues while the disk is slow."""

import contextlib
import queue
import threading
from http.client import HTTPConnection

import pytest

from petcd.core.member.apply import LEASE_GRANT
from petcd.core.member.errors import TimedOut
from petcd.server.cycle.raft_cycles import GATHERED_PROPOSALS
from petcd.server.cycle.slow_requests import SlowRequests
from petcd.wire.fast.hot import internal_request
from petcd.wire.kv import PutRequest, PutResponse
from petcd.wire.lease import LeaseGrantRequest
from tests.support.members.in_memory_cluster import PUT


@pytest.fixture
def lone(in_memory_cluster):
    """A single-member cluster. `lone.syncs` gets an item for each batch written to the WAL."""
    cluster = in_memory_cluster("a")
    cluster.run(1.05)
    cluster.syncs = []
    cluster["a"].engine.replication.wal_writer._synced = cluster.syncs.append
    return cluster


def arrive(cluster, count):
    """Send `count` puts in one loop iteration."""
    return [cluster.put("a", b"k%d" % i, b"v") for i in range(count)]


def test_a_single_proposal_is_applied_in_the_next_callback(lone):
    (outcome,) = arrive(lone, 1)
    lone.loop.step()
    assert outcome == [2] and len(lone.syncs) == 1


def syncs_of_halves(cluster, count):
    """Count the fsyncs for two groups of puts that arrive in consecutive loop iterations."""
    outcomes = arrive(cluster, count)
    cluster.loop.call_soon(lambda: outcomes.extend(arrive(cluster, count)))
    cluster.run_until(lambda: len(outcomes) == 2 * count and all(outcomes))
    return len(cluster.syncs)


def test_a_small_batch_waits_one_iteration_to_share_the_sync(lone):
    assert syncs_of_halves(lone, 20) == 1


def test_a_large_batch_does_not_wait(lone):
    assert syncs_of_halves(lone, GATHERED_PROPOSALS) == 2


def test_an_error_in_a_hook_is_fatal_and_no_further_cycle_runs(lone):
    node, failure = lone["a"], OSError("the log cannot be cut")

    def fail():
        raise failure

    node.engine.cycles.hooks.append(fail)
    node.engine.context.trigger.run_now()
    node.engine.context.trigger.run_now()
    assert node.deaths == [failure]
    node.deaths.clear()


def test_an_error_in_a_tick_is_fatal(lone):
    node = lone["a"]
    node.member.node.state.config = None
    for _ in range(20):
        node.engine.cycles.tick()
    assert node.deaths
    node.deaths.clear()


def test_a_write_that_fails_in_the_background_is_fatal_and_is_not_acknowledged(lone, monkeypatch):
    node, failure = lone["a"], OSError("input/output error")

    def fail():
        raise failure

    monkeypatch.setattr(node.wal, "sync", fail)
    node.slow_sync_s = 0.05
    (outcome,) = arrive(lone, 1)
    while not node.deaths:
        lone.loop.step()
    assert node.deaths == [failure] and not outcome
    node.deaths.clear()


def test_the_wal_is_truncated_under_constant_load_on_a_slow_disk(in_memory_cluster):
    cluster = in_memory_cluster("a", snapshot_count=100, snapshot_catchup_entries=10)
    cluster.run(1.0)
    node = cluster["a"]
    node.slow_sync_s = 0.02

    def ask_again(context, outcome):
        cluster.loop.call_later(0.001, ask)

    def ask():
        runtime = node.engine.runtime
        request_id = runtime.next_request_id()
        data = internal_request(request_id, PUT, PutRequest(key=b"k", value=b"v").encode())
        runtime.propose(request_id, data, ask_again, None)

    for number in range(20):
        cluster.loop.call_later(0.002 * number, ask)
    cluster.run(10.0)
    assert node.member.applied_index > 1_000
    assert node.member.applied_index - node.member.log.compacted <= 400


def test_a_write_that_ends_after_the_member_stopped_is_left_to_the_next_start(lone):
    node = lone["a"]
    node.slow_sync_s = 0.05
    arrive(lone, 1)
    lone.run_until(lambda: node.engine.replication.wal_writer.is_writing)
    applied = node.member.applied_index
    node.engine.stop()
    lone.run_until(lambda: not node.engine.is_busy)
    node.engine.finish()
    lone.run(1.0)
    assert node.member.applied_index == applied


def test_a_sole_voter_elects_itself_even_if_its_first_write_is_slow(in_memory_cluster, monkeypatch):
    monkeypatch.setattr("petcd.server.durability.wal_writer.WAIT_S", -1.0)
    monkeypatch.setattr("petcd.server.durability.wal_writer.SHORT_WAIT_S", -1.0)
    cluster = in_memory_cluster("a")
    cluster.run(0.05)
    assert cluster["a"].member.is_leader


class Told(SlowRequests):
    """Records the reports of slow requests instead of logging them."""

    def __init__(self):
        super().__init__(log=None, now_s=lambda: 0.0, apply_s=0.1, call_s=0.3, heartbeat_s=0.1)
        self.applies = []
        self.answers = []

    def applied(self, took_s, entries):
        self.applies.append((took_s, len(entries)))

    def answered(self, now_s, context, entries):
        self.answers.append(len(entries))


@pytest.mark.parametrize(
    ("sync_s", "apply_s", "applies", "answers"),
    [(0.2, 0.09, [], []), (0.0, 0.15, [(pytest.approx(0.15), 1)], []), (0.25, 0.09, [], [1])],
)
def test_slow_entries_and_slow_calls_are_reported(lone, sync_s, apply_s, applies, answers):
    node = lone["a"]
    told = node.engine.cycles.applying._slow_requests = Told()
    node.slow_sync_s, apply = sync_s, node.member.applier.apply

    def slow_apply(data, index):
        lone.loop.now_s += apply_s
        return apply(data, index)

    node.member.applier.apply = slow_apply
    (outcome,) = arrive(lone, 1)
    lone.run_until(lambda: outcome)
    assert (told.applies, told.answers) == (applies, answers)


def test_a_request_that_arrives_after_a_long_pause_of_the_process_is_not_late(lone):
    lone.loop.now_s += 60.0
    outcome = lone.put("a", b"k", b"v")
    lone["a"].engine.cycles.tick()
    lone.run(1.0)
    assert type(outcome[0]) is int


def test_a_lease_counts_from_the_end_of_the_sync_that_delayed_its_response(lone):
    node = lone["a"]
    runtime, outcome = node.engine.runtime, []
    request_id = runtime.next_request_id()
    data = internal_request(request_id, LEASE_GRANT, LeaseGrantRequest(ID=7, TTL=5).encode())
    node.slow_sync_s = 6.0
    runtime.propose(request_id, data, lambda context, what: outcome.append(what), None)
    lone.run_until(lambda: outcome, 7.0)
    assert node.member.lessor.time_to_live(7, lone.loop.now_s + 0.5).remaining_s == 4


def test_requests_time_out_and_the_leader_is_replaced_when_a_fast_disk_hangs(in_memory_cluster):
    cluster = in_memory_cluster("a", "b", "c")
    cluster.run(1.0)
    node = cluster[cluster.leader()]
    node.slow_sync_s = 1_000.0
    put = cluster.put(node.name, b"k", b"last")
    cluster.run(1.5)
    read = cluster.read(node.name, b"k")
    cluster.run(4.0)
    assert not put and not read and not node.member.is_leader
    cluster.run(4.0)
    assert isinstance(put[0], TimedOut) and isinstance(read[0], TimedOut)


@pytest.mark.parametrize("by", ["gRPC", "HTTP"])
def test_a_single_response_is_sent_before_its_cycle_ends(start, by):
    member = start(enable_v2=True)
    engine, answered, seen = member.server.engine, threading.Event(), queue.SimpleQueue()
    last = engine.member.store.revision

    def end_of_cycle():
        nonlocal last
        if last != engine.member.store.revision:
            last = engine.member.store.revision
            seen.put(answered.wait(5))

    # On a busy machine, reading the request could use up the iteration's time for the response.
    engine.scheduler.stopwatch_s = lambda: 0.0
    engine.cycles.hooks.insert(0, end_of_cycle)
    for _ in range(3):
        answered.clear()
        if by == "gRPC":
            put = PutRequest(key=b"k")
            member.call(b"/etcdserverpb.KV/Put", put, PutResponse)
        else:
            with contextlib.closing(HTTPConnection(*member.address, timeout=20)) as connection:
                connection.request("PUT", "/v2/keys/k?value=v")
                assert connection.getresponse().read()
        answered.set()
        assert seen.get(timeout=20)
