"""Records each member's auth state over time, which clients cannot observe.

    Raft log     put 17 | grant | put 18 | revoke | ...      all members apply this order
    moments             [  from 17  ][    from 18  ...       one per auth revision
    member 2            has the first moment from 4.1 s, and the second from 4.3 s

The record shows which permissions applied when each key revision was created, and which permissions
a member knew at a given time. All members must agree on the sequence.
"""

from bisect import bisect_right
from collections import defaultdict
from typing import NamedTuple

from petcd.core.auth import AuthStore
from petcd.wire.auth import PermissionType
from sim.check.invariants import InvariantViolation
from sim.check.user_model import NO_USERS, Users
from sim.check.user_records import READ, READWRITE, WRITE

_ACCESS = {
    PermissionType.READ: READ,
    PermissionType.WRITE: WRITE,
    PermissionType.READWRITE: READWRITE,
}
# The auth revision, which enabling auth does not change, and whether auth is enabled.
Place = tuple[int, bool]
FIRST: Place = (1, False)


class Moment(NamedTuple):
    """An auth state. It began at key revision `revision`, and at `began_s` on the first member."""

    revision: int
    began_s: float
    users: Users


class UsersRecord:
    """Collects the auth states that each member process reports."""

    def __init__(self) -> None:
        self.user_of: dict[int, str] = {}
        """By client or watching: whose requests it makes."""
        self._moments: dict[Place, Moment] = {FIRST: Moment(0, 0.0, NO_USERS)}
        self._seen: dict[int, list[tuple[float, Place]]] = defaultdict(list)

    def changed(self, member: int, now_s: float, store: AuthStore, revision: int) -> None:
        """A member has applied a change, with its keys at `revision`. Raises InvariantViolation."""
        place, users = (store.revision, store.enabled), users_of(store)
        known = self._moments.setdefault(place, Moment(revision, now_s, users))
        if (known.revision, known.users) != (revision, users):
            detail = f"{member} has {users} since revision {revision} at {place}, others {known}"
            raise InvariantViolation("members have different users", detail)
        if now_s < known.began_s:  # a delayed member can report first, with a later time
            self._moments[place] = known._replace(began_s=now_s)
        self._seen[member].append((now_s, place))

    def observe(self, member: int, now_s: float, store: AuthStore) -> None:
        """Record a member's state after a step or a start, since it may have loaded that state."""
        place, seen = (store.revision, store.enabled), self._seen[member]
        if seen and seen[-1][1] == place:
            return
        users, known = users_of(store), self._moments.get(place)
        if known is None or known.users != users:
            detail = f"{member} has {users} at {place}, others {known}"
            raise InvariantViolation("members have different users", detail)
        seen.append((now_s, place))

    def moments(self) -> list[Moment]:
        """All auth states, in order."""
        return [self._moments[place] for place in sorted(self._moments)]

    def known_to(self, member: int, since_s: float, until_s: float) -> list[Users]:
        """The auth states that a member had between the two times."""
        seen = self._seen[member]
        first = max(0, bisect_right(seen, since_s, key=lambda each: each[0]) - 1)
        last = bisect_right(seen, until_s, key=lambda each: each[0])
        return [self._moments[place].users for _, place in seen[first:last]]


def users_of(store: AuthStore) -> Users:
    """Convert a member's users and roles to the checker's model."""
    return Users(
        store.enabled,
        {name: frozenset(store.user_roles(name)) for name in store.user_names()},
        {
            name: {
                (one.key, one.range_end): _ACCESS[one.permType]
                for one in store.role_permissions(name)
            }
            for name in store.role_names()
        },
    )
