"""A random history of a real store, and writers that back it up in different batches."""

import random
from pathlib import Path
from typing import NamedTuple

from petcd.base.buckets import Row
from petcd.base.steps import StepBudget, finish
from petcd.core.lease import Lessor
from petcd.core.mvcc.revision import main_bound
from petcd.core.mvcc.store import Store
from petcd.storage.backend import BUCKETS
from petcd.storage.backup.catalog import read_timeline
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.records import Change, Hash, Mark, Run
from petcd.storage.backup.samples import Sample
from petcd.storage.backup.writing import TimelineWriter
from petcd.storage.memory import MemoryBackend
from petcd.wire.kv import DeleteRangeRequest

START_MS = 1_700_000_000_000
ENTRY_MS = 100
OTHER_BUCKETS = (b"lease", b"authUsers", b"meta")


class Applied(NamedTuple):
    """The database after one entry. `keys` has the encoded KeyValues of the existing keys."""

    mark: Mark
    buckets: dict[bytes, dict[bytes, bytes]]
    keys: list[bytes]
    hash: Hash


def load_store(backend) -> tuple[Store, Lessor]:
    lessor = Lessor(backend=backend, ttl_s_min=1)
    lessor.load()
    store = Store(backend, lessor)
    list(store.load())
    return store, lessor


def observe(backend, store: Store, mark: Mark) -> Applied:
    finish(store.compaction_steps())
    found = store.hash_kv(0)[0]
    return Applied(
        mark._replace(revision=store.revision),
        {name: dict(backend.scan(name, b"", None)) for name in BUCKETS},
        [store.get(key) for key in store.keys_from(b"\0", b"\xff", 10_000)],
        Hash(found.revision, found.compact_revision, found.hash),
    )


def random_history(seed: int, entries: int, fork: int = 0) -> list[Applied]:
    """Return the database after each entry. An entry's index is its position in the list.

    After the index `fork`, the entries differ from the seed's usual entries.
    """
    rng, backend = random.Random(seed), MemoryBackend()
    store, lessor = load_store(backend)
    leases: list[int] = []
    history = [observe(backend, store, Mark(0, 0, START_MS))]
    for index in range(1, entries + 1):
        key, choice = b"/%d" % rng.randrange(30) + b"x" * rng.choice((0, 0, 600)), rng.random()
        if choice < 0.55:
            lease = rng.choice(leases) if leases and choice < 0.15 else 0
            store.put(key, b"value %d" % index, lease)
        elif choice < 0.7:
            store.delete_range(DeleteRangeRequest(key=key[:2], range_end=key[:2] + b"4"))
        elif choice < 0.8:
            leases.append(rng.choice((index, -index)))
            lessor.grant(leases[-1], 1000 + index, 0.0)
        elif choice < 0.87 and leases:
            lease = leases.pop(rng.randrange(len(leases)))
            finish(store.delete_keys_steps(b"", b"", lease, StepBudget(1000)))
            lessor.revoke(lease)
        elif choice < 0.93 and store.revision > max(store.compact_revision, 1):
            store.compact(rng.randint(max(store.compact_revision + 1, 2), store.revision))
        else:
            backend.put(b"authUsers", key, b"user %d" % index)
        store.take_changes()
        history.append(observe(backend, store, Mark(index, 0, START_MS + index * ENTRY_MS)))
        if index == fork:
            rng.seed(seed + 1000)
    return history


class Backup:
    """A run that continues the timeline's last file. The writer's clock is `delay_ms` ahead."""

    def __init__(
        self,
        directory: Path,
        history: list[Applied],
        writer: str = "a",
        *,
        timeline: str = "t",
        keys: Keys | None = None,
        delay_ms: int = 0,
        origin: str = "",
        uses_spares: bool = False,
    ) -> None:
        self.history, self.delay_ms = history, delay_ms
        last = read_timeline(str(directory), timeline).last_file
        run = Run(parent=last.name if last else "", origin=origin)
        self.writer = TimelineWriter(
            str(directory),
            timeline=timeline,
            writer=writer,
            keys=keys,
            run=run,
            uses_spares=uses_spares,
        )

    def mark(self, index: int) -> Mark:
        mark = self.history[index].mark
        return mark._replace(time_ms=mark.time_ms + self.delay_ms)

    def snapshot(self, index: int) -> Path:
        applied = self.history[index]
        sample = Sample(applied.mark.revision)
        sample.add_rows(sorted(applied.buckets[b"key"].items()))
        file = self.writer.snapshot(sample.tail())
        file.add_buckets(
            (name, iter([sorted(rows.items())])) for name, rows in applied.buckets.items()
        )
        file.add_hash(applied.hash)
        file.mark(self.mark(index))
        return Path(file.finish())

    def segment(
        self,
        start: int,
        end: int,
        batch: int = 3,
        hash: Hash | None = None,
        *,
        fills_gap: bool = False,
    ) -> Path:
        file = self.writer.segment(self.history[start].mark.position, fills_gap=fills_gap)
        for index in range(start + 1, end + 1):
            before, after = self.history[index - 1], self.history[index]
            file.add_rows(_new_rows(before, after))
            file.add_changes(_changes(before, after))
            if index % batch == 0 or index == end:
                file.mark(self.mark(index)._replace(auth=int(fills_gap)))
        if hash is not None:
            file.add_hash(hash)
        return Path(file.finish())

    def segments(self, start: int, end: int, size: int = 10, batch: int = 3) -> list[Path]:
        return [self.segment(low, min(low + size, end), batch) for low in range(start, end, size)]


def _new_rows(before: Applied, after: Applied) -> list[Row]:
    low = main_bound(before.mark.revision + 1)
    return sorted(row for row in after.buckets[b"key"].items() if row[0] >= low)


def _changes(before: Applied, after: Applied) -> list[Change]:
    return [
        Change(after.mark.revision, name, key, after.buckets[name].get(key))
        for name in OTHER_BUCKETS
        for key in sorted({*before.buckets[name], *after.buckets[name]} - {b"finishedCompactRev"})
        if before.buckets[name].get(key) != after.buckets[name].get(key)
    ]
