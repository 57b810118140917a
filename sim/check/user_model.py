"""The specification of users, roles and permissions, against which members are checked.

    users.after(change)          the auth state after an administrator's request
    users.allow(user, needs)     whether a user has all permissions that a request needs

The model is written for clarity and shares no code with petcd's `auth` package.

Source: the semantics of etcd's Auth service. The required permissions are those of etcd 3.5.33.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from sim.check.history import Compact, Delete, Disarm, Put, Range, Txn
from sim.check.user_records import READ, READWRITE, WRITE, UserChange

ROOT = "root"
NO_NAME = ""
# Sorts after all keys.
_END = b"\xff" * 16

Roles = Mapping[str, frozenset[str]]
Ranges = Mapping[tuple[bytes, bytes], str]


class Need(NamedTuple):
    """`access` to a range; or, without a key, the role root."""

    access: str
    key: bytes = b""
    end: bytes = b""


NEEDS_ROOT = Need(ROOT)


class Users(NamedTuple):
    """`roles_of` is by user, and `ranges_of` by role. Unless `is_on`, everything is allowed."""

    is_on: bool
    roles_of: Roles
    ranges_of: Mapping[str, Ranges]

    def allow(self, user: str, needs: Iterable[Need] = ()) -> bool:
        """Whether the user has all these permissions. With none, whether the user exists."""
        if not self.is_on:
            return True
        roles = self.roles_of.get(user)
        if roles is None:
            return False
        return ROOT in roles or all(self._holds(roles, need) for need in needs)

    def _holds(self, roles: Iterable[str], need: Need) -> bool:
        if need is NEEDS_ROOT:
            return False
        held = [
            (key, _end_of(key, end))
            for role in roles
            for (key, end), access in self.ranges_of.get(role, {}).items()
            if access in (need.access, READWRITE)
        ]
        place, end = need.key, _end_of(need.key, need.end)
        while place < end:
            reached = max((stop for start, stop in held if start <= place < stop), default=None)
            if reached is None:
                return False
            place = reached
        return True

    # -- changes ------------------------------------------------------------------------------

    def after(self, change: UserChange) -> Users | None:
        """The state after a change, or None if the change is rejected."""
        if change.what in ("enable", "disable"):
            return self._replace(is_on=change.what == "enable")
        if change.user:
            return self._after_change_of_user(change)
        return self._after_change_of_role(change)

    def _after_change_of_user(self, change: UserChange) -> Users | None:
        what, user, role = change.what, change.user, change.role
        roles = self.roles_of.get(user)
        if what == "add user":
            return None if roles is not None else self._with_user(user, frozenset())
        if roles is None:
            return None
        if what == "password":
            return self
        if what == "delete user":
            left = {name: held for name, held in self.roles_of.items() if name != user}
            return self._replace(roles_of=left)
        if what == "grant role":
            is_known = role == ROOT or role in self.ranges_of
            return self._with_user(user, roles | {role}) if is_known else None
        assert what == "revoke role", change
        return self._with_user(user, roles - {role}) if role in roles else None

    def _after_change_of_role(self, change: UserChange) -> Users | None:
        what, role, place = change.what, change.role, (change.key, change.end)
        ranges = self.ranges_of.get(role)
        if what == "add role":
            return None if ranges is not None else self._with_role(role, {})
        if ranges is None:
            return None
        if what == "delete role":
            kept = {name: held for name, held in self.ranges_of.items() if name != role}
            roles_of = {user: held - {role} for user, held in self.roles_of.items()}
            return Users(self.is_on, roles_of, kept)
        if what == "grant":
            return self._with_role(role, {**ranges, place: change.access})
        assert what == "revoke", change
        if place not in ranges:
            return None
        left = {each: access for each, access in ranges.items() if each != place}
        return self._with_role(role, left)

    def _with_user(self, user: str, roles: frozenset[str]) -> Users:
        return self._replace(roles_of={**self.roles_of, user: roles})

    def _with_role(self, role: str, ranges: Ranges) -> Users:
        return self._replace(ranges_of={**self.ranges_of, role: ranges})


def _end_of(key: bytes, end: bytes) -> bytes:
    if not end:
        return key + b"\0"
    return _END if end == b"\0" else end


NO_USERS = Users(False, {}, {})


def needs_of(request: Any, keys_of_lease: Callable[[int], Iterable[bytes]]) -> Iterator[Need]:
    """What a request needs, whatever is nested in it; both branches of a transaction count."""
    kind = type(request)
    if kind is Range:
        yield Need(READ, request.key, request.end)
    elif kind is Put:
        yield Need(WRITE, request.key)
        if request.prev_kv:
            yield Need(READ, request.key)
        if request.lease:
            yield from (Need(WRITE, key) for key in keys_of_lease(request.lease))
    elif kind is Delete:
        yield Need(WRITE, request.key, request.end)
        if request.prev_kv:
            yield Need(READ, request.key, request.end)
    elif kind is Txn:
        yield from (Need(READ, compare.key, compare.end) for compare in request.compares)
        for one in request.then + request.otherwise:
            yield from needs_of(one, keys_of_lease)
    elif kind in (Disarm, Compact):
        yield NEEDS_ROOT
