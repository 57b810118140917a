"""Transactions: choose the branches, check the operations, then execute them under one revision.

1. **Decide.** All comparisons, including those of nested transactions on the chosen path, are
   evaluated against the state before the transaction. The result is a ``Branch``: the chosen
   operations, with an inner ``Branch`` for each nested transaction.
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

A read-only transaction runs in time slices (``read_steps``). It may read any amount of data, and
sees the state at the moment its comparisons were evaluated.

Every member applies a write transaction without yielding to the event loop. It therefore reads only
about 2 ms worth of data while applying. Longer ranges are deferred: their revision is protected
from compaction, and they are read afterwards for the response (see the ``txn_response`` module).
Three kinds of reads cannot be deferred and, as in etcd, are limited only by the size of the store.
The times are for 100 values of 1 MB:

* Value comparisons over a range (0.05 s), because they decide which branch runs.
* A range between two writes (0.6 s). Both writes share one revision, so a deferred read could not
  see the first write without also seeing the second.
* The previous values of a delete that follows another write (0.8 s), because no revision shows the
  state between the two writes.

Request validation misses some conflicts between a put and a delete of the same key (see the
``validation`` module). A put with ``ignore_*`` can therefore name a key that an earlier operation
of the same transaction deletes. The transaction then fails in step 2 with KeyNotFound, as for a
missing key. etcd panics in this case.

The callers validate the request, check permissions and decide whether the transaction must go
through Raft.

Source: etcd's server/etcdserver/apply.go (Txn, compareToPath, checkRequests, applyTxn).
"""

from __future__ import annotations

from collections.abc import Generator
from typing import Final

from petcd.mvcc.errors import Compacted, FutureRevision, KeyNotFound, LeaseNotFound
from petcd.mvcc.keyspace import KeySpace
from petcd.mvcc.range import (
    SLICE_KEYS,
    Steps,
    open_end,
    pinned_range_steps,
    range_later,
    range_now,
)
from petcd.mvcc.txn_response import (
    Message,
    Piece,
    TxnReading,
    TxnResult,
    Unread,
    delete_parts,
    field,
    joined,
    range_parts,
)
from petcd.slices import SLICE_BYTES
from petcd.wire.hot import decode_kv_meta, kv_value, put_response, range_response
from petcd.wire.hot_txn import Puts
from petcd.wire.kv import (
    Compare,
    CompareResult,
    CompareTarget,
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from petcd.wire.varint import uvarint

# Protobuf tags of ResponseOp's fields 1 to 4, followed by tags used inside the responses.
_RANGE: Final = b"\x0a"
_PUT: Final = b"\x12"
_DELETE: Final = b"\x1a"
_TXN: Final = b"\x22"
_HEADER: Final = b"\x0a"
_SUCCEEDED: Final = b"\x10\x01"
_RESPONSES: Final = b"\x1a"
_DELETED: Final = b"\x10"
_PREV_KVS: Final = b"\x1a"
_HEADER_REVISION: Final = b"\x18"


class Branch:
    """The operations that a transaction's comparisons selected.

    If ``ops[i]`` is a nested transaction, ``inner[i]`` is the branch selected for it.
    """

    __slots__ = ("inner", "ops", "succeeded")

    def __init__(self, succeeded: bool, ops: list[RequestOp], inner: dict[int, Branch]) -> None:
        self.succeeded = succeeded
        self.ops = ops
        self.inner = inner

    def flat(self) -> list[RequestOp]:
        """Return the operations in execution order, with nested transactions expanded."""
        flat: list[RequestOp] = []
        for i, op in enumerate(self.ops):
            if i in self.inner:
                flat += self.inner[i].flat()
            else:
                flat.append(op)
        return flat


def execute(space: KeySpace, request: TxnRequest) -> TxnResult:
    """Execute a transaction, and increment ``space.revision`` if it changed anything.

    May raise KeyNotFound, LeaseNotFound, FutureRevision or Compacted, in which case nothing has
    changed.
    """
    branch = decide(space, request)
    ops = branch.flat()
    _check_puts(space, ops)
    _check_ranges(space, ops)
    if len(ops) > 1:
        space.counts.txns += 1
    run = _Run(space, ops)
    response = run.branch(branch)
    if run.sub:
        space.revision = run.main
    return TxnResult(space.revision, branch.succeeded, response, run.unread)


def execute_puts(space: KeySpace, puts: Puts) -> TxnResult:
    """Execute a transaction that consists only of puts.

    Raises LeaseNotFound, without changing anything, if a put names a lease that does not exist.
    """
    for _, _, lease in puts:
        if lease and not space.leases.exists(lease):
            raise LeaseNotFound(lease)
    if len(puts) > 1:
        space.counts.txns += 1
    main = space.revision + 1
    for sub, (key, value, lease) in enumerate(puts):
        space.put(key, value, lease, main, sub)
    space.revision = main
    response = field(_RESPONSES, field(_PUT, put_response(_HEADER_REVISION + uvarint(main), None)))
    return TxnResult(main, True, _SUCCEEDED + response * len(puts), [])


def read_steps(space: KeySpace, request: TxnRequest) -> Generator[None, None, TxnReading]:
    """Execute a transaction that consists only of ranges, yielding about every 2 ms.

    The revisions being read are pinned, so concurrent writes and compactions do not affect the
    result. FutureRevision and Compacted are raised before the first yield.
    """
    branch = decide(space, request)
    _check_ranges(space, branch.ops)
    current = space.revision
    ranges = [op.request_range for op in branch.ops if op.request_range is not None]
    pinned = [each.revision if each.revision > 0 else current for each in ranges]
    if len(ranges) > 1:
        space.counts.txns += 1
    space.counts.ranges += len(ranges)
    header = _HEADER_REVISION + uvarint(current)
    parts = [_SUCCEEDED] if branch.succeeded else []
    read = 0  # keys read since the last yield (may be an underestimate)
    for revision in pinned:
        space.pin(revision)
    try:
        # Create all readers before the first yield. A reader can count the keys in its range
        # cheaply only while its revision is still the store's latest.
        readers = [
            pinned_range_steps(space, each, revision, current, True)
            for each, revision in zip(ranges, pinned, strict=True)
        ]
        for reader in readers:
            if read >= SLICE_KEYS:
                read = 0
                yield
            found = yield from reader
            read += found.count + 1
            response = range_parts(header, found)
            size = sum(map(len, response))
            head = _RANGE + uvarint(size)
            parts += (_RESPONSES + uvarint(len(head) + size) + head, *response)
    finally:
        for revision in pinned:
            space.unpin(revision)
    return TxnReading(current, parts)


# ---------------------------------------------------------------- deciding


def decide(space: KeySpace, request: TxnRequest) -> Branch:
    """Evaluate the comparisons against the current state and return the chosen operations."""
    succeeded = all(_holds(space, compare) for compare in request.compare)
    ops = request.success if succeeded else request.failure
    inner = {
        i: decide(space, op.request_txn) for i, op in enumerate(ops) if op.request_txn is not None
    }
    return Branch(succeeded, ops, inner)


def _holds(space: KeySpace, compare: Compare) -> bool:
    """Whether a comparison holds for its key, or for every key in its range."""
    live = space.index.live
    if compare.range_end:
        keys = space.index.live_keys(compare.key, open_end(compare.range_end))
    else:
        keys = [compare.key] if compare.key in live else []
    if keys:
        return all(_holds_for(space, compare, key) for key in keys)
    # For a missing key, all numeric targets are 0 and every value comparison fails.
    return compare.target != CompareTarget.VALUE and _relates(compare.result, 0, _operand(compare))


def _operand(compare: Compare) -> int:
    """Return the version, revision or lease ID that a comparison expects.

    `compare.target` selects which field of `compare` holds that number. Returns 0 if that field is
    not set.
    """
    number: int | None = None
    if compare.target == CompareTarget.VERSION:
        number = compare.version
    elif compare.target == CompareTarget.CREATE:
        number = compare.create_revision
    elif compare.target == CompareTarget.MOD:
        number = compare.mod_revision
    elif compare.target == CompareTarget.LEASE:
        number = compare.lease
    return number or 0


def _holds_for(space: KeySpace, compare: Compare, key: bytes) -> bool:
    """Whether a comparison holds for one live key."""
    create, version, main, sub, _ = space.index.live[key]
    target = compare.target
    if target == CompareTarget.VALUE:
        value, operand = kv_value(space.row(main, sub)), compare.value or b""
        return _relates(compare.result, (value > operand) - (value < operand), 0)
    number = 0
    if target == CompareTarget.VERSION:
        number = version
    elif target == CompareTarget.CREATE:
        number = create
    elif target == CompareTarget.MOD:
        number = main
    elif target == CompareTarget.LEASE:
        number = space.lease_of.get(key, 0)
    return _relates(compare.result, number, _operand(compare))


def _relates(result: int, left: int, right: int) -> bool:
    """Evaluate ``left <result> right``. An unknown operator is always true, as in etcd."""
    if result == CompareResult.EQUAL:
        return left == right
    if result == CompareResult.NOT_EQUAL:
        return left != right
    if result == CompareResult.GREATER:
        return left > right
    if result == CompareResult.LESS:
        return left < right
    return True


# ---------------------------------------------------------------- checking


def _check_puts(space: KeySpace, ops: list[RequestOp]) -> None:
    """Raise KeyNotFound or LeaseNotFound if one of the puts would fail."""
    deletes: list[DeleteRangeRequest] = []
    for op in ops:
        put = op.request_put
        if op.request_delete_range is not None:
            deletes.append(op.request_delete_range)
        if put is None:
            continue
        if (put.ignore_value or put.ignore_lease) and (
            put.key not in space.index.live or any(_deletes(d, put.key) for d in deletes)
        ):
            raise KeyNotFound(put.key)
        if put.lease and not space.leases.exists(put.lease):
            raise LeaseNotFound(put.lease)


def _deletes(delete: DeleteRangeRequest, key: bytes) -> bool:
    if not delete.range_end:
        return key == delete.key
    end = open_end(delete.range_end)
    return delete.key <= key and (not end or key < end)


def _check_ranges(space: KeySpace, ops: list[RequestOp]) -> None:
    """Raise FutureRevision or Compacted if one of the range requests in `ops` would fail.

    Outside a transaction, a negative revision means the current revision. Inside a transaction, a
    negative revision is compared with the compact revision like any other revision, and Compacted
    is raised if it is lower. The compact revision is -1 until the first compaction.
    """
    for op in ops:
        if op.request_range is None or op.request_range.revision == 0:
            continue
        revision = op.request_range.revision
        if revision > space.revision:
            raise FutureRevision(revision, space.revision)
        if revision < space.compact_revision:
            raise Compacted(revision, space.compact_revision)


# ---------------------------------------------------------------- executing


def _is_write(op: RequestOp) -> bool:
    return op.request_put is not None or op.request_delete_range is not None


class _Run:
    """Executes a transaction after its comparisons have selected the operations and those
    operations have been checked for errors.

    ``sub`` counts the changes and ``done`` counts the operations started. ``budget_keys`` and
    ``budget_bytes`` are how much the transaction may still read while it is applied. Ranges that
    exceed the budget are added to ``unread`` and read later.
    """

    __slots__ = (
        "_ops", "_put_response", "budget_bytes", "budget_keys", "done", "main", "space", "sub",
        "unread",
    )  # fmt: skip

    def __init__(self, space: KeySpace, ops: list[RequestOp]) -> None:
        self.space = space
        self._ops = ops
        self.done = 0
        self.unread: list[Unread] = []
        self.budget_bytes = SLICE_BYTES
        self.budget_keys = SLICE_KEYS
        self.main = space.revision + 1
        self.sub = 0
        # All puts of this transaction get an identical PutResponse, unless they return a previous
        # value. Encode that response only once.
        self._put_response = put_response(_HEADER_REVISION + uvarint(self.main), None)

    def revision(self) -> int:
        """The revision visible to the next operation."""
        return self.main if self.sub else self.main - 1

    def header(self) -> bytes:
        """Encode the ResponseHeader of an inner response."""
        return _HEADER_REVISION + uvarint(self.revision())

    def branch(self, branch: Branch) -> Piece:
        """Execute a branch and return the TxnResponse fields ``succeeded`` and ``responses``."""
        pieces: list[Piece] = [_SUCCEEDED] if branch.succeeded else []
        for i, op in enumerate(branch.ops):
            self.done += i not in branch.inner
            response: Piece = b""  # the response to an empty operation
            if op.request_put is not None:
                response = field(_PUT, self.put(op.request_put))
            elif op.request_range is not None:
                found = self.range(op.request_range)
                if isinstance(found, bytes):
                    response = field(_RANGE, found)
                else:
                    response = Message(_RANGE, [found])
            elif op.request_delete_range is not None:
                deletion = self.delete(op.request_delete_range)
                if isinstance(deletion, bytes):
                    response = field(_DELETE, deletion)
                else:
                    response = Message(_DELETE, [deletion])
            elif i in branch.inner:
                response = joined(_TXN, [field(_HEADER, b""), self.branch(branch.inner[i])])
            if isinstance(response, bytes):
                pieces.append(field(_RESPONSES, response))
            else:
                pieces.append(Message(_RESPONSES, [response]))
        return joined(b"", pieces)

    def put(self, request: PutRequest) -> bytes:
        """Execute a put and return the encoded PutResponse."""
        key, value, lease = request.key, request.value, request.lease
        prev = None
        if request.prev_kv or request.ignore_value or request.ignore_lease:
            prev = self.space.current(key)
            if prev is not None and request.ignore_value:
                value = kv_value(prev)
            if prev is not None and request.ignore_lease:
                lease = decode_kv_meta(prev)[3]
        is_hidden = prev is not None and self.space.hidden.has_live(key)
        self.space.put(key, value, lease, self.main, self.sub)
        self.sub += 1
        if prev is None or not request.prev_kv or is_hidden:
            return self._put_response
        return put_response(self.header(), prev)

    def range(self, request: RangeRequest) -> bytes | Unread:
        """Execute a range and return the encoded RangeResponse, or a deferred read."""
        self.space.counts.ranges += 1
        current = self.revision()
        is_short = not request.range_end and self.budget_bytes > 0
        if is_short or (self.sub and request.revision <= 0 and self._writes_again()):
            found = range_now(self.space, request, current)
            response = range_response(self.header(), found.kvs, found.more, found.count)
            self.budget_bytes -= len(response)
            return response
        steps = range_later(self.space, request, current)
        next(steps)
        if self.budget_keys > 0 and self.budget_bytes > 0:
            try:
                next(steps)
            except StopIteration as done:
                parts = range_parts(self.header(), done.value)
                response = b"".join(parts)
                self.budget_keys -= min(request.limit or done.value.count, done.value.count) + 1
                self.budget_bytes -= len(response)
                return response
            self.budget_bytes = 0
        self.unread.append(Unread(self.header(), steps, range_parts))
        return self.unread[-1]

    def _writes_again(self) -> bool:
        """Return whether the transaction has later writes, which the current range must not see."""
        return any(_is_write(op) for op in self._ops[self.done :])

    def delete(self, request: DeleteRangeRequest) -> bytes | Unread:
        """Execute a delete and return the encoded DeleteRangeResponse, or a deferred read."""
        space = self.space
        space.counts.deletes += 1
        keys = deleted_keys(space, request.key, request.range_end)
        shown = space.shown(keys)
        later, prevs = None, read_prev_kvs(space, shown) if request.prev_kv else []
        if prevs is None and not self.sub:
            later = defer_prev_kvs(space, request)
        elif prevs is None:
            prevs = [space.current(key) or b"" for key in shown]
        space.delete(keys, self.main, self.sub)
        self.sub += len(keys)
        if later is None:
            return delete_response(self.header(), len(shown), prevs or [])
        self.unread.append(Unread(self.header(), later, delete_parts))
        return self.unread[-1]


def read_prev_kvs(space: KeySpace, keys: list[bytes]) -> list[bytes] | None:
    """Return the current encoded KeyValue of each of `keys`, which must exist.

    Returns None if there are too many keys or bytes to read in one time slice (see SLICE_KEYS and
    SLICE_BYTES).
    """
    if len(keys) > SLICE_KEYS:
        return None
    pairs: list[bytes] = []
    budget_bytes = SLICE_BYTES
    for key in keys:
        if budget_bytes < 0:
            return None
        pairs.append(space.current(key) or b"")
        budget_bytes -= len(pairs[-1])
    return pairs


def defer_prev_kvs(space: KeySpace, request: DeleteRangeRequest) -> Steps:
    """Return a generator that later reads the KeyValues that ``request`` is about to delete.

    Call this before the delete. The current revision is protected from compaction until the
    generator finishes.
    """
    same_range = RangeRequest(key=request.key, range_end=request.range_end)
    steps = range_later(space, same_range, space.revision, _PREV_KVS)
    next(steps)
    return steps


def delete_response(header: bytes, deleted: int, prevs: list[bytes]) -> bytes:
    """Encode a DeleteRangeResponse. ``prevs`` holds the deleted KeyValues, already encoded."""
    parts = [field(_HEADER, header)]
    if deleted:
        parts.append(_DELETED + uvarint(deleted))
    parts += [field(_PREV_KVS, kv) for kv in prevs]
    return b"".join(parts)


def deleted_keys(space: KeySpace, key: bytes, range_end: bytes) -> list[bytes]:
    """Return the live keys that a delete request matches, in ascending order."""
    if range_end:
        return space.index.live_keys(key, open_end(range_end))
    return [key] if key in space.index.live else []
