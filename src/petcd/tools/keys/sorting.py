"""External merge sort: sorts rows by key with bounded memory.

    rows -> sorted runs of up to RUN_BYTES in temporary files -> merge

If several rows have the same key, the last row wins.
"""

import tempfile
from collections.abc import Iterable, Iterator
from heapq import merge
from struct import Struct
from typing import BinaryIO, Final

RUN_BYTES: Final = 32 << 20
"""Rows are collected in memory up to this size, then sorted and written to a temporary file (a
run)."""
ROW_BYTES: Final = 200
"""Estimated memory overhead of a row, in addition to its key and value."""
_LENGTHS: Final = Struct(">II")

Row = tuple[bytes, bytes]


def sorted_rows(rows: Iterable[Row], run_bytes: int = RUN_BYTES) -> Iterator[Row]:
    """Yield the rows in key order, with the last value of each key. Raises OSError."""
    runs: list[BinaryIO] = []
    run: dict[bytes, bytes] = {}
    size = 0
    try:
        for key, value in rows:
            run[key] = value
            size += len(key) + len(value) + ROW_BYTES
            if size >= run_bytes:
                runs.append(_written(run))
                run, size = {}, 0
        newest_first = [_read(file, -number) for number, file in enumerate(runs)]
        rest = ((key, -len(runs), run[key]) for key in sorted(run))
        last: bytes | None = None
        for key, _, value in merge(*newest_first, rest):
            if key != last:
                yield key, value
            last = key
    finally:
        for file in runs:
            file.close()


def _written(run: dict[bytes, bytes]) -> BinaryIO:
    file = tempfile.TemporaryFile()  # noqa: SIM115
    for key in sorted(run):
        value = run[key]
        file.write(_LENGTHS.pack(len(key), len(value)) + key + value)
    file.seek(0)
    return file


def _read(file: BinaryIO, rank: int) -> Iterator[tuple[bytes, int, bytes]]:
    while head := file.read(_LENGTHS.size):
        key_bytes, value_bytes = _LENGTHS.unpack(head)
        key = file.read(key_bytes)
        yield key, rank, file.read(value_bytes)
