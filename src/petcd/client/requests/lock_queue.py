"""Builds the requests for the waiter queue of locks and elections.

Callers must pass keys that already include the client's namespace. The messages are built by
`petcd.wire.lock_queue`, which `etcdctl` also uses and which does not add a namespace.
"""

from functools import partial
from typing import Any, NamedTuple

from petcd.client import methods
from petcd.client.codecs import to_text
from petcd.client.requests.call import Call
from petcd.client.requests.view import View
from petcd.client.results import KeyValue
from petcd.wire.fast.hot_client import pair_of
from petcd.wire.kv import (
    Compare,
    CompareResult,
    CompareTarget,
    PutRequest,
    RangeRequest,
    RangeResponse,
    RequestOp,
    TxnRequest,
    TxnResponse,
)
from petcd.wire.lock_queue import created_at, first_waiter, join_request, joined_at, previous_waiter


def join(key: bytes, value: bytes, lease_id: int) -> Call[int]:
    """Create a waiter key unless it exists. The result is its create revision. Idempotent."""
    request = join_request(PutRequest(key=key, value=value, lease=lease_id)).encode()
    return Call(methods.TXN, request, _joined, what=_queue(key))


def _joined(response: bytes) -> int:
    return joined_at(TxnResponse.decode(response))


def _queue(key: bytes) -> str:
    return f"wait in the lock queue as {to_text(key)!r:.80}"


class Position(NamedTuple):
    """A waiter's position in its queue at the store revision `revision`.

    `ahead` has the keys directly before the waiter's. `oldest` has the keys and lease IDs at the
    front of the queue, but only if the queue has a key without a lease.
    """

    is_queued: bool
    ahead: list[bytes]
    oldest: dict[bytes, int]
    revision: int


def position(key: bytes, revision: int, *, before: bytes, seats: int) -> Call[Position]:
    """Find up to `seats` keys under the prefix `before` that are older than the waiter key `key`.

    `revision` is the create revision of `key`.
    """
    ahead, oldest = previous_waiter(before, revision, keys_only=True), first_waiter(before)
    ahead.limit = oldest.limit = seats
    oldest.max_create_revision = revision - 1
    all_have_leases = Compare(
        key=ahead.key,
        range_end=ahead.range_end,
        target=CompareTarget.LEASE,
        result=CompareResult.NOT_EQUAL,
        lease=0,
    )
    reads = [RequestOp(request_range=each) for each in (ahead, oldest, RangeRequest(key=key))]
    compare = [created_at(key, revision), all_have_leases]
    request = TxnRequest(compare=compare, success=reads[:1], failure=reads).encode()
    return Call(methods.TXN, request, partial(_position, revision), True, _queue(key))


def _position(created: int, response: bytes) -> Position:
    txn = TxnResponse.decode(response)
    assert txn.header is not None
    ahead, *others = [each.response_range.kvs for each in txn.responses if each.response_range]
    oldest, own = others or ([], [])
    is_queued = txn.succeeded or any(kv.create_revision == created for kv in own)
    leases = {kv.key: kv.lease for kv in oldest}
    return Position(is_queued, [kv.key for kv in ahead], leases, txn.header.revision)


def leader[V](view: View[V], name: bytes) -> Call[tuple[KeyValue[V] | None, int]]:
    """Read the oldest waiter key of the election `name`, which is the leader's key.

    The result is that key (None if there are no waiters) and the store revision of the read.
    """
    request = first_waiter(name).encode()
    what = f"leader of {to_text(name)!r:.80}"
    return Call(methods.RANGE, request, partial(_leader, view), True, what)


def _leader(view: View[Any], response: bytes) -> tuple[KeyValue[Any] | None, int]:
    found = RangeResponse.decode(response)
    assert found.header is not None
    return (view.kv(pair_of(found.kvs[0])) if found.kvs else None), found.header.revision
