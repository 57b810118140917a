"""Reuses an encoded response, and shuffles its records each time."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from random import shuffle

# The memory of the Python objects for a cached template with its key, and for one record.
_ENTRY_BYTES, _RECORD_BYTES = 800, 56


class Template:
    """A response in which the records between consecutive `offsets` can change places.

    No compression pointer may refer to those records. That holds for the records of an RRset that
    have no target, except for the first one, which may introduce the name that they share.
    """

    __slots__ = ("_head", "_records", "_tail", "memory_bytes")

    def __init__(self, response: bytes, offsets: Sequence[int] = (0,)) -> None:
        self._head = response[: offsets[0]]
        self._records = [response[start:end] for start, end in pairwise(offsets)]
        self._tail = response[offsets[-1] :]
        self.memory_bytes = len(response) + _ENTRY_BYTES + _RECORD_BYTES * len(self._records)

    def response(self) -> bytes:
        """Return the response, with a new random order of the records."""
        if self._records:
            shuffle(self._records)
        return self._head + b"".join(self._records) + self._tail
