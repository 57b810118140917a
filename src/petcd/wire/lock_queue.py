"""Builds the KV requests for the waiter queue on which locks and elections are based.

    name/<lease ID in hex>   a waiter key, attached to that lease

The oldest key under ``name/`` holds the lock or the leadership. petcd's server and client send the
same requests as etcd's clients, so all of them share one queue.

Source: etcd 3.5.33, client/v3/concurrency.
"""

from petcd.wire.kv import (
    Compare,
    CompareTarget,
    PutRequest,
    RangeRequest,
    RequestOp,
    SortOrder,
    SortTarget,
    TxnRequest,
    TxnResponse,
)


def waiter_range(name: bytes) -> tuple[bytes, bytes]:
    """Return the key and range end that cover all waiter keys for a name."""
    return name + b"/", name + b"0"


def waiter_key(name: bytes, lease_id: int) -> bytes:
    """Return the waiter key for a lease."""
    return name + f"/{lease_id:x}".encode()


def created_at(key: bytes, revision: int) -> Compare:
    """Build a comparison that is true if the key's create revision equals ``revision``. With
    revision 0, it is true if the key does not exist."""
    return Compare(key=key, target=CompareTarget.CREATE, create_revision=revision)


def join_request(put: PutRequest) -> TxnRequest:
    """Build a transaction that puts a waiter key, or reads the key if it already exists."""
    return TxnRequest(
        compare=[created_at(put.key, 0)],
        success=[RequestOp(request_put=put)],
        failure=[RequestOp(request_range=RangeRequest(key=put.key))],
    )


def joined_at(response: TxnResponse) -> int:
    """Return the waiter key's create revision, given the response to `join_request`."""
    if response.succeeded:
        assert response.header is not None
        return response.header.revision
    found = response.responses[0].response_range
    assert found is not None and found.kvs
    return found.kvs[0].create_revision


def previous_waiter(name: bytes, revision: int, *, keys_only: bool = False) -> RangeRequest:
    """Build a RangeRequest that finds a waiter's predecessor in the queue ``name``. ``revision`` is
    the create revision of the waiter's own key, and the predecessor is the newest key created
    before that revision."""
    key, end = waiter_range(name)
    return RangeRequest(
        key=key,
        range_end=end,
        limit=1,
        sort_order=SortOrder.DESCEND,
        sort_target=SortTarget.CREATE,
        keys_only=keys_only,
        max_create_revision=revision - 1,
    )


def first_waiter(name: bytes) -> RangeRequest:
    """Build a request for the oldest waiter key, which holds the lock or the leadership."""
    key, end = waiter_range(name)
    return RangeRequest(
        key=key, range_end=end, limit=1, sort_order=SortOrder.ASCEND, sort_target=SortTarget.CREATE
    )
