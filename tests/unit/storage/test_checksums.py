"""Backends return what was written, or report corruption."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from random import Random

import pytest

from petcd.base.steps import STEP_BYTES
from petcd.storage.checksums import is_intact, seal
from petcd.storage.errors import BackendCorrupt
from petcd.storage.lmdb import pages
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.memory import MemoryBackend

KEYS = [b"row-%04d" % number for number in range(600)]


@pytest.fixture
def backend(tmp_path: Path) -> Iterator[LmdbBackend]:
    with closing(LmdbBackend(str(tmp_path / "db"))) as backend:
        for key in KEYS:
            backend.put(b"key", key, b"=" + key.upper())
        backend.commit()
        yield backend


def overwrite(backend: LmdbBackend, offset: int, data: bytes) -> None:
    with open(backend.path, "r+b") as file:
        file.seek(offset)
        file.write(data)


def test_one_call_detects_every_flipped_bit_in_a_batch() -> None:
    sealed, _ = seal([(b"a", b""), (b"\0", b"\0\0"), (b"key", b"value")])
    data = b"".join(key + value for key, value in sealed)
    assert is_intact(data) and not is_intact(bytes(len(data)))
    for bit in range(8 * len(data)):
        assert not is_intact((int.from_bytes(data) ^ 1 << bit).to_bytes(len(data)))


@pytest.mark.parametrize("changed", [b"row-0300=XOW", b"row-030!=ROW"])
def test_every_read_reports_a_changed_value_or_key(backend: LmdbBackend, changed: bytes) -> None:
    reported: list[BackendCorrupt] = []
    backend.verifier.observers.append(reported.append)
    overwrite(backend, Path(backend.path).read_bytes().index(b"row-0300=ROW"), changed)
    reads = (
        lambda: backend.get(b"key", KEYS[300]),
        lambda: backend.get_many(b"key", KEYS),
        lambda: list(backend.scan(b"key", KEYS[300], KEYS[301])),
        lambda: list(backend.snapshot_view().scan(b"key", b"", None)),
        backend.defragment,
    )
    for read in reads:
        with pytest.raises(BackendCorrupt):
            read()
    assert len(reported) == len(reads)
    assert backend.get(b"key", KEYS[0]) == b"=ROW-0000"


def test_a_meta_page_that_leads_to_an_earlier_commit_is_detected(backend: LmdbBackend) -> None:
    data = Path(backend.path).read_bytes()
    metas = (0, pages.TREE.unpack_from(data, pages.FREE_PAGES_AT)[0])
    old, new = sorted(metas, key=lambda at: pages.ENDS.unpack_from(data, at + pages.ENDS_AT)[1])
    overwrite(backend, new + pages.MAIN_AT, data[old + pages.MAIN_AT : old + pages.ENDS_AT])
    backend.put(b"meta", b"a", b"b")
    for use in (backend.snapshot_view, backend.commit):
        with pytest.raises(BackendCorrupt, match=r"lost its latest commit|a meta page is corrupt"):
            use()


def test_a_changed_key_in_a_branch_page_is_detected_at_startup(backend: LmdbBackend) -> None:
    backend.close()
    data = Path(backend.path).read_bytes()
    starts = range(0, len(data), pages.TREE.unpack_from(data, pages.FREE_PAGES_AT)[0])
    branch = next(at for at in starts if pages.PAGE.unpack_from(data, at)[1] == pages.BRANCH)
    overwrite(backend, data.index(b"row-", branch), b"s")
    with pytest.raises(BackendCorrupt, match="out of order"):
        LmdbBackend(backend.path)


@pytest.mark.parametrize("seed", range(6))
def test_a_batch_read_merges_stored_and_pending_rows(tmp_path: Path, seed: int) -> None:
    random = Random(seed)
    model = {key: key * random.choice((0, 1, 9, 20_000)) for key in KEYS[:60]}
    with closing(LmdbBackend(str(tmp_path / "db")) if seed else MemoryBackend()) as backend:
        for number, (key, value) in enumerate(model.items()):
            backend.put(b"key", key, value)
            if number == 30:
                backend.commit()
            elif number == 45:
                backend.begin_commit()
        keys = random.sample(list(model), len(model))
        while keys:
            values = backend.get_many(b"key", keys)
            assert values and values == [model[key] for key in keys[: len(values)]]
            assert sum(map(len, values[:-1])) < STEP_BYTES
            del keys[: len(values)]
