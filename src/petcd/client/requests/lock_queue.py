"""Builds the requests for the waiter queue of locks and elections.

Callers must pass keys that already include the client's namespace. The messages are built by
`petcd.wire.lock_queue` and `petcd.wire.queue_position`, which `etcdctl` also uses and which do not
add a namespace.
"""

from __future__ import annotations

from functools import partial
from typing import Any, TypeVar

from petcd.client import methods
from petcd.client.codecs import to_text
from petcd.client.requests.call import Call
from petcd.client.requests.view import View
from petcd.client.results import KeyValue
from petcd.wire.fast.hot_client import pair_of
from petcd.wire.kv import PutRequest, RangeResponse, TxnResponse
from petcd.wire.lock_queue import first_waiter, join_request, joined_at
from petcd.wire.queue_position import Predecessors, decode_predecessors, predecessors_request

V = TypeVar("V")


def join(key: bytes, value: bytes, lease_id: int) -> Call[int]:
    """Create a waiter key unless it exists. The result is its create revision. Idempotent."""
    request = join_request(PutRequest(key=key, value=value, lease=lease_id)).encode()
    return Call(methods.TXN, request, _joined, what=_queue(key))


def _joined(response: bytes) -> int:
    return joined_at(TxnResponse.decode(response))


def _queue(key: bytes) -> str:
    return f"wait in the lock queue as {to_text(key)!r:.80}"


def predecessors(key: bytes, revision: int, *, before: bytes, seats: int) -> Call[Predecessors]:
    """Find the waiters that are ahead of the waiter key `key` in the queue.

    These are the keys under the prefix `before` that were created earlier than `key`. At most
    `seats` keys are returned. `revision` is the create revision of `key`.
    """
    request = predecessors_request(key, revision, queue=before, limit=seats)
    return Call(methods.TXN, request, decode_predecessors, True, _queue(key))


def leader(view: View[V], name: bytes) -> Call[tuple[KeyValue[V] | None, int]]:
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
