"""A minimal model of etcd's v2 store, sufficient to determine which keys exist.

A request's effect can depend on a node's modified index (`prevIndex`), so the model tracks every
change that advances the store index. This includes changes to the members and the cluster version,
which etcd stores under /0. Client keys are under /1. The WAL also contains requests that etcd
rejected when it applied them. The model rejects those requests too, so they change nothing.

The model has no watches or responses. The `etcd_v2_keys` module reads etcd's files and feeds their
contents to the model.

Source: the v2 store of etcd 3.4 and 3.5.
"""

import heapq
import json
from collections.abc import Iterator
from datetime import datetime
from typing import Any, NamedTuple

from petcd.wire.v2request import Request

KEYS = "/1"
"""The directory that contains the client keys."""
MEMBERS = "/0/members"
_READ_ONLY = ("/", "/0", KEYS)
# An expiration time before the year 2000 means that the node never expires.
_YEAR_2000_NS = 946_684_800 * 10**9


class Rejected(Exception):
    """etcd's v2 store would have rejected the operation, for example because a key is missing."""


class Key(NamedTuple):
    """A v2 key with its value, or a v2 directory if `value` is None.

    `expires_ns` is the expiration time in Unix nanoseconds, or 0 if the key never expires.
    """

    path: str
    value: str | None
    expires_ns: int


class Node:
    """A node of the v2 store: a key with a value (a "file"), or a directory with `children`.

    `modified` is the store index of the node's last change.
    """

    __slots__ = ("children", "expires_ns", "modified", "value")

    def __init__(self, value: str, is_dir: bool, modified: int, expires_ns: int) -> None:
        self.value = value
        self.children: dict[str, Node] | None = {} if is_dir else None
        self.modified = modified
        self.expires_ns = expires_ns if expires_ns >= _YEAR_2000_NS else 0


class Tree:
    """A model of etcd's v2 store.

    `index` is the store index, which counts changes. If `updates_directories` is True, a request
    may update a directory's TTL, as in etcd before 3.5.
    """

    def __init__(self) -> None:
        self.index = 0
        self.updates_directories = False
        self.root = Node("", True, 0, 0)
        # Min-heap of (expiration time, path). An item is skipped if its node has since been removed
        # or given another expiration time.
        self._expiries: list[tuple[int, str]] = []
        for name in ("0", "1"):
            self._directory(self.root)[name] = Node("", True, 0, 0)

    @classmethod
    def from_json(cls, data: bytes) -> Tree:
        """Load a tree from etcd's snapshot JSON. Raises ValueError, LookupError, TypeError."""
        tree = cls()
        saved = json.loads(data)
        tree.index = saved["CurrentIndex"]
        tree.root = tree._node(saved["Root"])
        return tree

    def _node(self, saved: dict[str, Any]) -> Node:
        children = saved["Children"]
        expires_ns = _nanoseconds(saved["ExpireTime"])
        node = Node(saved["Value"], children is not None, saved["ModifiedIndex"], expires_ns)
        self._track_expiry(saved["Path"], node)
        for name, child in (children or {}).items():
            self._directory(node)[name] = self._node(child)
        return node

    def client_keys(self) -> Iterator[Key]:
        """Yield the keys and directories that clients created, each directory before its children.

        etcd stores them under the internal directory `KEYS` (/1). The yielded paths omit that
        prefix.
        """
        ahead = [("", self.find(KEYS))]
        while ahead:
            path, node = ahead.pop()
            if path:
                yield Key(path, None if node.children is not None else node.value, node.expires_ns)
            below = sorted((node.children or {}).items(), reverse=True)
            ahead += [(f"{path}/{name}", child) for name, child in below]

    # -- requests -----------------------------------------------------------------------------

    def apply(self, request: Request) -> None:
        """Apply a v2 request. Raises Rejected."""
        path = _clean(request.Path)
        if request.Method == "SYNC":
            self._expire(request.Time)
        elif request.Method == "POST":
            self.create(f"{path}/{self.index + 1:020d}", request, False)
        elif request.Method == "DELETE":
            self._delete(path, request)
        elif request.Method == "PUT":
            compares = bool(request.PrevIndex or request.PrevValue)
            if compares and request.PrevExist is not False:
                self._write(path, request, self._compared(path, request))
            elif request.PrevExist:
                self._update(path, request)
            else:
                self.create(path, request, request.PrevExist is None)

    def create(self, path: str, request: Request, replaces: bool) -> None:
        """Create a key or directory at `path`.

        If `replaces` is True, an existing key is overwritten, but an existing directory never is.
        """
        if path in _READ_ONLY:
            raise Rejected
        above, _, name = path.rpartition("/")
        directory = self.root
        if request.Refresh and replaces:
            request.Val = self.find(path).value
        for part in above.split("/")[1:]:
            inside = self._directory(directory)
            directory = inside.setdefault(part, Node("", True, self.index + 1, 0))
        inside = self._directory(directory)
        if name in inside and (not replaces or inside[name].children is not None):
            raise Rejected
        self.index += 1
        inside[name] = Node(request.Val, request.Dir, self.index, request.Expiration)
        self._track_expiry(path, inside[name])

    def remove(self, path: str) -> None:
        """Remove the node at `path` recursively."""
        above, _, name = path.rpartition("/")
        del self._directory(self.find(above))[name]
        self.index += 1

    def _update(self, path: str, request: Request) -> None:
        """Update a node. For a directory, only the TTL can change, and only before etcd 3.5."""
        node = self.find(path)
        if node.children is None:
            self._write(path, request, node)
            return
        if path in _READ_ONLY or request.Val or not self.updates_directories:
            raise Rejected
        self.index += 1
        node.expires_ns = request.Expiration
        self._track_expiry(path, node)

    def _write(self, path: str, request: Request, node: Node) -> None:
        """Set the value and expiration time of an existing file."""
        self.index += 1
        node.modified = self.index
        if not request.Refresh:
            node.value = request.Val
        node.expires_ns = request.Expiration
        self._track_expiry(path, node)

    def _delete(self, path: str, request: Request) -> None:
        if request.PrevIndex or request.PrevValue:
            self._compared(path, request)
        elif path in _READ_ONLY:
            raise Rejected
        else:
            children = self.find(path).children
            is_allowed = children is None or request.Recursive or (request.Dir and not children)
            if not is_allowed:
                raise Rejected
        self.remove(path)

    def _compared(self, path: str, request: Request) -> Node:
        """Return the key at `path` if it meets the request's prevIndex and prevValue conditions.

        Raises Rejected if a condition fails, or if `path` is missing or a directory.
        """
        node = self.find(path)
        if (
            node.children is not None
            or request.PrevIndex not in (0, node.modified)
            or request.PrevValue not in ("", node.value)
        ):
            raise Rejected
        return node

    def _expire(self, now_ns: int) -> None:
        while self._expiries and self._expiries[0][0] <= now_ns:
            expires_ns, path = heapq.heappop(self._expiries)
            try:
                if self.find(path).expires_ns == expires_ns:
                    self.remove(path)
            except Rejected:
                continue  # The node was already removed.

    # -- nodes --------------------------------------------------------------------------------

    def find(self, path: str) -> Node:
        """Return the node at `path`. Raises Rejected if there is none."""
        node = self.root
        for part in path.split("/"):
            if part:
                found = self._directory(node).get(part)
                if found is None:
                    raise Rejected
                node = found
        return node

    @staticmethod
    def _directory(node: Node) -> dict[str, Node]:
        if node.children is None:
            raise Rejected
        return node.children

    def _track_expiry(self, path: str, node: Node) -> None:
        if node.expires_ns:
            heapq.heappush(self._expiries, (node.expires_ns, path))


def _clean(path: str) -> str:
    return "/" + "/".join(part for part in path.split("/") if part)


def _nanoseconds(time: str) -> int:
    """Convert a Go timestamp to Unix nanoseconds. Go's zero time gives 0."""
    if time.startswith("0001-"):
        return 0
    return int(datetime.fromisoformat(time).timestamp() * 10**6) * 1000
