"""Replicates the keys with a prefix from one cluster to another.

    all keys at one revision --> destination
    later changes -------------> destination, one transaction per revision

Puts and deletes are retried, so the mirror survives restarts of either cluster. Retries have a
risk: a stalled destination member may apply the first attempt of a transaction late, and so
overwrite newer changes.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import groupby
from operator import attrgetter

from petcd.client import methods
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.watcher import Watcher
from petcd.tools import ToolError
from petcd.wire.kv import (
    DeleteRangeRequest,
    Event,
    EventType,
    PutRequest,
    RangeRequest,
    RangeResponse,
    RequestOp,
    TxnRequest,
)
from petcd.wire.range_pages import RangePages
from petcd.wire.ranges import prefix_end
from petcd.wire.watch import WatchCreateRequest

PAGE_KEYS = 1_000
BATCH_BYTES = 1 << 20
"""The maximum total size of the values in one transaction, which stays below the server's default
request size limit of 1.5 MiB."""


class Mirror:
    """Writes the keys with `prefix` to the cluster at `channel`, under `new_prefix`.

    `total` counts the puts and deletes that were applied.
    """

    def __init__(self, channel: Channel, ops_max: int, *, prefix: bytes, new_prefix: bytes) -> None:
        self.total = 0
        self._channel = channel
        self._ops_max = max(ops_max, 1)
        self._prefix, self._new_prefix = prefix, new_prefix
        self._range = prefix or b"\0", prefix_end(prefix)

    def copy_all(self, source: Channel) -> int:
        """Copy all keys as of one revision, and return that revision."""
        key, end = self._range
        first = RangeRequest(key=key, range_end=end, limit=PAGE_KEYS)
        pages = RangePages(first, pins_revision=True)
        while not pages.is_done:
            body = source.unary(methods.RANGE, pages.request.encode(), repeatable=True)
            page = RangeResponse.decode(body)
            self._write(self._operation(Event(kv=pair)) for pair in page.kvs)
            pages.received(page)
        return pages.request.revision

    def follow(self, source: Channel, revision: int) -> None:
        """Mirror all changes from `revision` on. Raises ToolError if the watch is canceled."""
        key, end = self._range
        watcher = Watcher(source, persistent=True)
        watcher.create(
            WatchCreateRequest(
                key=key,
                range_end=end,
                start_revision=revision,
                # Progress notifications keep an idle watch's revision current. Without them,
                # the watch might resume at a compacted revision after a reconnect.
                progress_notify=True,
            )
        )
        while True:
            for update in watcher.wait():
                for _, events in groupby(update.events or (), attrgetter("kv.mod_revision")):
                    self._write(self._operation(event) for event in events)
                if update.canceled:
                    raise ToolError(update.reason)

    def _operation(self, event: Event) -> RequestOp:
        assert event.kv is not None
        key = self._new_prefix + event.kv.key.removeprefix(self._prefix)
        if event.type == EventType.DELETE:
            return RequestOp(request_delete_range=DeleteRangeRequest(key=key))
        return RequestOp(request_put=PutRequest(key=key, value=event.kv.value))

    def _write(self, ops: Iterable[RequestOp]) -> None:
        """Apply `ops` to the destination in one transaction. Raises ClientError.

        If `ops` exceed `--max-txn-ops` or BATCH_BYTES, they are split over several transactions.
        """
        batch: list[RequestOp] = []
        size = 0
        for op in ops:
            more = len(op.request_put.value) if op.request_put is not None else 0
            if batch and (len(batch) == self._ops_max or size + more > BATCH_BYTES):
                self._send(batch)
                batch, size = [], 0
            batch.append(op)
            size += more
        if batch:
            self._send(batch)

    def _send(self, ops: list[RequestOp]) -> None:
        request = TxnRequest(success=ops).encode()
        self._channel.unary(methods.TXN, request, repeatable=True)
        self.total += len(ops)
