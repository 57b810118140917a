"""Rows that are buffered as compact runs behave like rows that were put one by one."""

from random import Random

import pytest

from petcd.core.mvcc.revision import TombstoneRun, row_key
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.memory import MemoryBackend


@pytest.fixture(params=["lmdb", "memory"])
def backend(request, tmp_path):
    opened = LmdbBackend(str(tmp_path / "db")) if request.param == "lmdb" else MemoryBackend()
    yield opened
    opened.close()


def test_runs_mix_with_puts_deletes_and_commits(backend):
    rng, rows, ever, batch = Random(1), {}, [row_key(0, 0)], None
    for main in range(1, 300):
        dice = rng.random()
        if dice < 0.3:
            run = TombstoneRun([b"k"] * rng.randrange(1, 6), main=main, sub=0)
            backend.put_run(b"key", run)
            rows.update(run.rows())
            ever += dict(run.rows())
        elif dice < 0.55:
            backend.put(b"key", row_key(main, 0), b"v")
            rows[row_key(main, 0)] = b"v"
            ever.append(row_key(main, 0))
        elif dice < 0.85:
            key = rng.choice(ever[-12:])
            backend.delete(b"key", key)
            rows.pop(key, None)
        elif batch is None:
            batch = backend.begin_commit()
        else:
            backend.write_commit(batch)
            backend.end_commit(batch)
            batch = None
        start, end = sorted(rng.choices(ever[-20:], k=2))
        for stop in (end, None):
            chunks = backend.scan_chunks(b"key", start, stop, rng.randrange(1, 5))
            wanted = sorted(r for r in rows.items() if start <= r[0] and (not stop or r[0] < stop))
            assert [row for chunk in chunks for row in chunk] == wanted
        assert [backend.get(b"key", key) for key in ever[-20:]] == [rows.get(k) for k in ever[-20:]]
