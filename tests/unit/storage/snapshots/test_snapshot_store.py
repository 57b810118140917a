"""From one backend into the place of another, with a crash at every step."""

import errno
import hashlib
import os
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from petcd.storage.backend import BUCKETS, Backend
from petcd.storage.bbolt.page import FREELIST, PAGE, PAGE_BYTES, BoltCorrupt
from petcd.storage.bbolt.writer import write_bolt
from petcd.storage.disk_space import DiskSpace
from petcd.storage.errors import BackendCorrupt, CopyFailed
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.memory import MemoryBackend, MemoryStore
from petcd.storage.snapshots.store import MemorySnapshots, SnapshotFiles, settle, settle_memory

Rows = dict[bytes, list[tuple[bytes, bytes]]]


def content(backend: Any) -> Rows:
    return {name: list(backend.scan(name, b"", None)) for name in BUCKETS}


def fill(backend: Backend, value: bytes, index: int) -> Rows:
    for number in range(1, 50):
        backend.put(b"key", number.to_bytes(8, "big"), value)
    backend.put(b"meta", b"consistent_index", index.to_bytes(8, "big"))
    backend.commit()
    return content(backend)


def applied(backend: Backend) -> int:
    return int.from_bytes(backend.get(b"meta", b"consistent_index") or b"", "big")


def edit(backend: Backend) -> None:
    backend.put(b"members", b"1", b"new")


class Disk:
    """One kind of storage: a backend over it, and what a restart finds."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.path = str(directory / "db")

    def open(self) -> tuple[Any, Any]:
        backend = LmdbBackend(self.path)
        return backend, SnapshotFiles(str(self.directory), backend)

    def settle(self, is_recorded: Callable[[int], bool]) -> None:
        recorded = [index for index in range(100) if is_recorded(index)]
        settle(str(self.directory), self.path, applied, lambda: recorded)


class MemoryDisk(Disk):
    def __init__(self, directory: Path) -> None:
        self.store = MemoryStore()

    def open(self) -> tuple[Any, Any]:
        backend = MemoryBackend(self.store)
        return backend, MemorySnapshots(backend)

    def settle(self, is_recorded: Callable[[int], bool]) -> None:
        settle_memory(self.store, applied, is_recorded)


@pytest.fixture(params=[Disk, MemoryDisk])
def disk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Disk]:
    yield request.param(tmp_path)


def body_of(disk: Disk, tmp_path: Path) -> tuple[Any, Rows]:
    """A body from another member, and what it holds."""
    (tmp_path / "sender").mkdir()
    source, snapshots = type(disk)(tmp_path / "sender").open()
    rows = fill(source, b"new" * 20, 77)
    view = source.snapshot_view()
    saved = snapshots.save(view)
    view.close()
    source.close()
    assert saved.size_bytes > 49 * 60
    return saved.body, rows


def test_a_staged_snapshot_replaces_the_backend(disk: Disk, tmp_path: Path) -> None:
    body, rows = body_of(disk, tmp_path)
    backend, snapshots = disk.open()
    before = fill(backend, b"old", 5)
    backend.put(b"key", b"pending", b"is dropped")
    staged = snapshots.stage(body, edit)
    backend.delete(b"key", b"pending")
    assert content(backend) == before
    view = backend.snapshot_view()
    backend.put(b"key", b"pending", b"is dropped")
    snapshots.move_in(staged)
    snapshots.install(staged)
    rows[b"members"] = [(b"1", b"new")]
    assert content(backend) == rows and backend.pending == 0
    assert content(view) == before  # a view shows what it showed
    view.close()
    backend.put(b"key", b"later", b"1")
    backend.commit()
    size = backend.size_in_use()
    backend.close()
    backend, _ = disk.open()
    assert backend.size_in_use() == size
    rows[b"key"].append((b"later", b"1"))
    assert content(backend) == rows
    backend.close()


@pytest.mark.parametrize("recorded", [False, True])
def test_a_crash_before_the_install_leaves_old_or_new(
    disk: Disk, tmp_path: Path, recorded: bool
) -> None:
    body, rows = body_of(disk, tmp_path)
    backend, snapshots = disk.open()
    before = fill(backend, b"old", 5)
    snapshots.stage(body, edit).close()
    backend.close()
    disk.settle(lambda index: recorded and index == 77)
    disk.settle(lambda index: True)  # once is enough
    backend, _ = disk.open()
    rows[b"members"] = [(b"1", b"new")]
    assert content(backend) == (rows if recorded else before)
    backend.close()


def test_a_discarded_staged_snapshot_leaves_the_backend_unchanged(
    disk: Disk, tmp_path: Path
) -> None:
    body, _ = body_of(disk, tmp_path)
    backend, snapshots = disk.open()
    before = fill(backend, b"old", 5)
    snapshots.unstage(snapshots.stage(body, edit))
    backend.close()
    disk.settle(lambda index: True)
    backend, _ = disk.open()
    assert content(backend) == before
    backend.close()


def test_staging_again_replaces_what_was_staged(disk: Disk, tmp_path: Path) -> None:
    body, rows = body_of(disk, tmp_path)
    backend, snapshots = disk.open()
    snapshots.unstage(snapshots.stage(body, edit))
    staged = snapshots.stage(body, lambda staged: None)
    snapshots.move_in(staged)
    snapshots.install(staged)
    assert content(backend) == rows
    backend.close()


def test_a_corrupt_body_leaves_everything_as_it_was(tmp_path: Path) -> None:
    disk = Disk(tmp_path)
    body, _ = body_of(disk, tmp_path)
    backend, snapshots = disk.open()
    before = fill(backend, b"old", 5)
    with open(body, "r+b") as file:
        file.truncate(os.path.getsize(body) - 1)
    with pytest.raises(BoltCorrupt):
        snapshots.stage(body, edit)
    assert content(backend) == before
    backend.close()


def test_an_edit_that_fails_leaves_nothing_behind(tmp_path: Path) -> None:
    disk = Disk(tmp_path)
    body, _ = body_of(disk, tmp_path)
    backend, snapshots = disk.open()

    def refuse(staged: Backend) -> None:
        raise ValueError("no tree of members")

    before = sorted(os.listdir(tmp_path))
    with pytest.raises(ValueError, match="no tree"):
        snapshots.stage(body, refuse)
    assert sorted(os.listdir(tmp_path)) == before
    snapshots.unstage(snapshots.stage(body, edit))
    backend.close()


def test_only_the_database_is_left_after_a_start(tmp_path: Path) -> None:
    disk = Disk(tmp_path)
    body, _ = body_of(disk, tmp_path)
    backend, snapshots = disk.open()
    view = backend.snapshot_view()
    snapshots.save(view)
    view.close()
    snapshots.stage(body, edit).close()
    (tmp_path / "0000000000000007.snap.db").write_bytes(b"arrived")
    backend.close()
    disk.settle(lambda index: False)
    assert [name for name in sorted(os.listdir(tmp_path)) if name != "sender"] == ["db", "db-lock"]


def test_a_body_is_private_and_is_deleted_when_it_is_discarded(tmp_path: Path) -> None:
    backend, snapshots = Disk(tmp_path).open()
    view = backend.snapshot_view()
    body = snapshots.save(view).body
    view.close()
    assert os.stat(body).st_mode & 0o777 == 0o600
    snapshots.discard(body)
    snapshots.discard(body)
    assert sorted(os.listdir(tmp_path)) == ["db", "db-lock"]
    backend.close()


def test_a_body_that_cannot_be_made_leaves_no_file(tmp_path: Path) -> None:
    backend, snapshots = Disk(tmp_path).open()
    fill(backend, b"v", 7)
    view = backend.snapshot_view()
    names = os.listdir(tmp_path)

    class Damaged:
        def scan(self, *of: Any) -> Iterator[Any]:
            return iter(())

        def scan_chunks(self, bucket: bytes, *of: Any) -> Iterator[Any]:
            if bucket == b"meta":
                raise BackendCorrupt("db", "a page")
            yield from view.scan_chunks(bucket, *of)

    with pytest.raises(BackendCorrupt):
        snapshots.save(Damaged())
    assert sorted(os.listdir(tmp_path)) == sorted(names)
    view.close()
    backend.close()


def test_a_missing_directory_for_the_body_is_reported(tmp_path: Path) -> None:
    backend, _ = Disk(tmp_path).open()
    view = backend.snapshot_view()
    with pytest.raises(CopyFailed):
        SnapshotFiles(str(tmp_path / "nowhere"), backend).save(view)
    backend.close()


class Full:
    """A disk with space for a given number of chunks."""

    def __init__(self, pieces: int, number: int = errno.ENOSPC) -> None:
        self.left = pieces
        self.number = number

    def expect(self, size_bytes: int) -> None:
        self.left -= 1
        if self.left < 0:
            raise OSError(self.number, os.strerror(self.number))


@pytest.mark.parametrize("pieces", [0, 1, 2])
def test_a_member_without_disk_space_for_a_file_sends_a_stream(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, pieces: int
) -> None:
    """Whether that is known before or turns out in the middle."""
    backend, snapshots = Disk(tmp_path).open()
    for number in range(1, 100):
        backend.put(b"key", number.to_bytes(8, "big"), bytes(10_000))
    backend.commit()
    body = snapshots.save(backend.snapshot_view()).body
    wanted = Path(body).read_bytes()
    snapshots.discard(body)
    monkeypatch.setattr(DiskSpace, "expect", Full(pieces).expect)
    saved = snapshots.save(backend.snapshot_view())
    export = snapshots.export(backend.snapshot_view())
    assert sorted(os.listdir(tmp_path)) == ["db", "db-lock"]
    assert saved.size_bytes == export.size_bytes == len(wanted)
    assert saved.body.open("rb").read(len(wanted) + 1) == wanted
    assert export.is_stream and export.read(len(wanted) + 1) == wanted
    assert export.digest == hashlib.sha256(wanted).digest()
    snapshots.discard(saved.body)
    export.close()
    backend.release_memory()  # no view is open
    backend.close()


def test_a_disk_that_fails_is_not_taken_for_a_full_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    backend, snapshots = Disk(tmp_path).open()
    monkeypatch.setattr(DiskSpace, "expect", Full(1, errno.EIO).expect)
    view = backend.snapshot_view()
    with pytest.raises(CopyFailed, match="Input/output error"):
        snapshots.save(view)
    assert sorted(os.listdir(tmp_path)) == ["db", "db-lock"]
    backend.close()


def test_the_space_of_a_discarded_body_is_freed_despite_an_open_reader(tmp_path: Path) -> None:
    backend, snapshots = Disk(tmp_path).open()
    body = snapshots.save(backend.snapshot_view()).body
    with open(body, "rb") as reader:
        snapshots.discard(body)
        assert not os.fstat(reader.fileno()).st_size and not reader.read(1)
    backend.close()


@pytest.mark.parametrize("recorded", [[], [3, 5]])
def test_a_corrupt_staged_file_that_the_wal_does_not_reference_is_dropped(
    tmp_path: Path, recorded: list[int]
) -> None:
    """A crash interrupted its making; so it does not keep the member from starting."""
    disk = Disk(tmp_path)
    backend, _ = disk.open()
    before = fill(backend, b"old", 5)
    backend.close()
    (tmp_path / "db.staged").write_bytes(b"no database")
    disk.settle(recorded.__contains__)
    assert not os.path.exists(tmp_path / "db.staged")
    backend, _ = disk.open()
    assert content(backend) == before
    backend.close()


def test_a_corrupt_staged_file_that_the_wal_references_is_reported(tmp_path: Path) -> None:
    disk = Disk(tmp_path)
    backend, _ = disk.open()
    fill(backend, b"old", 5)
    backend.close()
    (tmp_path / "db.staged").write_bytes(b"no database")
    with pytest.raises(BackendCorrupt):
        disk.settle([77].__contains__)
    assert os.path.exists(tmp_path / "db.staged")


def test_staging_reads_the_snapshot_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    disk = Disk(tmp_path)
    body = tmp_path / "body"
    with body.open("wb") as file:
        size = write_bolt(file, [(b"key", [[(b"%08d" % n, bytes(100)) for n in range(5000)]])])
    lengths, pread = [], os.pread
    monkeypatch.setattr(os, "pread", lambda fd, n, at: lengths.append(n) or pread(fd, n, at))
    backend, snapshots = disk.open()
    snapshots.unstage(snapshots.stage(body, edit))
    backend.close()
    assert 0.9 * size < sum(lengths) < 1.1 * size


@pytest.mark.parametrize("why", ["free and in use", "follows"])
def test_corruption_outside_the_copied_rows_fails_the_staging(tmp_path: Path, why: str) -> None:
    disk = Disk(tmp_path)
    body = tmp_path / "body"
    unknown = [(b"first", b""), (b"second", b"")]
    with body.open("wb") as file:
        write_bolt(file, [(b"key", [[(b"1", b"")]]), (b"unknown", [unknown])])
        if why == "free and in use":
            file.seek(2 * PAGE_BYTES)
            file.write(PAGE.pack(2, FREELIST, 1, 0) + (3).to_bytes(8, "little"))
    if why == "follows":
        body.write_bytes(body.read_bytes().replace(b"second", b"aaaaaa"))
    backend, snapshots = disk.open()
    with pytest.raises(BoltCorrupt, match=why):
        snapshots.stage(body, edit)
    backend.close()
    assert not list(tmp_path.glob("db.staged*"))


def test_a_stop_ends_saving_and_staging_and_leaves_no_file(tmp_path: Path) -> None:
    disk = Disk(tmp_path)
    body, _ = body_of(disk, tmp_path)
    backend, snapshots = disk.open()
    before = sorted(os.listdir(tmp_path))
    view = backend.snapshot_view()

    class StoppingView:
        """Stops the member after the snapshot file has been created."""

        scan = view.scan

        def scan_chunks(self, *arguments: Any) -> Any:
            snapshots.stop()
            return view.scan_chunks(*arguments)

    with pytest.raises(CopyFailed, match="the member is stopping"):
        snapshots.save(StoppingView())
    with pytest.raises(CopyFailed, match="the member is stopping"):
        snapshots.stage(body, edit)
    assert sorted(os.listdir(tmp_path)) == before
    backend.close()


def test_an_abandoned_export_closes_its_file(tmp_path: Path) -> None:
    backend = LmdbBackend(str(tmp_path / "db"))
    file = SnapshotFiles(str(tmp_path), backend).export(backend.snapshot_view())._file
    backend.close()
    assert file.closed
