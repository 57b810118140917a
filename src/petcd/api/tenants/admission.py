"""Decides whether a write fits the storage limits, from the Raft entry that would be proposed.

Every API writes keys with one of three kinds of entries, and each is checked as a transaction. A
write first reserves all of its puts, in all branches. It fits a limit if it makes no key larger, or
if the stored and reserved totals are within the limit. Otherwise it must itself free enough space,
whichever branches it takes. It then claims the keys that it frees, so that no other write in flight
counts on the same space.
"""

from collections import Counter, defaultdict
from collections.abc import Generator, Iterator, Mapping
from typing import Final

from petcd.api.tenants.usage import METADATA_BYTES, PrefixUsage, Usage, amount, resize, size_of
from petcd.base.steps import ITEM_BYTES, StepBudget
from petcd.core.member.apply import PUT, V2
from petcd.core.member.v2 import paths
from petcd.core.member.v2.view import V2View, path_in_log
from petcd.wire.fast.hot import parse_put
from petcd.wire.kv import DeleteRangeRequest, PutRequest, RequestOp, TxnRequest
from petcd.wire.ranges import FROM_KEY
from petcd.wire.stepwise import decode_steps, release_steps
from petcd.wire.v2request import Request

# The cost of looking up and reserving one key, in `StepBudget` items.
_KEY_ITEMS: Final = 16


def operations(request: TxnRequest) -> Iterator[RequestOp]:
    """Yield the operations of all branches of a transaction and of its nested transactions."""
    pending = [request]
    while pending:
        txn = pending.pop()
        for op in (*txn.success, *txn.failure):
            if op.request_txn is not None:
                pending.append(op.request_txn)
            yield op


def _v2_operations(request: Request, view: V2View) -> Iterator[RequestOp]:
    """Yield the most that a v2 request can store: its node and the parent directories."""
    path = path_in_log(request.Path)
    if path is None or request.Method == "DELETE":
        return
    is_update = request.PrevExist is not False and bool(
        request.PrevExist or request.PrevIndex or request.PrevValue
    )
    if request.Method == "POST":
        # The name is not known yet, but has this length and differs for each request.
        path, is_update = paths.below(path) + b"%019x-" % request.ID, False
    directories = [] if is_update else paths.ancestors(path)
    if (view.is_directory(path) and not view.store.has(path)) if is_update else request.Dir:
        directories.append(path)
        yield RequestOp(request_delete_range=DeleteRangeRequest(key=path))
    if path not in directories or (is_update and request.Val):
        value = request.Val.encode("utf-8", "surrogateescape")
        keeps = bool(request.Refresh) and request.Method == "PUT" and request.PrevExist is not False
        yield RequestOp(request_put=PutRequest(key=path, value=value, ignore_value=keeps))
    for directory in directories:
        yield RequestOp(request_put=PutRequest(key=paths.below(directory)))


class Admission:
    """The check of one write, and its reservations. All writes share the set `claimed`."""

    def __init__(self, view: V2View, usage: Usage, claimed: set[bytes]) -> None:
        self._view = view
        self._store = view.store
        self._usage = usage
        self._claimed = claimed
        self._own_claims: set[bytes] = set()
        self._puts: dict[bytes, list[int]] = {}
        # What the puts add to the stored totals, and to the reservations of other writes.
        self._growth: defaultdict[PrefixUsage, Counter[str]] = defaultdict(Counter)
        self._unshared: defaultdict[PrefixUsage, Counter[str]] = defaultdict(Counter)
        self._budget = StepBudget()

    def check(
        self, kind: int, body: bytes, limits: Mapping[str, Mapping[bytes, int]], ops_max: int
    ) -> Generator[None, None, tuple[str, bytes] | None]:
        """Reserve space for an entry. Return the limit and the prefix that it exceeds, if any."""
        if kind == PUT:
            key, value, _, _, ignore_value, _ = parse_put(body)
            put = PutRequest(key=key, value=value, ignore_value=ignore_value)
            request = TxnRequest(success=[RequestOp(request_put=put)])
        elif kind == V2:
            request = TxnRequest(success=list(_v2_operations(Request.decode(body), self._view)))
        else:
            request = yield from decode_steps(TxnRequest, body, ops_max)
        for op in operations(request):
            if op.request_put is not None and self._usage.containing(op.request_put.key):
                self._reserve(op.request_put)
            if self._budget.spend(_KEY_ITEMS):
                yield
        exceeded = None
        for usage, growth in self._growth.items():
            for limit, by_prefix in limits.items():
                most = by_prefix.get(usage.prefix)
                if (
                    most
                    and growth[limit]
                    and not (yield from self._fits(request, usage, limit, most))
                ):
                    exceeded = limit, usage.prefix
        yield from release_steps(request)
        return exceeded

    def release(self) -> Generator[None]:
        """Give up the reservations and claims."""
        budget = StepBudget()
        while self._puts:
            key, sizes = self._puts.popitem()
            for size in sizes:
                self._usage.release(key, size)
                if budget.spend(_KEY_ITEMS):
                    yield
        self._claimed -= self._own_claims

    def _stored(self, key: bytes) -> int:
        size = size_of(key, self._store.get(key))
        self._budget.charge(size // ITEM_BYTES)
        return size

    def _size(self, put: PutRequest) -> int:
        if put.ignore_value:
            return self._stored(put.key)
        return len(put.key) + len(put.value) + METADATA_BYTES

    def _reserve(self, put: PutRequest) -> None:
        key, size, stored = put.key, self._size(put), self._stored(put.key)
        old = 0 if key in self._claimed else stored
        reserved = max([stored, *self._usage.in_flight.get(key, ())])
        for usage in self._usage.containing(key):
            resize(self._growth[usage], old, max(old, size))
            resize(self._unshared[usage], reserved, max(reserved, size))
        self._usage.reserve(key, size, stored)
        self._puts.setdefault(key, []).append(size)

    def _fits(
        self, request: TxnRequest, usage: PrefixUsage, limit: str, most: int
    ) -> Generator[None, None, bool]:
        while not self._usage.is_current(usage) and self._usage.step():
            yield
        excess = usage.stored[limit] + usage.reserved[limit] - most
        if excess <= 0:
            return True
        net = yield from self._net_growth(request, usage, limit, {})
        return net <= max(0, self._unshared[usage][limit] - excess)

    def _net_growth(
        self, txn: TxnRequest, usage: PrefixUsage, limit: str, freed: dict[bytes, None]
    ) -> Generator[None, None, int]:
        """Return the growth in the worse branch. Earlier operations may have freed `freed`."""
        results, count, in_branches = [], len(freed), list[tuple[bytes, None]]()
        for branch in (txn.success, txn.failure):
            net = 0
            for op in branch:
                put, delete = op.request_put, op.request_delete_range
                if op.request_txn is not None:
                    net += yield from self._net_growth(op.request_txn, usage, limit, freed)
                elif put is not None and put.key.startswith(usage.prefix):
                    net += amount(limit, self._size(put)) - amount(
                        limit, self._claim(put.key, freed)
                    )
                elif delete is not None:
                    net -= yield from self._deleted(delete, usage, limit, freed)
                if self._budget.spend(_KEY_ITEMS):
                    yield
            results.append(net)
            in_branches += [freed.popitem() for _ in range(len(freed) - count)]
        freed.update(in_branches)
        return max(results) if txn.compare else results[0]

    def _deleted(
        self, delete: DeleteRangeRequest, usage: PrefixUsage, limit: str, freed: dict[bytes, None]
    ) -> Generator[None, None, int]:
        """Return how much a delete frees, but stop counting when that covers all puts."""
        start, total = max(delete.key, usage.prefix), 0
        end = b"" if delete.range_end == FROM_KEY else delete.range_end or delete.key + b"\0"
        while total < self._growth[usage][limit]:
            keys = self._store.keys_from(start, end, 1)
            if not keys or not keys[0].startswith(usage.prefix):
                break
            if not self._store.hides(keys[0]):
                total += amount(limit, self._claim(keys[0], freed))
            start = keys[0] + b"\0"
            if self._budget.spend(_KEY_ITEMS):
                yield
        return total

    def _claim(self, key: bytes, freed: dict[bytes, None]) -> int:
        """Return the size that deleting or replacing a key is certain to free for this write."""
        puts = self._usage.in_flight.get(key)
        is_put = puts is not None and puts.total() > len(self._puts.get(key, ()))
        if key in freed or is_put or (key in self._claimed and key not in self._own_claims):
            return 0
        freed[key] = None
        self._claimed.add(key)
        self._own_claims.add(key)
        return self._stored(key)
