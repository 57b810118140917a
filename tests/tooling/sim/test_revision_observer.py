"""The observer records each revision once, except those that a compaction may have affected."""

import pytest

from petcd.core.mvcc.store import Store
from sim.cluster import running
from sim.options import Options
from sim.revision_observer import RevisionObserver
from sim.simulation import Simulation

pytestmark = pytest.mark.slow


def ran() -> tuple[Simulation, Store]:
    """Return a run with two seconds of faults, and the store of one of its members."""
    sim = Simulation(Options(seed=7, duration_s=2.0, members=3, features="none"))
    sim.run()
    engine = running(sim.slots)[0].engine
    assert engine is not None
    return sim, engine.member.store


def seen(observer: RevisionObserver) -> list[tuple[int, str, bytes]]:
    messages = [message for watcher in observer.watchers for message in watcher.messages]
    events = [event for message in messages for event in message.events]
    return [(event.kv.mod_revision, event.kind, event.kv.key) for event in events]


def test_the_observer_records_every_applied_revision() -> None:
    sim, store = ran()
    told = seen(sim.revision_observer)
    assert told == sorted(told, key=lambda event: event[0])
    assert {revision for revision, _, _ in told} == set(range(2, store.revision + 1))
    assert {kind for _, kind, _ in told} == {"put", "delete"}


def test_the_observer_starts_a_new_watcher_after_a_compaction() -> None:
    _, store = ran()
    observer = RevisionObserver()
    first = store.put_plain(b"a", b"1")
    store.compact(first - 1)
    observer.observe(store, 1.0)
    store.put_plain(b"a", b"2")
    observer.observe(store, 2.0)
    store.put_plain(b"a", b"3")
    store.compact(store.put_plain(b"a", b"4"))
    last = store.put_plain(b"a", b"5")
    observer.observe(store, 3.0)
    assert [watcher.request.start_revision for watcher in observer.watchers] == [first, last]
    assert [revision for revision, _, _ in seen(observer)] == [first, first + 1, last]
