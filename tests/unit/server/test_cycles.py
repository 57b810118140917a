"""When a turn is taken: at once for a lone client, shared by all that a round brings."""

import contextlib
import queue
import threading
from http.client import HTTPConnection

import pytest

from petcd.member.apply import LEASE_GRANT
from petcd.member.errors import TimedOut
from petcd.server.busy_polling import BusyPolling
from petcd.server.runtime import GATHERED_PROPOSALS
from petcd.server.slow_requests import SlowRequests
from petcd.wire.hot import internal_request
from petcd.wire.kv import PutRequest, PutResponse, RangeRequest, RangeResponse
from petcd.wire.lease import LeaseGrantRequest
from tests.support.in_memory_cluster import PUT


class CountedWal:
    """A member's log that counts its syncs."""

    def __init__(self, wal):
        self._wal = wal
        self.syncs = 0

    def __getattr__(self, name):
        return getattr(self._wal, name)

    def sync(self):
        self.syncs += 1
        self._wal.sync()


@pytest.fixture
def lone(in_memory_cluster):
    cluster = in_memory_cluster("a")
    cluster.run(1.0)
    effects = cluster["a"].engine.runtime.effects
    effects._wal = cluster.wal = CountedWal(effects._wal)
    return cluster


def arrive(cluster, count):
    """So many sockets bring one put each, in one round of the loop."""
    outcomes = []
    for i in range(count):
        outcomes.append(cluster.put("a", b"k%d" % i, b"v"))
        cluster["a"].engine.runtime.received()
    return outcomes


def round_of(cluster, count):
    """Syncs that a round took, with what the loop still had to do."""
    before = cluster.wal.syncs
    outcomes = arrive(cluster, count)
    cluster.run_until(lambda: all(outcomes))
    return cluster.wal.syncs - before


def test_a_lone_proposal_is_answered_before_the_loop_goes_round(lone):
    for _ in range(3):
        assert [len(outcome) for outcome in arrive(lone, 1)] == [1]
        lone.run(0.001)


def test_a_sync_is_told_to_the_metrics_once_and_behind_its_answer(lone):
    runtime, answers_before = lone["a"].engine.runtime, []
    outcome = lone.put("a", b"k", b"v")
    runtime.effects.sync_durations_s = lambda _: answers_before.append(len(outcome))
    runtime.received()
    lone.run(0.5)
    assert answers_before == [1]


def test_what_many_sockets_bring_shares_a_sync(lone):
    assert round_of(lone, 50) <= 2
    assert [round_of(lone, 50) for _ in range(5)] == [1] * 5


def syncs_of_halves(cluster, count):
    """Syncs that two halves took, of which the second comes with the next look at the sockets."""
    round_of(cluster, 50)  # a crowd before, so that nobody counts as alone
    before = cluster.wal.syncs
    outcomes = arrive(cluster, count)
    cluster["a"].engine.runtime._loop.call_soon(lambda: outcomes.extend(arrive(cluster, count)))
    cluster.run_until(lambda: len(outcomes) == 2 * count and all(outcomes))
    return cluster.wal.syncs - before


def test_those_who_ask_a_look_later_share_the_sync_as_well(lone):
    assert syncs_of_halves(lone, 20) == 1


def test_enough_for_a_sync_wait_for_nobody(lone):
    assert syncs_of_halves(lone, GATHERED_PROPOSALS) == 2


def test_after_a_crowd_a_lone_proposal_is_quick_again(lone):
    round_of(lone, 50)
    round_of(lone, 1)
    assert [len(outcome) for outcome in arrive(lone, 1)] == [1]


def test_what_fails_behind_a_turn_ends_the_member_as_well(lone):
    runtime = lone["a"].engine.runtime
    died = []
    runtime._die = died.append
    failure = OSError("the log cannot be cut")

    def fail():
        raise failure

    runtime.after_cycle.append(fail)
    runtime.run_cycle()
    assert died == [failure]


def test_what_fails_in_a_tick_ends_the_member_too(lone):
    runtime = lone["a"].engine.runtime
    died = []
    runtime._die = died.append
    runtime.member.node.raft.tracker = None
    for _ in range(20):
        runtime.tick()
    assert died


def test_the_log_is_not_cut_while_a_worker_syncs_it(lone):
    node = lone["a"]
    at_the_log = []
    runtime = node.engine.runtime
    runtime.wal_is_free = lambda: at_the_log.append(runtime.is_syncing)
    node.slow_sync_s = 0.05
    for _ in range(20):
        arrive(lone, 1)
        lone.run(0.2)
    assert at_the_log and not any(at_the_log)


def test_the_log_is_cut_under_a_load_that_never_ends_on_a_slow_disk(in_memory_cluster):
    """There is always more to write: the next sync begins before the turn is over."""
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
    cluster.run(30.0)
    storage = node.member.raft_storage
    assert node.member.applied_index > 1_000
    assert node.member.applied_index - storage.first_index() < 400


def test_what_was_being_synced_when_the_member_stopped_is_left_to_the_next_start(lone):
    """Backend and log are closed by the time the worker is done."""
    node = lone["a"]
    runtime = node.engine.runtime
    node.slow_sync_s = 0.05
    for _ in range(5):
        arrive(lone, 1)
        lone.run(0.06)
    arrive(lone, 1)
    lone.run_until(lambda: runtime.is_syncing)
    arrive(lone, 1)
    lone.run(0.06)  # what is being synced now commits what was synced before
    assert runtime.is_syncing
    applied = node.member.applied_index
    node.engine.stop()
    node.engine.finish()
    lone.run(1.0)
    assert node.member.applied_index == applied


class Told(SlowRequests):
    """Notes what it is told of, and writes nothing."""

    def __init__(self):
        super().__init__(log=None, now_s=lambda: 0.0, apply_s=0.1, call_s=0.3, heartbeat_s=0.1)
        self.applies = []
        self.answers = []

    def applied(self, took_s, entries):
        self.applies.append((took_s, len(entries)))

    def answered(self, now_s, context, entries):
        self.answers.append((now_s, len(entries)))


@pytest.fixture
def timed(lone, monkeypatch):
    """A member whose syncs and batches take as long as `lone.sync_s` and `lone.apply_s` say."""
    member = lone["a"].engine.member
    effects = lone["a"].engine.runtime.effects
    lone.sync_s = lone.apply_s = lone.watch_s = 0.0
    effects._stopwatch_s = lambda: lone.watch_s
    lone.told = effects._slow_requests = Told()
    sync, complete = lone.wal.sync, member.complete

    def slow_sync():
        lone.watch_s += lone.sync_s
        sync()

    def slow_complete(ready, now_s):
        lone.watch_s += lone.apply_s if ready.committed_entries else 0.0
        return complete(ready, now_s)

    monkeypatch.setattr(lone.wal, "sync", slow_sync)
    monkeypatch.setattr(member, "complete", slow_complete)
    return lone


def test_a_quick_batch_is_not_told_of(timed):
    timed.sync_s, timed.apply_s = 0.2, 0.09
    arrive(timed, 3)
    timed.run(0.01)
    assert timed.told.applies == [] and timed.told.answers == []


def test_a_batch_that_takes_long_to_apply_is_told_of(timed):
    timed.apply_s = 0.15
    arrive(timed, 3)
    timed.run(0.01)
    assert sum(count for _, count in timed.told.applies) == 3
    assert all(took_s == pytest.approx(0.15) for took_s, _ in timed.told.applies)
    assert timed.told.answers == []


def test_a_sync_on_the_loop_is_part_of_the_time_that_an_answer_took(timed):
    begin_s = timed.loop.now_s
    timed.sync_s, timed.apply_s = 0.25, 0.09
    arrive(timed, 1)
    ((now_s, count),) = timed.told.answers
    assert count == 1 and now_s == pytest.approx(begin_s + 0.34, abs=0.005)


def test_what_is_asked_after_a_long_pause_of_the_process_is_not_late(lone):
    """The sockets are looked at first, and then a tick is due."""
    lone.loop.now_s += 60.0
    outcome = lone.put("a", b"k", b"v")
    lone["a"].engine.runtime.tick()
    lone.run(1.0)
    assert type(outcome[0]) is int


def test_a_lease_counts_from_the_end_of_the_sync_that_held_its_answer_up(lone):
    """The loop looks at the clock before the sync, and the disk may have hung."""
    node = lone["a"]
    runtime, outcome = node.engine.runtime, []
    request_id = runtime.next_request_id()
    data = internal_request(request_id, LEASE_GRANT, LeaseGrantRequest(ID=7, TTL=5).encode())
    node.slow_sync_s = 6.0
    runtime.propose(request_id, data, lambda context, what: outcome.append(what), None)
    runtime.run_cycle()
    assert outcome
    assert node.member.lessor.time_to_live(7, lone.loop.now_s + 6.0).remaining_s == 5


def test_reads_are_refused_when_the_disk_hangs_for_longer_than_they_may_take(in_memory_cluster):
    cluster = in_memory_cluster("a", "b", "c")
    cluster.run(1.0)
    node = cluster[cluster.leader()]
    node.slow_sync_s = 0.05
    for number in range(20):
        cluster.put(node.name, b"k", b"%d" % number)
        cluster.run(0.2)
    node.slow_sync_s = 1_000.0
    cluster.put(node.name, b"k", b"last")
    cluster.run(0.1)
    assert node.engine.runtime.is_syncing
    outcome = cluster.read(node.name, b"k")
    cluster.run(5.0)
    assert not outcome
    cluster.run(5.0)
    assert isinstance(outcome[0], TimedOut)


def hooked(cluster):
    """A list that gets an item whenever the hooks behind a turn are called."""
    cluster.run(0.05)  # between two heartbeats
    cycles = []
    cluster["a"].engine.runtime.after_cycle.append(lambda: cycles.append(cluster.loop.time()))
    return cycles


def lone_grant(runtime):
    request_id = runtime.next_request_id()
    grant = LeaseGrantRequest(ID=request_id >> 1, TTL=60).encode()
    data = internal_request(request_id, LEASE_GRANT, grant)
    runtime.propose(request_id, data, lambda context, outcome: None, None)
    runtime.received()


def test_after_a_lone_proposal_the_loop_finds_nothing_left_to_do(lone):
    runtime, cycles = lone["a"].engine.runtime, hooked(lone)
    lone_grant(runtime)
    lone.run(0.001)
    assert len(cycles) == 1
    lone_grant(runtime)
    runtime.schedule_cycle()  # something else came up
    lone.run(0.001)
    assert len(cycles) == 3


@pytest.mark.parametrize("by", ["gRPC", "HTTP"])
def test_a_lone_answer_does_not_wait_for_the_end_of_its_turn(start, by):
    member = start(enable_v2=True)
    engine, answered, seen = member.server.engine, threading.Event(), queue.SimpleQueue()
    last = engine.member.store.revision

    def end_of_cycle():
        nonlocal last
        if last != engine.member.store.revision:
            last = engine.member.store.revision
            seen.put(answered.wait(5))

    engine.runtime.after_cycle.insert(0, end_of_cycle)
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


def test_the_answer_to_a_lone_read_may_be_followed_by_a_poll(start, monkeypatch):
    member, told = start(), threading.Event()
    member.call(b"/etcdserverpb.KV/Range", RangeRequest(key=b"k"), RangeResponse)
    monkeypatch.setattr(BusyPolling, "answered", lambda self: told.set())
    for _ in range(20):  # some may share their packet with a frame that is answered, too
        member.call(b"/etcdserverpb.KV/Range", RangeRequest(key=b"k"), RangeResponse)
    assert told.wait(5)
