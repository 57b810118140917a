"""Replicates the keys with a prefix from one cluster to another.

    all keys at one revision --> destination
    later changes -------------> destination, one transaction per revision

The mirror stores no state, so it cannot tell a key that the source has deleted since an earlier run
from a key that belongs to the destination. The caller decides what happens to such extra keys.

The mirror stops if the history of either cluster is replaced. It notices that at the source as
every watch does, and at the destination in the response to its next write.

Puts and deletes are retried, so the mirror survives restarts of either cluster. Retries have a
risk: a stalled destination member may apply the first attempt of a transaction late, and so
overwrite newer changes.
"""

from collections.abc import Iterable, Iterator
from itertools import groupby
from operator import attrgetter

from petcd.base.go_text.quoting import quote
from petcd.client import methods
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.watcher import Watcher
from petcd.client.errors import PermissionDenied
from petcd.client.history import History
from petcd.client.watch_session import Replaced, WatchUpdate
from petcd.tools import ToolError
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import (
    DeleteRangeRequest,
    Event,
    EventType,
    KeyValue,
    PutRequest,
    RangeRequest,
    RangeResponse,
    RequestOp,
    TxnRequest,
    TxnResponse,
)
from petcd.wire.range_pages import RangePages
from petcd.wire.ranges import prefix_end
from petcd.wire.watch import WatchCreateRequest

PAGE_KEYS = 1_000
EXTRA_KEYS = ("fail", "keep", "delete")
"""What the initial copy can do about keys that only the destination has."""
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
        self._written = ResponseHeader()
        """The header of the destination's last response to a write."""
        self._channel = channel
        self._ops_max = max(ops_max, 1)
        self._prefix, self._new_prefix = prefix, new_prefix

    def run(self, source: Channel, *, revision: int = 0, extra_keys: str = "fail") -> None:
        """Mirror all changes from `revision` on, or with 0, copy the current keys first.

        Ends only by raising ToolError or ClientError.
        """
        copies = revision <= 0
        if copies:
            revision = _header(source, self._prefix).revision + 1
        watcher = Watcher(source, persistent=True, on_break=self._broke)
        # Progress notifications keep an idle watch's revision current. Without them, the watch
        # might resume at a compacted revision after a reconnect.
        request = WatchCreateRequest(start_revision=revision, progress_notify=True)
        request.key, request.range_end = _range(self._prefix)
        watch = watcher.create(request, History(revision - 1))
        watch.on_created = self._created
        updates: list[WatchUpdate] = []
        while (
            self.waiting_for and not watch.ended
        ):  # The watch also notices a restore during the copy.
            updates += watcher.wait()
        if copies and not watch.ended:
            self._copy(source, revision - 1, extra_keys)
        while True:
            for update in updates:
                self._apply(update)
            updates = watcher.wait()

    def _copy(self, source: Channel, revision: int, extra_keys: str) -> None:
        if extra_keys == "delete":
            self._check_overlap(source)
            extra = self._extra_keys(source, revision)
            self._write(
                RequestOp(request_delete_range=DeleteRangeRequest(key=key)) for key in extra
            )
        elif extra_keys == "fail" and (key := next(self._extra_keys(source, revision), None)):
            raise ToolError(
                f"the destination has keys that the source lacks, such as {quote(key)}; the source "
                "may have deleted them since an earlier run. Pass --extra-keys=delete to delete "
                "them, or --extra-keys=keep"
            )
        pairs = self._read(source, "source", self._prefix, revision)
        self._write(self._operation(Event(kv=pair)) for pair in pairs)

    def _check_overlap(self, source: Channel) -> None:
        """Raise ToolError if the source's own keys could count as extra keys."""
        short, long = sorted([self._prefix, self._new_prefix], key=len)
        if short != long and long.startswith(short):
            destination = _header(self._channel, self._new_prefix)
            if _header(source, self._prefix).cluster_id == destination.cluster_id:
                raise ToolError(
                    "--extra-keys=delete could delete keys of the source, because both sides have "
                    "the same cluster ID and their prefixes overlap; choose another --dest-prefix"
                )

    def _extra_keys(self, source: Channel, revision: int) -> Iterator[bytes]:
        """Yield the destination's keys that the source does not have at `revision`."""
        pairs = self._read(source, "source", self._prefix, revision, keys_only=True)
        wanted, current = (self._new_key(pair.key) for pair in pairs), b""
        for pair in self._read(self._channel, "destination", self._new_prefix, keys_only=True):
            if current < pair.key:
                current = next((key for key in wanted if key >= pair.key), b"")
            if current != pair.key:
                yield pair.key

    def _read(
        self,
        channel: Channel,
        side: str,
        prefix: bytes,
        revision: int = 0,
        *,
        keys_only: bool = False,
    ) -> Iterator[KeyValue]:
        first = RangeRequest(limit=PAGE_KEYS, revision=revision, keys_only=keys_only)
        first.key, first.range_end = _range(prefix)
        pages = RangePages(first, pins_revision=False)
        while not pages.is_done:
            self.waiting_for = side
            try:
                body = channel.unary(methods.RANGE, pages.request.encode(), repeatable=True)
            except PermissionDenied as error:
                advice = "" if side == "source" else "; grant that, or pass --extra-keys=keep"
                raise ToolError(f"cannot read the {side}'s keys: {error}{advice}") from None
            self.waiting_for = ""
            page = RangeResponse.decode(body)
            yield from page.kvs
            pages.received(page)

    def _apply(self, update: WatchUpdate) -> None:
        if isinstance(update, Replaced):
            raise _replaced("source")
        for _, events in groupby(update.events or (), attrgetter("kv.mod_revision")):
            self._write(self._operation(event) for event in events)
        if update.canceled:
            raise ToolError(update.reason)

    def _broke(self, cause: str) -> None:
        self.waiting_for = "source"

    def _created(self) -> None:
        self.waiting_for = ""

    def _new_key(self, key: bytes) -> bytes:
        return self._new_prefix + key.removeprefix(self._prefix)

    def _operation(self, event: Event) -> RequestOp:
        assert event.kv is not None
        key = self._new_key(event.kv.key)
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
        body = self._channel.unary(methods.TXN, request, repeatable=True)
        self.waiting_for = before
        self.total += len(ops)
        last, header = self._written, TxnResponse.decode(body).header or ResponseHeader()
        least = last.revision + any(op.request_put is not None for op in ops)
        if last.revision and (header.revision < least or header.cluster_id != last.cluster_id):
            raise _replaced("destination")
        self._written = header


def _range(prefix: bytes) -> tuple[bytes, bytes]:
    return prefix or b"\0", prefix_end(prefix)


def _header(channel: Channel, prefix: bytes) -> ResponseHeader:
    request = RangeRequest(key=_range(prefix)[0], count_only=True).encode()
    response = RangeResponse.decode(channel.unary(methods.RANGE, request, repeatable=True))
    return response.header or ResponseHeader()


def _replaced(side: str) -> ToolError:
    return ToolError(
        f"the {side} has lost revisions or is another cluster, as after a restore; run make-mirror "
        "again without --rev to copy the source's keys"
    )
