"""The size of the data in real files: equal for equal rows, and never more than their pages."""

import io
from contextlib import closing
from pathlib import Path

import pytest

from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.lmdb.database_file import write_database
from petcd.storage.snapshots.file import write_snapshot

ROWS = 600


def revision(main: int) -> bytes:
    return main.to_bytes(8, "big") + b"_" + bytes(8)


KEYS = {
    "revisions": (b"key", revision),
    "tombstones": (b"key", lambda n: revision(n) + b"t"),
    "leases": (b"lease", lambda n: n.to_bytes(8, "big")),
    "short names": (b"authUsers", lambda n: n.to_bytes(2, "big")),
    "long names": (b"authRoles", lambda n: b"r" * 600 + n.to_bytes(2, "big")),
}


@pytest.mark.parametrize("value_bytes", [1, 100, 1980, 2100, 4070, 8160])
@pytest.mark.parametrize("kind", KEYS)
def test_rows_count_no_more_than_their_pages_in_lmdb_or_bbolt(
    tmp_path: Path, kind: str, value_bytes: int
) -> None:
    (bucket, key_of), path = KEYS[kind], str(tmp_path / "db")
    rows = [(key_of(n), b"v" * value_bytes) for n in range(ROWS)]
    written_bytes = write_database(path, [(bucket, iter([rows]))])
    with closing(LmdbBackend(path)) as backend, closing(backend.snapshot_view()) as view:
        space = backend.space
        assert space.data_bytes == written_bytes >= ROWS * value_bytes * (kind != "tombstones")
        assert backend.size_in_use() <= space.live_bytes - space.manifest_bytes
        assert backend.size_in_use() <= write_snapshot(view, io.BytesIO())


def test_a_file_without_checksums_has_the_same_size(tmp_path: Path) -> None:
    sizes = set()
    for checksums in (True, False):
        path, rows = str(tmp_path / str(checksums)), [(revision(n), bytes(n)) for n in range(ROWS)]
        write_database(path, [(b"key", iter([rows]))], checksums=checksums)
        with closing(LmdbBackend(path)) as backend:
            backend.delete(b"key", revision(50))
            backend.put(b"key", revision(60), b"")
            backend.commit()
            sizes.add(backend.space.data_bytes)
    assert sizes == {sum(range(ROWS)) - 50 - 60 + 31 * (ROWS - 1)}


@pytest.mark.parametrize("value_bytes", [10, 300, 4100])
def test_deletes_free_their_bytes_whatever_pages_remain(tmp_path: Path, value_bytes: int) -> None:
    with closing(LmdbBackend(str(tmp_path / "db"))) as backend:
        for n in range(3 * ROWS):
            backend.put(b"key", revision(n), bytes(value_bytes))
        backend.commit()
        full_bytes = backend.space.data_bytes
        for n in range(3 * ROWS):
            if n % 3:
                backend.delete(b"key", revision(n))
        backend.commit()
        assert backend.space.data_bytes == full_bytes // 3
        backend.defragment()
        assert backend.space.data_bytes == full_bytes // 3
        assert backend.size_reusable() < 50_000
