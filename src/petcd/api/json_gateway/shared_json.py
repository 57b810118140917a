"""Converts a watch response to JSON once for all watchers that receive the same bytes."""

from collections.abc import Callable
from typing import Final

from petcd.api.json_gateway.shapes import Shape

Convert = Callable[[Shape, bytes], bytes]

# Watchers receive equal responses one after another, so a few recent results are enough.
CACHE_BYTES_MAX: Final = 4 << 20
CACHE_ENTRIES_MAX: Final = 256


class _Cache:
    """The recent results. The cache is emptied whenever it exceeds a limit."""

    def __init__(self) -> None:
        self.results: dict[tuple[Convert, Shape, bytes], bytes] = {}
        self.size_bytes = 0


_cache: Final = _Cache()


def converted(convert: Convert, shape: Shape, data: bytes) -> bytes:
    """Return `convert(shape, data)`, from the cache if possible. `convert` must be pure."""
    result = _cache.results.get((convert, shape, data))
    if result is None:
        if _cache.size_bytes > CACHE_BYTES_MAX or len(_cache.results) >= CACHE_ENTRIES_MAX:
            _cache.results.clear()
            _cache.size_bytes = 0
        result = _cache.results[convert, shape, data] = convert(shape, data)
        _cache.size_bytes += len(data) + len(result)
    return result
