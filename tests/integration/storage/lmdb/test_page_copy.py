"""A snapshot that is a copy of the sender's LMDB pages."""

import errno
import os
import threading
from contextlib import closing
from pathlib import Path

import pytest

from petcd.storage.disk_space import DiskSpace
from petcd.storage.errors import BackendCorrupt, CopyFailed
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.lmdb.pages import check_pages
from petcd.storage.snapshots import page_copy
from petcd.storage.snapshots.store import SnapshotFiles, snapshots_of
from testkit.polling import wait_until
from tests.unit.storage.snapshots.test_snapshot_store import content, edit

ROWS = 20_000  # more than the socket's buffer holds


@pytest.fixture
def sender(tmp_path_factory, monkeypatch):
    monkeypatch.setattr(page_copy, "DATA_BYTES_MIN", 0)
    monkeypatch.setattr(page_copy, "_CAN_COPY", True)
    with closing(LmdbBackend(str(tmp_path_factory.mktemp("sender") / "db"))) as backend:
        for number in range(ROWS):
            backend.put(b"key", b"%017d" % number, b"key row" * (70 if number else 9000))
        backend.put(b"lease", b"12345678", b"lease row")
        backend.commit()
        yield backend
    wait_until(
        lambda: not any(one.name.startswith("page-") for one in threading.enumerate()),
        "the threads end",
    )


@pytest.fixture
def receiver(tmp_path):
    with closing(LmdbBackend(str(tmp_path / "db"))) as backend:
        yield backend


def save(backend):
    return snapshots_of(backend).save_pages(backend.snapshot_view())


def read_all(stream, size=70_001):
    return b"".join(iter(lambda: stream.read(size), b""))


def transfer(sender, saved=None):
    saved, path = saved or save(sender), Path(sender.path).with_name("received")
    assert path.write_bytes(read_all(saved.body)) == saved.size_bytes
    saved.body.discard()
    return path


def grow(backend):
    """Free enough pages to start the spooling of a stream."""
    for _ in range(3):
        backend.put(b"meta", b"later", bytes(ROWS * 100))
        backend.commit()


def spools(backend):
    return list(Path(backend.path).parent.glob("outgoing-*"))


def test_the_receiver_gets_the_rows_of_the_view_without_the_local_keys(sender, receiver):
    rows, data_bytes = content(sender), sender.space.data_bytes
    sender.put(b"meta", b"petcdAges", b"local")
    sender.commit()
    view = sender.snapshot_view()
    for number in range(5):
        sender.delete(b"key", b"%017d" % number)
        sender.commit()
    saved, store = snapshots_of(sender).save_pages(view), snapshots_of(receiver)
    staged = store.stage(transfer(sender, saved), edit)
    store.move_in(staged)
    store.install(staged)()
    assert content(receiver) == rows | {b"members": [(b"1", b"new")]}
    assert receiver.space.data_bytes == data_bytes
    assert check_pages(receiver.path) == ("", data_bytes)


@pytest.mark.parametrize(
    "damage",
    [
        lambda data: data.replace(b"lease row", b"lease rot"),
        lambda data: data[: len(data) // 2],
        lambda data: data[:200_000] + bytes(40_000) + data[240_000:],
    ],
    ids=["row", "truncated", "zeros"],
)
def test_a_corrupt_copy_is_rejected_and_leaves_no_file(sender, receiver, tmp_path, damage):
    body = transfer(sender)
    body.write_bytes(damage(body.read_bytes()))
    with pytest.raises(BackendCorrupt):
        snapshots_of(receiver).stage(body, edit)
    assert sorted(os.listdir(tmp_path)) == ["db", "db-lock"]


def test_a_corrupt_key_row_fails_the_scan_that_builds_the_index(sender, receiver):
    body = transfer(sender)
    body.write_bytes(body.read_bytes().replace(b"key row", b"key rot", 1))
    with closing(snapshots_of(receiver).stage(body, edit)) as staged, pytest.raises(BackendCorrupt):
        list(staged.scan_chunks(b"key", b"", None))


def test_sparse_pages_are_not_copied(sender):
    for number in range(1, ROWS, 2):
        sender.delete(b"key", b"%017d" % number)
    sender.commit()
    assert save(sender) is None


def test_a_stopping_receiver_aborts_the_page_check(sender, receiver):
    body, store = transfer(sender), snapshots_of(receiver)
    store.stop()
    with pytest.raises(CopyFailed):
        store.stage(body, edit)
    assert body.exists()


@pytest.mark.parametrize("read_bytes", [0, 100, 3 << 20])
@pytest.mark.parametrize("is_paused", [False, True])
def test_a_growing_database_spools_the_remaining_pages(sender, read_bytes, is_paused):
    expected, stream, front = transfer(sender).read_bytes(), save(sender).body, b""
    while len(front) < read_bytes:
        front += stream.read(read_bytes - len(front))
    assert not spools(sender) and sender._views.open
    grow(sender)
    wait_until(lambda: spools(sender), "the spool file exists", interval_s=0.001)
    if is_paused:
        wait_until(lambda: not sender._views.open, "the view is closed")
    assert front + read_all(stream) == expected
    stream.discard()
    assert not spools(sender) and not sender._views.open


def test_a_full_disk_does_not_end_the_stream(sender, monkeypatch):
    asked = threading.Event()
    monkeypatch.setattr(DiskSpace, "has_room", lambda *_: bool(asked.set()))
    saved = save(sender)
    grow(sender)
    assert asked.wait(30) and not spools(sender)
    assert not check_pages(str(transfer(sender, saved))).fault


def test_two_streams_do_not_count_on_the_same_free_space(sender, monkeypatch):
    store = snapshots_of(sender)
    both = [store.save_pages(sender.snapshot_view()) for _ in range(2)]

    def has_room(disk, size_bytes):
        used_bytes = sum(path.stat().st_size for path in spools(sender))
        return used_bytes + size_bytes < 1.4 * both[0].size_bytes

    monkeypatch.setattr(DiskSpace, "has_room", has_room)
    grow(sender)
    wait_until(lambda: len(sender._views.open) == 1, "one view is closed")
    assert len(spools(sender)) == 1
    assert read_all(both[0].body) == read_all(both[1].body)
    monkeypatch.undo()
    store.stop()


def test_a_failed_spool_file_fails_the_stream(sender, monkeypatch):
    def fail(store):
        raise OSError(errno.EIO, "the disk is broken")

    monkeypatch.setattr(SnapshotFiles, "_new_spool", fail)
    stream = save(sender).body
    grow(sender)
    wait_until(lambda: not sender._views.open, "the view is closed")
    with pytest.raises(CopyFailed, match="the disk is broken"):
        read_all(stream)


def test_a_stream_outlasts_a_defragmentation(sender):
    expected, saved = transfer(sender).read_bytes(), save(sender)
    sender.defragment()
    wait_until(lambda: not sender._retired[0].replaced, "the old file is closed")
    assert transfer(sender, saved).read_bytes() == expected


@pytest.mark.parametrize("end", ["discard", "stop", "close the database"])
def test_a_stream_that_nobody_reads_can_be_ended(sender, end):
    store = snapshots_of(sender)
    stream = store.save_pages(sender.snapshot_view()).body
    {"discard": lambda: store.discard(stream), "stop": store.stop}.get(end, sender.close)()
    wait_until(lambda: not sender._views.open, "the view is closed")
    with pytest.raises(CopyFailed, match="aborted"):
        read_all(stream)
