"""petcd.Claims: claims the first free key of a range, or waits for one. See `wire.take`.

    linearizable read -> wait for an offer -> claim transaction -> response with the key
                           ^    |                | lost
                           |    v no key is free v
                           '--- read transaction ----------------> response without a key

All transactions go through the Txn handler with the caller's credentials, so its permissions and
limits apply, and etcd members apply the Raft entry like any other.

Why this is safe:

* **No key has two holders.** The claim transaction requires that the key exists and that its twin
  has no lease. An offer from `take_sources` is only a hint, and a wrong hint costs one commit.
* **A call claims at most one key.** It tries another key only after a transaction whose
  comparisons failed. Any error ends the call, because the outcome may be unknown.
* **Keys are claimed in order.** An offer follows a linearizable read, so it is the first of the
  keys that were free when the call began, apart from those that other calls are claiming. A
  comparison could say the same, but every member would evaluate it for all claimed keys.
* **"No key" is true.** After a linearizable read, the source had no free key, not even one that
  another call was claiming. No key became free from then until the read transaction had ended.
* **A delayed key moves once, and not early.** The move requires that the key is unchanged. One call
  per source moves the keys that are due by this member's clock, and "no key" requires that none is.
* **A caller learns only what it may read.** It needs read permission for all ranges before the
  member tracks them, and again after each wait. Losing that permission ends the wait.
"""

from collections.abc import Callable, Generator
from itertools import count
from typing import Any, Final

from petcd.api.errors import INVALID_ARGUMENT, CallError
from petcd.api.large_responses import SMALL_BYTES
from petcd.api.permission_changes import PermissionChanges
from petcd.api.service_host import Host, read_barrier
from petcd.api.v3.header import header_message
from petcd.api.v3.inner_calls import InnerTxn
from petcd.api.v3.kv import KvService
from petcd.api.v3.take_sources import MOVE, Range, Ranges, Source, Sources, Waiter
from petcd.api.v3.take_transactions import (
    claim_txn,
    claimed_response,
    has_only_reads,
    move_txn,
    read_txn,
    unclaimed_response,
)
from petcd.api.v3.unary import authorize, run_steps, serve_unary, unary_handler
from petcd.base import steps
from petcd.base.memory_budget import holder_of
from petcd.core.auth import Identity
from petcd.core.member.errors import RequestTooLarge, Stopped
from petcd.core.mvcc.errors import EmptyKey, TooManyOperations
from petcd.transport.grpc_status import CANCELLED
from petcd.transport.router import Router
from petcd.wire import rpcs
from petcd.wire.outlines import TxnParts, split_txn
from petcd.wire.ranges import FROM_KEY, prefix_end
from petcd.wire.stepwise import decode_steps, is_light
from petcd.wire.take import SIGNALS_MAX, EncodedTake, NowRequest, NowResponse, Signal

# A longer wait would let a paused client receive a key, and hide a lost leader, for longer.
WAIT_MS_MAX: Final = 30_000
# The memory of a call without its request, and of each comparison or operation without its bytes.
CALL_BYTES: Final = 6144
ITEM_BYTES: Final = 48


class TakeService:
    """The handlers of Take and Now. The server must call `refresh` after it has applied entries."""

    def __init__(self, host: Host, wall_ns: Callable[[], int]) -> None:
        self.host = host
        self.kv = KvService(host)
        self.sources = Sources(host, wall_ns)
        self.refresh = PermissionChanges(host, self._recheck_steps).refresh
        self._calls: dict[_Take, None] = {}
        self._numbers = count()
        self._is_closed = False

    def register(self, router: Router) -> None:
        """Add the methods to the router."""
        router.serve(rpcs.CLAIMS, Take=unary_handler(self.host.tasks, bytes, self._take))
        serve_unary(router, self.host.tasks, rpcs.CLAIMS, Now=self._now)

    def close(self) -> None:
        """Fail the waiting calls at shutdown. Claims that are already proposed complete."""
        self._is_closed = True
        for take in list(self._calls):
            take.end(Stopped())

    async def _now(self, call: Any, request: NowRequest) -> NowResponse:
        if not self.host.member.read_is_confirmed():
            await read_barrier(self.host)
        header = header_message(self.host, self.host.member.store.revision)
        return NowResponse(header=header, time_ms=self.sources.now_ms())

    async def _take(self, call: Any, body: bytes) -> list[bytes]:
        host = self.host
        if is_light(EncodedTake, body):
            request = EncodedTake.decode(body)
        else:
            decoding = decode_steps(EncodedTake, body, max(host.max_txn_ops, SIGNALS_MAX))
            request = await run_steps(host, decoding, name="Take", caller=call)
        if len(body) > host.max_request_bytes:
            raise RequestTooLarge(len(body), host.max_request_bytes)
        take = _Take(self, call, request, next(self._numbers))
        if self._is_closed:
            raise Stopped
        items = len(request.compare) + len(request.success) + len(request.failure)
        size_bytes = CALL_BYTES + 2 * len(body) + ITEM_BYTES * items
        account, holder = host.memory.watches, holder_of(call)
        if not account.admits(holder, size_bytes):
            raise account.rejection()
        account.charge(holder, size_bytes)
        self._calls[take] = None
        call.on_cancel = lambda: take.end(CallError(CANCELLED, "the client disconnected"))
        try:
            parts = await take.run()
            return parts if sum(map(len, parts)) > SMALL_BYTES else [b"".join(parts)]
        finally:
            call.on_cancel = None
            del self._calls[take]
            account.charge(holder, -size_bytes)

    def _recheck_steps(self) -> Generator[None]:
        for number, take in enumerate(list(self._calls), 1):
            take.end_if_denied()
            if number % steps.STEP_REQUESTS == 0:
                yield


class _Take:
    """One call."""

    def __init__(self, service: TakeService, call: Any, request: EncodedTake, number: int) -> None:
        self._service = service
        self._host = service.host
        self._call = call
        self._request = request
        self._ranges = _checked_ranges(request, service.host.max_txn_ops)
        self._waiter = Waiter(number, request.signal_revision)
        self._deadline_s = self._host.tasks.now_s() + min(request.wait_ms, WAIT_MS_MAX) / 1000
        self._source: Source | None = None
        self._error: Exception | None = None
        self._has_reported = False

    def end(self, error: Exception) -> None:
        """Fail the call with `error`, unless a claim that it has already proposed succeeds."""
        self._error = error
        if self._source is not None:
            self._source.dequeue(self._waiter, error)

    def end_if_denied(self) -> None:
        """End the call if it has begun to track its ranges, but may no longer read them."""
        callers = self._host.callers
        if self._source is not None and callers.are_checked:
            denial = callers.denial(self._call, self._check)
            if denial is not None:
                self.end(denial)

    async def run(self) -> list[bytes]:
        """Return the parts of the response."""
        await self._catch_up()
        await authorize(self._host, self._call, self._check)
        sources = self._service.sources
        source = self._source = sources.open(self._ranges, holder_of(self._call))
        try:
            return await self._take_from(source)
        finally:
            source.left(self._waiter, has_reported=self._has_reported)
            sources.close(source)

    async def _take_from(self, source: Source) -> list[bytes]:
        while True:
            key = await self._next_offer(source, 0)
            if key is None:
                if response := await self._report(source):
                    return response
                key = await self._next_offer(source, self._wait_s(source))
                self._call.identity = None  # The token may have expired during the wait.
                self.end_if_denied()
            if key is None:
                await self._catch_up()  # A member without a leader must not report "no key".
            elif key == MOVE:
                await self._move(source)
            elif response := await self._claim(key):
                return response

    def _wait_s(self, source: Source) -> float:
        if self._request.signal_revision < source.signal_revision:
            return 0
        return max(self._deadline_s - self._host.tasks.now_s(), 0)

    async def _report(self, source: Source) -> list[bytes] | None:
        """Return the response without a key, or None if the call must wait or look again."""
        freed = source.freed
        read = await self._txn(read_txn(self._request))
        if read.succeeded:
            if self._wait_s(source) or source.freed != freed:
                return None
            if not self._service.sources.is_current:
                return None
            signalled = source.signal_revision
            self._has_reported = self._request.signal_revision < signalled <= read.revision
        return unclaimed_response(self._request, read)

    async def _next_offer(self, source: Source, wait_s: float) -> bytes | None:
        """Return a key to claim, MOVE, or None if no key is free after `wait_s` or a signal."""
        if self._error is not None:
            raise self._error
        waiter = self._waiter
        source.enqueue(waiter)
        if not wait_s or not await self._host.tasks.wait(waiter.turn, wait_s):
            source.hurry(waiter)
        return await waiter.turn

    async def _move(self, source: Source) -> None:
        try:
            if moves := source.due_pairs():
                await self._txn(move_txn(moves))
        finally:
            source.moved(self._waiter)

    async def _claim(self, key: bytes) -> list[bytes] | None:
        """Return the response, or None if `compare` holds but the key was no longer free."""
        twin, now_ms = self._ranges.twin(key), self._service.sources.now_ms()
        try:
            claim = await self._txn(claim_txn(self._request, key, twin, now_ms))
        finally:
            self._service.sources.release(twin)
        if claim.succeeded:
            return claimed_response(self._request, claim)
        if not self._request.compare:
            return None
        read = await self._txn(read_txn(self._request))
        return None if read.succeeded else unclaimed_response(self._request, read)

    async def _catch_up(self) -> None:
        if not self._host.member.read_is_confirmed():
            await read_barrier(self._host)

    async def _txn(self, body: bytes) -> TxnParts:
        callers = self._host.callers
        if callers.are_checked and (denial := callers.denial(self._call, self._check)):
            raise denial
        if self._error is not None:
            raise self._error
        inner = InnerTxn(self._call)
        self._service.kv.txn(inner, body)
        return split_txn(await inner.response)

    def _check(self, who: Identity) -> None:
        for start, end in self._ranges.all():
            is_single = end == start + b"\0"
            range_end = b"" if is_single else end or FROM_KEY
            self._host.member.applier.access.check_range(who, start, range_end)


def _checked_ranges(request: EncodedTake, operations_max: int) -> Ranges:
    """Validate what the Txn handler cannot, and return the ranges of the request."""
    prefix, claim_prefix, signals = request.source_prefix, request.claim_prefix, request.signals
    if len(signals) > SIGNALS_MAX:
        raise _invalid(f"it has more than {SIGNALS_MAX} signals")
    operations = max(len(request.compare), len(request.success), len(request.failure))
    if operations > operations_max:
        raise TooManyOperations(operations, operations_max)
    if not (prefix and claim_prefix and all(signal.key for signal in signals)):
        raise EmptyKey
    if prefix.startswith(claim_prefix) or claim_prefix.startswith(prefix):
        raise _invalid("one prefix starts with the other")
    end, claim_end = prefix_end(prefix), prefix_end(claim_prefix)
    if FROM_KEY in (end, claim_end):
        raise _invalid("a prefix consists only of 0xff bytes")
    if request.source_end not in (b"", end):
        end = request.source_end
        if end == prefix or not end.startswith(prefix):
            raise _invalid("source_end is not within source_prefix")
        claim_end = claim_prefix + end[len(prefix) :]
    if request.timed and not (end.startswith(prefix) and end.endswith(b"/")):
        raise _invalid('with timed, source_end must be within source_prefix, and end with "/"')
    if not request.lease:
        raise _invalid("it has no lease")
    if not has_only_reads(request):
        raise _invalid("failure has an operation that is not a range")
    due_end = prefix_end(end) if request.timed else end
    return Ranges(prefix, end, claim_prefix, claim_end, due_end, tuple(map(_signal_range, signals)))


def _signal_range(signal: Signal) -> Range:
    if signal.range_end == FROM_KEY:
        return signal.key, b""
    if signal.range_end and signal.range_end <= signal.key:
        raise _invalid("the range of a signal is empty")
    return signal.key, signal.range_end or signal.key + b"\0"


def _invalid(reason: str) -> CallError:
    return CallError(INVALID_ARGUMENT, f"petcd: invalid Take request: {reason}")
