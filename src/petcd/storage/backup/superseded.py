"""Finds the rows of the key bucket that a later row of the same key supersedes.

A member answers this question from its key index, which needs memory for every key. A restore must
run in bounded memory, so it keeps an index on disk, and only of the keys that were updated or
deleted. The first version of a key supersedes nothing except a tombstone.
"""

from __future__ import annotations

from hashlib import sha256
from typing import Final

from petcd.base.buckets import Row
from petcd.storage.lmdb.database_file import open_environment
from petcd.wire.fast.hot import decode_kv_key_meta

# Longer keys are replaced by their digest, because LMDB limits the length of keys.
_KEY_BYTES_MAX: Final = 400


class LastWrites:
    """Maps each updated or deleted key to the row key of its last update or delete."""

    def __init__(self, path: str) -> None:
        self._env = open_environment(path, sync=False)
        self._is_empty = True

    def add(self, rows: list[Row]) -> None:
        """Index the next rows of the key bucket. Raises lmdb.Error."""
        last = {}
        for row, kv in rows:
            key, _, _, version, _ = decode_kv_key_meta(kv)
            if version != 1:  # A tombstone has version 0.
                last[_index_key(key)] = row
        if last:
            self._is_empty = False
            with self._env.begin(write=True) as txn:
                txn.cursor().putmulti(sorted(last.items()))

    def current(self, rows: list[Row]) -> list[Row]:
        """Return the rows that no indexed row supersedes. Raises lmdb.Error."""
        if self._is_empty:
            return rows
        with self._env.begin() as txn:
            get = txn.get
            return [
                row for row in rows if get(_index_key(decode_kv_key_meta(row[1])[0]), b"") <= row[0]
            ]

    def close(self) -> None:
        """Close the index's file."""
        self._env.close()


def _index_key(key: bytes) -> bytes:
    return b"k" + key if len(key) <= _KEY_BYTES_MAX else b"h" + sha256(key).digest()
