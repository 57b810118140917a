"""Injects corruption into data that was already synced.

    rotten_bits       flips a few bits in the WAL
    misplaced_write   a sector keeps its old content; the new content overwrites another sector
                      or is lost
    rotten_row        flips a bit in a backend row before its checksum is computed
    corrupt_row       flips a bit in a stored row's key or value, or drops the row

A WAL reader must detect the corruption or return correct data despite it. The injected corruption
is always detectable, because it differs from anything that a torn write can leave. Two cases are
excluded, because in etcd's WAL format they are indistinguishable from an incomplete final write:

* A bit flip that turns a byte into zero, or a flip in a record that ends in a zero byte.
* A sector of the last segment that no later data proves to be synced. The proof is an entry, the
  hard state that closes its batch, and one more record.

This module parses frames and record types itself, so that it does not rely on the code under test.
"""

from random import Random
from typing import NamedTuple

from petcd.storage.backend import KEY
from petcd.storage.checksums import CHECKSUM_BYTES, seal
from petcd.storage.memory import MemoryStore
from sim.disk import SECTOR_BYTES, Corruption, Disk, FlippedRow

FRAME_BYTES = 8
ENTRY = 2
STATE = 3
# The number of attempts to find a position to corrupt.
TRIES = 50
# Bit flips also reach this far into the unwritten space after the last record.
BEHIND_BYTES = 64


class Record(NamedTuple):
    """One record of a segment: its first and last byte (no padding), and its type."""

    start: int
    last: int
    kind: int


def records_of(data: bytes) -> list[Record]:
    """Parse a segment's records, up to the first invalid frame."""
    found: list[Record] = []
    start = 0
    while start + FRAME_BYTES < len(data):
        size = int.from_bytes(data[start : start + 7], "little")
        stop = start + FRAME_BYTES + size
        if not size or stop > len(data):
            break
        found.append(Record(start, stop - 1, data[start + FRAME_BYTES + 1]))
        start = stop + -stop % FRAME_BYTES
    return found


def is_proved(records: list[Record], place: int) -> bool:
    """Whether the records from offset `place` on prove that all earlier data was synced."""
    kinds = [record.kind for record in records if record.start >= place]
    if ENTRY not in kinds:
        return False
    behind = kinds[kinds.index(ENTRY) :]
    return STATE in behind[:-1]


def flipped_bits(disk: Disk, directory: str, random: Random) -> list[Corruption]:
    """Choose one bit flip or a few nearby flips; none if no position is suitable."""
    path, data = _some_segment(disk, directory, random)
    records = records_of(data)
    if not records:
        return []
    end = min(len(data), records[-1].last + BEHIND_BYTES)
    start = random.randrange(end)
    wanted = random.choice((1, 1, 3))
    corruptions: dict[int, Corruption] = {}
    for _ in range(TRIES):
        place = random.randrange(start, min(end, start + SECTOR_BYTES))
        before = data[place]
        after = before ^ 1 << random.randrange(8)
        if after and not _ends_in_zero(data, records, place) and len(corruptions) < wanted:
            corruptions[place] = Corruption(path, place, bytes((before,)), bytes((after,)))
    return list(corruptions.values())


def misplaced_write(disk: Disk, directory: str, random: Random) -> list[Corruption]:
    """Choose a lost sector write, and possibly a sector that it overwrites. May return []."""
    for _ in range(TRIES):
        path, data = _some_segment(disk, directory, random)
        missed = _some_sector(disk, directory, path, data, random)
        if missed is None:
            continue
        if random.random() < 0.5:
            return [missed]
        path, data = _some_segment(disk, directory, random)
        hit = _some_sector(disk, directory, path, data, random)
        if hit is not None and (hit.path, hit.offset) != (missed.path, missed.offset):
            written = missed.before[: len(hit.before)]
            return [missed, Corruption(hit.path, hit.offset, hit.before[: len(written)], written)]
    return []


def flipped_row(store: MemoryStore, random: Random) -> FlippedRow | None:
    """A changed row with a valid checksum, which only a hash reveals; None if there is no row."""
    rows = [row for row in store.buckets[KEY].items() if len(row[1]) > CHECKSUM_BYTES]
    if not rows:
        return None
    row, before = random.choice(rows)
    after = bytearray(before[:-CHECKSUM_BYTES])
    after[random.randrange(len(after))] ^= 1 << random.randrange(8)
    ((_, sealed),), _ = seal([(row, bytes(after))])
    return FlippedRow(row, before, sealed)


def corrupt_row(store: MemoryStore, random: Random) -> bool:
    """Corrupt a stored row, usually in the key bucket. Return False if that bucket is empty."""
    if not store.buckets[KEY]:
        return False
    names = [name for name, rows in store.buckets.items() if rows]
    rows = store.buckets[random.choice((KEY, KEY, random.choice(names)))]
    key = random.choice(list(rows))
    data = bytearray(key + rows.pop(key))
    if random.random() < 0.75:
        data[random.randrange(len(data))] ^= 1 << random.randrange(8)
        rows[bytes(data[: len(key)])] = bytes(data[len(key) :])
    return True


def _some_segment(disk: Disk, directory: str, random: Random) -> tuple[str, bytes]:
    """Choose a segment: the last one half of the time, otherwise any."""
    names = [name for name in disk.names(directory) if name.endswith(".wal")]
    name = names[-1] if random.random() < 0.5 else random.choice(names)
    path = f"{directory}/{name}"
    return path, disk.read(path)


def _some_sector(
    disk: Disk, directory: str, path: str, data: bytes, random: Random
) -> Corruption | None:
    """Choose a change that reverts a non-empty sector to an earlier state, or return None."""
    records = records_of(data)
    if not records:
        return None
    place = random.randrange(records[-1].last + 1) // SECTOR_BYTES * SECTOR_BYTES
    before = data[place : place + SECTOR_BYTES]
    is_last = path == max(_segments(disk, directory))
    if is_last and not is_proved(records, place + SECTOR_BYTES):
        return None
    borders = [r.start - place for r in records if place < r.start < place + len(before)]
    kept = random.choice((0, *borders))
    after = before[:kept] + bytes(len(before) - kept)
    return None if after == before else Corruption(path, place, before, after)


def _segments(disk: Disk, directory: str) -> list[str]:
    return [f"{directory}/{name}" for name in disk.names(directory) if name.endswith(".wal")]


def _ends_in_zero(data: bytes, records: list[Record], place: int) -> bool:
    return any(r.start <= place <= r.last and not data[r.last] for r in records)
