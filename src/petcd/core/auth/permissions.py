"""A user's effective permissions: the union of the permissions of all the user's roles."""

from collections.abc import Iterable

from petcd.core.auth.inverted_ranges import GrantedTree
from petcd.core.auth.key_ranges import OPEN_END, KeyRanges, Range, range_of
from petcd.wire.auth import Permission, PermissionType


class Permissions:
    """A user's permissions.

    If `is_root` is true, the user has the root role and may do everything, including changing users
    and roles.
    """

    __slots__ = ("_read", "_write", "is_root")

    def __init__(self, permissions: Iterable[Permission], is_root: bool) -> None:
        given = [(one.permType, range_of(one.key, one.range_end)) for one in permissions]
        self._read = Granted([keys for kind, keys in given if kind != PermissionType.WRITE])
        self._write = Granted([keys for kind, keys in given if kind != PermissionType.READ])
        self.is_root = is_root

    def may_read(self, key: bytes, end: bytes = b"") -> bool:
        """Whether the user may read the whole range. `end` is a request's `range_end`."""
        return self.is_root or self._read.covers(key, end)

    def may_write(self, key: bytes, end: bytes = b"") -> bool:
        """Whether the user may write the whole range. `end` is a request's `range_end`."""
        return self.is_root or self._write.covers(key, end)

    def first_denied(self, key: bytes, read: bool) -> bytes | None:
        """Return the first key from `key` on that the user may not write (or, if `read`, read).

        Returns None if there is no such key.
        """
        return None if self.is_root else (self._read if read else self._write).end_of(key)


class Granted:
    """The ranges on which a user has one type of permission, read or write."""

    __slots__ = ("_keys", "_ranges", "_tree")

    def __init__(self, ranges: list[Range]) -> None:
        self._keys = KeyRanges(ranges)
        self._ranges = ranges
        # This tree is needed only to check a request for an inverted range (end <= key). Such
        # requests are rare, so the tree is built on first use.
        self._tree: GrantedTree | None = None

    def covers(self, key: bytes, end: bytes) -> bool:
        """Whether the granted ranges cover the range from `key` to `end`, a request's `range_end`.

        For an inverted range (`end` <= `key`), which contains no keys, the result is the decision
        that etcd would make; see `inverted_ranges`.
        """
        if end and end <= key and end != OPEN_END:
            if self._tree is None:
                self._tree = GrantedTree(self._ranges)
            return self._tree.allows(key, end)
        return self._keys.covers(key, end)

    def end_of(self, key: bytes) -> bytes | None:
        """Return the first key from `key` on that is not granted, or None if there is none."""
        return self._keys.end_of(key)
