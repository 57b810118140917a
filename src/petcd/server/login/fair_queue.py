"""A fair queue of password checks: round-robin by address, then by user within an address.

    address -> user -> logins in arrival order

A client that sends thousands of logins mostly delays its own logins: it delays another client's
login by at most one password check. Logins for the same user from the same address are checked one
at a time, because if one of them fails, the next must wait for a backoff delay.
"""

from collections import OrderedDict, deque
from typing import Final

# The maximum numbers of queued logins, per address and in total. etcd has no limit.
ADDRESS_MAX: Final = 10_000
ALL_MAX: Final = 50_000


class _Address[LoginT]:
    """The queued logins of one address.

    `ready` holds the users with queued logins, in round-robin order. `held` holds the users that
    have a password check running or are waiting out the delay after a failed login, even if they
    have no queued login.
    """

    __slots__ = ("count", "held", "holds", "ready")

    def __init__(self) -> None:
        self.ready: OrderedDict[str, deque[LoginT]] = OrderedDict()
        self.held: dict[str, deque[LoginT]] = {}
        # The number of `hold_address` calls that have not been released. While it is nonzero, no
        # login from this address is dequeued.
        self.holds = 0
        self.count = 0


class FairQueue[LoginT]:
    """The queue of logins that wait for a password check."""

    def __init__(self) -> None:
        self._addresses: dict[str, _Address[LoginT]] = {}
        self._ready: OrderedDict[str, _Address[LoginT]] = OrderedDict()
        self._count = 0

    def __len__(self) -> int:
        return self._count

    def is_idle(self, address: str, user: str) -> bool:
        """Whether the user at this address has no login that is queued, running or backing off."""
        found = self._addresses.get(address)
        return found is None or not (user in found.held or user in found.ready)

    def add(self, address: str, user: str, login: LoginT) -> bool:
        """Queue a login. Returns False if the queue is full."""
        state = self._addresses.get(address)
        if self._count >= ALL_MAX or (state is not None and state.count >= ADDRESS_MAX):
            return False
        if state is None:
            state = self._addresses[address] = _Address()
        if user in state.held:
            state.held[user].append(login)
        else:
            state.ready.setdefault(user, deque()).append(login)
        state.count += 1
        self._count += 1
        self._update_order(address, state)
        return True

    def take(self) -> tuple[str, str, LoginT] | None:
        """Dequeue the next (address, user, login), if any.

        No other login of this user and address is dequeued until `release` is called.
        """
        if not self._ready:
            return None
        address, state = self._ready.popitem(last=False)
        user, logins = state.ready.popitem(last=False)
        login = logins.popleft()
        state.held[user] = logins
        state.count -= 1
        self._count -= 1
        self._update_order(address, state)
        return address, user, login

    def release(self, address: str, user: str) -> None:
        """Allow the next login of this user and address to be dequeued."""
        state = self._addresses[address]
        logins = state.held.pop(user)
        if logins:
            state.ready[user] = logins
        self._update_order(address, state)

    def hold_address(self, address: str) -> None:
        """Dequeue no login from this address until `release_address` is called."""
        state = self._addresses[address]
        state.holds += 1
        self._update_order(address, state)

    def release_address(self, address: str) -> None:
        """Undo one call of `hold_address`."""
        state = self._addresses[address]
        state.holds -= 1
        self._update_order(address, state)

    def _update_order(self, address: str, state: _Address[LoginT]) -> None:
        """Keep the address in the round-robin order only while one of its logins can be dequeued.

        An address with no queued login, running check or backoff is deleted.
        """
        if state.ready and not state.holds:
            self._ready.setdefault(address, state)
        else:
            self._ready.pop(address, None)
            if not (state.ready or state.held or state.holds):
                del self._addresses[address]
