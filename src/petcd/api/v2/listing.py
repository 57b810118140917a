"""The cached listing of one v2 directory, updated incrementally from the store.

`Listing.step` does three kinds of work, in steps of a millisecond or two:

    walk       reads the current value of every key under the directory, once, in key order
    changes    reads each "due" key again; a key becomes due when it is written or deleted
    join       rebuilds the JSON of each chunk of the listing whose contents changed

When no work remains, the listing matches the store's current revision, even if keys were written
during the work. Because the work runs in steps, it never blocks the event loop for long, even for a
huge directory or after many changes. Updating a listing after a few changes is cheap.

The listing omits names that start with an underscore and keys that are not valid paths. It also
omits keys under a path that is a file: if the key /a exists, /a/b is not listed. Source: the
behavior of etcd's v2 store.

Invariant: before the listing reads a key, it is up to date for every smaller key that the walk has
already visited. To maintain this, `step` first rereads the changed keys in ascending order, and
only then continues the walk. The listing thus learns of a file /a before it reads /a/b, which it
must then omit.
"""

import re
from collections.abc import Callable
from heapq import heappop, heappush
from typing import Any, Final

from petcd.api.v2.go_json import closing_of, leaf_of, opening_of, text_at
from petcd.api.v2.listing_chunks import CLOSE, LEAF, OPEN, Fragments, close_order, order_of
from petcd.base import steps
from petcd.core.member.v2 import paths
from petcd.core.member.v2.nodes import Node
from petcd.core.member.v2.view import V2View

# In addition to STEP_ROWS keys, each call of `Listing.step` processes one extra key for each key
# that has changed since the previous call, so that the backlog of changed keys cannot grow. This
# constant is the maximum number of extra keys per call. The value equals the maximum number of puts
# that the server handles in one event-loop iteration.
ARRIVED_KEYS_MAX: Final = 1_000
# The budget for rebuilding the chunks' JSON in one call of `Listing.step`, in the cost units that
# `Chunk.join` returns. It corresponds to about half a millisecond.
JOIN_COST_MAX: Final = 5_000
# Rebuilding a listing is cheaper than updating it once the number of changed keys exceeds both this
# constant and half the number of JSON fragments in the listing.
DUE_KEYS_MIN: Final = 1_000
# A key with fewer bytes than this cannot have more than `paths.PARTS_MAX` path segments.
PLAIN_KEY_BYTES_MAX: Final = 2 * paths.PARTS_MAX
_UNDERSCORE: Final = 0x5F
# Matches a file name that is not hidden (hidden names start with an underscore), and that
# `order_of` would return unchanged, so that the name can serve as its own sort key.
_plain_name: Final = re.compile(rb"[0-9A-Za-z][!-.0-~]*").fullmatch

Done = Callable[[Any, "Listing"], None]


class Listing:
    """Base class of flat and recursive listings.

    `waiters` holds the requests that wait for the listing to become up to date.
    """

    __slots__ = (
        "_arrived",
        "_cursor",
        "_due",
        "_due_keys",
        "_end",
        "_fragments",
        "_full_at_bytes",
        "_now_ns",
        "_start",
        "_view",
        "asked",
        "prefix",
        "waiters",
    )

    def __init__(self, view: V2View, path: bytes) -> None:
        self._view = view
        self.prefix = paths.below(path)
        self._start = len(self.prefix)
        self._end = self.prefix[:-1] + b"0"
        # Whether a client has requested this listing since the last call of `Listings.sweep`, which
        # drops unused listings from the cache.
        self.asked = True
        self.waiters: list[tuple[Done, Any, int]] = []  # (callback, context, request time in ns)
        self._now_ns = 0
        self._full_at_bytes = 0
        self.restart()

    def restart(self) -> None:
        """Discard the contents and restart the walk."""
        self._fragments = Fragments()
        # The key at which the initial scan of the directory continues, or None once it is complete.
        self._cursor: bytes | None = self.prefix
        self._due: list[bytes] = []  # a heap of the changed keys that must be read again
        self._due_keys: set[bytes] = set()
        self._arrived = 0

    # -- interface --------- ------------------------------------------------------------------

    def note(self, key: bytes) -> None:
        """Record that a key under the directory has changed."""
        self._make_due(key)

    @property
    def is_far_behind(self) -> bool:
        """Whether so many keys changed that rebuilding the listing is cheaper than updating it."""
        due = len(self._due)
        return due > DUE_KEYS_MIN and due > len(self._fragments) // 2

    @property
    def memory_bytes(self) -> int:
        """The approximate memory use of the listing."""
        return self._fragments.memory_bytes

    @property
    def fragments(self) -> Fragments:
        """The JSON fragments of the listing that have been built so far."""
        return self._fragments

    def begin(self, now_ns: int) -> None:
        """Prepare the listing for a request made at Unix time `now_ns`.

        The remaining TTLs in the listing are computed as of that time, until `begin` is called
        again.
        """
        self._now_ns = now_ns
        self._arrived = 0
        self._fragments.forget_times()

    def step(self) -> bool:
        """Update the listing for a millisecond or two. Returns False once it is up to date."""
        budget = steps.STEP_ROWS + min(self._arrived, ARRIVED_KEYS_MAX)
        self._arrived = 0
        self._full_at_bytes = self._fragments.memory_bytes + steps.STEP_BYTES
        due = self._due
        while due and budget > 0:
            key = heappop(due)
            self._due_keys.discard(key)
            self._update(key)
            budget = 0 if self._is_step_full() else budget - 1
        if budget <= 0:
            return True
        if self._cursor is not None:
            self._cursor = self._walk(self._cursor, budget)
            if self._cursor is not None:
                return True
        return self._fragments.join(self._now_ns, JOIN_COST_MAX)

    def parts(self, directory: Node) -> list[bytes]:
        """Return the directory's JSON as a list of byte strings to be sent in order.

        Call this only after `step` has returned False.
        """
        opening = text_at(opening_of(directory), self._now_ns)
        return self._fragments.parts(opening, closing_of(directory))

    # -- internals----------------------------------------------------------------------------

    def _is_step_full(self) -> bool:
        """Return whether the listing has grown by STEP_BYTES during the current call of `step`."""
        return self._fragments.memory_bytes >= self._full_at_bytes

    def _make_due(self, key: bytes) -> None:
        if key not in self._due_keys:
            self._due_keys.add(key)
            heappush(self._due, key)
            self._arrived += 1

    def _update(self, key: bytes) -> None:
        """Update the listing with the current state of a key."""
        raise NotImplementedError

    def _walk(self, cursor: bytes, count: int) -> bytes | None:
        """Add up to `count` keys, starting at the key `cursor`, to the listing.

        Returns the key at which to resume, or None if the directory has no more keys.
        """
        raise NotImplementedError


class LevelListing(Listing):
    """Lists a directory's direct children.

    When any key under a child changes, the listing reads that child again.
    """

    def note(self, key: bytes) -> None:
        """Mark the direct child that contains a changed key as needing to be read again."""
        self._make_due(self._child_of(key))

    def _child_of(self, key: bytes) -> bytes:
        slash = key.find(b"/", self._start)
        return key if slash < 0 else key[:slash]

    def _walk(self, cursor: bytes, count: int) -> bytes | None:
        keys = self._view.store.first_level(self.prefix, cursor, count)
        for key in keys:
            child = self._child_of(key)
            self._update(child)
            if self._is_step_full() or (len(keys) == count and key == keys[-1]):
                return child + (b"\0" if child == key else b"0")
        return None

    def _update(self, key: bytes) -> None:
        name = key[self._start :]
        if not name or name[0] == _UNDERSCORE or not paths.is_shown(key):
            return
        node = self._view.file(key) or self._view.directory(key)
        if node is None:
            self._fragments.discard(name)
        else:
            self._fragments.put(name, LEAF, leaf_of(node))


class TreeListing(Listing):
    """Lists a directory recursively. When a key changes, the listing reads that key again."""

    __slots__ = ("_open", "_open_order")

    def restart(self) -> None:
        """Discard the contents and restart the walk."""
        super().restart()
        self._enter(self.prefix[:-1])

    def _enter(self, path: bytes) -> None:
        """Remember the directory `path` and its sort key in `_open` and `_open_order`.

        The next key is likely to be in the same directory, and can then take a fast path. The
        directory must already be in the listing.
        """
        inside = len(path) > self._start
        self._open = path if inside else self.prefix[:-1]
        self._open_order = self._order_of(path) + b"\0" if inside else b""

    def _walk(self, cursor: bytes, count: int) -> bytes | None:
        keys = self._view.store.keys_from(cursor, self._end, count)
        for key in keys:
            self._update(key)
            if self._is_step_full() or (len(keys) == count and key == keys[-1]):
                return key + b"\0"
        return None

    def _update(self, key: bytes) -> None:
        kv = self._view.store.get(key)
        if kv is not None and self._is_plain(key):
            self._put_file(self._open_order + key[len(self._open) + 1 :], self._view.node_of(kv))
            return
        is_marker = key.endswith(b"/")
        path = key[:-1] if is_marker else key
        if len(path) < self._start or b"/_" in path[self._start - 1 :] or not paths.is_shown(path):
            return
        node = None if kv is None else self._view.node_of(kv)
        if is_marker:
            self._show_marker(path, node)
        elif node is None:
            self._drop_file(path)
        elif self._is_open(paths.parent_of(path)):
            self._put_file(self._order_of(path), node)

    def _is_plain(self, key: bytes) -> bool:
        """Return whether a key qualifies for the fast path of `_update`.

        The key must be directly inside the most recently used directory (`_open`), must be shorter
        than PLAIN_KEY_BYTES_MAX, and must have a name that matches `_plain_name`.
        """
        slash = key.rfind(b"/")
        if key[:slash] != self._open or len(key) >= PLAIN_KEY_BYTES_MAX:
            return False
        return _plain_name(key, slash + 1) is not None

    def _put_file(self, order: bytes, node: Node) -> None:
        # A v3 write can create a file at the path of a directory. The file then replaces the
        # directory and all its contents in the listing.
        if self._fragments.put(order, LEAF, leaf_of(node)) == OPEN:
            self._fragments.discard_range(order + b"\0", order + b"\1")

    def _drop_file(self, path: bytes) -> None:
        order = self._order_of(path)
        if self._fragments.kind_at(order) == LEAF:
            self._fragments.discard(order)
            for hidden in self._view.store.keys_below(path + b"/"):
                self._make_due(hidden)
            self._drop_if_empty(paths.parent_of(path))

    def _show_marker(self, path: bytes, node: Node | None) -> None:
        """Update the listing after the key `path` + "/" was written or deleted.

        That key is the marker of an explicitly created directory. `node` is the directory, or None
        if the marker was deleted.
        """
        if node is not None:
            if not self._view.store.has(path) and self._is_open(paths.parent_of(path)):
                self._put_directory(node)
        elif self._fragments.kind_at(self._order_of(path)) == OPEN:
            self._put_directory(_bare(path))
            self._drop_if_empty(path)

    def _order_of(self, path: bytes) -> bytes:
        return order_of(path[self._start :])

    def _put_directory(self, node: Node) -> None:
        order = self._order_of(node.path)
        self._fragments.put(order, OPEN, opening_of(node))
        self._fragments.put(close_order(order), CLOSE, closing_of(node))

    def _is_open(self, path: bytes) -> bool:
        """Ensure that the directory `path` and its ancestors are in the listing, and return True.

        Returns False, and adds nothing, if `path` or one of its ancestors is a file.
        """
        if path == self._open:
            return True
        missing = []
        above = path
        while len(above) > self._start and self._fragments.kind_at(self._order_of(above)) != OPEN:
            if self._view.store.has(above):
                return False
            missing.append(above)
            above = paths.parent_of(above)
        for each in reversed(missing):
            self._put_directory(_bare(each))
        self._enter(path)
        return True

    def _drop_if_empty(self, path: bytes) -> None:
        """Remove empty directories from the listing, from `path` upwards.

        A directory that was created explicitly (the store has the key `path` + "/") is kept.
        """
        while len(path) > self._start and not self._view.store.has(path + b"/"):
            order = self._order_of(path)
            if not self._fragments.is_empty_directory(order):
                return
            self._fragments.discard(order)
            self._fragments.discard(close_order(order))
            self._enter(self.prefix[:-1])
            path = paths.parent_of(path)


def _bare(path: bytes) -> Node:
    """Return the node of an implicit directory, which exists only because keys are under it."""
    return Node(path, None, True, 0, 0)
