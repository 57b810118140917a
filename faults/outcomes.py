"""Resolves writes of unknown outcome from watch events, before the linearizability check.

The Go client's short deadlines leave thousands of writes without a response, far more than the
checker can search. These writes are unconditional and their values are unique, and the watchers see
every revision. A write whose value a watcher saw was therefore applied at that revision, before the
event arrived. Any other write is dropped. This hides no violation: if a dropped write was applied,
no operation explains its revision, and the checker reports that.
"""

import copy
from collections.abc import Container

from sim.check import history as h
from sim.check.case import puts_of


def response_to(write: h.Put | h.Txn) -> h.PutResponse | h.TxnResponse:
    """Return the response to a put, or to a transaction of unconditional puts."""
    if isinstance(write, h.Put):
        return h.PutResponse()
    return h.TxnResponse(True, tuple(h.PutResponse() for _ in write.then))


def resolved(history: h.History, clients: Container[int]) -> h.History:
    """Return a copy of the history in which no write of these clients has an unknown outcome."""
    first_seen: dict[tuple[bytes, bytes], tuple[float, int]] = {}
    for message in (message for watcher in history.watchers for message in watcher.messages):
        for event in message.events:
            pair, seen = (event.kv.key, event.kv.value), (message.time_s, event.kv.mod_revision)
            first_seen[pair] = min(first_seen.get(pair, seen), seen)
    result = copy.copy(history)
    result.operations = []
    for operation in history.operations:
        if operation.response is not None or operation.client not in clients:
            result.operations.append(operation)
            continue
        put = next(iter(puts_of(operation.request)))
        if (put.key, put.value) in first_seen:
            time_s, revision = first_seen[put.key, put.value]
            completed = copy.copy(operation)
            result.end(completed, time_s, response_to(operation.request), revision)
            result.operations.append(completed)
    return result
