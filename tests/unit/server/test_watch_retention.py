"""A watcher that was up to date gets every event, whatever compaction follows."""

import random

import pytest

from petcd.core.member.apply import COMPACTION, DELETE_RANGE, PUT, TXN
from petcd.core.mvcc.watch.output import BACKLOG_MAX
from petcd.wire.kv import CompactionRequest, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest
from petcd.wire.watch import WatchCreateRequest, WatchResponse
from tests.unit.core.mvcc.watch.conftest import Sink
from tests.unit.server.cycle.test_apply_queue import propose

JUNK = {"key": b"/junk/", "range_end": b"/junk0"}


class Member:
    """A one-member cluster, and a model of the events that its writes produce."""

    def __init__(self, cluster):
        self.cluster, self.node = cluster, cluster["a"]
        cluster.run_until(lambda: self.node.published)
        self.store = self.node.member.store
        self.revision, self.events, self._live = self.store.revision, [], set()

    def put(self, *keys):
        ops = [RequestOp(request_put=PutRequest(key=key, value=b"v")) for key in keys]
        self._record(keys)
        self._live.update(keys)
        if len(keys) == 1:
            return propose(self.node, PUT, ops[0].request_put)
        return propose(self.node, TXN, TxnRequest(success=ops))

    def fill_and_delete(self, count):
        keys = [b"/junk/%05d" % number for number in range(count)]
        self.put(*keys)
        self._record(keys)
        self._live.difference_update(keys)
        propose(self.node, DELETE_RANGE, DeleteRangeRequest(**JUNK))

    def _record(self, keys):
        self.revision += 1
        self.events += [(self.revision, key, key in self._live) for key in keys]

    def compact(self):
        outcome = propose(self.node, COMPACTION, CompactionRequest(revision=self.revision))
        self.cluster.run_until(lambda: outcome)

    def finish_compaction(self):
        self.cluster.run_until(lambda: not self.store.compacting)
        self.cluster.run(0.1)


class Watcher:
    def __init__(self, member, is_reading=True, **fields):
        self.sink, self.prefix = Sink(), fields["key"]
        self.stream = member.node.engine.watches.hub.open(self.sink, self)
        self.stream.create(WatchCreateRequest(prev_kv=True, **fields))
        self.sink.room = None if is_reading else 0

    def resume(self):
        self.sink.room = None
        self.stream.drained()

    def responses(self):
        return [WatchResponse.decode(data) for data in self.sink.sent[1:]]

    def events(self):
        events = [event for response in self.responses() for event in response.events]
        return [(e.kv.mod_revision, e.kv.key, e.prev_kv is not None) for e in events]


@pytest.fixture
def member(in_memory_cluster):
    return Member(in_memory_cluster("a"))


@pytest.mark.parametrize("seed", range(8))
def test_watchers_get_all_events_and_previous_values_of_compacted_revisions(member, seed):
    chance, v2_events = random.Random(seed), []
    watchers = [
        Watcher(member, is_reading, **keys)
        for is_reading in (True, False)
        for keys in (JUNK, {"key": b"/config"})
    ]
    if seed % 2:
        member.node.engine.watches.listeners.v2.add(b"/junk", True, True, 0, v2_events.append)
    for count in chance.sample([3, 300, 1_300, 2_500], 3):
        member.fill_and_delete(count)
        for _ in range(chance.randint(1, 3)):
            member.put(b"/config")
        member.compact()
    member.finish_compaction()  # although two clients have not read anything
    for watcher in watchers:
        watcher.resume()
        member.cluster.run(0.1)
        assert watcher.events() == [e for e in member.events if e[1].startswith(watcher.prefix)]
    assert len(v2_events) == seed % 2 * len(watchers[0].events()) and None not in v2_events
    assert member.node.engine.memory.watches.used_bytes == 0


def test_a_new_watch_cannot_start_in_history_that_is_retained_for_others(member):
    Watcher(member, **JUNK)
    member.fill_and_delete(5_000)
    member.put(b"/config")
    member.compact()
    assert member.store.retained_revision() < member.revision - 1
    late = Watcher(member, start_revision=member.revision - 1, **JUNK)
    member.finish_compaction()
    assert [response.compact_revision for response in late.responses()] == [member.revision]


def test_a_client_that_lags_beyond_its_backlog_is_cancelled_and_delays_no_compaction(member):
    paused = Watcher(member, False, key=b"/config")
    for _ in range(BACKLOG_MAX + 2):
        member.cluster.run_until(member.put(b"/config").__len__)
    member.compact()
    member.finish_compaction()
    paused.resume()
    member.cluster.run(0.1)
    assert paused.events() == member.events[:BACKLOG_MAX]
    assert paused.responses()[-1].compact_revision == member.revision
