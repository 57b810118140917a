"""The witness records each revision once, except those that a compaction may have affected."""

import pytest

from petcd.core.mvcc.store import Store
from sim.cluster import running
from sim.options import Options
from sim.witness import Witness
from sim.world import World

pytestmark = pytest.mark.slow


def ran() -> tuple[World, Store]:
    """Return a run with two seconds of faults, and the store of one of its members."""
    world = World(Options(seed=7, duration_s=2.0, members=3, features="none"))
    world.run()
    engine = running(world.slots)[0].engine
    assert engine is not None
    return world, engine.member.store


def seen(witness: Witness) -> list[tuple[int, str, bytes]]:
    messages = [message for watcher in witness.watchers for message in watcher.messages]
    events = [event for message in messages for event in message.events]
    return [(event.kv.mod_revision, event.kind, event.kv.key) for event in events]


def test_the_witness_records_every_applied_revision() -> None:
    world, store = ran()
    told = seen(world.witness)
    assert told == sorted(told, key=lambda event: event[0])
    assert {revision for revision, _, _ in told} == set(range(2, store.revision + 1))
    assert {kind for _, kind, _ in told} == {"put", "delete"}


def test_the_witness_starts_a_new_watcher_after_a_compaction() -> None:
    _, store = ran()
    witness = Witness()
    first = store.put_plain(b"a", b"1")
    store.compact(first - 1)
    witness.look(store, 1.0)
    store.put_plain(b"a", b"2")
    witness.look(store, 2.0)
    store.put_plain(b"a", b"3")
    store.compact(store.put_plain(b"a", b"4"))
    last = store.put_plain(b"a", b"5")
    witness.look(store, 3.0)
    assert [watcher.request.start_revision for watcher in witness.watchers] == [first, last]
    assert [revision for revision, _, _ in seen(witness)] == [first, first + 1, last]
