"""Notes: per-revision metadata that the v2 API needs in addition to the store's rows.

    bucket `v2`    key: main revision, 8 bytes big endian
                   value: action, 1 byte | flags, 1 | created index, 8 | expiration ns, 8 | path

Most revisions need no note. Without a note, v2 reports a put as the action `set`, with the put's
revision as createdIndex, and reports a delete as the action `delete`. A note records any deviation
from these defaults: a different action, that the node is a directory, the node's expiration time,
the createdIndex that an update preserved, or that the write is a TTL refresh, of which watchers are
not notified.

A note also shows that the v2 API, not a v3 client, wrote the directory markers (keys that end in a
slash and have an empty value) in its revision. Every revision with markers therefore has a note.
The `markers` module backfills notes for older data.

Invariants: a revision with a note produces at most one v2 event, which the note describes. The note
is committed in the same backend transaction as the revision's rows, and is retained as long as any
of those rows can be read or watched.
"""

import sys
from collections.abc import Generator, Iterator
from struct import Struct
from typing import Final

from petcd.base import steps
from petcd.base.buckets import Buckets
from petcd.core.member.v2 import nodes, paths
from petcd.core.mvcc.store import Store

BUCKET: Final = b"v2"
# An action is stored on disk as its position in this tuple, so add new actions only at the end.
ACTIONS: Final = (
    *(nodes.SET, nodes.CREATE, nodes.UPDATE, nodes.COMPARE_AND_SWAP),
    *(nodes.DELETE, nodes.COMPARE_AND_DELETE, nodes.EXPIRE),
)
REMOVALS: Final = (nodes.DELETE, nodes.COMPARE_AND_DELETE, nodes.EXPIRE)
_NUMBERS: Final = {name: number for number, name in enumerate(ACTIONS)}
_IS_DIR, _REFRESH = 1, 2
_HEAD: Final = Struct(">BBQq")


class Note:
    """The v2 metadata of one revision.

    `created` is the node's createdIndex, or 0 if that index equals the revision of this note. An
    `expiration_ns` of 0 means that the node does not expire.
    """

    __slots__ = ("action", "created", "expiration_ns", "is_dir", "path", "refresh")

    def __init__(
        self,
        action: str,
        path: bytes,
        is_dir: bool = False,
        created: int = 0,
        expiration_ns: int = 0,
        refresh: bool = False,
    ) -> None:
        self.action = action
        self.path = path
        self.is_dir = is_dir
        self.created = created
        self.expiration_ns = expiration_ns
        self.refresh = refresh

    @property
    def key(self) -> bytes:
        """The store key that the event refers to."""
        return self.path + b"/" if self.is_dir else self.path

    def keys_put(self) -> list[bytes]:
        """Return the store keys that the v2 write described by this note may have put.

        These are the keys of the node's ancestor directories, outermost first, followed by the
        node's own key. The list is empty if the write removed the node.
        """
        if self.action in REMOVALS:
            return []
        return [*(directory + b"/" for directory in paths.ancestors(self.path)), self.key]

    @property
    def differs_from_default(self) -> bool:
        """Whether this metadata must be stored, because it is more than a plain `set` or `delete`.

        A revision without stored metadata is read as a `set` or `delete` of a file without a TTL.
        """
        return bool(
            self.action not in (nodes.SET, nodes.DELETE)
            or self.is_dir
            or self.created
            or self.expiration_ns
            or self.refresh
        )

    def encode(self) -> bytes:
        """Encode the note as a row value."""
        flags = (_IS_DIR if self.is_dir else 0) | (_REFRESH if self.refresh else 0)
        number = _NUMBERS[self.action]
        return _HEAD.pack(number, flags, self.created, self.expiration_ns) + self.path

    @classmethod
    def decode(cls, data: bytes) -> Note:
        """Decode a row value."""
        number, flags, created, expiration_ns = _HEAD.unpack_from(data)
        return cls(
            ACTIONS[number],
            data[_HEAD.size :],
            bool(flags & _IS_DIR),
            created,
            expiration_ns,
            bool(flags & _REFRESH),
        )


class Notes:
    """Reads and writes the per-revision v2 metadata (`Note`) in the `v2` bucket."""

    __slots__ = ("_backend", "_newest", "_trimmed")

    def __init__(self, backend: Buckets) -> None:
        self._backend = backend
        self._newest = sys.maxsize  # No revision above this one has a note.
        # The store's compact revision when `trim_steps` last removed obsolete notes. It is 0 until
        # the first removal after startup.
        self._trimmed = 0

    def load(self) -> None:
        """Find the newest revision that has v2 metadata, so that `get` can return None for later
        revisions without reading the backend."""
        self._newest = self._trimmed = 0
        for rows in self._backend.scan_chunks(BUCKET, b"", None):
            self._newest = int.from_bytes(rows[-1][0], "big")

    def get(self, revision: int) -> Note | None:
        """Return the note of a revision, or None."""
        if revision > self._newest:
            return None
        data = self._backend.get(BUCKET, revision.to_bytes(8, "big"))
        return None if data is None else Note.decode(data)

    def put(self, revision: int, note: Note, proves: bool = False) -> None:
        """Store a revision's v2 metadata, unless the metadata has only default values.

        If `proves` is true, the metadata is stored in any case. Its presence then shows that the v2
        API, not a v3 client, wrote the revision's directory keys (`<path>/`).
        """
        if proves or note.differs_from_default:
            self._newest = max(self._newest, revision)
            self._backend.put(BUCKET, revision.to_bytes(8, "big"), note.encode())

    def scan(self) -> Iterator[tuple[int, Note]]:
        """Yield (revision, note) for all notes, in revision order."""
        for key, data in self._backend.scan(BUCKET, b"", None):
            yield int.from_bytes(key, "big"), Note.decode(data)

    def is_trimmed(self, compact_revision: int) -> bool:
        """Return whether `trim_steps` has nothing to do. After `load`, that is not known yet."""
        return not self._newest or compact_revision <= self._trimmed

    def trim_steps(self, store: Store) -> Generator[None]:
        """Delete the v2 metadata of revisions whose rows have been compacted, yielding
        periodically.

        Compaction retains each key's latest version at the compacted revision. The metadata of the
        revision that wrote such a version is retained too. A further compaction restarts the pass.
        """
        while (compacted := store.compact_revision) > self._trimmed:
            self._trimmed = compacted
            rows = self._backend.scan(BUCKET, b"", compacted.to_bytes(8, "big"))
            for count, (key, data) in enumerate(rows, 1):
                if not _is_needed(store, int.from_bytes(key, "big"), Note.decode(data), compacted):
                    self._backend.delete(BUCKET, key)
                if count % steps.STEP_ROWS == 0:
                    yield
                    if store.compact_revision != compacted:
                        break


def _is_needed(store: Store, revision: int, note: Note, compacted: int) -> bool:
    return any(store.modified_at(key, compacted) == revision for key in note.keys_put())
