"""The gRPC proxy's KV service: cached ranges and monotonic reads.

| call | handling |
| --- | --- |
| Range, serializable | served from the cache, unless expired or older than what the client saw |
| Range | forwarded; the response is cached for serializable reads |
| Put, DeleteRange, Txn | forwarded; the written keys are evicted before and after the write |
| Take | like a write to both of its prefixes |
| all of these, with `--experimental-leasing-prefix` | see `leasing`; Take is unimplemented |

With `--experimental-serializable-ordering`, no Range or Txn returns a revision older than one that
any client of the proxy has seen. If a member answers a serializable read with an older revision,
the proxy retries the read as a linearizable read. RangeStream is forwarded unchanged.
"""

import asyncio
from collections.abc import Callable, Iterable, Mapping

from petcd.client.errors import ClientError, InvalidArgument, PermissionDenied, Unauthenticated
from petcd.proxy.grpc.forwarding import GrpcForwarding
from petcd.proxy.grpc.leased_writes import LeasedWrite
from petcd.proxy.grpc.leasing import Leasing
from petcd.proxy.grpc.range_cache import AGE_S, CacheEntry, CacheKey, RangeCache
from petcd.proxy.grpc.rewriting import Rewriting, unchanged
from petcd.proxy.grpc.unary_call import UnaryForwarder
from petcd.proxy.log import Log
from petcd.proxy.route import read_from_any
from petcd.transport.grpc_status import INTERNAL, UNIMPLEMENTED, UNKNOWN
from petcd.transport.http2.call import Call
from petcd.transport.router import UNARY, Method, Router
from petcd.wire.codec import DecodeError
from petcd.wire.kv import DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest
from petcd.wire.ranges import prefix_end
from petcd.wire.take import TakeRequest
from petcd.wire.varint import read_varint

KV = b"/etcdserverpb.KV/"
TAKE = b"/petcd.Claims/Take"
AUTH = b"/etcdserverpb.Auth/"
NO_GREATER_REVISION = (
    "etcdclient: no cluster members have a revision higher than the previously received revision"
)
_HEADER, _REVISION = 0x0A, 0x18
"""The protobuf tags of a response's header and of the revision in that header."""
RETRY_S = 1.0
Write = tuple[bytes, bytes]
_AS_IT_IS = Rewriting(unchanged, unchanged)


class KvCalls:
    """Handles the KV service. Must be created inside a running event loop."""

    def __init__(
        self,
        forwarding: GrpcForwarding,
        rewritings: Mapping[bytes, Rewriting],
        *,
        is_ordered: bool,
    ) -> None:
        self.cache = RangeCache(forwarding.time)
        self.revision = 0
        """The highest revision that has been sent to any client."""
        self._forwarding = forwarding
        self._rewritings = rewritings
        self._is_ordered = is_ordered
        self.leasing: Leasing | None = None

    def register(self, router: Router) -> None:
        """Add the methods to the router."""
        handlers: dict[bytes, Callable[[Call, bytes], None]] = {
            b"Range": self._range,
            b"Put": self._put,
            b"DeleteRange": self._delete,
            b"Txn": self._txn,
        }
        for name, handler in handlers.items():
            router.add(Method(KV + name, UNARY, _guarded(handler)))
        router.add(Method(TAKE, UNARY, _guarded(self._take)))

    def saw(self, client: str, revision: int) -> None:
        """Record that a revision was sent to a client."""
        self.revision = max(self.revision, revision)
        self.cache.saw(client, revision)

    async def recover_order(self, log: Log) -> None:
        """Read the cluster's current revision at startup, and use it as the minimum revision of
        later reads. This keeps reads monotonic across a proxy restart, because no client can have
        seen a higher revision before the proxy started."""
        log.info("waiting for linearized read from cluster to recover ordering")
        request = RangeRequest(key=b"_", keys_only=True).encode()
        members = self._forwarding
        while not self.revision:
            try:
                response = await read_from_any(
                    members.upstreams, members.connections, KV + b"Range", request
                )
                self.revision = revision_of(response)
            except (InvalidArgument, PermissionDenied, Unauthenticated) as error:
                log.warn(
                    "cannot read the current revision because authentication is enabled; "
                    "ordering begins with the first response",
                    error=str(error),
                )
                return
            except ClientError as error:
                log.warn("ordering recovery failed, retrying in 1s", error=str(error))
                await asyncio.sleep(RETRY_S)

    def passed(self, call: Call, message: bytes) -> None:
        """Inspect a member's response to a call that the proxy forwarded without using this class,
        and record the revision in its header.

        If the call was to any Auth method other than Authenticate, also clear the range cache and
        the leasing cache.
        """
        path = call.head.first(b":path") or b""
        if path.startswith(AUTH) and path != AUTH + b"Authenticate":
            self.cache.clear()  # Permissions may have changed.
            if self.leasing is not None:
                self.leasing.forget_responses()
        self.saw(call.peer, revision_of(message))

    # -- reading ---------------------------------------------------------------------------------

    def _range(self, call: Call, body: bytes) -> None:
        request = RangeRequest.decode(body)
        was_serializable, request.serializable = request.serializable, True
        who, cache_key = credentials_of(call), None
        if request.revision <= 0:
            cache_key = CacheKey(who, request.encode())
            if was_serializable:
                floor = self.revision if self._is_ordered else 0
                kept = self.cache.get(cache_key, call.peer, floor)
                if kept is not None:
                    call.reply(kept)
                    return
        request.serializable = was_serializable
        if self.leasing is not None and not who and self.leasing.read(call, request):
            # The leasing cache serves the read. It never serves a read with credentials, because
            # only a member can check permissions.
            return
        self._ask_range(call, body, request, cache_key)

    def _ask_range(
        self,
        call: Call,
        body: bytes,
        request: RangeRequest,
        cache_key: CacheKey | None,
        lagging: str = "",
    ) -> None:
        written, floor = self.cache.written, self.revision

        def on_response(message: bytes, member: str) -> None:
            revision = revision_of(message)
            if self._is_ordered and revision < floor and request.serializable:
                request.serializable = False
                self._ask_range(call, request.encode(), request, cache_key, member)
                return
            if self._is_ordered and revision < floor:
                call.fail(UNKNOWN, NO_GREATER_REVISION)
                return
            if cache_key is not None:
                until = self._forwarding.time() + AGE_S
                kept = CacheEntry(message, revision, until, request.key, request.range_end)
                self.cache.add(cache_key, kept, written)
            call.reply(message)

        self.ask(call, b"Range", body, on_response, lagging)

    def _read_txn(self, call: Call, request: TxnRequest, lagging: str = "") -> None:
        """Forward a read-only transaction without returning a revision older than `self.revision`.

        A member serves the transaction from its local state, which may be stale, if all of its
        ranges are serializable. If the response is too old, the transaction is retried once as a
        linearizable read. In that retry, `lagging` is the URL of the member that sent the old
        response.
        """
        floor = self.revision

        def on_response(message: bytes, member: str) -> None:
            if revision_of(message) >= floor:
                call.reply(message)
            elif lagging:
                call.fail(UNKNOWN, NO_GREATER_REVISION)
            else:
                _linearize(request)
                self._read_txn(call, request, member)

        self.ask(call, b"Txn", request.encode(), on_response, lagging)

    # -- writing ---------------------------------------------------------------------------------

    def _put(self, call: Call, body: bytes) -> None:
        request = PutRequest.decode(body)
        self._write(call, b"Put", body, [(request.key, b"")], RequestOp(request_put=request))

    def _delete(self, call: Call, body: bytes) -> None:
        request = DeleteRangeRequest.decode(body)
        operation = RequestOp(request_delete_range=request)
        writes = [(request.key, request.range_end)]
        self._write(call, b"DeleteRange", body, writes, operation)

    def _txn(self, call: Call, body: bytes) -> None:
        request = TxnRequest.decode(body)
        writes = list(writes_of(request))
        if self._is_ordered and not writes:
            self._read_txn(call, request)
        else:
            self._write(call, b"Txn", body, writes, RequestOp(request_txn=request))

    def _take(self, call: Call, body: bytes) -> None:
        if self.leasing is not None:  # The key is unknown, so its owner cannot be asked first.
            call.fail(UNIMPLEMENTED, "grpcproxy: Take is not available with a leasing prefix")
            return
        request = TakeRequest.decode(body)
        writes = [(key, prefix_end(key)) for key in (request.source_prefix, request.claim_prefix)]
        writes += writes_of(TxnRequest(success=request.success))

        def on_response(message: bytes, _: str) -> None:
            self._wrote(writes)
            call.reply(message)

        self._wrote(writes)
        self.ask(call, TAKE, body, on_response)

    def _write(
        self, call: Call, name: bytes, body: bytes, writes: list[Write], operation: RequestOp
    ) -> None:
        """Forward a write to a member.

        The written keys are evicted from the cache before the write is sent, and again after the
        response arrives, because a concurrent read may cache old data in between.
        """

        def on_response(message: bytes, _: str) -> None:
            self._wrote(writes)
            call.reply(message)

        self._wrote(writes)
        if self.leasing is not None and writes:
            LeasedWrite(
                leasing=self.leasing,
                call=call,
                operation=operation,
                writes=writes,
                on_response=on_response,
            )
        else:
            self.ask(call, name, body, on_response)

    def _wrote(self, writes: list[Write]) -> None:
        for key, range_end in writes:
            self.cache.wrote(key, range_end)

    def ask(
        self,
        call: Call,
        name: bytes,
        body: bytes,
        on_response: Callable[[bytes, str], None],
        lagging: str = "",
        on_no_response: Callable[[], bool] | None = None,
    ) -> None:
        """Send a client's request to a member. `name` is a KV method, or the path of Take.

        If `--namespace` is set, its prefix is added to the request's keys and removed from the
        response's keys. The member with the URL `lagging` is tried last. `UnaryForwarder` describes
        the callbacks.
        """
        path = name if name == TAKE else KV + name
        rewriting = self._rewritings.get(path, _AS_IT_IS)

        def came(message: bytes, member: str) -> None:
            response = rewriting.response(message)
            self.saw(call.peer, revision_of(response))
            on_response(response, member)

        UnaryForwarder(
            forwarding=self._forwarding,
            call=call,
            path=path,
            request=rewriting.request(body),
            on_response=came,
            last=lagging,
            on_no_response=on_no_response,
        )


def writes_of(request: TxnRequest) -> Iterable[Write]:
    """Yield the keys and ranges that a transaction may write."""
    for op in (*request.success, *request.failure):
        yield from _writes_of_op(op)


def _writes_of_op(op: RequestOp) -> Iterable[Write]:
    if op.request_put is not None:
        yield op.request_put.key, b""
    elif op.request_delete_range is not None:
        yield op.request_delete_range.key, op.request_delete_range.range_end
    elif op.request_txn is not None:
        yield from writes_of(op.request_txn)


def _linearize(request: TxnRequest) -> None:
    for op in (*request.success, *request.failure):
        if op.request_range is not None:
            op.request_range.serializable = False
        elif op.request_txn is not None:
            _linearize(op.request_txn)


def credentials_of(call: Call) -> bytes:
    """Return the call's authentication token, or empty bytes if it has none."""
    return call.head.first(b"token") or call.head.first(b"authorization") or b""


def revision_of(response: bytes) -> int:
    """Return the revision in an encoded response's header, or 0 if there is none.

    Each RangeStream chunk wraps a range response, and only the last chunk has a header. The earlier
    chunks start with key-value pairs, whose arbitrary bytes must not be mistaken for a header.
    """
    try:
        if response[0] != _HEADER:
            return 0
        size, pos = read_varint(response, 1)
        if response[pos] == _HEADER:
            size, pos = read_varint(response, pos + 1)
        end = pos + size
        while pos < end:
            tag = response[pos]
            if tag & 7:  # Not a varint field, so this message is not a header.
                return 0
            value, pos = read_varint(response, pos + 1)
            if tag == _REVISION:
                return value
    except IndexError, DecodeError:
        pass
    return 0


def _guarded(handler: Callable[[Call, bytes], None]) -> Callable[[Call, bytes], None]:
    def guarded(call: Call, body: bytes) -> None:
        try:
            handler(call, body)
        except DecodeError as error:
            call.fail(INTERNAL, f"grpc: error unmarshalling request: {error}")

    return guarded
