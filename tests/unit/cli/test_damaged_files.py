"""`etcdutl` says in a line what is wrong with a file."""

import io
from pathlib import Path

import pytest

from petcd.cli.ctl.console import Console
from petcd.cli.etcdutl import run
from petcd.storage.bbolt.writer import write_bolt
from petcd.storage.lmdb.backend import LmdbBackend
from tests.support.members.stored_data import unpack

ROW = bytes(7) + b"\2_" + bytes(8)


def complaint(*words: object) -> str:
    error = io.BytesIO()
    assert run([str(word) for word in words], {}, Console(io.BytesIO(), io.BytesIO(), error)) == 1
    return error.getvalue().decode()


@pytest.mark.parametrize(
    ("row", "why"),
    [
        ((ROW, b"\x0a\x7f"), "KeyValue: truncated"),
        ((ROW[:9], b"\x0a\1a"), "requires a buffer of at least 17 bytes"),
        ((ROW, b"\x0a"), "index out of range"),
    ],
)
def test_a_corrupt_row_of_a_snapshot_is_reported(tmp_path: Path, row, why: str) -> None:
    path = tmp_path / "saved.db"
    with open(path, "wb") as file:
        write_bolt(file, [(b"key", [[row]])])
    assert why in complaint("hashkv", path)


@pytest.mark.parametrize(
    ("bucket", "key", "value"),
    [(b"key", ROW, b"\x0a\x7f"), (b"lease", bytes(8), b"\x0a\x7f")],
)
def test_a_corrupt_row_of_a_member_is_reported(tmp_path: Path, bucket, key, value) -> None:
    directory = tmp_path / "m"
    unpack("format-1", directory)
    backend = LmdbBackend(str(directory / "member" / "snap" / "db"))
    backend.put(bucket, key, value)
    backend.commit()
    backend.close()
    assert f"Error: corrupt data in {directory}: " in complaint("verify", "--data-dir", directory)
