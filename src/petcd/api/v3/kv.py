"""etcdserverpb.KV: Range, Put, DeleteRange and Txn.

RangeStream is in the `range_stream` module, and Compact in the `compaction` module.

Three kinds of request have a fast path, which builds no request object: a Put, a read of one key at
the current revision with no option except `serializable`, and a transaction that consists only of
puts without options. All other requests are fully decoded. A write is checked and proposed in its
canonical encoding (see `wire.canonical`).
"""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from petcd.api.errors import DATA_LOSS, status_of
from petcd.api.large_responses import SMALL_BYTES
from petcd.api.service_host import Applied, Host
from petcd.api.v3.compaction import compact
from petcd.api.v3.large_txn import LargeTxn, Write, needs_revision_check
from petcd.api.v3.proposing import fail_write, propose_body
from petcd.api.v3.range_stream import RangeStreamSender
from petcd.api.v3.unary import unary_handler
from petcd.base.errors import Overloaded
from petcd.base.scheduler import Steps
from petcd.core.auth import Identity
from petcd.core.member.apply import DELETE_RANGE, PUT, TXN, Outcome
from petcd.core.member.errors import NoSpace, QuotaExceeded, RequestTooLarge, ResponseLost
from petcd.core.member.quota import PUT_OVERHEAD_BYTES, puts_cost, txn_cost
from petcd.core.mvcc.errors import MvccError, StoreReplaced
from petcd.core.mvcc.keyspace import Pin
from petcd.core.mvcc.range import RangeResult
from petcd.core.mvcc.store import DeleteOutcome, PutOutcome
from petcd.core.mvcc.txn import delete_response
from petcd.core.mvcc.txn_response import TxnReading, TxnResult
from petcd.core.mvcc.validation import (
    are_valid_puts,
    check_delete,
    check_put_fields,
    check_range,
    check_txn,
    is_readonly,
    is_serializable,
)
from petcd.transport.http2.call import UnaryCall
from petcd.transport.router import Router
from petcd.wire import rpcs
from petcd.wire.canonical import canonical
from petcd.wire.codec import DecodeError
from petcd.wire.fast.hot import (
    header_bytes,
    internal_put,
    internal_request,
    parse_put,
    parse_range_key,
    put_response,
    range_response,
)
from petcd.wire.fast.hot_responses import HeaderFields, key_response
from petcd.wire.fast.hot_txn import Puts, parse_puts
from petcd.wire.kv import (
    CompactionRequest,
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    TxnRequest,
)
from petcd.wire.stepwise import is_light

# The byte "/". The v2 API marks each directory with a key that ends in "/". No other keys are
# hidden from v3 clients, so a read calls `store.hides` only for keys that end in this byte.
SLASH: Final = 0x2F
# In an encoded RangeRequest, a protobuf tag and a length precede the key. Together they take at
# most this many bytes in any request that `parse_range_key` accepts.
KEY_HEAD_BYTES_MAX: Final = 3
# The error for a write whose response could not be built. No etcd client retries DATA_LOSS.
_NO_MEMORY_FOR_RESPONSE: Final = (
    "petcd: the write was applied, but its response was lost because the member lacked memory; "
    "do not retry the write"
)


class KvService:
    """Handlers of the KV service."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._member = host.member
        self._header_prefix = host.header_prefix
        self._header_fields = HeaderFields(host.header_prefix)
        self._last_revision = self._last_term = -1
        self._last_header = b""
        self._store = host.member.store
        self._large = host.large_responses
        self._users = host.member.applier.users
        self._rules = host.member.applier.access
        # Store the bound method, so that Python does not create a new one for every put.
        self._finish_put: Applied[tuple[UnaryCall, bytes]] = self._respond_put

    def register(self, router: Router) -> None:
        """Add the methods to the router."""
        router.serve(
            rpcs.KV,
            Range=self.range,
            Put=self.put,
            DeleteRange=self.delete_range,
            Txn=self.txn,
            Compact=unary_handler(
                self._host.tasks, CompactionRequest.decode, partial(compact, self._host)
            ),
            RangeStream=self.range_stream,
        )

    def _header(self, revision: int) -> bytes:
        return header_bytes(self._header_prefix, revision, self._member.term)

    def _header_now(self) -> bytes:
        """Return the encoded `header` field of a response, with the current revision and Raft term.

        The encoding is cached until the revision or the term changes.
        """
        revision, term = self._store.revision, self._member.term
        if revision != self._last_revision or term != self._last_term:
            self._last_revision, self._last_term = revision, term
            self._last_header = self._header_fields.at(revision, term)
        return self._last_header

    # -- range --------------------------------------------------------------------------------

    def range(self, call: UnaryCall, body: bytes) -> None:
        """Handle Range.

        A single-key read is served immediately if it is serializable, or if this member is the only
        voter and has applied all committed entries.
        """
        try:
            key = parse_range_key(body)
            if key is None:
                self._range_general(call, body)
                return
        except (DecodeError, MvccError) as error:
            call.fail(*status_of(error))
            return
        # `parse_range_key` accepts no option except `serializable`, so a body that is longer than
        # the encoded key must have that option set.
        is_serializable = len(body) - len(key) > KEY_HEAD_BYTES_MAX
        if is_serializable or self._member.read_is_confirmed():
            self._respond_key(call, key)
        else:
            self._host.read(self._serve_key, (call, key), call)

    def _serve_key(self, context: tuple[UnaryCall, bytes], rejection: Exception | None) -> None:
        call, key = context
        if rejection is None:
            self._respond_key(call, key)
        else:
            _fail(call, rejection)

    def _respond_key(self, call: UnaryCall, key: bytes) -> None:
        if self._users.enabled and not self._may_read_key(call, key):
            return
        store = self._store
        kv = store.get(key)
        if kv is None or (key[-1] == SLASH and store.hides(key)):
            call.reply(self._header_now())
        elif len(kv) <= SMALL_BYTES:
            call.reply(key_response(self._header_now(), kv))
        else:
            self._serve_range((call, RangeRequest(key=key)), None)

    def _may_read_key(self, call: UnaryCall, key: bytes) -> bool:
        """Return whether the caller may read a key now. `_authorize` handles a denial.

        This is a separate method so that `_respond_key`, a hot path, contains no closure.
        """
        return self._authorize(
            call, lambda: self._respond_key(call, key), self._rules.check_range, key
        )

    def _range_general(self, call: UnaryCall, body: bytes) -> None:
        request = RangeRequest.decode(body)
        check_range(request)
        if request.serializable:
            self._serve_range((call, request), None)
        else:
            self._host.read(self._serve_range, (call, request), call)

    def _serve_range(
        self, context: tuple[UnaryCall, RangeRequest], rejection: Exception | None
    ) -> None:
        call, request = context
        if isinstance(rejection, Exception):
            call.fail(*status_of(rejection))
            return
        if self._users.enabled and not self._authorize(
            call, lambda: self._serve_range(context, None), self._check_read, request
        ):
            return
        pending = (call, request, self._host.monotonic_s())
        start = partial(self._store.range_steps, request, True)
        self._large.read(call, start, self._respond_range, pending, name="range")

    def _respond_range(
        self, pending: tuple[UnaryCall, RangeRequest, float], outcome: RangeResult | Exception
    ) -> None:
        call, request, started_s = pending
        outcome = self._read_denial(call, request) or outcome
        if not isinstance(outcome, RangeResult):
            _fail(call, outcome)
            return
        header = self._header(outcome.revision)
        # Protobuf fields may be in any order, so encode the header, `more` and `count` first. The
        # key-value pairs, which are already encoded, can then follow them.
        head = range_response(header, [], outcome.more, outcome.count)
        parts = [head, *outcome.kvs]
        self._host.range_ended(started_s, request, sum(map(len, parts)))
        _reply_parts(call, parts)

    def range_stream(self, call: Any) -> None:
        """Handle RangeStream, which returns a range of any size in chunks. `call` may be a
        wrapper of the audit log, which compiled code would reject as a `Call`."""
        RangeStreamSender(self._host, call)

    def _read_denial(self, call: UnaryCall, request: RangeRequest | TxnRequest) -> Exception | None:
        """Recheck read permission, which may have been revoked during a long read.

        Returns the error if the user no longer has permission, and None otherwise.
        """
        if not self._users.enabled:
            return None
        return self._host.callers.denial(call, self._check_read, request)

    def _check_read(self, who: Identity, request: RangeRequest | TxnRequest) -> None:
        if isinstance(request, TxnRequest):
            self._rules.check_txn(who, request)
        else:
            self._rules.check_range(who, request.key, request.range_end)

    def _authorize(
        self, call: UnaryCall, again: Callable[[], None], check: Callable[..., None], *what: object
    ) -> bool:
        """Return whether the caller passes `check(user, *what)` now.

        Writes are checked here too, so that a denied write is never proposed. If the result is
        False, this method has taken over the call, and the handler must return. The member waits
        for a linearizable read, in case its users and roles are stale, and checks again. It then
        either fails the call or calls `again` to rerun the handler.
        """
        callers = self._host.callers
        if callers.denial(call, check, *what) is None:
            return True
        callers.admit(
            call,
            lambda who: check(who, *what),
            again,
            lambda rejection: call.fail(*status_of(rejection)),
        )
        return False

    # -- put ----------------------------------------------------------------------------------

    def put(self, call: UnaryCall, body: bytes) -> None:
        """Handle Put."""
        try:
            body = canonical(PutRequest, body)
            key, value, lease, prev_kv, ignore_value, ignore_lease = parse_put(body)
            if not key or ignore_value or ignore_lease:
                check_put_fields(key, value, lease, ignore_value, ignore_lease)
        except (DecodeError, MvccError) as error:
            call.fail(*status_of(error))
            return
        host = self._host
        if PUT_OVERHEAD_BYTES + len(key) + len(value) >= host.headroom_bytes:
            self._reject_for_space(call)
            return
        if self._users.enabled and not self._may_put(call, body, key, lease, prev_kv):
            return
        request_id, who = host.next_request_id(), call.identity
        if who is None:
            data = internal_put(request_id, body)
        else:
            data = internal_request(request_id, PUT, body, who.user, who.revision)
        if len(data) > host.max_request_bytes:
            call.fail(*status_of(RequestTooLarge(len(data), host.max_request_bytes)))
            return
        host.propose(request_id, data, self._finish_put, (call, body), call)

    def _may_put(self, call: UnaryCall, body: bytes, *what: object) -> bool:
        return self._authorize(call, lambda: self.put(call, body), self._rules.check_put, *what)

    def _respond_put(self, context: tuple[UnaryCall, bytes], outcome: Outcome) -> None:
        call, body = context
        if type(outcome) is int:
            call.reply(self._header_fields.at(outcome, self._member.term))
        elif isinstance(outcome, PutOutcome):
            self._reply_write(call, put_response(self._header(outcome.revision), outcome.prev))
        elif self._host.callers.should_retry(call, outcome):
            self.put(call, body)
        else:
            _fail(call, outcome)

    def _reject_for_space(self, call: UnaryCall) -> None:
        self._host.raise_nospace()
        fail_write(call, NoSpace())

    # -- delete -------------------------------------------------------------------------------

    def delete_range(self, call: UnaryCall, body: bytes) -> None:
        """Handle DeleteRange."""
        try:
            request = DeleteRangeRequest.decode(body)
            check_delete(request)
        except (DecodeError, MvccError) as error:
            call.fail(*status_of(error))
            return
        if self._users.enabled and not self._authorize(
            call, lambda: self.delete_range(call, body), self._rules.check_delete, request
        ):
            return
        entry, context = request.encode(), (call, body)
        propose_body(self._host, call, DELETE_RANGE, entry, self._respond_delete, context)

    def _respond_delete(self, context: tuple[UnaryCall, bytes], outcome: Outcome) -> None:
        call, body = context
        if isinstance(outcome, DeleteOutcome) and outcome.unread is not None:
            start = partial(self._store.delete_response_steps, outcome)
            self._read_applied(call, outcome.revision - 1, start)
        elif isinstance(outcome, DeleteOutcome):
            header = self._header(outcome.revision)
            self._reply_write(call, delete_response(header, outcome.deleted, outcome.prevs))
        elif self._host.callers.should_retry(call, outcome):
            self.delete_range(call, body)
        else:
            _fail(call, outcome)

    # -- txn ----------------------------------------------------------------------------------

    def txn(self, call: UnaryCall, body: bytes) -> None:
        """Handle Txn. A read-only transaction is served as a read; any other is proposed."""
        host = self._host
        if not is_light(TxnRequest, body):
            self._prepare_txn(call, body)
            return
        try:
            body = canonical(TxnRequest, body)
        except DecodeError as error:
            call.fail(*status_of(error))
            return
        puts = parse_puts(body)
        if puts is not None and are_valid_puts(puts, host.max_txn_ops):
            self._txn_of_puts(call, body, puts)
            return
        request = TxnRequest.decode(body)
        try:
            check_txn(request, host.max_txn_ops)
        except MvccError as invalid:  # mypyc gives a name only one type in a function.
            call.fail(*status_of(invalid))
            return
        if is_readonly(request):
            self._read_txn(call, request)
            return
        if needs_revision_check(host, request):
            self._prepare_txn(call, body)
            return
        cost = txn_cost(request)
        if cost and cost >= host.headroom_bytes:
            self._reject_for_space(call)
            return
        if self._users.enabled and not self._authorize(
            call, lambda: self.txn(call, body), self._rules.check_txn, request
        ):
            return
        propose_body(host, call, TXN, body, self._respond_txn, (call, body), request)

    def _prepare_txn(self, call: UnaryCall, body: bytes) -> None:
        steps = LargeTxn(self._host, call, body).steps()
        self._host.scheduler.run(steps, self._txn_prepared, call, name="Txn", caller=call)

    def _txn_prepared(self, call: UnaryCall, outcome: Write | TxnRequest | Exception) -> None:
        if isinstance(outcome, Write):
            body, request, size = outcome
            context = (call, body)
            propose_body(self._host, call, TXN, body, self._respond_txn, context, request, size)
        elif isinstance(outcome, TxnRequest):
            self._read_txn(call, outcome)
        elif isinstance(outcome, QuotaExceeded):
            self._reject_for_space(call)
        else:
            _fail(call, outcome)

    def _read_txn(self, call: UnaryCall, request: TxnRequest) -> None:
        if is_serializable(request):
            self._serve_txn((call, request), None)
        else:
            self._host.read(self._serve_txn, (call, request), call)

    def _txn_of_puts(self, call: UnaryCall, body: bytes, puts: Puts) -> None:
        if puts_cost(puts) >= self._host.headroom_bytes:
            self._reject_for_space(call)
        elif not self._users.enabled or self._authorize(
            call, lambda: self.txn(call, body), self._rules.check_puts, puts
        ):
            propose_body(self._host, call, TXN, body, self._respond_txn, (call, body))

    def _serve_txn(
        self, context: tuple[UnaryCall, TxnRequest], rejection: Exception | None
    ) -> None:
        call, request = context
        if isinstance(rejection, Exception):
            call.fail(*status_of(rejection))
            return
        if self._users.enabled and not self._authorize(
            call, lambda: self._serve_txn(context, None), self._check_read, request
        ):
            return
        start = partial(self._store.txn_read_steps, request)
        self._large.read(call, start, self._respond_reading, context, name="txn")

    def _respond_reading(
        self, context: tuple[UnaryCall, TxnRequest], outcome: TxnReading | Exception
    ) -> None:
        call, request = context
        self._respond_parts(call, self._read_denial(call, request) or outcome)

    def _read_applied(
        self, call: UnaryCall, oldest_read: int, start: Callable[[Pin], Steps]
    ) -> None:
        """Read the rest of the response to a write that has just been applied."""
        pin = self._store.pin(oldest_read)
        self._host.write_responses.read(
            call,
            partial(start, pin),
            self._respond_applied,
            (call, pin),
            name="response",
            is_applied=True,
        )

    def _respond_applied(
        self, context: tuple[UnaryCall, Pin], outcome: TxnReading | Exception
    ) -> None:
        """Respond to an applied write whose response had to be read from the store afterwards.

        If a snapshot replaced the store during that read, the call fails with ResponseLost. The
        usual error, StoreReplaced, would make the client retry a write that was already applied.
        """
        call, pin = context
        pin.release()
        if isinstance(outcome, (Overloaded, MemoryError)):
            call.fail(DATA_LOSS, _NO_MEMORY_FOR_RESPONSE)
            return
        self._respond_parts(call, ResponseLost() if isinstance(outcome, StoreReplaced) else outcome)

    def _respond_parts(self, call: UnaryCall, outcome: TxnReading | Exception) -> None:
        if not isinstance(outcome, TxnReading):
            _fail(call, outcome)
            return
        _reply_parts(call, outcome.with_header(self._header(outcome.revision)))

    def _reply_write(self, call: UnaryCall, response: bytes) -> None:
        """Send the complete response to a write. A large response counts until it is sent."""
        call.reply(response)
        if len(response) > SMALL_BYTES:
            self._host.write_responses.hold(call)

    def _respond_txn(self, context: tuple[UnaryCall, bytes], outcome: Outcome) -> None:
        call, body = context
        if isinstance(outcome, TxnResult):
            if outcome.unread:
                start = partial(self._store.txn_response_steps, outcome)
                self._read_applied(call, outcome.oldest_read, start)
            else:
                self._reply_write(call, outcome.encode(self._header(outcome.revision)))
        elif self._host.callers.should_retry(call, outcome):
            self.txn(call, body)
        else:
            _fail(call, outcome)


def _reply_parts(call: UnaryCall, parts: list[bytes]) -> None:
    if sum(map(len, parts)) > SMALL_BYTES:
        call.reply_parts(parts)
    else:
        call.reply(b"".join(parts))


def _fail(call: UnaryCall, outcome: Outcome) -> None:
    assert isinstance(outcome, Exception), outcome
    fail_write(call, outcome)
