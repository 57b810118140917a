"""A snapshot that is a copy of the sender's LMDB pages."""

import os
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from types import SimpleNamespace

import pytest

from petcd.storage.errors import BackendCorrupt, CopyFailed
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.lmdb.pages import check_pages
from petcd.storage.snapshots import page_copy
from petcd.storage.snapshots.store import snapshots_of
from tests.unit.storage.snapshots.test_snapshot_store import content, edit

ROWS = 2000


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


@pytest.fixture
def receiver(tmp_path):
    with closing(LmdbBackend(str(tmp_path / "db"))) as backend:
        yield backend


def save(backend):
    return snapshots_of(backend).save_pages(backend.snapshot_view())


def test_the_receiver_gets_the_rows_of_the_view_without_the_local_keys(sender, receiver):
    rows, data_bytes = content(sender), sender.space.data_bytes
    sender.put(b"meta", b"petcdAges", b"local")
    sender.commit()
    view = sender.snapshot_view()
    for number in range(5):
        sender.delete(b"key", b"%017d" % number)
        sender.commit()
    saved, store = snapshots_of(sender).save_pages(view), snapshots_of(receiver)
    assert saved.size_bytes == saved.body.stat().st_size
    staged = store.stage(saved.body, edit)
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
    body = save(sender).body
    body.write_bytes(damage(body.read_bytes()))
    with pytest.raises(BackendCorrupt):
        snapshots_of(receiver).stage(body, edit)
    assert sorted(os.listdir(tmp_path)) == ["db", "db-lock"]


def test_a_corrupt_key_row_fails_the_scan_that_builds_the_index(sender, receiver):
    body = save(sender).body
    body.write_bytes(body.read_bytes().replace(b"key row", b"key rot", 1))
    with closing(snapshots_of(receiver).stage(body, edit)) as staged, pytest.raises(BackendCorrupt):
        list(staged.scan_chunks(b"key", b"", None))


def test_sparse_pages_are_not_copied(sender):
    for number in range(1, ROWS, 2):
        sender.delete(b"key", b"%017d" % number)
    sender.commit()
    assert save(sender) is None


def test_a_stopping_receiver_aborts_the_page_check(sender, receiver):
    body, store = save(sender).body, snapshots_of(receiver)
    store.stop()
    with pytest.raises(CopyFailed):
        store.stage(body, edit)
    assert body.exists()


def test_the_sender_commits_and_reads_during_a_copy(sender):
    reading, writing = os.pipe()
    with ThreadPoolExecutor(1) as thread, open(reading, "rb") as pipe:
        copied = thread.submit(sender.snapshot_view().copy_pages, writing)
        copied.add_done_callback(lambda _: os.close(writing))
        pipe.read(1)
        sender.put(b"meta", b"later", b"1")
        sender.commit()
        sender.snapshot_view().close()
        assert sender.get(b"meta", b"later") == b"1" and not copied.done()
        assert b"later" not in pipe.read()
        copied.result()


def test_an_aborted_copy_writes_no_more_pages(sender, tmp_path):
    path = tmp_path / "copy"

    def copy_after_the_abort(fd):
        until_s = time.monotonic() + 30
        while os.path.samestat(os.fstat(fd), path.stat()) and time.monotonic() < until_s:
            time.sleep(0.01)
        sender.snapshot_view().copy_pages(fd)

    def expect(size_bytes):
        raise OSError("the disk is full")

    with pytest.raises(OSError, match="the disk is full"), path.open("wb") as file:
        page_copy.write_pages(SimpleNamespace(copy_pages=copy_after_the_abort), file, expect)
    assert path.stat().st_size == 0
