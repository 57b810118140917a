"""Corruption of synced bytes is always detected, and never silently truncated."""

import os
import re
from pathlib import Path
from random import Random
from typing import Any

import pytest
from google_crc32c import extend

from petcd.core.raft.types import ConfState, Entry, HardState
from petcd.storage.errors import WalCorrupt
from petcd.storage.wal.log import Wal
from petcd.storage.wal.reader import Replay, read_wal
from petcd.storage.wal.record import (
    ENTRY,
    FRAME_BYTES,
    STATE,
    encode_entries,
    encode_hard_state,
    encode_record,
)
from petcd.storage.wal.segment import content_end, frame_at
from petcd.storage.wal.tail import corruption_at

SECTOR = 512
VOTE = 0x8E9E05C52164694D


@pytest.fixture
def wal_dir(tmp_path: Path) -> str:
    """A log of several segments, every batch synced; the last segment ends in zeros."""
    directory = str(tmp_path / "wal")
    random = Random(1)
    options: dict[str, Any] = {"segment_bytes": 6000, "background": False}
    wal = Wal.create(directory, b"metadata", **options)
    index = 0
    for _ in range(40):
        entries = [Entry(0, 2, index + n, random.randbytes(80)) for n in (1, 2, 3)]
        wal.save(HardState(2, VOTE, index), entries)
        wal.sync()
        index += 3
        while wal.prepare():
            pass
    wal.close()
    return directory


def segments(wal_dir: str) -> list[Path]:
    return [Path(wal_dir, name) for name in sorted(os.listdir(wal_dir))]


def what(replay: Replay) -> tuple[object, ...]:
    return replay.metadata, replay.hard_state, replay.entries, replay.snapshots


def test_any_flipped_bit_is_found_or_harmless(wal_dir: str) -> None:
    random = Random(2)
    whole = what(read_wal(wal_dir))
    refused = exact = 0
    for path in segments(wal_dir):
        data = path.read_bytes()
        bits = content_end(data) * 8
        some = [random.randrange(bits) for _ in range(60)]
        for bit in [*range(200), *some, *range(bits - 200, bits)]:
            hurt = bytearray(data)
            hurt[bit // 8] ^= 1 << bit % 8
            if content_end(hurt) < bits // 8:
                continue  # the only bit of the last byte: as if that byte had not arrived
            path.write_bytes(hurt)
            try:
                assert what(read_wal(wal_dir)) == whole  # padding, and bits beyond a crc's 32
            except WalCorrupt as error:
                refused += 1
                exact += error.file == str(path) and error.offset <= bit // 8 <= error.offset + 200
        path.write_bytes(data)
    assert refused > 700
    assert exact > refused * 0.95


def test_a_lost_sector_in_front_of_synced_batches_is_corruption(wal_dir: str) -> None:
    path = segments(wal_dir)[-1]
    data = path.read_bytes()
    end = content_end(data)
    assert end > 4 * SECTOR
    for sector in range(end // SECTOR - 3):
        path.write_bytes(data[: sector * SECTOR] + bytes(SECTOR) + data[(sector + 1) * SECTOR :])
        with pytest.raises(WalCorrupt) as error:
            read_wal(wal_dir)
        assert error.value.file == str(path)
        assert error.value.offset <= (sector + 1) * SECTOR
    path.write_bytes(data)


def test_a_truncated_segment_is_corruption_unless_it_is_the_last(wal_dir: str) -> None:
    middle, last = segments(wal_dir)[1], segments(wal_dir)[-1]
    data = middle.read_bytes()
    middle.write_bytes(data[:-41])
    with pytest.raises(WalCorrupt, match=re.escape(middle.name)):
        read_wal(wal_dir)
    middle.write_bytes(data)
    data = last.read_bytes()
    end = content_end(data)
    last.write_bytes(data[: end - 40])
    replay = read_wal(wal_dir)
    assert replay.torn_bytes > 0


def test_zeros_in_the_middle_segments_are_corruption(wal_dir: str) -> None:
    middle = segments(wal_dir)[1]
    data = middle.read_bytes()
    middle.write_bytes(data[: len(data) // 2 // 8 * 8] + bytes(len(data) // 2))
    with pytest.raises(WalCorrupt):
        read_wal(wal_dir)


def test_a_commit_index_beyond_the_entries_is_corruption(tmp_path: Path) -> None:
    directory = str(tmp_path / "wal")
    wal = Wal.create(directory, b"m", background=False)
    wal.save(HardState(1, 1, 5), [Entry(0, 1, 1, b"x")])
    wal.close()
    with pytest.raises(WalCorrupt, match="committed up to 5, but entries end at 1"):
        read_wal(directory)


def test_a_hole_between_entries_is_corruption(tmp_path: Path) -> None:
    directory = str(tmp_path / "wal")
    wal = Wal.create(directory, b"m", background=False)
    wal.save(None, [Entry(0, 1, 1, b"x"), Entry(0, 1, 3, b"y")])
    wal.close()
    with pytest.raises(WalCorrupt, match="entry 3 follows entry 1"):
        read_wal(directory)


@pytest.mark.parametrize(
    ("kind", "data", "why"),
    [
        (9, b"", "unknown type 9"),
        (1, b"other", "metadata differs"),
        (2, b"\xff", "unreadable"),
        (3, b"\x08\x01\x10\x01\x18\x00\x20\x01", "unexpected fields"),
        (3, b"\x08\x00\x10\x01\x18\x00", "follows HardState"),
        (2, b"\x08\x00\x10\xff\xff\xff\xff\xff\xff\x01\x18\x01", "term"),
    ],
)
def test_invalid_records_are_corruption(tmp_path: Path, kind: int, data: bytes, why: str) -> None:
    directory = str(tmp_path / "wal")
    wal = Wal.create(directory, b"m", background=False)
    wal.save(HardState(1, 1, 0), [])
    crc = extend(wal._crc, data)
    wal._write(encode_record(kind, crc, data), crc)
    wal.close()
    with pytest.raises(WalCorrupt, match=why):
        read_wal(directory)


@pytest.mark.parametrize(("vote", "term"), [(0, 5), (VOTE, 1)])
def test_a_hard_state_that_became_an_entry_before_the_start_is_corruption(
    tmp_path: Path, vote: int, term: int
) -> None:
    directory = str(tmp_path / "wal")
    wal = Wal.create(directory, b"m", background=False)
    wal.save(HardState(1, 1, 0), [Entry(0, 1, 1, b"x"), Entry(0, 1, 2, b"y")])
    wal.save_snapshot(2, 1, ConfState([1]))
    place = wal._offset
    wal.save(HardState(term, vote, 2), [])
    wal.close()
    path = segments(directory)[-1]
    data = bytearray(path.read_bytes())
    assert data[place + FRAME_BYTES + 1] == STATE
    assert read_wal(directory, (2, 1)).hard_state == HardState(term, vote, 2)
    data[place + FRAME_BYTES + 1] ^= STATE ^ ENTRY
    path.write_bytes(data)
    with pytest.raises(WalCorrupt, match=r"an entry of type \d, term \d+"):
        read_wal(directory, (2, 1))


@pytest.mark.parametrize("is_rewritten", [False, True])
def test_a_large_term_before_the_first_hard_state_is_no_corruption(
    tmp_path: Path, is_rewritten: bool
) -> None:
    directory, term = str(tmp_path / "wal"), 1 << 40
    wal, entries = Wal.create(directory, b"m", background=False), [Entry(0, term + 1, 3, b"x")]
    wal.save_snapshot(2, term, ConfState([1]))
    wal.save(HardState(term + 1, VOTE, 3), entries)
    if is_rewritten:
        assert not wal.rewrite(2, term, ConfState([1]), entries)
    wal.close()
    assert read_wal(directory, (2, term)).entries == entries


@pytest.mark.parametrize("kinds", [(4, 5), (1, 4), (4,), ()])
def test_a_segment_without_its_header_is_corruption(tmp_path: Path, kinds: tuple[int, ...]) -> None:
    data = b"".join(encode_record(kind, 0, None if kind == 4 else b"") for kind in kinds)
    (tmp_path / ("0" * 16 + "-" + "0" * 16 + ".wal")).write_bytes(data + bytes(100))
    with pytest.raises(WalCorrupt):
        read_wal(str(tmp_path))


def records(*kinds: int) -> tuple[bytes, list[int]]:
    """Records of those types, 600 bytes of data each, and their offsets."""
    data, crc, places = b"", 0, []
    for index, kind in enumerate(kinds):
        places.append(len(data))
        if kind == ENTRY:
            out: list[bytes] = []
            crc = encode_entries([Entry(0, 1, index + 1, b"e" * 600)], crc, out)
            data += b"".join(out)
        else:
            body = b"s" * 600
            crc = extend(crc, body)
            data += encode_record(kind, crc, body)
    return data + bytes(4096), places


def judge(data: bytes, end: int, fault: str = "crc", *, is_unpadded: bool = False) -> str:
    return corruption_at(data, end, content_end(data), fault, is_unpadded=is_unpadded)


def unpadded(data: bytes) -> tuple[bytes, list[int]]:
    """The same records as etcd wrote them before 3.0, and where each begins."""
    out, places, pos = b"", [], 0
    while any(data[pos : pos + FRAME_BYTES]):
        size, padding = frame_at(data, pos)
        places.append(len(out))
        out += size.to_bytes(8, "little") + data[pos + FRAME_BYTES : pos + FRAME_BYTES + size]
        pos += FRAME_BYTES + size + padding
    return out + bytes(4096), places


def without(data: bytes, start: int) -> bytes:
    """The data with one whole sector, the first that starts at or after `start`, lost."""
    sector = -(-start // SECTOR) * SECTOR
    return data[:sector] + bytes(SECTOR) + data[sector + SECTOR :]


def test_a_lost_sector_is_torn_while_nothing_proves_the_contrary() -> None:
    for behind in ([], [ENTRY], [ENTRY, ENTRY, STATE], [STATE, STATE]):
        data, _ = records(ENTRY, *behind)
        assert judge(without(data, 8), 0) == ""


def test_a_batch_after_a_synced_batch_proves_corruption() -> None:
    data, places = records(ENTRY, ENTRY, ENTRY, STATE, ENTRY)
    assert judge(without(data, 8), 0) == f"crc; valid records follow at offset {places[4]}"


@pytest.mark.parametrize("lost", ["a sector", "a frame"])
def test_without_padding_a_batch_after_a_synced_batch_proves_corruption_too(lost: str) -> None:
    padded, _ = records(ENTRY, ENTRY, ENTRY, STATE, ENTRY)
    data, places = unpadded(padded)
    assert any(place % 8 for place in places)
    hurt = without(data, 8) if lost == "a sector" else bytes(SECTOR) + data[SECTOR:]
    fault = "crc" if lost == "a sector" else ""
    assert f"valid records follow at offset {places[4]}" in judge(hurt, 0, fault, is_unpadded=True)


@pytest.mark.parametrize("shift", range(8))
def test_a_value_that_holds_a_log_proves_nothing(wal_dir: str, shift: int) -> None:
    """The power goes while it is written, and one of its sectors does not arrive."""
    parts: list[bytes] = []
    crc = encode_entries([Entry(0, 1, 1, b"a"), Entry(0, 1, 2, b"b")], 0, parts)
    state = encode_hard_state(HardState(1, 1, 1))
    crc = extend(crc, state)
    parts.append(encode_record(STATE, crc, state))
    encode_entries([Entry(0, 1, 3, b"c")], crc, parts)
    wal, replay = Wal.open(wal_dir, background=False)
    last, end = replay.entries[-1], wal._offset
    value = bytes([1] * (1024 + shift)) + b"".join(parts)
    wal.save(HardState(last.term, 0, last.index), [Entry(0, last.term, last.index + 1, value)])
    wal.close()
    path = segments(wal_dir)[-1]
    data = bytearray(path.read_bytes())
    lost = end - end % 512 + 512
    data[lost : lost + 512] = bytes(512)
    path.write_bytes(data)
    wal, after = Wal.open(wal_dir, background=False)
    assert after.entries == replay.entries and after.torn_bytes
    wal.close()


def test_hard_states_alone_prove_nothing() -> None:
    # They are saved without a sync when only the commit index moved.
    data, _ = records(STATE, STATE, STATE, STATE, STATE, STATE)
    assert judge(without(data, 8), 0) == ""


def test_zeros_instead_of_a_frame_are_classified_like_a_bad_record() -> None:
    data, places = records(ENTRY, ENTRY, ENTRY, STATE, ENTRY)
    lost = bytes(SECTOR) + data[SECTOR:]
    assert (
        judge(lost, 0, "")
        == f"zeros instead of a record; valid records follow at offset {places[4]}"
    )
    data, _ = records(ENTRY, ENTRY)
    assert judge(bytes(SECTOR) + data[SECTOR:], 0, "") == ""


def test_a_record_with_all_its_sectors_is_not_torn() -> None:
    data, _ = records(ENTRY)
    hurt = data[:300] + b"?" + data[301:]
    assert judge(hurt, 0) == "crc"


@pytest.mark.parametrize("bit", range(56))
def test_a_flipped_bit_in_the_size_is_not_taken_for_a_torn_record(bit: int) -> None:
    data, _ = records(ENTRY)
    hurt = bytearray(data)
    hurt[bit // 8] ^= 1 << bit % 8
    assert judge(bytes(hurt), 0) == "crc"


@pytest.mark.parametrize("border", [504, 496, 488])
def test_a_corrupt_size_is_detected_though_the_second_size_is_in_the_next_sector(
    border: int,
) -> None:
    data, _ = records(ENTRY)
    place = border - FRAME_BYTES
    for bit in range(3, 20):
        hurt = bytearray(place) + data
        hurt[place + bit // 8] ^= 1 << bit % 8
        assert judge(bytes(hurt), place) == "crc", bit


def test_every_prefix_of_a_record_is_torn() -> None:
    data, _ = records(ENTRY)
    size = content_end(data)
    for arrived in range(size):
        torn = data[:arrived] + bytes(len(data) - arrived)
        assert judge(torn, 0) == ""
        assert judge(data[:arrived], 0) == ""
