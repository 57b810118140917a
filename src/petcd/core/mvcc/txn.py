"""Transactions: choose the branches, check the operations, then execute them under one revision.

1. **Decide.** All comparisons, including those of nested transactions on the chosen path, are
   evaluated against the state before the transaction. The result is a plan of the chosen
   operations (see the ``txn_plan`` module).
2. **Check.** Find everything that could still fail: first the puts (``ignore_*`` on a missing key,
   a missing lease), then the ranges (a future or compacted revision). Nothing is written until all
   checks pass, so a failed transaction has no effect.
3. **Execute** the operations in order. Reads see earlier writes of the same transaction. Each
   change gets the next sub revision.

The header of each operation's response contains only a revision. A put reports the transaction's
new revision. A range or delete reports the old revision if the transaction has changed nothing up
to and including that operation, and the new revision otherwise. The header of a nested transaction
is present but empty. The response is built directly as bytes, because the KeyValues in it are
already encoded.

A read-only transaction runs in steps (``read_steps``). It may read any amount of data, and
sees the state at the moment its comparisons were evaluated.

A write transaction also runs in bounded steps, but no other write can run between them. While it is
applied, it therefore reads only about 2 ms worth of data for its response. All further reads are
deferred, even those between two writes: the index can look up a key as of any sub revision. Only
the member that responds performs the deferred reads (see the ``txn_response`` module).

Request validation misses some conflicts between a put and a delete of the same key (see the
``validation`` module). A put with ``ignore_*`` can therefore name a key that an earlier operation
of the same transaction deletes. The transaction then fails in step 2 with KeyNotFound, as for a
missing key. etcd panics in this case.

The callers validate the request, check permissions and decide whether the transaction must go
through Raft.

Source: etcd's server/etcdserver/apply.go (Txn, compareToPath, checkRequests, applyTxn).
"""

from collections.abc import Generator
from typing import Final

from petcd.base import steps
from petcd.base.steps import ROW_BYTES, StepBudget
from petcd.core.mvcc.delete import delete_steps, first_keys, read_prev_kvs
from petcd.core.mvcc.errors import LeaseNotFound
from petcd.core.mvcc.keyspace import KeySpace
from petcd.core.mvcc.range import RANGE_KVS, pinned_range_steps, steps_within_revision
from petcd.core.mvcc.revision import SUB_END
from petcd.core.mvcc.txn_plan import (
    NESTED_END,
    NESTED_FAILED,
    NESTED_SUCCEEDED,
    Planner,
    check_revision,
)
from petcd.core.mvcc.txn_response import (
    DELETE_RESPONSE,
    PUT_RESPONSE,
    RANGE_RESPONSE,
    RESPONSES,
    Message,
    Piece,
    TxnReading,
    TxnResult,
    Unread,
    field,
    joined,
    range_parts,
)
from petcd.wire.fast.hot import kv_value, put_response
from petcd.wire.fast.hot_txn import Puts
from petcd.wire.kv import DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest
from petcd.wire.varint import uvarint

# The protobuf tag of ResponseOp.response_txn, followed by tags used inside the responses.
_TXN_RESPONSE: Final = b"\x22"
_HEADER: Final = b"\x0a"
_SUCCEEDED: Final = b"\x10\x01"
_DELETED: Final = b"\x10"
_PREV_KVS: Final = b"\x1a"
_HEADER_REVISION: Final = b"\x18"
# The work units of one put or single-key read, including its response.
_OPERATION_WORK: Final = 3


def execute_steps(space: KeySpace, request: TxnRequest) -> Generator[None, None, TxnResult]:
    """Execute a transaction in steps, and increment ``space.revision`` if it changed anything.

    May raise KeyNotFound, LeaseNotFound, FutureRevision or Compacted, in which case nothing has
    changed.
    """
    budget = StepBudget(space.step_work)
    plan = Planner(space, budget)
    succeeded = yield from plan.decide(request)
    yield from plan.check()
    if plan.count > 1:
        space.counts.txns += 1
    run = _Run(space, budget)
    response = yield from run.execute(plan.ops, succeeded)
    space.publish()
    return TxnResult(space.revision, succeeded, response, run.oldest_read)


def execute_puts(space: KeySpace, puts: Puts) -> TxnResult:
    """Execute a transaction that consists only of puts.

    Raises LeaseNotFound, without changing anything, if a put names a lease that does not exist.
    """
    for _, _, lease in puts:
        if lease and not space.leases.exists(lease):
            raise LeaseNotFound(lease)
    if len(puts) > 1:
        space.counts.txns += 1
    for key, value, lease in puts:
        space.put_next(key, value, lease)
    space.publish()
    header = _HEADER_REVISION + uvarint(space.revision)
    response = field(RESPONSES, field(PUT_RESPONSE, put_response(header, None)))
    return TxnResult(space.revision, True, _SUCCEEDED + response * len(puts))


def read_steps(space: KeySpace, request: TxnRequest) -> Generator[None, None, TxnReading]:
    """Execute a transaction that consists only of ranges, yielding about every 2 ms.

    The revisions being read are pinned, so concurrent writes and compactions do not affect the
    result. May raise FutureRevision or Compacted.
    """
    current, compacted = space.revision, space.compact_revision
    plan = Planner(space, StepBudget(space.step_work))
    space.pin(compacted)
    try:
        succeeded = yield from plan.decide(request)
    finally:
        space.unpin(compacted)
    ranges = [op.request_range for op in plan.ops if op.request_range is not None]
    for each in ranges:
        check_revision(each.revision, current, compacted)
    pinned = [each.revision if each.revision > 0 else current for each in ranges]
    if len(ranges) > 1:
        space.counts.txns += 1
    space.counts.ranges += len(ranges)
    header = _HEADER_REVISION + uvarint(current)
    parts = [_SUCCEEDED] if succeeded else []
    read = 0  # keys read since the last yield (may be an underestimate)
    for revision in pinned:
        space.pin(revision)
    try:
        # Create all readers before the next yield. A reader can count the keys in its range
        # cheaply only while its revision is still the store's latest.
        readers = [
            pinned_range_steps(space, each, revision, current, True)
            for each, revision in zip(ranges, pinned, strict=True)
        ]
        for reader in readers:
            if read >= steps.STEP_KEYS:
                read = 0
                yield
            found = yield from reader
            read += found.count + 1
            response = range_parts(header, found)
            size = sum(map(len, response))
            head = RANGE_RESPONSE + uvarint(size)
            parts += (RESPONSES + uvarint(len(head) + size) + head, *response)
    finally:
        for revision in pinned:
            space.unpin(revision)
    return TxnReading(current, parts)


class _Run:
    """Executes the checked plan of a transaction.

    ``_read_keys`` and ``_read_bytes`` are how much the transaction may still read for its response
    while it is applied. Later reads are deferred.
    """

    __slots__ = (
        "_budget",
        "_main",
        "_put_response",
        "_read_bytes",
        "_read_keys",
        "_space",
        "oldest_read",
    )

    def __init__(self, space: KeySpace, budget: StepBudget) -> None:
        self._space = space
        self._budget = budget
        self._main = space.revision + 1
        self.oldest_read = space.revision
        self._read_bytes = steps.STEP_BYTES
        self._read_keys = steps.STEP_KEYS
        # All puts of this transaction get an identical PutResponse, unless they return a previous
        # value. Encode that response only once.
        response = put_response(_HEADER_REVISION + uvarint(self._main), None)
        self._put_response = _wrapped(PUT_RESPONSE, response)

    def execute(self, ops: list[RequestOp], succeeded: bool) -> Generator[None, None, Piece]:
        """Execute a plan and return the TxnResponse fields ``succeeded`` and ``responses``."""
        pieces: list[Piece] = [_SUCCEEDED] if succeeded else []
        enclosing: list[list[Piece]] = []
        keys: list[bytes] = []  # of consecutive deletes of single keys, which run together
        for op in ops:
            delete = op.request_delete_range
            if delete is not None and not (delete.range_end or delete.prev_kv):
                keys.append(delete.key)
                if self._budget.spend(1 + len(keys[-1]) // ROW_BYTES):
                    self._delete_keys(keys, pieces)
                    yield
                continue
            if keys:
                self._delete_keys(keys, pieces)
            cost = _OPERATION_WORK
            read_bytes, read_keys = self._read_bytes, self._read_keys
            written_bytes = self._space.counts.put_bytes
            if op.request_put is not None:
                pieces.append(self._put(op.request_put))
            elif op.request_range is not None:
                pieces.append(self._range(op.request_range))
            elif delete is not None:
                deletion = yield from self._delete(delete)
                pieces.append(deletion)
            elif op is NESTED_SUCCEEDED or op is NESTED_FAILED:
                enclosing.append(pieces)
                pieces = [field(_HEADER, b""), _SUCCEEDED if op is NESTED_SUCCEEDED else b""]
            elif op is NESTED_END:
                nested, pieces = joined(_TXN_RESPONSE, pieces), enclosing.pop()
                if isinstance(nested, bytes):
                    pieces.append(field(RESPONSES, nested))
                    cost += len(nested) // ROW_BYTES
                else:
                    pieces.append(Message(RESPONSES, [nested]))
            else:
                pieces.append(field(RESPONSES, b""))  # the response to an empty operation
            size = read_bytes - self._read_bytes + self._space.counts.put_bytes - written_bytes
            if self._budget.spend(cost + read_keys - self._read_keys + size // ROW_BYTES):
                yield
        if keys:
            self._delete_keys(keys, pieces)
        return joined(b"", pieces)

    def _revision(self) -> int:
        """Return the revision visible to the next operation."""
        return self._main if self._space.sub else self._main - 1

    def _header(self) -> bytes:
        """Encode the ResponseHeader of an inner response."""
        return _HEADER_REVISION + uvarint(self._revision())

    def _position(self, request: RangeRequest) -> tuple[int, int]:
        """Return the revision that a read sees now, and the sub revision that ends the read."""
        if request.revision > 0:
            return request.revision, SUB_END
        return self._revision(), self._space.sub or SUB_END

    def _defer(self, kind: bytes, request: RangeRequest, main: int) -> Unread:
        """Return a read of the current state, for a response with ``main`` in its header."""
        revision, sub_end = self._position(request)
        self.oldest_read = min(self.oldest_read, revision)
        return Unread(
            kind,
            main=main,
            space=self._space,
            request=request,
            revision=revision,
            sub_end=sub_end,
        )

    def _put(self, request: PutRequest) -> Piece:
        space = self._space
        key, value, lease = request.key, request.value, request.lease
        response: Piece = self._put_response
        if request.prev_kv and key in space.index.live and not space.hidden.has_live(key):
            if self._read_bytes > 0:
                shown = put_response(_HEADER_REVISION + uvarint(self._main), space.current(key))
                self._read_bytes -= len(shown)
                response = _wrapped(PUT_RESPONSE, shown)
            else:
                response = self._defer(PUT_RESPONSE, RangeRequest(key=key), self._main)
        if request.ignore_value:
            value = kv_value(space.current(key) or b"")
        if request.ignore_lease:
            lease = space.lease_of.get(key) or 0
        space.put_next(key, value, lease)
        return response

    def _range(self, request: RangeRequest) -> Piece:
        self._space.counts.ranges += 1
        if self._read_bytes > 0 and (self._read_keys > 0 or not request.range_end):
            revision, sub_end = self._position(request)
            steps = steps_within_revision(self._space, request, revision, sub_end, RANGE_KVS)
            try:
                next(steps)
            except StopIteration as done:
                response = b"".join(range_parts(self._header(), done.value))
                count: int = done.value.count
                self._read_keys -= min(request.limit if request.limit > 0 else count, count) + 1
                self._read_bytes -= len(response)
                return _wrapped(RANGE_RESPONSE, response)
            self._read_bytes = 0
        return self._defer(RANGE_RESPONSE, request, self._revision())

    def _delete(self, request: DeleteRangeRequest) -> Generator[None, None, Piece]:
        space, key, range_end = self._space, request.key, request.range_end
        space.counts.deletes += 1
        prevs = read_prev_kvs(space, key, range_end, self._read_bytes) if request.prev_kv else []
        unread = None
        if prevs is None:
            self._read_bytes = 0
            same_range = RangeRequest(key=key, range_end=range_end)
            unread = self._defer(DELETE_RESPONSE, same_range, self._main)
        deleted = yield from delete_steps(space, key, range_end, 0, self._budget)
        if unread is not None:
            return unread
        response = delete_response(self._header(), deleted, prevs or [])
        self._read_bytes -= len(response) if prevs else 0
        return _wrapped(DELETE_RESPONSE, response)

    def _delete_keys(self, keys: list[bytes], pieces: list[Piece]) -> None:
        """Delete each of ``keys``, add the responses to ``pieces``, and clear ``keys``.

        The result is that of one `_delete` for each key, but the index and the rows are updated
        only once.
        """
        space = self._space
        found: dict[bytes, None] = {}
        responses: list[bytes] = []
        # The response changes only with these two numbers.
        revision, deleted, response = self._revision(), -1, b""
        for key in keys:
            count = 0
            if key not in found and first_keys(space, key, b"", 1):
                found[key] = None
                count = 0 if space.hidden.has_live(key) else 1
            if count != deleted or (found and revision != self._main):
                revision, deleted = self._main if found else revision, count
                header = _HEADER_REVISION + uvarint(revision)
                response = _wrapped(DELETE_RESPONSE, delete_response(header, deleted, []))
            responses.append(response)
        if found:
            space.delete_next(list(found))
        space.counts.deletes += len(keys)
        pieces.append(b"".join(responses))
        keys.clear()


def _wrapped(kind: bytes, response: bytes) -> bytes:
    """Encode one operation's response as an element of TxnResponse.responses."""
    return field(RESPONSES, field(kind, response))


def delete_response(header: bytes, deleted: int, prevs: list[bytes]) -> bytes:
    """Encode a DeleteRangeResponse. ``prevs`` holds the deleted KeyValues, already encoded."""
    parts = [field(_HEADER, header)]
    if deleted:
        parts.append(_DELETED + uvarint(deleted))
    parts += [field(_PREV_KVS, kv) for kv in prevs]
    return b"".join(parts)
