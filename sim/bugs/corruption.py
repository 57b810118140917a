"""Seeded bugs in recovery from corruption of data that was already synced.

"Protocol-Aware Recovery for Consensus-Based Storage" (FAST '18) names the possible reactions. A
member that truncates its WAL (Truncate) or starts with an empty WAL (DeleteRebuild) forgets its
votes and acknowledgments. A petcd member instead stops and is replaced (Reconfigure).
"""

from __future__ import annotations

from collections.abc import Mapping

from petcd.server.integrity import corruption_check
from petcd.server.peers.rafthttp.remote_requests import PeerHash
from petcd.server.start.opening import Opened
from petcd.storage.checksums import Verifier
from petcd.storage.errors import WalError
from petcd.storage.wal import reader as wal_reader
from petcd.storage.wal import segment as wal_segment
from petcd.storage.wal import tail as wal_tail
from petcd.storage.wal.record import RECORD_BYTES_MAX
from sim import initial_hash_check
from sim.bugs.definition import DIVERGED, SHORT_RUN, SeededBug
from sim.bugs.patching import Patch, everywhere
from sim.cluster import Run

_open = Run._open
_frame_is_sound = wal_segment.frame_is_sound


def _wal_truncated_at_corruption() -> list[Patch]:
    """Treat every unreadable record as a torn write."""

    def corruption_at(
        data: bytes, end: int, content: int, fault: str, *, is_unpadded: bool = False
    ) -> str:
        return ""

    return [Patch(wal_reader, "corruption_at", corruption_at)]


def _lost_sector_taken_for_a_torn_write() -> list[Patch]:
    """Ignore the later records that prove that the sector was synced."""

    def synced_behind(data: bytes, end: int, is_unpadded: bool) -> int:
        return 0

    return [Patch(wal_tail, "_proof_of_sync", synced_behind)]


def _corrupt_wal_recreated() -> list[Patch]:
    """Retry a failed start with an empty directory and the old ID."""

    def begin(self: Run) -> Opened:
        try:
            return _open(self)
        except WalError:
            self.slot.disk.wipe()
            return _open(self)

    return [Patch(Run, "_open", begin)]


def _record_size_unchecked() -> list[Patch]:
    """Allocate as much memory as a corrupt frame specifies."""

    def frame_is_sound(size: int, padding: int) -> bool:
        if size > RECORD_BYTES_MAX:
            raise MemoryError(f"a record of {size} bytes")
        return _frame_is_sound(size, padding)

    return everywhere(wal_segment, "frame_is_sound", frame_is_sound)


def _history_not_compared() -> list[Patch]:
    """Start although the hash differs from the peers' hashes."""

    def compare(own: PeerHash, said: Mapping[int, PeerHash | None]) -> tuple[list[int], list[int]]:
        return [], []

    return [
        *everywhere(corruption_check, "compare", compare),
        Patch(initial_hash_check, "compare", compare),
    ]


def _checksum_ignored() -> list[Patch]:
    """Rows are returned without verification."""

    def check(self: Verifier, bucket: bytes, data: bytes) -> None:
        pass

    return [Patch(Verifier, "check", check)]


_FORGOTTEN = ("what was synced is forgotten", "a term went back", "a vote was changed")

SEEDED_BUGS = (
    SeededBug(
        "row checksum ignored",
        "petcd 0.2.0",
        "A member serves a value with a flipped bit.",
        DIVERGED,
        _checksum_ignored,
        options={"kinds": "corrupt-row", "interval_s": 1.0, "duration_s": 8.0},
        first_seed=10,
    ),
    SeededBug(
        "WAL truncated at corruption",
        "Truncate of Protocol-Aware Recovery, FAST '18",
        "Corruption is treated as a torn tail, so later acknowledged entries are lost.",
        _FORGOTTEN,
        _wal_truncated_at_corruption,
        options={"kinds": "bit-rot", "interval_s": 1.0, **SHORT_RUN},
    ),
    SeededBug(
        "lost sector taken for a torn write",
        "etcd's isTornEntry",
        "A zeroed sector ends the WAL, although later writes follow it.",
        _FORGOTTEN,
        _lost_sector_taken_for_a_torn_write,
        options={"kinds": "misplaced-write,slow-apply", "interval_s": 0.3, "segment_bytes": 4096},
        first_seed=15,
    ),
    SeededBug(
        "corrupt WAL recreated",
        "DeleteRebuild of Protocol-Aware Recovery, FAST '18",
        "A member with an empty log and its old id has forgotten its votes.",
        _FORGOTTEN,
        _corrupt_wal_recreated,
        options={"kinds": "bit-rot,misplaced-write", "interval_s": 1.0, "duration_s": 8.0},
        first_seed=25,
    ),
    SeededBug(
        "record size unchecked",
        "CVE-2020-15106",
        "A corrupt record size causes a traceback instead of a corruption error.",
        ("MemoryError",),
        _record_size_unchecked,
        options={"kinds": "bit-rot", "interval_s": 1.0, "duration_s": 60.0},
        first_seed=11,
    ),
    SeededBug(
        "history not compared at the start",
        "etcd's default, --experimental-initial-corrupt-check=false",
        "A member serves a corrupt value.",
        DIVERGED,
        _history_not_compared,
        options={"kinds": "rotten-row", "interval_s": 1.0, **SHORT_RUN},
    ),
)
