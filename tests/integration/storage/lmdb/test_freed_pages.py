"""On a nearly full disk, the next batch can use the pages that a commit has freed."""

import resource
from contextlib import closing
from pathlib import Path

from petcd.storage.backend import KEY
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.lmdb.freed_pages import release_freed_pages


def test_a_batch_that_adds_more_than_it_deletes_releases_its_pages(tmp_path: Path) -> None:
    with closing(LmdbBackend(str(tmp_path / "db"))) as backend:
        backend.space.limit_bytes = 100 << 20
        backend.put(KEY, b"a" * 17, bytes(1_000_000))
        backend.commit()
        backend.delete(KEY, b"a" * 17)
        backend.put(KEY, b"b" * 17, bytes(1_100_000))
        backend.commit()
        size_bytes = backend.size()
        backend.put(KEY, b"c" * 17, bytes(500_000))
        backend.commit()
        assert backend.size() == size_bytes


def test_the_database_stays_usable_if_no_page_can_be_written(tmp_path: Path) -> None:
    path, limits = str(tmp_path / "db"), resource.getrlimit(resource.RLIMIT_FSIZE)
    with closing(LmdbBackend(path)) as backend:
        resource.setrlimit(resource.RLIMIT_FSIZE, (8192, limits[1]))
        try:
            commits = release_freed_pages(backend._env, backend._views.guard, backend._commits)
        finally:
            resource.setrlimit(resource.RLIMIT_FSIZE, limits)
        assert commits == backend._commits
        backend.put(KEY, b"k" * 17, b"value")
        backend.commit()
    with closing(LmdbBackend(path)) as backend:
        assert not backend.bookkeeping_fault
        assert backend.get(KEY, b"k" * 17) == b"value"
