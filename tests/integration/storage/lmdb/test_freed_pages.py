"""The commit that releases freed pages is optional, so a full disk must not make it fatal."""

import resource
from contextlib import closing
from pathlib import Path

from petcd.storage.backend import KEY
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.lmdb.freed_pages import release_freed_pages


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
