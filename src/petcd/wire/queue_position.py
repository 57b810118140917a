"""Determines a waiter's position in a lock queue, for `etcdctl`.

One transaction checks that the waiter's key still exists and lists the waiters ahead of it, so both
results come from the same revision. The `lock_queue` module describes the keys. This module keeps
its imports to a minimum, because they add to the startup time of `etcdctl lock`.
"""

from petcd.wire.kv import RequestOp, TxnRequest, TxnResponse
from petcd.wire.lock_queue import created_at, previous_waiter


class Predecessors:
    """The waiters that are ahead of a given waiter in a lock queue, as of the store revision
    `revision`.

    `keys` are the keys of those waiters, starting with the one directly ahead of the given waiter.
    `is_queued` is False if the given waiter's own key has been deleted, and `keys` is then empty.
    """

    __slots__ = ("is_queued", "keys", "revision")

    def __init__(self, *, is_queued: bool, keys: list[bytes], revision: int) -> None:
        self.is_queued = is_queued
        self.keys = keys
        self.revision = revision


def predecessors_request(key: bytes, revision: int, *, queue: bytes, limit: int) -> bytes:
    """Encode the read-only transaction that lists up to `limit` waiters ahead of `key`.

    `revision` is the create revision of `key`, and `queue` is the name of the lock or election.
    """
    older = previous_waiter(queue, revision, keys_only=True)
    older.limit = limit
    compare = [created_at(key, revision)]
    return TxnRequest(compare=compare, success=[RequestOp(request_range=older)]).encode()


def decode_predecessors(response: bytes) -> Predecessors:
    """Decode the response to `predecessors_request`. Raises DecodeError."""
    txn = TxnResponse.decode(response)
    assert txn.header is not None
    older = txn.responses[0].response_range if txn.succeeded else None
    keys = [kv.key for kv in older.kvs] if older else []
    return Predecessors(is_queued=txn.succeeded, keys=keys, revision=txn.header.revision)
