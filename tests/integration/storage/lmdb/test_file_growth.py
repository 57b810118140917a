"""Without defragmentation, the file of a store of constant size levels off.

Each test writes rows as the store does, in ascending revisions, and deletes them as compaction
does. It compares the file with the most data that the store ever held, as the quota counts data.
`-s` prints the figures. PETCD_GROWTH_SCALE makes the stores larger and their lives longer.
"""

import os
import random
from collections import deque
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest

from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.lmdb.database_file import open_environment

SCALE = int(os.environ.get("PETCD_GROWTH_SCALE", "1"))
STORE_BYTES = SCALE << 19
PAGE_BYTES = 4096
_OPEN_WITHOUT_SYNCS = partial(open_environment, sync=False)
pytestmark = [
    pytest.mark.skipif(os.sysconf("SC_PAGESIZE") != PAGE_BYTES, reason="needs 4 KiB pages"),
    pytest.mark.timeout(120 * SCALE),
]


class Store:
    """Rows by revision. A commit follows each twentieth of `size_bytes` that is written."""

    def __init__(self, backend: LmdbBackend) -> None:
        self.backend = backend
        self.size_bytes = STORE_BYTES
        self.data_bytes = self._peak_bytes = self._revision = 0
        self._sizes: dict[bytes, int] = {}

    def put(self, value_bytes: int) -> bytes:
        self._revision += 1
        key = b"%017d" % self._revision
        self.backend.put(b"key", key, bytes(value_bytes))
        self._sizes[key] = value_bytes
        self.data_bytes += value_bytes
        if self.backend.pending_bytes() > self.size_bytes // 20:
            self.commit()
        return key

    def fill(self, value_bytes: int) -> list[bytes]:
        """Write rows until the store has its full size, and return their keys."""
        count = (self.size_bytes - self.data_bytes) // value_bytes
        keys = [self.put(value_bytes) for _ in range(count)]
        self.commit()
        return keys

    def delete(self, key: bytes) -> None:
        self.backend.delete(b"key", key)
        self.data_bytes -= self._sizes.pop(key)

    def commit(self) -> None:
        self.backend.put(b"meta", b"consistent_index", b"%d" % self._revision)
        self.backend.commit()
        self._peak_bytes = max(self._peak_bytes, self.backend.size_in_use())

    def ratio(self) -> float:
        self.commit()
        return os.path.getsize(self.backend.path) / self._peak_bytes


@pytest.fixture
def store(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Store]:
    monkeypatch.setattr("petcd.storage.lmdb.backend.open_environment", _OPEN_WITHOUT_SYNCS)
    with closing(LmdbBackend(str(tmp_path / "db"))) as backend:
        yield Store(backend)


def check_level(ratios: list[float], bound: float) -> None:
    print("\nfile / data:", *(f"{ratio:.2f}" for ratio in ratios[:: -(-len(ratios) // 10)]))
    print(f"at the end: {ratios[-1]:.2f}")
    assert ratios[-1] < bound
    # A large value that finds no gap extends the file by a few percent at once.
    assert ratios[-1] < 1.15 * ratios[len(ratios) * 2 // 3]


@pytest.mark.parametrize(
    ("least_bytes", "most_bytes", "bound"),
    [(130, 130, 5), (200, 5000, 3), (100, 1_000_000, 2)],
)
def test_rows_with_random_lifetimes(store, least_bytes, most_bytes, bound):
    chance, keys, ratios = random.Random(1), [], []
    store.size_bytes = max(STORE_BYTES, 8 * SCALE * most_bytes)
    for _ in range(SCALE * (12 if most_bytes > 5000 else 4)):
        for _ in range(4):  # Each compaction deletes a quarter of the data.
            while store.data_bytes < store.size_bytes:
                value_bytes = least_bytes * (most_bytes / least_bytes) ** chance.random()
                keys.append(store.put(int(value_bytes)))
            store.commit()
            chance.shuffle(keys)
            while store.data_bytes > store.size_bytes * 3 // 4:
                store.delete(keys.pop())
            store.commit()
        ratios.append(store.ratio())
    check_level(ratios, bound)


def test_large_values_between_many_small_rows(store):
    """Small rows take single pages out of the gaps that large values have left."""
    chance, ratios, store.size_bytes = random.Random(1), [], 1 << 40
    keys = [store.put(chance.randint(200, 3000)) for _ in range(2500)]
    large = store.put(1_000_000)
    for _ in range(SCALE * SCALE * 40):
        superseded = [large]
        large = store.put(chance.randint(500_000, 1_000_000))
        for _ in range(4):
            for place in chance.sample(range(len(keys)), 25):
                superseded.append(keys[place])
                keys[place] = store.put(chance.randint(200, 3000))
            store.commit()
        for key in superseded:
            store.delete(key)
        ratios.append(store.ratio())
    check_level(ratios, 6)


@pytest.mark.parametrize(("value_bytes", "kept", "of"), [(40, 16, 56), (130, 7, 25), (1000, 1, 3)])
def test_survivors_that_keep_each_page_just_over_a_quarter_full(store, value_bytes, kept, of):
    """LMDB merges only pages that are emptier, so this is the worst case for small rows."""
    survivors, ratios = deque(), []
    for _ in range(SCALE * 6 + 12):
        for number, key in enumerate(store.fill(value_bytes)):
            if number * kept % of < kept:
                survivors.append(key)
            else:
                store.delete(key)
        while store.data_bytes > store.size_bytes * 9 // 10:
            store.delete(survivors.popleft())
        ratios.append(store.ratio())
    check_level(ratios, 6)


def test_growing_values_that_never_fit_between_the_survivors(store):
    """A large value needs adjacent free pages. Each round leaves only gaps that are too short."""
    store.size_bytes, ratios = 8 << 20, []
    for _ in range(SCALE * SCALE * 6):
        rounds = []
        for pages in (1, 2, 4, 8, 16, 32, 64, 128, 256):
            rounds.append(store.fill(pages * PAGE_BYTES - 100))
            for keys in rounds:
                for key in keys[::2]:
                    store.delete(key)
                del keys[::2]
            store.commit()
        for keys in rounds:
            for key in keys:
                store.delete(key)
        ratios.append(store.ratio())
    check_level(ratios, 6)


def test_pages_that_a_long_reader_held_are_reused(store):
    """The file grows by what is written while a view is open, but only for the first view."""
    store.size_bytes = 4 * STORE_BYTES
    keys, ratios = deque(store.fill(1000)), []

    def rewrite_all():
        for _ in range(len(keys)):
            store.delete(keys.popleft())
            keys.append(store.put(1000))

    for _ in range(4):
        with closing(store.backend.snapshot_view()):
            rewrite_all()
            rewrite_all()
        rewrite_all()
        ratios.append(store.ratio())
    check_level(ratios, 7)


def test_a_small_commit_adds_a_few_pages_while_a_view_is_open(store):
    store.fill(130)
    store.backend.defragment()
    before = store.backend.size()
    with closing(store.backend.snapshot_view()):
        for _ in range(100):
            store.put(130)
            store.commit()
    print("\nbytes per commit:", growth := (store.backend.size() - before) // 100)
    assert growth < 16 * PAGE_BYTES
