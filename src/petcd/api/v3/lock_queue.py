"""The waiter queue that implements locks and elections.

    name/<lease in hex>   a waiter key, attached to that lease; the oldest key holds the lock

    lease -> put the key -> wait until no older key is left -> confirm that the key still exists

The algorithm and the key names match etcd's. Clients that implement the lock themselves, as etcd's
Go client does, therefore share one queue with clients that call the Lock service. Each waiter
watches only the next older key and its own key, so releasing the lock wakes only one waiter.

Invariants

* The server grants the lock to a waiting client only if, after all older keys were deleted, a
  linearizable read finds the client's key with its original create revision.
* When a client disconnects, the server does not delete the client's key if that key may already be
  the oldest. The client may have retried on another member with the same lease and been granted the
  lock there. The key is deleted when its lease expires. The exception is a request that had no
  lease: the server then revokes the lease that it created for the call, because no client knows
  that lease.

This module does not keep leases alive.

Source: etcd 3.5.33, client/v3/concurrency.
"""

from typing import Final, NamedTuple

from petcd.api.errors import UNAVAILABLE, UNKNOWN, CallError, status_of
from petcd.api.service_host import Host
from petcd.api.tasks import Promise
from petcd.api.v3.inner_calls import inner_call
from petcd.api.v3.key_changes import KeyChanges
from petcd.api.v3.kv import KvService
from petcd.api.v3.lease import LeaseService
from petcd.api.v3.unary import (
    authorize,
    run_steps,
)
from petcd.base.task_start import created_later
from petcd.core.member.errors import Stopped
from petcd.core.mvcc.errors import StoreReplaced
from petcd.core.mvcc.range import RangeResult
from petcd.core.mvcc.watch.hub import WatchHub
from petcd.transport.http2.call import CancellableCall
from petcd.wire.fast.hot import decode_kv_key_meta, decode_kv_meta
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import (
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RangeResponse,
    RequestOp,
    TxnRequest,
    TxnResponse,
)
from petcd.wire.lease import LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeRequest
from petcd.wire.lock_queue import (
    created_at,
    join_request,
    joined_at,
    previous_waiter,
    waiter_key,
    waiter_range,
)
from petcd.wire.watch import FilterType, WatchCreateRequest

# If a Lock or Election request names no lease, the server grants a lease with this TTL.
LEASE_TTL_S: Final = 60


class _Predecessor(NamedTuple):
    """The waiter directly ahead of another one, as a read at the revision `read_at` found it."""

    key: bytes
    created: int
    read_at: int


class Queues:
    """All lock and election waiters on this member."""

    def __init__(self, hub: WatchHub, host: Host) -> None:
        self.hub = hub
        self.host = host
        self.kv = KvService(host)
        self.leases = LeaseService(host)
        self.waiting: set[Waiter] = set()

    async def lease_or_new(self, call: CancellableCall, lease_id: int) -> int:
        """Return `lease_id`, or the ID of a newly granted lease if `lease_id` is 0."""
        if lease_id:
            return lease_id
        request = LeaseGrantRequest(TTL=LEASE_TTL_S)
        granted = await inner_call(call, self.leases.grant, request)
        return LeaseGrantResponse.decode(granted).ID

    async def txn(self, call: CancellableCall, request: TxnRequest) -> TxnResponse:
        """Run a transaction and return its response."""
        response = await inner_call(call, self.kv.txn, request)
        return TxnResponse.decode(response)

    async def update_waiter(
        self, call: CancellableCall, revision: int, put: PutRequest
    ) -> ResponseHeader | None:
        """Update the value of a waiter key that was created at `revision`.

        Returns the response header, or None if that key no longer exists.
        """
        request = TxnRequest(
            compare=[created_at(put.key, revision)], success=[RequestOp(request_put=put)]
        )
        response = await self.txn(call, request)
        return response.header if response.succeeded else None

    def close(self) -> None:
        """Fail all waiting calls immediately at shutdown. Their keys stay in the queue."""
        for waiter in list(self.waiting):
            waiter.end(CallError(*status_of(Stopped())))


class Waiter:
    """One Lock or Campaign call and its key in the queue."""

    def __init__(self, queues: Queues, call: CancellableCall, name: bytes, lease_id: int) -> None:
        # The header of the response to the request that created this waiter's key.
        self.joined: ResponseHeader | None = None
        # The header of the response that confirmed that this waiter holds the lock.
        self.header: ResponseHeader | None = None
        self.key = b""
        self.revision = 0
        self.lease_id = lease_id
        self._queues = queues
        self._call = call
        self._has_own_lease = lease_id == 0
        self._name = name
        self._end: CallError | None = None
        self._wakeup: Promise[None] | None = None
        call.on_cancel = lambda: self.end(_ClientLeft())

    # -- the steps --------------------------------------------------------------------------------

    async def take(self, value: bytes | None, lost: str) -> None:
        """Join the queue and wait until this waiter is first.

        `value` is None if the key's value is irrelevant. `lost` is the error message to use if the
        key is deleted, or its lease expires, during the wait.
        """
        call, queues = self._call, self._queues
        check_range = queues.host.member.applier.access.check_range
        # The user needs read permission for the whole queue, because a waiter observes other keys.
        await authorize(queues.host, call, lambda who: check_range(who, *waiter_range(self._name)))
        self.lease_id = await queues.lease_or_new(call, self.lease_id)
        try:
            older = await self._join(value, lost)
            if older is not None:
                await self._wait(older, lost)
                await self._confirm(lost)
            if self._end is not None:
                raise self._end
        except Exception:
            await self._leave()
            raise

    async def _join(self, value: bytes | None, lost: str) -> _Predecessor | None:
        """Create the waiter key, unless the queue already has a key for this lease.

        Returns the next older waiter, or None if this waiter is first.
        """
        self.key = waiter_key(self._name, self.lease_id)
        put = PutRequest(key=self.key, value=value or b"", lease=self.lease_id)
        joined = await self._queues.txn(self._call, join_request(put))
        self.joined = self.header = joined.header
        self.revision = joined_at(joined)
        if not joined.succeeded:
            found = joined.responses[0].response_range
            assert found is not None
            if value not in (None, found.kvs[0].value):
                is_there = await self._queues.update_waiter(self._call, self.revision, put)
                if not is_there:
                    raise CallError(UNKNOWN, lost)
        return await self._predecessor(lost)

    async def _wait(self, older: _Predecessor, lost: str) -> None:
        """Wait until no older key is left."""
        waiter: _Predecessor | None = older
        self._queues.waiting.add(self)
        try:
            while waiter is not None:
                await self._wait_for_deletion(waiter)
                waiter = await self._predecessor(lost)
        finally:
            self._queues.waiting.discard(self)

    async def _predecessor(self, lost: str) -> _Predecessor | None:
        """Return the waiter directly ahead of this one in the queue, or None if this one is first.

        Raises CallError with the message `lost` if this waiter's own key is gone.

        The read need not be linearizable. The local store has applied the creation of this waiter's
        key, so it has also applied the creation of every older key. If an older key is missing from
        the store, that key must therefore have been deleted.
        """
        if self._end is not None:
            raise self._end
        host = self._queues.host
        mine = host.member.store.get(self.key)
        if mine is None or decode_kv_meta(mine)[0] != self.revision:
            raise CallError(UNKNOWN, lost)
        request = previous_waiter(self._name, self.revision, keys_only=True)
        steps = created_later(host.member.store.range_steps, request)
        try:
            found: RangeResult = await run_steps(host, steps, name="lock queue")
        except StoreReplaced:
            return await self._predecessor(lost)
        if not found.kvs:
            return None
        key, created, *_ = decode_kv_key_meta(found.kvs[0])
        return _Predecessor(key, created, found.revision)

    async def _wait_for_deletion(self, waiter: _Predecessor) -> None:
        """Wait until the predecessor's key or this waiter's key is deleted, or the call ends."""
        changes = KeyChanges(self._queues.hub, self._queues.host, lambda _: self._proceed())
        for key in (waiter.key, self.key):
            changes.watch(
                WatchCreateRequest(
                    key=key, start_revision=waiter.read_at + 1, filters=[FilterType.NOPUT]
                )
            )
        self._wakeup = Promise()
        try:
            if self._end is None:
                await self._wakeup
        finally:
            changes.close()
        if self._end is not None:
            raise self._end

    async def _confirm(self, lost: str) -> None:
        """Check with a linearizable read that this waiter's key still exists.

        The key's lease may have expired without this member having applied the revocation yet.
        """
        response = await inner_call(self._call, self._queues.kv.range, RangeRequest(key=self.key))
        found = RangeResponse.decode(response)
        if not found.kvs or found.kvs[0].create_revision != self.revision:
            raise CallError(UNKNOWN, lost)
        self.header = found.header

    # -- clean-up---------------------------------------------------------------------------------

    def end(self, reason: CallError) -> None:
        """Stop waiting, and fail the call with `reason`."""
        if self._end is None:
            self._end = reason
            self._proceed()

    def _proceed(self) -> None:
        if self._wakeup is not None:
            self._wakeup.resolve()

    async def _leave(self) -> None:
        """Clean up after a call that did not acquire the lock."""
        queues = self._queues
        try:
            if self._has_own_lease:
                await inner_call(
                    self._call, queues.leases.revoke, LeaseRevokeRequest(ID=self.lease_id)
                )
            elif isinstance(self._end, _ClientLeft) and self.revision:
                await self._delete_while_waiting()
        except Exception:  # if cleanup fails, the key is deleted when its lease expires
            return

    async def _delete_while_waiting(self) -> None:
        """Delete this waiter's key, but only while an older key exists.

        Without an older key, this key holds the lock, which another member may have granted to the
        client in the meantime.
        """
        self._end = None
        while (older := await self._predecessor("")) is not None:
            delete = DeleteRangeRequest(key=self.key)
            request = TxnRequest(
                compare=[created_at(self.key, self.revision), created_at(older.key, older.created)],
                success=[RequestOp(request_delete_range=delete)],
            )
            deleted = await self._queues.txn(self._call, request)
            if deleted.succeeded:
                return


class _ClientLeft(CallError):
    """The client canceled the call or disconnected."""

    def __init__(self) -> None:
        super().__init__(UNAVAILABLE, "the client disconnected")
