"""Large revisions and very many watchers: bounded steps, shared responses and bounded memory."""

from itertools import accumulate

import pytest

from petcd.base.memory_budget import MemoryBudget
from petcd.core.mvcc.revision import DELETE, Change
from petcd.core.mvcc.watch import delivery as watch_delivery
from petcd.core.mvcc.watch import events as watch_events
from petcd.core.mvcc.watch.output import CHUNKS_PER_STEP
from petcd.wire.fast.hot import encode_kv
from petcd.wire.watch import WatchResponse

KEYS = 20_000
PREFIX = {"key": b"k", "range_end": b"l"}


def delete_many(world, count=KEYS):
    """Add one revision that deletes `count` keys, and notify the hub as the server does."""
    store = world.store
    store.revision += 1
    for sub in range(count):
        key = b"k%06d" % sub
        kv = encode_kv(key, 0, store.revision, 0, b"", 0)
        store.rows.append(Change(store.revision, sub, DELETE, key, kv, None))
    world.hub.skip_to(store.revision)


@pytest.fixture
def encoded(monkeypatch):
    """The list of all events that were encoded."""
    events, encode = [], watch_events.watch_event
    monkeypatch.setattr(
        watch_events, "watch_event", lambda *what: events.append(what) or encode(*what)
    )
    return events


@pytest.mark.parametrize("fragment", [False, True])
def test_a_sink_can_preview_each_message_in_small_steps_before_it_begins(world, fragment):
    world.hub.fragment_bytes = 100_000
    client, previews, sizes = world.client(), [], []
    begin = client.sink.begin

    def note_sizes(head, events_bytes):
        sizes.append((sum(map(len, previews)), events_bytes))
        begin(head, events_bytes)

    client.sink.preview = lambda events: previews.append(events) or True
    client.sink.begin = note_sizes
    client.created(**PREFIX, fragment=fragment)
    delete_many(world)
    before = 0
    while world.hub.catch_up_step():
        assert len(previews) - before <= CHUNKS_PER_STEP
        before = len(previews)
    assert (len(sizes) > 1) == fragment
    previewed, announced = zip(*sizes, strict=True)
    assert list(previewed) == list(accumulate(announced))
    received = [event for response in client.take() for event in response.events]
    assert len(received) == KEYS and WatchResponse.decode(b"".join(previews)).events == received


def test_a_large_revision_is_encoded_once_in_small_steps_and_arrives_whole(world, encoded):
    clients = [world.client() for _ in range(3)]
    for client in clients:
        client.created(**PREFIX)
    clients[0].created(**PREFIX)
    clients[0].created(b"k000007")
    delete_many(world)
    before = 0
    while world.hub.catch_up_step():
        assert len(encoded) - before <= 500
        before = len(encoded)
    assert len(encoded) == KEYS
    assert sorted(len(r.events) for r in clients[0].take()) == [1, KEYS, KEYS]
    assert [[len(r.events) for r in c.take()] for c in clients[1:]] == [[KEYS], [KEYS]]
    assert world.hub.memory.watches.used_bytes == world.hub.slow_watcher_count == 0


def test_responses_that_arise_during_a_large_response_follow_it(world, client):
    client.created(**PREFIX)
    delete_many(world)
    while not client.sink.missing:
        world.hub.catch_up_step()
    client.create(b"other")
    world.put(b"k1")
    client.stream.progress()
    world.catch_up()
    assert [(len(r.events), r.created) for r in client.take()] == [
        (KEYS, False),
        (0, True),
        (1, False),
    ]


def test_a_snapshot_in_the_middle_of_a_large_revision_cancels_its_watchers(world, client):
    client.created(**PREFIX)
    delete_many(world)
    for _ in range(20):
        world.hub.catch_up_step()
    assert world.hub.memory.watches.used_bytes > 0
    world.store.compact_revision = world.put(b"other")
    world.catch_up()
    (response,) = client.take()
    assert (response.canceled, response.compact_revision, response.events) == (True, 3, [])
    assert world.hub.memory.watches.used_bytes == 0


def test_closing_a_stream_releases_its_unsent_response(world, client):
    client.created(**PREFIX)
    delete_many(world)
    while not client.sink.missing:
        world.hub.catch_up_step()
    client.stream.close()
    world.catch_up()
    assert world.hub.memory.watches.used_bytes == world.hub.watcher_count == 0


def stalled_in_a_large_response(world):
    """Return a client that has stopped reading, and whose response fills the memory budget."""
    world.hub.memory.watches.limit_bytes = 50_000
    stalled = world.client()
    stalled.created(**PREFIX)
    delete_many(world)
    while not stalled.sink.missing:
        world.hub.catch_up_step()
    stalled.block()
    return stalled


def test_a_second_large_response_waits_until_the_first_has_been_sent(world, client):
    stalled = stalled_in_a_large_response(world)
    client.created(**PREFIX, start_revision=2)
    world.catch_up()
    assert client.take() == []
    stalled.drain()
    world.catch_up()
    assert [len(r.events) for r in stalled.take() + client.take()] == [KEYS, KEYS]


def test_the_memory_of_a_stalled_client_is_needed_only_if_other_watchers_wait(world, client):
    stalled = stalled_in_a_large_response(world)
    world.hub.retry_postponed()
    assert not world.hub.memory.watches.is_needed
    client.created(**PREFIX, start_revision=2)
    world.catch_up()
    world.hub.retry_postponed()
    assert world.hub.memory.watches.is_needed
    stalled.stream.close()
    world.hub.retry_postponed()
    world.catch_up()
    assert [len(r.events) for r in client.take()] == [KEYS]


def test_a_response_within_its_share_does_not_wait_for_a_stalled_client(world, client):
    stalled_in_a_large_response(world)
    client.created(b"k000000", range_end=b"k000500", start_revision=2)
    world.catch_up()
    assert [len(r.events) for r in client.take()] == [500]


def test_a_response_that_cannot_fit_into_memory_cancels_its_watch_with_the_reason(
    make_world, monkeypatch
):
    monkeypatch.setattr(watch_delivery, "COMPLETE_FREE_BYTES", 100_000)
    world = make_world(memory=MemoryBudget(measure_free_bytes=lambda: -1))
    client = world.client()
    client.created(**PREFIX)
    client.created(b"k000007")
    delete_many(world)
    world.catch_up()
    canceled, small = client.take()
    assert canceled.canceled and "revision 2 are too large" in canceled.cancel_reason
    assert len(small.events) == 1
    assert world.hub.memory.watches.used_bytes == 0


def test_a_key_with_very_many_watchers_does_not_delay_other_keys(world, client):
    crowd = world.client()
    for _ in range(5000):
        crowd.create(b"popular")
    crowd.take()
    client.created(b"quiet")
    for _ in range(3):
        world.txn((b"popular", b"v"), (b"quiet", b"v"))
        assert len(client.take()) == 1
    assert 0 < len(crowd.sink.sent) <= 1000
    world.catch_up()
    assert sum(len(r.events) for r in crowd.take()) == 3 * 5000
    assert world.hub.slow_watcher_count == 0


def test_a_stream_with_very_many_watchers_is_checked_and_closed_in_steps(world, client):
    for number in range(2000):
        client.create(b"k%d" % number)
    client.take()
    client.stream.progress()
    assert client.take() == []
    world.catch_up()
    assert [r.watch_id for r in client.take()] == [-1]
    client.stream.progress()
    client.created(b"k", start_revision=9)  # a progress notification would now be wrong
    world.catch_up()
    assert client.take() == []
    client.stream.close()
    assert world.hub.watcher_count > 1000
    world.put(b"k1")
    world.catch_up()
    assert (client.take(), world.hub.watcher_count) == ([], 0)
