"""A file that is made while it is read is the file that would have been written."""

import io
import threading
from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest

from petcd.storage.errors import CopyFailed
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.snapshots.file import write_snapshot
from petcd.storage.snapshots.stream import SnapshotStream


@pytest.fixture
def backend(tmp_path: Path) -> Iterator[LmdbBackend]:
    backend = LmdbBackend(str(tmp_path / "db"))
    yield backend
    backend.close()


def fill(backend: LmdbBackend, rows: int, value_bytes: int) -> None:
    for number in range(rows):
        backend.put(b"key", number.to_bytes(8, "big"), bytes([number % 251]) * value_bytes)
    backend.put(b"meta", b"consistent_index", bytes(8))
    backend.put(b"meta", b"petcdLogStart", b"stays here")
    backend.commit()


def written(backend: LmdbBackend) -> bytes:
    file, view = io.BytesIO(), backend.snapshot_view()
    write_snapshot(view, file)
    view.close()
    return file.getvalue()


@pytest.mark.parametrize(
    ("rows", "value_bytes"), [(0, 0), (30_000, 10), (900, 5000), (70, 900_000)]
)
def test_the_stream_has_the_bytes_of_the_file(
    backend: LmdbBackend, rows: int, value_bytes: int
) -> None:
    fill(backend, rows, value_bytes)
    wanted = written(backend)
    stream = SnapshotStream(backend.snapshot_view())
    assert stream.size_bytes == len(wanted)
    random = Random(rows)
    for _ in range(2):  # a peer that got only a part is sent all of it again
        reader = stream.open()
        parts = []
        while data := reader.read(size := random.randint(1, 1_000_000)):
            parts.append(data)
            assert len(data) == size or sum(map(len, parts)) == len(wanted)
        assert b"".join(parts) == wanted
    stream.close()


def test_the_stream_shows_the_moment_at_which_it_was_begun(backend: LmdbBackend) -> None:
    fill(backend, 5000, 100)
    wanted = written(backend)
    stream = SnapshotStream(backend.snapshot_view())
    reader = stream.open()
    found = b""
    while data := reader.read(100_000):
        found += data
        fill(backend, 5000, 50 + len(found) % 50)
    assert found == wanted
    stream.close()


def test_a_read_after_an_abort_fails(backend: LmdbBackend) -> None:
    fill(backend, 5000, 100)
    stream = SnapshotStream(backend.snapshot_view())
    reader = stream.open()
    assert len(reader.read(300_000)) == 300_000
    stream.close()
    stream.close()
    with pytest.raises(CopyFailed, match="aborted"):
        while reader.read(300_000):
            pass
    backend.release_memory()  # not allowed while a view is open


class Reading(threading.Thread):
    """Reads until the stream is aborted. `begun` is set after a given number of reads."""

    def __init__(self, stream: SnapshotStream, reads: int) -> None:
        super().__init__()
        self._reader = stream.open()
        self._reads = reads
        self.begun = threading.Event()
        self.closed = threading.Event()
        self.was_told = False

    def run(self) -> None:
        try:
            while self._reader.read(10_000):
                self._reads -= 1
                if not self._reads:
                    self.begun.set()
            self.closed.wait()  # it was through before the other thread had its turn
            self._reader.read(10_000)
        except CopyFailed:
            self.was_told = True


def test_closing_waits_for_a_read_in_progress(backend: LmdbBackend) -> None:
    """To close the transaction below a read would end the process."""
    fill(backend, 20_000, 100)
    for reads in range(1, 20):
        stream = SnapshotStream(backend.snapshot_view())
        reading = Reading(stream, reads)
        reading.start()
        reading.begun.wait()
        stream.close()
        reading.closed.set()
        reading.join()
        assert reading.was_told
