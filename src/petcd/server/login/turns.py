"""A fair queue of password checks: round-robin by address, then by user within an address.

    address -> user -> logins in arrival order

A client that sends thousands of logins delays itself, and delays another client by at most one
check. Only one login per user and address is checked at a time, because a failure delays the next
login.
"""

from collections import OrderedDict, deque
from typing import Final, Generic, TypeVar

# The maximum numbers of queued logins, per address and in total. etcd has no limit.
ADDRESS_MAX: Final = 10_000
ALL_MAX: Final = 50_000

LoginT = TypeVar("LoginT")


class _Address(Generic[LoginT]):
    """The queued logins of one address.

    `ready` holds the users with queued logins, in round-robin order. `held` holds the users that
    are being checked or are backing off, even if they have no queued login.
    """

    __slots__ = ("count", "held", "holds", "ready")

    def __init__(self) -> None:
        self.ready: OrderedDict[str, deque[LoginT]] = OrderedDict()
        self.held: dict[str, deque[LoginT]] = {}
        self.holds = 0  # while nonzero, no login from this address is dequeued
        self.count = 0


class Turns(Generic[LoginT]):
    """The queue of logins that wait for a password check."""

    def __init__(self) -> None:
        self._addresses: dict[str, _Address[LoginT]] = {}
        self._ready: OrderedDict[str, _Address[LoginT]] = OrderedDict()
        self._count = 0

    def __len__(self) -> int:
        return self._count

    def is_quiet(self, address: str, user: str) -> bool:
        """Whether the user at this address has no login that is queued, running or backing off."""
        found = self._addresses.get(address)
        return found is None or not (user in found.held or user in found.ready)

    def add(self, address: str, user: str, login: LoginT) -> bool:
        """Queue a login. Returns False if the queue is full."""
        place = self._addresses.get(address)
        if self._count >= ALL_MAX or (place is not None and place.count >= ADDRESS_MAX):
            return False
        if place is None:
            place = self._addresses[address] = _Address()
        if user in place.held:
            place.held[user].append(login)
        else:
            place.ready.setdefault(user, deque()).append(login)
        place.count += 1
        self._count += 1
        self._settle(address, place)
        return True

    def take(self) -> tuple[str, str, LoginT] | None:
        """Dequeue the next (address, user, login), if any. The user is held until `release`."""
        if not self._ready:
            return None
        address, place = self._ready.popitem(last=False)
        user, logins = place.ready.popitem(last=False)
        login = logins.popleft()
        place.held[user] = logins
        place.count -= 1
        self._count -= 1
        self._settle(address, place)
        return address, user, login

    def release(self, address: str, user: str) -> None:
        """Allow the next login of this user and address to be dequeued."""
        place = self._addresses[address]
        logins = place.held.pop(user)
        if logins:
            place.ready[user] = logins
        self._settle(address, place)

    def hold_address(self, address: str) -> None:
        """Dequeue no login from this address until `release_address` is called."""
        place = self._addresses[address]
        place.holds += 1
        self._settle(address, place)

    def release_address(self, address: str) -> None:
        """Undo one call of `hold_address`."""
        place = self._addresses[address]
        place.holds -= 1
        self._settle(address, place)

    def _settle(self, address: str, place: _Address[LoginT]) -> None:
        """Add the address to the round-robin order or remove it, and forget an idle address."""
        if place.ready and not place.holds:
            self._ready.setdefault(address, place)
        else:
            self._ready.pop(address, None)
            if not (place.ready or place.held or place.holds):
                del self._addresses[address]
