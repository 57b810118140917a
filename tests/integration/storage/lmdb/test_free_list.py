"""A flipped bit in LMDB's free list or meta pages is harmless, or is found before LMDB uses it."""

import os
import random
import shutil
import struct
from contextlib import closing
from pathlib import Path

import pytest

from petcd.cli import etcdutl
from petcd.server.observability.log import Logger
from petcd.server.start.bootstrap import open_database
from petcd.storage.backend import BUCKETS
from petcd.storage.datadir import DataDir
from petcd.storage.errors import BackendCorrupt
from petcd.storage.lmdb import pages
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.lmdb.database_file import write_database
from petcd.storage.lmdb.pages import check_pages
from tests.support.members.stored_data import unpack
from tests.support.tools.commands import run

PAGE = os.sysconf("SC_PAGE_SIZE")
FLIPS = int(os.environ.get("PETCD_FLIPS", "6"))
LOG = Logger(level="fatal", style="json", outputs=())


def rows_of(backend):
    return {name: list(backend.scan(name, b"", None)) for name in BUCKETS}


@pytest.fixture(scope="module")
def intact(tmp_path_factory):
    """The bytes and rows of a database whose free list has branch and overflow pages."""
    path = tmp_path_factory.mktemp("free-list") / "db"
    with closing(LmdbBackend(str(path))) as backend:
        backend.put(b"lease", b"large", bytes(PAGE * PAGE // 14))
        backend.commit()
        with closing(backend.snapshot_view()):  # No page is reused, so the list grows.
            backend.delete(b"lease", b"large")
            for number in range(PAGE // 40):
                backend.put(b"key", b"%04d" % number, b"value")
                backend.commit()
        rows = rows_of(backend)
    return path.read_bytes(), rows


def fields_of(data):
    """Return the byte offsets of each kind of field in the meta pages and the free list."""
    (size,) = struct.unpack_from("<I", data, 40)  # A stored file has its writer's page size.
    meta = max((0, size), key=lambda at: struct.unpack_from("<Q", data, at + 144)[0])
    fields = {
        "transaction": [*range(144, 152), *range(size + 144, size + 152)],
        "tree record": [*range(meta + 46, meta + 88)],
        "meta page": [*range(144), *range(size, size + 144)],
    }

    def add(name, start, end):
        fields.setdefault(name, []).extend(range(start, end))

    waiting = [struct.unpack_from("<Q", data, meta + 80)[0] * size]
    while waiting:
        page = waiting.pop()
        kind, lower = struct.unpack_from("<HH", data, page + 10)
        add("page header", page, page + lower)
        for (at,) in struct.iter_unpack("<H", data[page + 16 : page + lower]):
            row = page + at
            low, high, key_bytes = struct.unpack_from("<IHH", data, row)
            value = row + 8 + key_bytes
            if kind == 1:
                add("branch row", row, value)
                waiting.append(low * size)
                continue
            add("row header", row, row + 8)
            add("key", row + 8, value)
            add("low key byte", row + 8, row + 9)
            if high:
                add("overflow", value, value + 8)
                value = struct.unpack_from("<Q", data, value)[0] * size + 16
                add("overflow", value - 16, value)
            add("count", value, value + 2)
            for number in range(value + 8, value + min(low, 200), 8):
                add("page number", number, number + 2)
    return fields


FIELDS = (
    "transaction", "tree record", "meta page", "page header", "branch row", "row header", "key",
    "low key byte", "overflow", "count", "page number",
)  # fmt: skip


def flips(data, field):
    offsets = fields_of(data)[field]
    choices = [(offset, 1 << bit) for offset in offsets for bit in range(8)]
    return random.Random(field).sample(choices, min(FLIPS, len(choices)))


def flip(path, offset, mask):
    with open(path, "r+b", buffering=0) as file:
        os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, offset)[0] ^ mask]), offset)


@pytest.fixture
def directory(tmp_path):
    with closing(DataDir(path=str(tmp_path / "data"))) as directory:
        yield directory


def store(directory, data):
    Path(directory.db_path).write_bytes(data)


def check_usable(backend, rows):
    """The rows are complete, commits reuse pages, and a defragmentation works."""
    for number in range(12):
        if number == 4:
            size = backend.size()
        backend.put(b"key", b"0000", b"value")
        backend.commit()
    assert backend.size() == size and not check_pages(backend.path).fault
    backend.defragment()
    assert rows_of(backend) == rows


@pytest.mark.parametrize("field", FIELDS)
def test_a_start_repairs_a_flipped_bit_without_another_member(intact, directory, field):
    data, rows = intact
    for offset, mask in flips(data, field):
        print("flipping", mask, "at", offset)
        store(directory, data)
        flip(directory.db_path, offset, mask)
        try:
            backend = open_database(directory, LOG)
        except BackendCorrupt:
            assert field == "meta page"  # The file's header, or the way to the rows.
            continue
        with closing(backend):
            check_usable(backend, rows)


@pytest.mark.parametrize("field", FIELDS)
def test_a_bit_that_flips_in_an_open_file_stops_the_commit_and_the_scrub(intact, directory, field):
    store(directory, intact[0])
    with closing(LmdbBackend(directory.db_path)) as backend:
        backend.put(b"key", b"0000", b"changed")
        batch = backend.begin_commit()
        for offset, mask in flips(intact[0], field):
            flip(directory.db_path, offset, mask)
            with pytest.raises(BackendCorrupt), closing(backend.snapshot_view()) as view:
                view.scrub_free_list(0)
            with pytest.raises(BackendCorrupt):
                backend.write_commit(batch)
            flip(directory.db_path, offset, mask)
        backend.write_commit(batch)
        backend.end_commit(batch)
        for offset in fields_of(Path(directory.db_path).read_bytes())[field][
            :1
        ]:  # The guard follows commits.
            flip(directory.db_path, offset, 1)
            backend.put(b"key", b"0000", b"changed again")
            with pytest.raises(BackendCorrupt):
                backend.commit()


@pytest.mark.parametrize("origin", ["written", "defragmented"])
@pytest.mark.parametrize("offset", [144, 150, PAGE + 144, PAGE + 150])
@pytest.mark.parametrize("mask", [1, 2])
def test_a_new_file_never_falls_back_to_its_incomplete_commit(directory, origin, offset, mask):
    rows = [(b"key", b"value")]
    write_database(directory.db_path, [(b"key", iter([rows])), (b"authUsers", iter([rows]))])
    if origin == "defragmented":
        with closing(LmdbBackend(directory.db_path)) as backend:
            backend.defragment()
    flip(directory.db_path, offset, mask)
    with closing(open_database(directory, LOG)) as backend:
        assert list(backend.scan(b"authUsers", b"", None)) == rows


def test_the_root_of_an_earlier_commit_is_not_mistaken_for_a_corrupt_free_list(intact, directory):
    data = bytearray(intact[0])
    meta = max((0, PAGE), key=lambda at: struct.unpack_from("<Q", data, at + 144)[0])
    data[meta + 128 : meta + 136] = data[PAGE - meta + 128 : PAGE - meta + 136]
    store(directory, data)
    with pytest.raises(BackendCorrupt, match="is in use"):
        open_database(directory, LOG)


def test_a_commit_during_the_check_is_no_corruption(intact, directory, monkeypatch):
    """`snapshot status` and `snapshot restore` accept the database of a running member."""
    store(directory, intact[0])
    with closing(LmdbBackend(directory.db_path)) as backend:
        free_list = pages._Walk._free_list

        def commit_first(walk, meta):
            backend.put(b"key", b"0000", b"changed")
            backend.commit()
            return free_list(walk, meta)

        monkeypatch.setattr(pages._Walk, "_free_list", commit_first)
        assert check_pages(backend.path).fault == ""


def test_verify_reports_a_corrupt_free_list_and_defrag_repairs_it(tmp_path):
    unpack("format-2", tmp_path / "data")
    database, flags = tmp_path / "data/member/snap/db", ("--data-dir", tmp_path / "data")
    with closing(LmdbBackend(str(database))) as backend:
        backend.put(b"meta", b"unused", b"")
        backend.commit()
    before = run(etcdutl, "verify", *flags)
    flip(database, fields_of(database.read_bytes())["key"][4], 0x10)
    shutil.copy(database, tmp_path / "corrupt")
    code, _, error = run(etcdutl, "verify", *flags)
    assert code == 1 and "is corrupt, but has lost no data: the free list" in error
    assert database.read_bytes() == (tmp_path / "corrupt").read_bytes()
    assert run(etcdutl, "defrag", *flags).code == 0
    assert run(etcdutl, "verify", *flags) == before and before.code == 0


@pytest.mark.parametrize("seed", range(max(1, FLIPS // 6)))
def test_no_history_of_commits_looks_corrupt(tmp_path, seed):
    chance, views = random.Random(seed), []
    with closing(LmdbBackend(str(tmp_path / "db"))) as backend:
        for _ in range(150):
            for _ in range(chance.choice((1, 10, 300))):
                key = b"%04d" % chance.randrange(600)
                if chance.random() < 0.4:
                    backend.delete(b"lease", key)
                else:
                    backend.put(b"lease", key, bytes(chance.choice((1, 50, 900, 900, 20_000))))
            backend.commit()
            if chance.random() < 0.1:
                views.append(backend.snapshot_view())
            if views and chance.random() < 0.15:
                views.pop(0).close()
            if chance.random() < 0.02:
                backend.defragment()
            assert check_pages(backend.path).fault == ""
