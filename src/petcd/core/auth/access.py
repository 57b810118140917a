"""The permissions that each kind of request requires.

    range, compare          read permission on the whole range
    put                     write permission on the key; with `prev_kv`, read permission too
      with a lease          also write permission on every key already attached to the lease,
                            because those keys are deleted when the lease ends
    delete                  write permission on the whole range; with `prev_kv`, read too
    transaction             all of the above for both branches, including nested transactions
    lease revoke            write permission on every key attached to the lease
    users, roles, members   the root role

Every member runs these checks when it applies a Raft entry, so petcd and etcd members must reach
the same decision. This module rejects exactly what etcd 3.4.44, 3.5.30, 3.6.11 and later reject. A
request without keys therefore needs no permission here, although the API layer may require more.

Source: the behavior of etcd 3.5.33 when it applies entries.
"""

from collections.abc import Callable, Generator

from petcd.base.steps import StepBudget, finish
from petcd.core.auth.errors import PermissionDenied
from petcd.core.auth.identity import Identity
from petcd.core.auth.store import AuthStore
from petcd.wire.fast.hot_txn import Puts
from petcd.wire.kv import DeleteRangeRequest, RequestOp, TxnRequest

# The cost of checking one key or range, in `StepBudget` items.
_CHECK_ITEMS = 4

KeysOfLease = Callable[[int, bytes, int], list[bytes]]


class AccessRules:
    """The permission checks for each kind of request.

    Each check returns normally if the request is allowed, and raises AuthError otherwise. Use the
    checks only while authentication is enabled. The callback `keys_of_lease(id, start, limit)`
    returns a lease's first `limit` keys from `start` on, and no keys for an unknown lease.
    """

    __slots__ = ("_keys_of_lease", "_users")

    def __init__(self, users: AuthStore, keys_of_lease: KeysOfLease) -> None:
        self._users = users
        self._keys_of_lease = keys_of_lease

    def check_range(self, who: Identity, key: bytes, end: bytes = b"") -> None:
        """Check a read of a range. `end` has the meaning of a request's `range_end`."""
        if not self._users.permissions(who.user, who.revision).may_read(key, end):
            raise PermissionDenied

    def check_put(self, who: Identity, key: bytes, lease_id: int, prev_kv: bool) -> None:
        """Check a write of one key."""
        permissions = self._users.permissions(who.user, who.revision)
        if not permissions.may_write(key):
            raise PermissionDenied
        if lease_id:
            self.check_lease(who, lease_id)
        if prev_kv and not permissions.may_read(key):
            raise PermissionDenied

    def check_delete(self, who: Identity, request: DeleteRangeRequest) -> None:
        """Check the deletion of a range."""
        permissions = self._users.permissions(who.user, who.revision)
        key, end = request.key, request.range_end
        if not permissions.may_write(key, end) or (
            request.prev_kv and not permissions.may_read(key, end)
        ):
            raise PermissionDenied

    def check_txn(self, who: Identity, request: TxnRequest) -> None:
        """Check the comparisons and both branches, because the branch to run is not known yet."""
        finish(self.check_txn_steps(who, request))

    def check_txn_steps(self, who: Identity, request: TxnRequest) -> Generator[None]:
        """Run the checks of `check_txn` in short steps."""
        return self._txn_steps(who, request, StepBudget(), {0})

    def _txn_steps(
        self, who: Identity, request: TxnRequest, budget: StepBudget, checked_leases: set[int]
    ) -> Generator[None]:
        for compare in request.compare:
            self.check_range(who, compare.key, compare.range_end)
            if budget.spend(_CHECK_ITEMS):
                yield
        for operation in request.success + request.failure:
            if operation.request_txn is not None:
                yield from self._txn_steps(who, operation.request_txn, budget, checked_leases)
            else:
                self._check_operation(who, operation, checked_leases)
            if budget.spend(_CHECK_ITEMS):
                yield

    def _check_operation(self, who: Identity, operation: RequestOp, leases: set[int]) -> None:
        """Check a put, range or delete. `leases` holds the leases that are already checked."""
        put = operation.request_put
        if put is not None:
            self.check_put(who, put.key, 0 if put.lease in leases else put.lease, put.prev_kv)
            leases.add(put.lease)
        elif operation.request_range is not None:
            self.check_range(who, operation.request_range.key, operation.request_range.range_end)
        elif operation.request_delete_range is not None:
            self.check_delete(who, operation.request_delete_range)

    def check_puts(self, who: Identity, puts: Puts) -> None:
        """Check a transaction that consists only of puts."""
        for key, _, lease_id in puts:
            self.check_put(who, key, lease_id, False)

    def check_lease(self, who: Identity, lease_id: int, read: bool = False) -> None:
        """Check permission to revoke a lease or to attach a key to the lease.

        With `read`, check permission to read the lease's keys instead. The check looks at one key
        per granted range, however many keys the lease has. A user with the root role passes even
        with an outdated auth revision, because etcd does not check the revision here.
        """
        start = None if self._users.is_root(who.user) else b""
        while start is not None and (keys := self._keys_of_lease(lease_id, start, 1)):
            start = self._users.permissions(who.user, who.revision).first_denied(keys[0], read)
            if start == keys[0]:
                raise PermissionDenied

    def check_root(self, who: Identity) -> None:
        """Check permission to manage users, roles or members.

        As in etcd, the auth revision is not checked.
        """
        self._users.check_root(who.user)
