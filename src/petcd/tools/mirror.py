"""Replicates the keys with a prefix from one cluster to another.

    all keys at one revision --> destination
    later changes -------------> destination, one transaction per revision

Puts and deletes are retried, so the mirror survives restarts of either cluster. Retries have a
risk: a stalled destination member may apply the first attempt of a transaction late, and so
overwrite newer changes.
"""

from collections.abc import Iterable
from itertools import groupby
from math import inf
from operator import attrgetter

from petcd.client import methods
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.relisting import current_revision
from petcd.client.blocking.watcher import Watcher, is_stop
from petcd.client.errors import TRANSIENT, ClientError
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
RETRY_S = 1.0
BATCH_BYTES = 1 << 20
"""The maximum total size of the values in one transaction, which stays below the server's default
request size limit of 1.5 MiB."""


class Mirror:
    """Writes the keys with `prefix` to the cluster at `channel`, under `new_prefix`.

    `total` counts the puts and deletes that were applied. `waiting_for` is "source" or
    "destination" while the mirror needs a response from that cluster, and otherwise "".
    """

    def __init__(self, channel: Channel, ops_max: int, *, prefix: bytes, new_prefix: bytes) -> None:
        self.total = 0
        self.waiting_for = "source"
        self._highest = 0
        """The highest revision that the source is known to have reached."""
        self._is_ahead = False
        """Whether the source member is below `_highest`: it lags, or was rolled back."""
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
        watcher = Watcher(source, persistent=True, on_break=self._broke)
        watch = watcher.create(
            WatchCreateRequest(
                key=key,
                range_end=end,
                start_revision=revision,
                # Progress notifications keep an idle watch's revision current. Without them,
                # the watch might resume at a compacted revision after a reconnect.
                progress_notify=True,
            )
        )
        watch.on_created = self._created
        while True:
            updates = watcher.wait()
            while self._is_ahead:
                self._check_history(source)
            for update in updates:
                self._highest = max(self._highest, update.header.revision)
                for _, events in groupby(update.events or (), attrgetter("kv.mod_revision")):
                    self._write(self._operation(event) for event in events)
                if update.canceled:
                    raise ToolError(update.reason)

    def _broke(self, cause: str) -> None:
        self.waiting_for = "source"

    def _created(self, revision: int) -> None:
        self._is_ahead, self._highest = 0 < revision < self._highest, max(self._highest, revision)
        self.waiting_for = "source" if self._is_ahead else ""

    def _check_history(self, source: Channel) -> None:
        """Raise ToolError if the source has lost revisions: the watch would skip their reuse."""
        try:
            revision = current_revision(source, self._range[0], inf)
        except ClientError as error:
            if not (isinstance(error, TRANSIENT) or is_stop(error)):
                raise
            source.io.sleep(RETRY_S)
            return
        if revision < self._highest:
            raise ToolError(
                f"the source went back from revision {self._highest} to {revision}, as after a "
                "restore; run make-mirror again without --rev to copy its keys"
            )
        self._created(revision)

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
        before, self.waiting_for = self.waiting_for, "destination"
        self._channel.unary(methods.TXN, request, repeatable=True)
        self.waiting_for = before
        self.total += len(ops)
