"""Opens a member's WAL on a simulated disk, as `petcd.server.start.bootstrap` does on real ones."""

from petcd.core.member.meta import load_applied
from petcd.server.start.opening import wal_start
from petcd.storage.memory import MemoryBackend
from petcd.storage.snapshots.store import settle_memory
from petcd.storage.wal.log import Wal
from petcd.storage.wal.reader import Replay, valid_snapshots
from sim.disk import Disk

WAL_DIR = "/wal"


def open_wal(
    disk: Disk, backend: MemoryBackend, segment_bytes: int
) -> tuple[tuple[int, int], Wal, Replay]:
    """Open the WAL of a member that has run before. Returns (its start, the WAL, its contents)."""
    settle_memory(
        disk.store,
        lambda staged: load_applied(staged)[0],
        lambda index: any(r.index == index for r in valid_snapshots(WAL_DIR, disk)),
    )
    start = wal_start(backend, WAL_DIR, disk)
    wal, replay = Wal.open(
        WAL_DIR, start, files=disk, segment_bytes=segment_bytes, background=False
    )
    return start, wal, replay
