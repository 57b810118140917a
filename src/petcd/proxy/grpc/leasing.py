"""The leasing cache (`--experimental-leasing-prefix`): a gRPC proxy takes ownership of keys, so
that it can serve linearizable reads of them without contacting a member.

    PREFIX + key     the ownership key: exists, with the owner's lease, while a proxy owns `key`
    ... = REVOKE     a writer is waiting: the owner evicts `key` and deletes the ownership key

When a client reads a single key, the proxy reads the key and creates its ownership key in one
transaction. `leased_writes` handles writes. All proxies of a cluster, including etcd's, must use
the same prefix, and all writers must go through these proxies: the cache does not see a write that
bypasses them.

Invariants:

* A key is served from the cache only if three conditions hold: the proxy's lease is known to be
  still valid, no write to the key is in flight through this proxy, and the cached value was read
  from a member after the last write.
* If a write gets no response, the proxy gives up ownership of the written keys. Each write runs in
  a transaction that fails if a newer ownership key exists. A delayed write therefore has no effect
  once a proxy has acquired the key again.
* The proxy does not own keys that have a lease, because lease expiry deletes such keys without a
  write through a proxy. The proxy does not own nonexistent keys either, because the Lock and
  Campaign RPCs create keys without checking ownership.
* Reads with credentials always go to a member, which checks their permissions.

Source: the `leasing` package of etcd's Go client.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Callable
from contextlib import suppress
from math import inf
from typing import Protocol

from petcd.client.aio.client import AsyncClient
from petcd.client.aio.leases import AsyncLease
from petcd.client.errors import ClientError
from petcd.client.transactions import Delete
from petcd.client.transactions import Key as When
from petcd.proxy.grpc.range_cache import KEY_BYTES_MAX, overlap
from petcd.proxy.log import Log
from petcd.transport.http2.call import Call
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import (
    Compare,
    CompareResult,
    CompareTarget,
    KeyValue,
    PutRequest,
    RangeRequest,
    RangeResponse,
    RequestOp,
    TxnRequest,
    TxnResponse,
)
from petcd.wire.ranges import prefix_end

REVOKE = b"REVOKE"
TTL_S = 60
"""The TTL of the lease to which a proxy attaches its ownership keys. etcd uses the same value. If a
proxy crashes, writes to the keys that it owned wait up to this long."""
LEASE_MARGIN_S = 1.0
"""The proxy stops serving owned keys this long before its lease can expire, because the leader's
clock may run faster than the proxy's."""
RETRY_S = 1.0
REVOKED_S = 2.0
"""How long the proxy waits before it tries again to acquire a key that it lost or failed to
acquire. The wait limits load, because every attempt is a write to the cluster."""
RESPONSE_S_MAX = 10.0
"""The longest time, in seconds, that acquiring a key may take. If the acquiring transaction takes
longer, the proxy releases the key immediately, because it can no longer be sure that it owns the
key: a writer may have revoked the ownership, and the record of that revocation in `_lost` may
already have been evicted."""
OWNED_MAX = 10_000
LOST_MAX = 100_000
"""The maximum number of entries in `Leasing._lost`, which records the keys that the proxy has
stopped owning. The same limit applies to `Leasing._refused`, which records the keys that it failed
to acquire."""

OnResponse = Callable[[bytes, str], None]


class Sender(Protocol):
    """Sends a client's request to a member. `KvCalls` implements this protocol."""

    revision: int

    def saw(self, client: str, revision: int) -> None: ...

    def ask(
        self,
        call: Call,
        name: bytes,
        body: bytes,
        on_response: OnResponse,
        lagging: str = "",
        on_no_response: Callable[[], bool] | None = None,
    ) -> None: ...


class Owned:
    """The cache state of a key that this proxy owns.

    `since` is the revision at which this proxy acquired the key. `response` is the cached result,
    or None if the key must be read from a member. `writes` counts all writes to the key that this
    proxy has started, and `in_flight` counts those that have not finished yet.
    """

    __slots__ = ("header", "in_flight", "response", "since", "writes")

    def __init__(self, since: int) -> None:
        self.since = since
        self.response: list[KeyValue] | None = None
        self.header = ResponseHeader()
        self.writes = 0
        self.in_flight = 0


class Leasing:
    """The leasing cache: tracks the keys that this proxy owns and serves reads of them.

    `client` is the proxy's own connection to the cluster. It uses the same key namespace as the
    applications that connect to the proxy.
    """

    def __init__(self, sender: Sender, client: AsyncClient[bytes], prefix: bytes, log: Log) -> None:
        self.sender = sender
        self.prefix = prefix
        self.owned: dict[bytes, Owned] = {}
        self._client = client
        self._log = log
        self._time = asyncio.get_running_loop().time
        self._lease: AsyncLease | None = None
        self._lost: OrderedDict[bytes, tuple[int, float]] = OrderedDict()
        """Maps each key that this proxy has stopped owning to (revision of the loss, time at which
        the proxy noticed the loss). Any acquisition of the key at or before that revision is no
        longer valid."""
        self._refused: OrderedDict[bytes, float] = OrderedDict()
        """For each key, the time at which this proxy last failed to acquire it. Entries are dropped
        after `REVOKED_S`, because clients can read an unlimited number of distinct keys."""
        self._forgot_at = -inf
        self._releases: set[asyncio.Task[None]] = set()
        self._task: asyncio.Task[None] | None = None
        self._end: Callable[[], None] = _nothing
        """A callback that cancels the watch on the ownership keys. When that watch ends, the `_own`
        method drops all owned keys and revokes the lease."""

    # -- the lease -------------------------------------------------------------------------------

    def start(self) -> None:
        """Start the background task that lets this proxy take ownership of keys and cache them. The
        task runs until `stop` is called."""
        self._task = asyncio.get_running_loop().create_task(self._run())

    async def stop(self) -> None:
        """Release all keys by revoking the lease, if a member responds in time."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait((self._task, *self._releases))
        await self._client.close()

    async def _run(self) -> None:
        while True:
            try:
                await self._own()
            except ClientError as error:
                self._log.warn("key leasing is suspended; retrying", error=str(error))
            await asyncio.sleep(RETRY_S)

    async def _own(self) -> None:
        """Hold a lease and watch the ownership keys. If the lease or the watch fails, end both and
        drop all owned keys from the cache."""
        async with self._client.watch(prefix=self.prefix) as events:
            self._end = events.cancel
            lease = await self._client.lease(TTL_S, on_lost=lambda _: self._end())
            self._lease = lease
            try:
                async for event in events:
                    key = event.kv.raw_key[len(self.prefix) :]
                    if event.kind == "delete":
                        self._lose(key, event.revision)
                    elif event.kv.raw_value == REVOKE and event.kv.lease == lease.id:
                        self.release(key, event.kv.create_revision, event.revision)
            finally:
                self._lease = None
                self.owned.clear()
                with suppress(ClientError):  # If the lease cannot be revoked, it expires by itself.
                    await lease.revoke(timeout=RETRY_S)

    def _lose(self, key: bytes, revision: int) -> None:
        self.owned.pop(key, None)
        self._lost[key] = (revision, self._time())
        self._lost.move_to_end(key)
        if len(self._lost) > LOST_MAX:
            self._lost.popitem(last=False)

    def release(self, key: bytes, since: int, revision: int = 0) -> None:
        """Evict a key from the cache, then delete its ownership key in the background.

        `since` is the create revision of the ownership key; a newer ownership key is not deleted.
        `revision` is the revision at which a writer asked for the release, if any.
        """
        self._lose(key, max(revision, since))
        task = asyncio.get_running_loop().create_task(self._delete_ownership(key, since))
        self._releases.add(task)
        task.add_done_callback(self._releases.discard)

    async def _delete_ownership(self, key: bytes, since: int) -> None:
        name = self.prefix + key
        try:
            await self._client.transaction([When(name).create_revision == since], [Delete(name)])
        except ClientError as error:
            self._log.warn("failed to release a leased key", error=str(error))
            self._end()  # End the lease, so that writers do not wait for the key forever.

    def has(self, ownership: KeyValue) -> bool:
        """Return whether this proxy currently holds the ownership key `ownership`. The create
        revision must match, because the same key may have been acquired more than once."""
        owned = self.owned.get(ownership.key[len(self.prefix) :])
        return owned is not None and owned.since == ownership.create_revision

    def owned_in(self, key: bytes, range_end: bytes) -> list[tuple[bytes, Owned]]:
        """Return the owned keys that a write to the given key or range affects: those for which the
        key itself or its ownership key is in the range."""
        if not range_end:
            names = {key, key.removeprefix(self.prefix)}
            return [(name, self.owned[name]) for name in names if name in self.owned]
        written = (key, range_end)
        return [
            (name, owned)
            for name, owned in self.owned.items()
            if overlap((name, b""), written) or overlap((self.prefix + name, b""), written)
        ]

    def forget_responses(self) -> None:
        """Invalidate all cached values, because read permissions may have changed."""
        self._forgot_at = self._time()
        for owned in self.owned.values():
            owned.response = None
            owned.writes += 1

    def wrote(self, key: bytes, range_end: bytes, revision: int) -> None:
        """Record a write to a key or range. If the write overwrote or deleted ownership keys, drop
        the corresponding keys from the cache."""
        self._refused.pop(key, None)
        written = (key, range_end)
        if overlap((self.prefix, prefix_end(self.prefix)), written):
            for name, owned in self.owned_in(key, range_end):
                if owned.since <= revision and overlap((self.prefix + name, b""), written):
                    self._lose(name, revision)

    # -- reading ---------------------------------------------------------------------------------

    def read(self, call: Call, request: RangeRequest) -> bool:
        """Handle a read if it is eligible for leasing. Return False if the caller must forward the
        read to a member."""
        plain = RangeRequest(key=request.key, keys_only=request.keys_only)
        if request != plain or request.key.startswith(self.prefix):
            return False
        if not 0 < len(request.key) <= KEY_BYTES_MAX:
            return False
        lease, owned = self._lease, self.owned.get(request.key)
        if lease is None or lease.remaining() <= LEASE_MARGIN_S:
            return False
        if owned is None:
            return self._acquire(call, request, lease)
        if owned.response is None:
            self._ask_again(call, request, owned)
        else:
            # No write has changed the key since it was cached, so the cached value is also valid at
            # the highest revision that this proxy has seen.
            owned.header.revision = max(owned.header.revision, self.sender.revision)
            self.sender.saw(call.peer, owned.header.revision)
            call.reply(_response_of(owned.response, owned.header, request))
        return True

    def _ask_again(self, call: Call, request: RangeRequest, owned: Owned) -> None:
        writes, is_quiet = owned.writes, not owned.in_flight

        def on_response(message: bytes, _: str) -> None:
            response = RangeResponse.decode(message)
            # Cache the value only if no write overlapped this read. Otherwise it may be stale.
            if is_quiet and owned.writes == writes:
                self._learn(request.key, owned, response)
            call.reply(_response_of(response.kvs, response.header, request))

        self.sender.ask(call, b"Range", RangeRequest(key=request.key).encode(), on_response)

    def _learn(self, key: bytes, owned: Owned, response: RangeResponse) -> None:
        if not response.kvs or response.kvs[0].lease:
            self.release(key, owned.since)
        elif response.header is not None:
            owned.response, owned.header = response.kvs, response.header

    def _acquire(self, call: Call, request: RangeRequest, lease: AsyncLease) -> bool:
        """Read a key for a client and try to acquire it in the same transaction. Returns False,
        without reading, if the proxy already owns `OWNED_MAX` keys, or lost or failed to acquire
        this key within the last `REVOKED_S`."""
        key, asked_at = request.key, self._time()
        lost = self._lost.get(key)
        left_at = max(lost[1] if lost else -inf, self._refused.get(key, -inf))
        if len(self.owned) >= OWNED_MAX or asked_at - left_at < REVOKED_S:
            return False

        def on_response(message: bytes, _: str) -> None:
            response = TxnResponse.decode(message)
            found = response.responses[0].response_range
            assert found is not None and response.header is not None
            found.header = response.header
            if response.succeeded:
                self._acquired(key, found, lease, asked_at)
            else:
                self._refuse(key)
                self._release_leftover(response.responses[1].response_range, lease)
            call.reply(_response_of(found.kvs, found.header, request))

        def on_no_response() -> bool:
            """Read the key with an ordinary Range request, because the transaction got no response.
            If that request also fails, the client gets its error.

            The transaction may have acquired the key anyway; `_release_leftover` handles that case.
            """
            if not call.has_ended:
                body = request.encode()
                self.sender.ask(call, b"Range", body, lambda message, _: call.reply(message))
            return True

        take = _acquire_txn(key, self.prefix + key, lease.id).encode()
        self.sender.ask(call, b"Txn", take, on_response, on_no_response=on_no_response)
        return True

    def _refuse(self, key: bytes) -> None:
        now = self._time()
        self._refused[key] = now
        self._refused.move_to_end(key)
        while len(self._refused) > LOST_MAX or now - next(iter(self._refused.values())) > REVOKED_S:
            self._refused.popitem(last=False)

    def _release_leftover(self, found: RangeResponse | None, lease: AsyncLease) -> None:
        """Release an ownership key that is attached to this proxy's lease but is not recorded in
        `owned`. Such a key is left over when the response to an acquisition is lost."""
        for ownership in () if found is None else found.kvs:
            if ownership.lease == lease.id and not self.has(ownership):
                self.release(ownership.key[len(self.prefix) :], ownership.create_revision)

    def _acquired(
        self, key: bytes, found: RangeResponse, lease: AsyncLease, asked_at: float
    ) -> None:
        assert found.header is not None
        since = found.header.revision
        is_late = self._time() - asked_at > RESPONSE_S_MAX or asked_at <= self._forgot_at
        is_late = is_late or lease is not self._lease
        if is_late or self._lost.get(key, (0, 0.0))[0] >= since:
            self.release(key, since)
        else:
            owned = self.owned[key] = Owned(since)
            self._learn(key, owned, found)


def _nothing() -> None:
    pass


def _acquire_txn(key: bytes, name: bytes, lease_id: int) -> TxnRequest:
    """Build a transaction that reads a key and acquires it if it exists, has no owner and has no
    lease."""
    read = RequestOp(request_range=RangeRequest(key=key))
    is_free = Compare(
        key=name, target=CompareTarget.CREATE, result=CompareResult.EQUAL, create_revision=0
    )
    exists = Compare(
        key=key, target=CompareTarget.CREATE, result=CompareResult.GREATER, create_revision=0
    )
    stays = Compare(key=key, target=CompareTarget.LEASE, result=CompareResult.EQUAL, lease=0)
    take = RequestOp(request_put=PutRequest(key=name, lease=lease_id))
    owner = RequestOp(request_range=RangeRequest(key=name))
    return TxnRequest(compare=[is_free, exists, stays], success=[read, take], failure=[read, owner])


def _response_of(
    pairs: list[KeyValue], header: ResponseHeader | None, request: RangeRequest
) -> bytes:
    """Encode the response to a single-key read."""
    if request.keys_only:
        pairs = [_without_value(pair) for pair in pairs]
    return RangeResponse(header=header, kvs=pairs, count=len(pairs)).encode()


def _without_value(pair: KeyValue) -> KeyValue:
    return KeyValue(
        key=pair.key,
        create_revision=pair.create_revision,
        mod_revision=pair.mod_revision,
        version=pair.version,
        lease=pair.lease,
    )


def range_end_of(prefix: bytes, range_end: bytes) -> bytes:
    """Convert the end of a key range into the end of the matching range of ownership keys, which
    are stored under `prefix`."""
    return prefix_end(prefix) if range_end == b"\0" else range_end and prefix + range_end
