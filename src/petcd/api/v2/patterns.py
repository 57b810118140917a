"""Converts a role's permissions between v2 path patterns and v3 key ranges.

    /foo        the key /foo
    /foo/*      all keys with the prefix /foo/
    *           all paths, like /*

`*` and `/*` are stored as different key ranges, so that a client reads back the pattern that it
wrote. The only difference is that the range for `*` excludes the key `/`. That has no effect on v2
clients, because this key is not a v2 path.

The v3 API can grant ranges that no pattern expresses. The v2 API shows these ranges in the bracket
notation below, so that administrators do not overlook them. A v2 client can use this notation to
revoke a permission, but not to grant a permission on a new range:

    [/a, /c)    a range that is not a prefix; [/a, ) has no end, and [, ) is all keys
    [/a*]       a single key that looks like a pattern

A v3 role has one permission per range, of type read, write or both. The v2 API shows a read-write
permission by putting its pattern in both the read list and the write list.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from petcd.core.member import user_requests as log_fields
from petcd.core.mvcc.range import open_end
from petcd.core.mvcc.watch.ranges import prefix_of
from petcd.wire.auth import (
    AuthRoleGrantPermissionRequest,
    AuthRoleRevokePermissionRequest,
    Permission,
    PermissionType,
)
from petcd.wire.codec import Message

READ, WRITE = "read", "write"
_KINDS = {
    PermissionType.READ: frozenset((READ,)),
    PermissionType.WRITE: frozenset((WRITE,)),
    PermissionType.READWRITE: frozenset((READ, WRITE)),
}
_TYPES = {kinds: number for number, kinds in _KINDS.items()}
_ALL_PATHS = (b"/\0", b"0")
_NOTHING: frozenset[str] = frozenset()

# The key and range end of a permission.
Keys = tuple[bytes, bytes]
# A Raft entry to propose: the number of its field in InternalRaftRequest, and the request that goes
# into that field.
Change = tuple[int, Message]
# Maps READ and WRITE to lists of patterns. A list is None if it is null in the request's JSON.
Patterns = Mapping[str, Sequence[str] | None]


class BadPattern(ValueError):
    """The pattern is not a valid path pattern."""


class AlreadyGranted(ValueError):
    """The role already has this permission."""

    def __init__(self, kind: str, pattern: str) -> None:
        super().__init__(f"Granting duplicate {kind} permission {pattern}")


class RoleAccess(NamedTuple):
    """A role's access (READ, WRITE or both) for each key range."""

    of: dict[Keys, frozenset[str]]

    def patterns(self, kind: str) -> list[str]:
        """Return the sorted patterns that have READ or WRITE access, as selected by `kind`."""
        return sorted(pattern_of(*keys) for keys, kinds in self.of.items() if kind in kinds)

    def granted(self, patterns: Patterns) -> RoleAccess:
        """Return a copy of the role's permissions, with the permissions in `patterns` added.

        Raises AlreadyGranted if the role already has one of them, and BadPattern if a pattern is
        invalid.
        """
        after, held = dict(self.of), self._by_pattern()
        for kind, pattern in _each(patterns):
            keys = held.get(pattern) or keys_of(pattern)
            if kind in after.get(keys, _NOTHING):
                raise AlreadyGranted(kind, pattern)
            after[keys] = after.get(keys, _NOTHING) | {kind}
        return RoleAccess(after)

    def revoked(self, patterns: Patterns) -> RoleAccess:
        """Return a copy of the role's permissions, with the permissions in `patterns` removed.

        A pattern that the role does not have is ignored. Raises BadPattern if a pattern is invalid.
        """
        after, held = dict(self.of), self._by_pattern()
        for kind, pattern in _each(patterns):
            keys = held.get(pattern) or keys_of(pattern)
            after[keys] = after.get(keys, _NOTHING) - {kind}
        return RoleAccess({keys: kinds for keys, kinds in after.items() if kinds})

    def _by_pattern(self) -> dict[str, Keys]:
        return {pattern_of(*keys): keys for keys in reversed(self.of)}


def access_of(permissions: Iterable[Permission]) -> RoleAccess:
    """Merge a role's v3 permissions by key range."""
    found: dict[Keys, frozenset[str]] = {}
    for one in permissions:
        keys = one.key, one.range_end
        found[keys] = found.get(keys, _NOTHING) | _KINDS[one.permType]
    return RoleAccess(found)


def changes(role: str, held: Sequence[Permission], after: RoleAccess) -> list[Change]:
    """Return the Raft entries that change a role's permissions from `held` to `after`.

    A grant normally replaces the role's existing permission on the same range. However,
    `AuthStore.grant_permission` considers only the role's first permission with the same start key.
    If several permissions share that start key, the old permission could remain next to the new
    one. In that case, a change that reduces access revokes the old permission before it grants the
    new one.
    """
    before = access_of(held).of
    starts = Counter(one.key for one in held)
    found: list[Change] = []
    for keys in sorted(before.keys() | after.of.keys()):
        old, new = before.get(keys, _NOTHING), after.of.get(keys, _NOTHING)
        if old == new:
            continue
        if not new or (old - new and starts[keys[0]] > 1):
            revoke = AuthRoleRevokePermissionRequest(role=role, key=keys[0], range_end=keys[1])
            found.append((log_fields.ROLE_REVOKE_PERMISSION, revoke))
        if new:
            permission = Permission(permType=_TYPES[new], key=keys[0], range_end=keys[1])
            grant = AuthRoleGrantPermissionRequest(name=role, perm=permission)
            found.append((log_fields.ROLE_GRANT_PERMISSION, grant))
    return found


def keys_of(pattern: str) -> Keys:
    """Convert a pattern to a key range. Raises BadPattern."""
    if pattern == "*":
        return _ALL_PATHS
    if not pattern.startswith("/"):
        raise BadPattern(f"Pattern {pattern} is not a path: it must start with a slash")
    if not pattern.endswith("*"):
        return pattern.encode(), b""
    prefix = pattern[:-1].encode()
    return prefix, prefix[:-1] + bytes([prefix[-1] + 1])  # cannot overflow: UTF-8 has no byte 255


def pattern_of(key: bytes, end: bytes) -> str:
    """Convert a key range to its pattern or bracket notation."""
    if (key, end) == _ALL_PATHS:
        return "*"
    text = _text(key)
    if not end:
        return f"[{text}]" if text.endswith("*") else text
    prefix = prefix_of(key, open_end(end))
    return f"{_text(prefix)}*" if prefix else f"[{text}, {_text(open_end(end))})"


def _text(key: bytes) -> str:
    return "" if key == b"\0" else key.decode("utf-8", "backslashreplace")


def _each(patterns: Patterns) -> Iterable[tuple[str, str]]:
    return [(kind, pattern) for kind in (READ, WRITE) for pattern in patterns[kind] or ()]
