"""A tool reads the database of a running member."""

import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from petcd.storage.lmdb.backend import LmdbBackend

# LMDB lets a process open a database only once, so the reader is a separate process.
READER = """
import sys
from petcd.storage.errors import StorageError
from petcd.storage.lmdb.reader import LmdbReader

reader = LmdbReader({path!r})
print("open", flush=True)
sys.stdin.readline()
try:
    rows = [row for name, chunks in reader.buckets() if name == b"key" for c in chunks for row in c]
    print(len(rows))
except StorageError as error:
    print(error)
"""

Reader = subprocess.Popen[str]


def row(number: int) -> bytes:
    return number.to_bytes(8, "big")


def fill(backend: LmdbBackend, first: int, last: int) -> None:
    """A commit for each row, so that the numbers of the transactions grow."""
    for number in range(first, last):
        backend.put(b"key", row(number), bytes(400))
        backend.commit()


def count(backend: LmdbBackend) -> int:
    return len(list(backend.scan(b"key", b"", None)))


def rest_of(reader: Reader) -> str:
    out, _ = reader.communicate("\n", timeout=30)
    return out.strip()


@pytest.fixture
def path(tmp_path: Path) -> str:
    return str(tmp_path / "db")


@pytest.fixture
def read(path: str) -> Iterator[Callable[[], Reader]]:
    """Starts a reader that has opened the database and reads on command."""
    readers: list[Reader] = []

    def start() -> Reader:
        command = [sys.executable, "-c", READER.format(path=path)]
        pipe = subprocess.PIPE
        readers.append(subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True))
        assert readers[-1].stdout is not None
        assert readers[-1].stdout.readline() == "open\n"
        return readers[-1]

    yield start
    for reader in readers:
        reader.kill()
        reader.communicate()


@pytest.mark.parametrize("rows", [10, 11])
def test_a_defragmentation_during_a_backup_loses_nothing(
    path: str, read: Callable[[], Reader], rows: int
) -> None:
    """LMDB took the number of the last transaction from the lock file that the backup held. The
    copy begins again at 1, so that half of all databases looked empty afterwards."""
    backend = LmdbBackend(path)
    fill(backend, 0, rows)
    reader = read()
    backend.defragment()
    assert count(backend) == rows
    fill(backend, rows, rows + 1)
    assert count(backend) == rows + 1
    assert "rerun the command" in rest_of(reader)
    backend.close()
    backend = LmdbBackend(path)
    assert count(backend) == rows + 1
    backend.close()


def test_commits_during_a_backup_do_not_show_in_it(path: str, read: Callable[[], Reader]) -> None:
    backend = LmdbBackend(path)
    fill(backend, 0, 10)
    reader = read()
    for number in range(10):
        backend.delete(b"key", row(number))
    backend.commit()
    fill(backend, 100, 130)
    assert rest_of(reader) == "10"
    backend.close()


def test_a_backup_that_spans_a_restart_fails_with_advice(
    path: str, read: Callable[[], Reader]
) -> None:
    """The member that starts knows nothing of it, and uses its pages again."""
    backend = LmdbBackend(path)
    fill(backend, 0, 10)
    reader = read()
    backend.close()
    backend = LmdbBackend(path)
    assert "rerun the command" in rest_of(reader)
    backend.close()


def test_pages_that_a_killed_backup_was_reading_are_used_again(
    path: str, read: Callable[[], Reader]
) -> None:
    backend = LmdbBackend(path)
    fill(backend, 0, 100)
    reader = read()
    reader.kill()
    reader.wait()
    before = backend.size()
    for _ in range(10):
        fill(backend, 0, 100)
    assert backend.size() < 1.5 * before
    backend.close()
