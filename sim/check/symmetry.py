"""Finds interchangeable operations with unknown outcome, to reduce the search in `linear`.

    Put(k, x) and Put(k, y)       both outcomes unknown; no client observed or compared x or y

Clients observe the same results whichever of these operations fills a gap. Either also fits any
later gap, because an operation that was called before one gap was called before all later gaps. The
search therefore tries one operation per equivalence class, and treats two branches as equal if they
used the same number of operations from each class.

Source: symmetry reduction in model checking, Ip and Dill 1996.
"""

from collections.abc import Hashable, Iterable, Iterator, Sequence
from typing import Any

from sim.check.history import Operation, Put, Revoke, Txn
from sim.check.v2_records import V2Delete, V2Set


def unseen_values(
    operations: Iterable[Operation], opened: Iterable[Operation], shown: Iterable[bytes]
) -> frozenset[bytes]:
    """Values that `opened` may write, that are not among those `shown`, and that no request
    compares with."""
    found = {value for op in opened for value in _values(op.request)}
    asked = {value for op in operations for value in _asked(op.request)}
    return frozenset(found.difference(asked, shown, (b"",)))


def kinds_of(opened: Sequence[Operation], unseen: frozenset[bytes]) -> list[Hashable]:
    """The equivalence class of each operation."""
    kinds: list[Hashable] = []
    for index, op in enumerate(opened):
        # An acknowledged revoke has a deadline by which it must be placed.
        is_due = type(op.request) is Revoke and op.return_s is not None
        kinds.append(index if is_due else _observable_part(op.request, unseen))
    return kinds


def _observable_part(request: Any, unseen: frozenset[bytes]) -> Any:
    """The request without the details that no client can observe."""
    kind: Any = request
    if type(request) is Txn:
        then = tuple([_observable_part(one, unseen) for one in request.then])
        otherwise = tuple([_observable_part(one, unseen) for one in request.otherwise])
        return Txn(request.compares, then, otherwise)
    if type(request) is Put and request.value in unseen:
        kind = request._replace(value=b"", prev_kv=False)
    elif type(request) is V2Set and request.value in unseen:
        kind = request._replace(value=b"", ttl_s=min(1, request.ttl_s))
    return kind if kind is request else ("unseen", kind)


def _values(request: Any) -> Iterator[bytes]:
    if type(request) is Txn:
        for one in request.then + request.otherwise:
            yield from _values(one)
    elif type(request) in (Put, V2Set):
        yield request.value


def _asked(request: Any) -> Iterator[bytes]:
    if type(request) is Txn:
        for compare in request.compares:
            if compare.target == "value":
                assert isinstance(compare.operand, bytes)
                yield compare.operand
        for one in request.then + request.otherwise:
            yield from _asked(one)
    elif type(request) in (V2Set, V2Delete):
        yield request.prev_value
