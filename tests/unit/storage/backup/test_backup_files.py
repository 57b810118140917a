"""Writing and reading single backup files, with and without encryption."""

import base64
import os
import re
import secrets
import stat
import tracemalloc
from pathlib import Path
from unittest.mock import ANY

import google_crc32c
import pytest

from petcd.core.mvcc.revision import row_key
from petcd.storage.backup import framing, writing
from petcd.storage.backup.catalog import read_timeline
from petcd.storage.backup.encryption import Keys, create_key_file, load_keys
from petcd.storage.backup.errors import BackupError, CorruptFile, KeyRejected
from petcd.storage.backup.reading import read_records
from petcd.storage.backup.records import Change, Changes, End, Hash, Mark, Position, Rows, Start
from petcd.storage.backup.writing import TimelineWriter

KEYS = Keys("a.key", (b"a" * 32,))
OTHER_KEYS = Keys("b.key", (b"b" * 32,))
ROWS = [(row_key(2, 0), b"secret value"), (row_key(3, 0) + b"t", b"")]
CHANGES = [Change(2, b"lease", b"1", b""), Change(3, b"lease", b"1", None)]
MARK = Mark(9, 3, 1_800_000_000_123, 1_800_000_000_000)
WITH_AND_WITHOUT_KEYS = pytest.mark.parametrize("keys", [None, KEYS], ids=["plain", "encrypted"])


def write_segment(directory: Path, keys: Keys | None) -> Path:
    segment = TimelineWriter(str(directory), timeline="t", writer="a", keys=keys).segment(
        Position(4, 1)
    )
    segment.add_rows(ROWS)
    segment.add_changes(CHANGES)
    segment.mark(MARK)
    segment.add_hash(Hash(3, -1, 0xFFFFFFFF))
    return Path(segment.finish())


@WITH_AND_WITHOUT_KEYS
def test_a_segment_reads_back_as_written(tmp_path: Path, keys: Keys | None) -> None:
    path = write_segment(tmp_path, keys)
    name = r"segment-000000000004-000000000009-r1-3-20270115T080000\.123Z-ax[0-9a-f]{12}\.backup"
    assert re.fullmatch(name, path.name)
    assert list(read_records(str(path), keys)) == [
        Start(digest=ANY),
        *(Rows(b"key", ROWS), Changes(CHANGES), MARK, Hash(3, -1, 0xFFFFFFFF)),
        End("t", path.name, (), False, ANY),
    ]
    assert (b"secret value" in path.read_bytes()) == (keys is None)
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert stat.S_IMODE(path.parent.stat().st_mode) == 0o700


@WITH_AND_WITHOUT_KEYS
def test_every_flipped_byte_and_truncation_is_detected(tmp_path: Path, keys: Keys | None) -> None:
    path = write_segment(tmp_path, keys)
    data = path.read_bytes()
    flipped = [data[:n] + bytes([data[n] ^ 0x40]) + data[n + 1 :] for n in range(len(data))]
    for corrupt in (*flipped, *(data[:n] for n in range(len(data))), data + b"\0"):
        path.write_bytes(corrupt)
        with pytest.raises(CorruptFile, match=path.name):
            list(read_records(str(path), keys))


@pytest.mark.parametrize("length", [0xFFFFFFFF, 30 << 20])
def test_a_corrupt_length_with_a_valid_checksum_allocates_little(
    tmp_path: Path, length: int
) -> None:
    path, field = write_segment(tmp_path, None), length.to_bytes(4)
    with path.open("r+b") as file:
        file.seek(16)
        file.write(field + google_crc32c.value(field).to_bytes(4))
        file.truncate(32 << 20)
    tracemalloc.start()
    try:
        with pytest.raises(CorruptFile, match=path.name):
            list(read_records(str(path)))
        assert tracemalloc.get_traced_memory()[1] < 10 << 20
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("record", [b"R" + b"\xff" * 8, b"C\0\0\0\1" + b"\xff" * 8, b"R\0\0\0\0"])
def test_a_wrong_count_or_length_inside_a_record_names_the_file(
    tmp_path: Path, record: bytes
) -> None:
    with (path := tmp_path / "file").open("wb") as file:
        framing.FrameWriter(file, None).write(record, is_last=True)
    with pytest.raises(CorruptFile, match="file is corrupt: a record is malformed"):
        list(read_records(str(path)))


@WITH_AND_WITHOUT_KEYS
def test_a_very_large_row_reads_back(tmp_path: Path, keys: Keys | None) -> None:
    writer = TimelineWriter(str(tmp_path), timeline="t", writer="a", keys=keys)
    segment, rows = writer.segment(Position(1, 1)), [(row_key(2, 0), b"v" * (9 << 20))]
    segment.add_rows(rows)
    segment.mark(MARK)
    assert Rows(b"key", rows) in read_records(segment.finish(), keys)


def test_a_run_never_gets_the_name_of_an_existing_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    digits = iter(["1", "1", "2"])
    monkeypatch.setattr(secrets, "token_hex", lambda size: next(digits) * 2 * size)
    assert write_segment(tmp_path, None) != write_segment(tmp_path, None)


@pytest.mark.parametrize("order", [(0, 1, 3, 2, 4, 5), (0, 1, 2, 3, 4), (0, 1, 2, 4, 5), (0,)])
def test_encrypted_frames_cannot_be_reordered_or_dropped_even_with_valid_checksums(
    tmp_path: Path, order: tuple[int, ...]
) -> None:
    path = write_segment(tmp_path, KEYS)
    with path.open("rb") as file:
        fields, _ = framing._read_header(file, "")
        payloads = list(framing._read_payloads(file, "", fields))
    with path.open("wb") as output:
        frames = framing.FrameWriter(output, KEYS)
        output.truncate(output.seek(16))
        frames._crc = int.from_bytes(path.read_bytes()[12:16], "big")
        for payload in (*(payloads[n] for n in order), b""):
            frames._write_frame(payload)
    framing.check_frames(str(path))
    with pytest.raises(CorruptFile, match="encrypted data"):
        list(read_records(str(path), KEYS))


def test_a_missing_or_wrong_key_is_not_reported_as_corruption(tmp_path: Path) -> None:
    path = str(write_segment(tmp_path, KEYS))
    with pytest.raises(KeyRejected, match="is encrypted; pass the backup's key file"):
        list(read_records(path))
    with pytest.raises(KeyRejected, match=r"a key that is not in b\.key"):
        list(read_records(path, OTHER_KEYS))
    assert MARK in read_records(path, Keys("both", OTHER_KEYS.secrets + KEYS.secrets))


def test_a_renamed_file_is_rejected(tmp_path: Path) -> None:
    path = write_segment(tmp_path, None)
    renamed = path.rename(path.with_name(path.name.replace("-r1-3-", "-r1-4-")))
    with pytest.raises(CorruptFile, match=f"belong to t/{path.name}"):
        list(read_records(str(renamed)))


def test_a_newer_format_asks_for_an_upgrade(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(framing, "FORMAT", 3)
        path = write_segment(tmp_path, None)
    with pytest.raises(BackupError, match=r"backup format 3 .* upgrade petcd"):
        list(read_records(str(path)))


def test_large_batches_are_split_into_bounded_records(tmp_path: Path) -> None:
    rows = [(row_key(2, n), b"v" * (400_000 if n < 9 else 1)) for n in range(5000)]
    segment = TimelineWriter(str(tmp_path), timeline="t", writer="a").segment(Position(1, 1))
    segment.add_rows(rows)
    segment.mark(MARK)
    parts = [one.rows for one in read_records(segment.finish()) if isinstance(one, Rows)]
    assert [row for part in parts for row in part] == rows
    assert max(map(len, parts)) == writing.RECORD_ROWS
    assert max(sum(len(value) for _, value in part) for part in parts) == 1_200_000


def test_unfinished_files_are_invisible_and_removed_by_their_own_writer(tmp_path: Path) -> None:
    files = [
        TimelineWriter(str(tmp_path), timeline="t", writer=writer).snapshot()
        for writer in ("a", "ab")
    ]
    assert not read_timeline(str(tmp_path), "t").files
    TimelineWriter(str(tmp_path), timeline="t", writer="a")
    assert [name[:4] for name in os.listdir(tmp_path / "t")] == [".ab-"]
    for file in files:
        file.abort()
    assert not os.listdir(tmp_path / "t")


def test_a_key_file_is_private_and_never_overwritten(tmp_path: Path) -> None:
    path = tmp_path / "backup.key"
    create_key_file(str(path))
    with pytest.raises(FileExistsError):
        create_key_file(str(path))
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    keys = load_keys(str(path))
    assert keys.secrets == (base64.b64decode(path.read_bytes()),)
    assert repr(keys.secrets[0]) not in repr(keys)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_a_key_file_may_have_comments_and_come_from_windows(tmp_path: Path, encoding: str) -> None:
    key = base64.b64encode(b"a" * 32).decode()
    (tmp_path / "k").write_bytes(f"# new\r\n {key} \r\n\r\n{key} # old".encode(encoding))
    assert load_keys(str(tmp_path / "k")).secrets == (b"a" * 32,) * 2


@pytest.mark.parametrize("data", [b"", b"password\n", b"\xff" * 32, "é".encode(), b"00" * 32])
def test_a_file_without_a_valid_key_is_rejected_with_advice(tmp_path: Path, data: bytes) -> None:
    (tmp_path / "k").write_bytes(data)
    with pytest.raises(KeyRejected, match="restore the file") as caught:
        load_keys(str(tmp_path / "k"))
    assert "keygen" not in str(caught.value)
