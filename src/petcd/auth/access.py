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

from collections.abc import Callable, Iterable

from petcd.auth.errors import PermissionDenied
from petcd.auth.identity import Identity
from petcd.auth.store import AuthStore
from petcd.wire.hot_txn import Puts
from petcd.wire.kv import DeleteRangeRequest, PutRequest, RequestOp, TxnRequest


class AccessRules:
    """The permission checks for each kind of request.

    Each check returns normally if the request is allowed, and raises AuthError otherwise. Use the
    checks only while authentication is enabled. The callback `keys_of_lease` returns the keys
    attached to a lease, and no keys for an unknown lease.
    """

    __slots__ = ("_keys_of_lease", "_users")

    def __init__(self, users: AuthStore, keys_of_lease: Callable[[int], Iterable[bytes]]) -> None:
        self._users = users
        self._keys_of_lease = keys_of_lease

    def check_range(self, who: Identity, key: bytes, end: bytes = b"") -> None:
        """Check a read of a range. `end` has the meaning of a request's `range_end`."""
        if not self._users.permissions(*who).may_read(key, end):
            raise PermissionDenied

    def check_put(self, who: Identity, key: bytes, lease_id: int, prev_kv: bool) -> None:
        """Check a write of one key."""
        permissions = self._users.permissions(*who)
        if not permissions.may_write(key):
            raise PermissionDenied
        if lease_id:
            self.check_lease(who, lease_id)
        if prev_kv and not permissions.may_read(key):
            raise PermissionDenied

    def check_delete(self, who: Identity, request: DeleteRangeRequest) -> None:
        """Check the deletion of a range."""
        permissions, key, end = self._users.permissions(*who), request.key, request.range_end
        if not permissions.may_write(key, end) or (
            request.prev_kv and not permissions.may_read(key, end)
        ):
            raise PermissionDenied

    def check_txn(self, who: Identity, request: TxnRequest) -> None:
        """Check the comparisons and both branches, because the branch to run is not known yet."""
        for compare in request.compare:
            self.check_range(who, compare.key, compare.range_end)
        for operation in request.success:
            self._check_operation(who, operation)
        for operation in request.failure:
            self._check_operation(who, operation)

    def check_puts(self, who: Identity, puts: Puts) -> None:
        """Check a transaction that consists only of puts."""
        for key, _, lease_id in puts:
            self.check_put(who, key, lease_id, False)

    def _check_operation(self, who: Identity, operation: RequestOp) -> None:
        if operation.request_put is not None:
            put: PutRequest = operation.request_put
            self.check_put(who, put.key, put.lease, put.prev_kv)
        elif operation.request_range is not None:
            self.check_range(who, operation.request_range.key, operation.request_range.range_end)
        elif operation.request_delete_range is not None:
            self.check_delete(who, operation.request_delete_range)
        elif operation.request_txn is not None:
            self.check_txn(who, operation.request_txn)

    def check_lease(self, who: Identity, lease_id: int) -> None:
        """Check permission to revoke a lease or to attach a key to the lease.

        A user with the root role passes even with an outdated auth revision, because etcd does not
        check the revision here.
        """
        if self._users.is_root(who.user):
            return
        for key in self._keys_of_lease(lease_id):
            if not self._users.permissions(*who).may_write(key):
                raise PermissionDenied

    def check_root(self, who: Identity) -> None:
        """Check permission to manage users, roles or members.

        As in etcd, the auth revision is not checked.
        """
        self._users.check_root(who.user)
