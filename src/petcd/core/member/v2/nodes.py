"""The results of v2 requests: nodes and events, independent of their JSON encoding."""

from typing import Final

GET: Final = "get"
SET: Final = "set"
CREATE: Final = "create"
UPDATE: Final = "update"
DELETE: Final = "delete"
COMPARE_AND_SWAP: Final = "compareAndSwap"
COMPARE_AND_DELETE: Final = "compareAndDelete"
EXPIRE: Final = "expire"


class Node:
    """A file or directory at one point in time.

    `value` is None for directories and removed nodes. `expiration_ns` is Unix time in nanoseconds,
    or 0 if the node never expires. `modified` and `created` are the v2 API's modifiedIndex and
    createdIndex. Both are 0 for the root, and for a directory that exists only because v3 clients
    wrote keys under its path.
    """

    __slots__ = ("created", "expiration_ns", "is_dir", "modified", "path", "value")

    def __init__(
        self,
        path: bytes,
        value: bytes | None,
        is_dir: bool,
        modified: int,
        created: int,
        expiration_ns: int = 0,
    ) -> None:
        self.path = path
        self.value = value
        self.is_dir = is_dir
        self.modified = modified
        self.created = created
        self.expiration_ns = expiration_ns

    def __repr__(self) -> str:
        what = "dir" if self.is_dir else repr(self.value)
        return f"Node({self.path!r} {what} {self.modified}/{self.created})"


class Event:
    """The result of a request, or a watch event. `index` is the store's revision at that time."""

    __slots__ = ("action", "index", "node", "prev")

    def __init__(self, action: str, node: Node, prev: Node | None, index: int) -> None:
        self.action = action
        self.node = node
        self.prev = prev
        self.index = index

    @property
    def is_created(self) -> bool:
        """Whether the response has status 201 Created."""
        return self.action == CREATE or (self.action == SET and self.prev is None)

    def __repr__(self) -> str:
        return f"Event({self.action} {self.node!r} prev={self.prev!r} at {self.index})"
