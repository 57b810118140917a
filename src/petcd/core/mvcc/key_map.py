"""A dictionary of keys that never stops the event loop to resize itself.

A Python dict that outgrows its table rehashes all its entries at once, which takes over 100 ms at a
million keys. This map spreads its keys over many dicts, each of which resizes on its own.

Dicts of equal size would all resize at nearly the same time. Their shares of the keys therefore
fall steadily, from the first dict to the last, which has half as many keys. A dict resizes whenever
it has doubled, so the resizes are spread evenly over the growth of the map.

A dict keeps its table when entries are removed, so each dict is rebuilt after many removals.

The iteration order is arbitrary and differs between processes.
"""

from collections.abc import Iterator
from itertools import chain, islice
from typing import Final

from petcd.base.untracked import untracked

SHARDS: Final = 384
# The first `SAMPLE_SHARDS` dicts hold one in `SAMPLE_SHARE` keys.
SAMPLE_SHARDS = 2
SAMPLE_SHARE = 128
# A prime, so that the choice of a dict is independent of the hash bits that the dict uses.
_PRIME: Final = 65521
# Keeps the arithmetic on a hash within a machine word.
_HASH_MASK: Final = (1 << 28) - 1
# A dict is rebuilt once it has lost this many keys, plus three for each key that it still has.
_REMOVALS_MIN: Final = 32


def _shard_of(key: bytes) -> int:
    """Return a number below `SHARDS`. The parabola's slope doubles from its start to its end."""
    number = (hash(key) & _HASH_MASK) % _PRIME
    return number * (number + 2 * _PRIME) >> 25


class KeyMap[V]:
    """Maps keys to integers or byte strings. `size` is the number of keys."""

    def __init__(self) -> None:
        self._shards: list[dict[bytes, V]] = [untracked({}) for _ in range(SHARDS)]
        self._removals = [0] * SHARDS  # since each dict was last rebuilt
        self.size = 0

    def __len__(self) -> int:
        return self.size

    def __iter__(self) -> Iterator[bytes]:
        return chain.from_iterable(self._shards)

    def __contains__(self, key: bytes) -> bool:
        return key in self._shards[_shard_of(key)]

    def __getitem__(self, key: bytes) -> V:
        return self._shards[_shard_of(key)][key]

    def __setitem__(self, key: bytes, value: V) -> None:
        shard = self._shards[_shard_of(key)]
        if key not in shard:
            self.size += 1
        shard[key] = value

    def replace(self, key: bytes, value: V) -> None:
        """Change the value of a key that is present."""
        self._shards[_shard_of(key)][key] = value

    def add(self, key: bytes, value: V) -> V | None:
        """Add the key if it is absent, and return None. Otherwise return its unchanged value."""
        shard = self._shards[_shard_of(key)]
        size = len(shard)
        present = shard.setdefault(key, value)
        if len(shard) == size:
            return present
        self.size += 1
        return None

    def chunks(self, count: int, shards: int = SHARDS) -> Iterator[list[bytes]]:
        """Yield the keys of the first `shards` dicts, `count` at a time.

        The keys of one dict are a random sample of all keys.
        """
        keys = chain.from_iterable(self._shards[:shards])
        while chunk := list(islice(keys, count)):
            yield chunk

    def parts(self) -> list[object]:
        """Return the objects that hold the entries. An entry is freed with its part.

        The number of parts does not depend on the process's hash seed, so that a simulation that
        frees them can be repeated.
        """
        count = min(self.size, SHARDS)
        return [self._shards[first::count] for first in range(count)]

    def get(self, key: bytes) -> V | None:
        """Return the key's value, or None if the key is absent."""
        return self._shards[_shard_of(key)].get(key)

    def pop(self, key: bytes) -> V | None:
        """Remove the key and return its value, or return None if the key is absent."""
        number = _shard_of(key)
        shard = self._shards[number]
        value = shard.pop(key, None)
        if value is not None:
            self.size -= 1
            self._removals[number] += 1
            if self._removals[number] > _REMOVALS_MIN + 3 * len(shard):
                self._removals[number] = 0
                _shrink(shard)
        return value


def _shrink[V](shard: dict[bytes, V]) -> None:
    """Give the dict the smallest table for its entries. Its identity and order stay the same."""
    kept = dict(shard)
    shard.clear()
    shard.update(kept)
    untracked(shard)
