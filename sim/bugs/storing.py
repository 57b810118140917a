"""Seeded bugs in the WAL and in the on-disk backend."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from google_crc32c import extend

from petcd.core.raft.ready import Ready
from petcd.server.cycle.effects import Effects
from petcd.server.durability.wal_truncation import WalTruncation
from petcd.storage.backend import Batch
from petcd.storage.errors import StorageFailed
from petcd.storage.files import File, Files
from petcd.storage.memory import MemoryBackend
from petcd.storage.pending_writes import PendingWrites
from petcd.storage.wal import log as wal
from petcd.storage.wal import reader as wal_reader
from petcd.storage.wal.log import Wal
from petcd.storage.wal.reader import WalReader
from petcd.storage.wal.record import FRAME_BYTES
from petcd.storage.wal.segment import Segment, SegmentWalk, frame_at
from petcd.wire.fast.hot import DecodeError, parse_wal_record
from sim.bugs.definition import DIVERGED, SHORT_RUN, SeededBug
from sim.bugs.patching import Patch

_begin_commit = PendingWrites.begin_commit
_sync_log = Wal.sync
_records = SegmentWalk.records
_maybe_finish = WalTruncation.maybe_finish
META = b"meta"


def _in_two_transactions(meta_first: bool) -> list[Patch]:
    """Commit the applied index and the other buckets in alternate transactions."""

    def begin_commit(self: Any) -> Batch | None:
        batch = _begin_commit(self)
        if batch is None or META not in batch.overlays or len(batch.overlays) == 1:
            return batch
        assert isinstance(self, MemoryBackend)
        takes_meta = (self.store.commits % 2 == 0) == meta_first
        for name in list(batch.overlays):
            if (name == META) != takes_meta:
                self._active[name] = batch.overlays.pop(name)
                self.pending += 1
        return batch

    return [Patch(PendingWrites, "begin_commit", begin_commit)]


def _index_before_data() -> list[Patch]:
    return _in_two_transactions(meta_first=True)


def _index_after_data() -> list[Patch]:
    return _in_two_transactions(meta_first=False)


def _acknowledged_before_sync() -> list[Patch]:
    def write(self: Effects, ready: Ready) -> None:
        writer = self._writer
        writer.wal.save(writer.take_hard_state(), ready.entries)
        self._loop.call_later(0.02, lambda: writer.wal.sync() if writer.is_free else None)
        self._complete(ready)

    return [Patch(Effects, "_write", write)]


def _failed_sync_retried() -> list[Patch]:
    def sync(self: Wal) -> None:
        try:
            _sync_log(self)
        except StorageFailed:
            self._failed = ""
            _sync_log(self)

    return [Patch(Wal, "sync", sync)]


def _cache_trusted_after_failed_sync() -> list[Patch]:
    def read(
        files: Files, directory: str, snapshot: tuple[int, int], segments: list[Segment], file: File
    ) -> WalReader:
        reader = WalReader(files, directory, snapshot)
        reader.read(segments)
        return reader

    def forget_cached(disk: Files, path: str) -> None:
        return

    return [
        Patch(wal, "_read_from_disk", read),
        Patch(wal_reader, "_forget_cached", forget_cached),
    ]


def _torn_tail_accepted() -> list[Patch]:
    """Accept a record with a complete frame and a wrong checksum."""

    def records(self: SegmentWalk) -> Iterator[tuple[int, int, bytes]]:
        yield from _records(self)
        while "crc is" in self.fault:
            start = self.end + FRAME_BYTES
            size, padding = frame_at(self.data, self.end)
            try:
                kind, _, body = parse_wal_record(self.data[start : start + size])
            except DecodeError:
                return
            assert self.crc is not None
            yield self.end, kind, body
            self.crc, self.end = extend(self.crc, body), start + size + padding
            self.fault = ""

    return [Patch(SegmentWalk, "records", records)]


def _log_purged_before_the_backend_is_synced() -> list[Patch]:
    def maybe_finish(self: WalTruncation) -> None:
        if self._cut_at:
            self._cut_at = self._member.applied_index
        _maybe_finish(self)
        if self._writer.is_free:
            self._wal.release_to(self._last_cut)
            self._wal.purge(1)

    return [Patch(WalTruncation, "maybe_finish", maybe_finish)]


_POWER = {"kinds": "power-cut,power-cut-of-all,crash-in-a-disk-call", "interval_s": 1.0}
_FORGOTTEN = (
    "what was synced is forgotten",
    "WalCorrupt",
    "WalSnapshotNotFound",
    "DataUnusable",
    "exited on its own",
)

SEEDED_BUGS = (
    SeededBug(
        "applied index before the data",
        "etcd-io/etcd#13766",
        "A crash between the two commits loses applied entries.",
        (*DIVERGED, "exited on its own"),
        _index_before_data,
        options=_POWER,
    ),
    SeededBug(
        "applied index after the data",
        "etcd-io/etcd#13514, #13922, #13937",
        "A crash between the two commits applies entries twice.",
        (*DIVERGED, "exited on its own"),
        _index_after_data,
        options=_POWER,
    ),
    SeededBug(
        "one member acknowledges before its sync",
        "etcd-io/etcd#14370",
        "A power loss loses an acknowledged write.",
        ("an entry was applied before it is on disk",),
        _acknowledged_before_sync,
        options={**_POWER, "members": 1},
    ),
    SeededBug(
        "failed sync retried",
        "PostgreSQL's fsync errors of 2018, etcd-io/etcd#14143",
        "The second sync succeeds without writing what the first has dropped.",
        _FORGOTTEN,
        _failed_sync_retried,
        options={"kinds": "failed-sync,power-cut,kill", "interval_s": 1.0},
    ),
    SeededBug(
        "cache trusted after a failed sync",
        "etcd-io/etcd#14143",
        "After a restart the log is read from a cache that the disk does not agree with.",
        _FORGOTTEN,
        _cache_trusted_after_failed_sync,
        options={"kinds": "failed-sync,power-cut,kill", "interval_s": 1.0},
    ),
    SeededBug(
        "torn tail accepted",
        "etcd-io/etcd#14098",
        "The remains of a torn write are replayed as an entry.",
        ("logs do not match", "a log out of order", "WalCorrupt", "forgotten"),
        _torn_tail_accepted,
        options=_POWER,
    ),
    SeededBug(
        "log purged before the backend is synced",
        "bakwc/PySyncObj#197",
        "After a power cut neither the log nor the backend has what was applied last.",
        ("WalNotFound", "WalSnapshotNotFound", "DataUnusable"),
        _log_purged_before_the_backend_is_synced,
        options={
            **_POWER,
            "operations_per_s": 200.0,
            "clients": 30,
            "snapshot_count": 10,
            "segment_bytes": 2048,
            **SHORT_RUN,
        },
    ),
)
