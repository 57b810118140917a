"""Seeded bugs in snapshot transfer, in compaction, and in restarting with an empty disk."""

from __future__ import annotations

from collections.abc import Callable, Generator
from itertools import accumulate
from typing import Any

from petcd.core.mvcc import loading
from petcd.core.mvcc.index import RECORD_BYTES, KeyIndex
from petcd.core.mvcc.keyspace import KeySpace
from petcd.core.mvcc.loading import load_steps
from petcd.core.mvcc.revision import KEY_BUCKET, unpack_row
from petcd.core.mvcc.watch.groups import WatcherGroup
from petcd.core.mvcc.watch.hub import WatchHub
from petcd.core.raft.types import HardState, Snapshot, SnapshotMetadata
from petcd.server.snapshots import sender
from petcd.server.snapshots.receiver import SnapshotReceiver
from petcd.server.snapshots.sender import snapshot_of
from petcd.storage.backend import Backend, View
from petcd.storage.memory import MemoryStore
from sim import cluster, workload
from sim.bugs.definition import DIVERGED, SHORT_RUN, SeededBug
from sim.bugs.patching import Patch, everywhere
from sim.check.history import Compact, Delete
from sim.disk import Disk

_record = SnapshotReceiver.record
_trim = KeyIndex.trim
_crash = Disk.crash
_skip_to = WatchHub.skip_to


def _snapshot_index_too_low() -> list[Patch]:
    """Read a snapshot's index before its data."""

    def earlier(view: View) -> Snapshot:
        found = snapshot_of(view)
        meta = found.metadata
        index = max(1, meta.index - 5)
        return Snapshot(found.data, SnapshotMetadata(meta.conf_state, index, meta.term))

    return [Patch(sender, "snapshot_of", earlier)]


def _install_not_finished() -> list[Patch]:
    def settle(
        store: MemoryStore,
        applied: Callable[[Backend], int],
        is_recorded: Callable[[int], bool],
    ) -> None:
        store.staged = None

    return [Patch(cluster, "settle_memory", settle)]


def _crashes_during_installs() -> list[Patch]:
    """Crash in a disk call during every second snapshot installation."""

    def record(self: SnapshotReceiver, snapshot: Snapshot, hard_state: HardState) -> None:
        wal: Any = self._wal
        disk = wal._wal._files
        if disk.random.random() < 0.5:
            disk.crash_in = disk.random.randint(1, 5)
        _record(self, snapshot, hard_state)

    return [Patch(SnapshotReceiver, "record", record)]


def _watch_goes_back() -> list[Patch]:
    """Resume watchers at an earlier revision after a snapshot installation."""

    def skip_to(self: WatchHub, revision: int) -> None:
        oldest = max(1, self._store.compact_revision)
        if revision > self._notified:
            self._notified = max(oldest, self._notified - 10)
        _skip_to(self, revision)

    return [Patch(WatchHub, "skip_to", skip_to)]


def _install_notifies_no_watcher() -> list[Patch]:
    def skip_to(self: WatchHub, revision: int) -> None:
        if revision > self._notified:
            synced, self._synced = self._synced, WatcherGroup(0)
            _skip_to(self, revision)
            self._synced = synced

    return [Patch(WatchHub, "skip_to", skip_to)]


def _tombstone_dropped_at_the_compaction() -> list[Patch]:
    """Remove a tombstone whose revision equals the compacted revision."""

    def trim(self: KeyIndex, key: bytes, revision: int, limit: int) -> list[tuple[int, int, bool]]:
        dropped = _trim(self, key, revision, limit)
        records = self.history.get(key)
        if records is not None and len(records) == RECORD_BYTES and key not in self.live:
            main, mark = (int.from_bytes(records[at : at + 8], "big") for at in (0, 8))
            if main == revision and mark & 1:
                self.history.pop(key)
                self.dead.remove(key)
                dropped.append((main, mark >> 1, True))
        return dropped

    return [Patch(KeyIndex, "trim", trim)]


def _revision_of_the_last_row() -> list[Patch]:
    """Start at the revision of the last row, even if later revisions were compacted."""

    def load(space: KeySpace) -> Generator[int, None, None]:
        yield from load_steps(space)
        last = b""
        for rows in space.backend.scan_chunks(KEY_BUCKET, b"", None, 1000):
            last = rows[-1][0]
        if last:
            space.revision = unpack_row(last)[0]

    return [*everywhere(loading, "load_steps", load), *_tombstone_dropped_at_the_compaction()]


def _wiped_disk_under_the_old_id() -> list[Patch]:
    """Let a member restart with an empty disk and its old ID."""

    def crash(self: Disk) -> None:
        _crash(self)
        if self.random.random() < 0.5:
            self.wipe()

    return [Patch(Disk, "crash", crash)]


def _compactions_at_the_present() -> list[Patch]:
    """Delete many keys, and compact at the current revision often."""
    mix = [(0.5 * weight, make) for weight, make in workload.MIX]
    mix.append((20.0, lambda client: Delete(client.key())))
    mix.append((15.0, lambda client: Compact(max(1, client.known_revision))))
    return [
        Patch(workload, "MAKERS", [make for _, make in mix]),
        Patch(workload, "WEIGHTS", list(accumulate(weight for weight, _ in mix))),
    ]


_FALLING_BEHIND = {
    "kinds": "leader-isolated,split,one-way-links,pause",
    "interval_s": 2.0,
    "snapshot_count": 20,
    "catchup_entries": 5,
    "watchers": 8,
}
_COMPACTING = {"kinds": "kill,clean-stop,power-cut", "interval_s": 0.7, "watchers": 10}

SEEDED_BUGS = (
    SeededBug(
        "snapshot index precedes its data",
        "etcd's post-mortem of 3.5: snapshots against the consistent index",
        "A member that installs the snapshot applies some entries twice.",
        (*DIVERGED, "exited on its own"),
        _snapshot_index_too_low,
        options={**_FALLING_BEHIND, **SHORT_RUN},
    ),
    SeededBug(
        "install not finished after a crash",
        "etcd-io/etcd#11613, #14685",
        "The WAL starts at a snapshot that never replaced the database.",
        ("InvariantBroken", "DataUnusable", "WalSnapshotNotFound", *DIVERGED),
        _install_not_finished,
        options=_FALLING_BEHIND,
        stage=_crashes_during_installs,
        first_seed=2,
    ),
    SeededBug(
        "watch goes back after an install",
        "etcd-io/etcd#15271",
        "Watchers receive old events again after their member installs a snapshot.",
        ("a watch repeated an event", "a watch went back"),
        _watch_goes_back,
        options={**_FALLING_BEHIND, **SHORT_RUN},
        first_seed=2,
    ),
    SeededBug(
        "install notifies no watcher",
        "etcd-io/etcd#16839",
        "Watchers miss the events in a snapshot that their member installs.",
        ("a watch missed an event", "a watch stalled"),
        _install_notifies_no_watcher,
        options={**_FALLING_BEHIND, **SHORT_RUN},
    ),
    SeededBug(
        "tombstone dropped at the compaction",
        "etcd-io/etcd#18089, #19179",
        "A watcher that begins at the compacted revision misses a delete there.",
        ("a watch missed an event", "a watch stalled"),
        _tombstone_dropped_at_the_compaction,
        options={**_COMPACTING, **SHORT_RUN},
        stage=_compactions_at_the_present,
    ),
    SeededBug(
        "revision falls after a compaction",
        "etcd-io/etcd#17780",
        "A restart after a compaction reuses revisions.",
        (*DIVERGED, "a member goes back", "exited on its own"),
        _revision_of_the_last_row,
        options={
            "kinds": "power-cut,power-cut-of-all",
            "interval_s": 0.7,
            "watchers": 0,
            "duration_s": 60.0,
            "clients": 2,
            "operations_per_s": 20.0,
        },
        stage=_compactions_at_the_present,
    ),
    SeededBug(
        "wiped disk under the old id",
        "etcd's --initial-cluster-state=new on a lost disk",
        "A wiped member votes a second time, and loses acknowledged entries.",
        (
            "a term went back",
            "what was synced is forgotten",
            "two votes in one term",
            "a leader lacks a committed entry",
        ),
        _wiped_disk_under_the_old_id,
        options={"kinds": "power-cut,leader-isolated", "interval_s": 1.0, **SHORT_RUN},
        first_seed=2,
    ),
)
