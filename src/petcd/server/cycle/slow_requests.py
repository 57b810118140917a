"""Logs etcd's warnings about slow operations, and counts them for the metrics.

    apply request took too long     applying a batch or serving a read: --warning-apply-duration
    request stats                   a write's latency from request to response:
                                    --warning-unary-request-duration
    slow fdatasync                  a WAL fsync took more than a second
    leader failed to send out heartbeat on time; ...
    waiting for ReadIndex response took too long, retrying
    timed out waiting for read index response (...)

Slowness usually affects many requests at once, and logging to the same disk would make it worse.
Each message is therefore logged at most once per second, with a count of the skipped lines. Fields
are formatted only for lines that are written.

This module does not time the operations; its callers measure the durations and pass them in.
Source: etcd 3.5's log lines.
"""

from collections.abc import Callable, Sequence
from typing import Final

from petcd.api.errors import status_of
from petcd.api.json_gateway.calls import GatewayCall
from petcd.base.go_text.units import MICROSECOND, format_duration
from petcd.core.cluster import format_id
from petcd.core.raft.types import Entry, EntryType
from petcd.server.audit.calls import AuditedCall
from petcd.server.observability.log import LogLines
from petcd.server.observability.request_text import entry_text, key_text, request_text
from petcd.server.tracing.calls import TracedCall
from petcd.transport.http2.call import Call
from petcd.wire.kv import RangeRequest, TxnRequest

LINE_INTERVAL_S: Final = 1.0
SLOW_SYNC_S: Final = 1.0
# As in etcd, a heartbeat counts as late if more than this many heartbeat intervals have passed
# since the previous heartbeat to the same peer.
HEARTBEATS_APART: Final = 2
# The values that etcd logs in the `prefix` field of a slow-request warning for a read.
RANGE: Final = "read-only range "
TXN: Final = "read-only txn "

Fields = dict[str, object]


class SlowRequests:
    """Logs and counts slow operations. All methods run on the loop thread."""

    def __init__(
        self,
        *,
        log: LogLines,
        now_s: Callable[[], float],
        apply_s: float,
        call_s: float,
        heartbeat_s: float,
    ) -> None:
        """`now_s` returns the event loop's time.

        Applying entries or serving a read counts as slow after `apply_s` seconds. A client's write
        counts as slow if more than `call_s` seconds pass between its request and its response.
        """
        self.apply_s = apply_s
        self.call_s = call_s
        self.slow_applies = 0
        self.late_heartbeats = 0
        self._log = log
        self._now_s = now_s
        self._heartbeat_s = heartbeat_s
        # For each peer ID: the term and time of the last heartbeat sent to that peer.
        self._beats: dict[int, tuple[int, float]] = {}
        # For each log message: when it was last logged, and how many repeats were skipped since.
        self._lines: dict[str, tuple[float, int]] = {}

    # -- applying and serving ----------------------------------------------------------------

    def applied(self, took_s: float, entries: Sequence[Entry]) -> None:
        """Report that applying `entries` took longer than `apply_s`. Logs the largest entry."""
        self._too_long(
            took_s, "", lambda: entry_request(max(entries, key=lambda e: len(e.data))), len(entries)
        )

    def read(self, took_s: float, request: RangeRequest, response_bytes: int) -> None:
        """Report that a range request took longer than `apply_s`."""
        self._too_long(took_s, RANGE, lambda: request_text(request), 1, f"size:{response_bytes}")

    def read_index_late(
        self, took_s: float, contexts: Sequence[object], refusal: Exception | None
    ) -> None:
        """Report linearizable reads that waited longer than `apply_s` for their read index.

        Only the first client read is logged. `refusal` is the error if the reads failed. `contexts`
        has one item per read. For a client's read, the item is a tuple of the call and the
        requested key or request message. Any other item belongs to a read by the server itself and
        is ignored.
        """
        asked = [what for what in map(_asked, contexts) if what is not None]
        if not asked:
            return
        first = asked[0]
        prefix = TXN if isinstance(first, TxnRequest) else RANGE
        error = "" if refusal is None else status_of(refusal)[1]
        self._too_long(took_s, prefix, lambda: _read_text(first), len(asked), "", error)

    def _too_long(
        self,
        took_s: float,
        prefix: str,
        request: Callable[[], str],
        count: int,
        response: str = "",
        error: str = "",
    ) -> None:
        self.slow_applies += 1

        def fields() -> Fields:
            found: Fields = {
                "took": duration(took_s),
                "expected-duration": duration(self.apply_s),
                "prefix": prefix,
                "request": request(),
                "response": response,
            }
            if error:
                found["error"] = error
            if count > 1:
                found["requests"] = count
            return found

        self._warn("apply request took too long", fields)

    # -- request latency ---------------------------------------------------------------------------

    def answered(self, now_s: float, context: object, entries: Sequence[Entry]) -> None:
        """Log a warning if the first write in the just applied `entries` was slow for its client.

        `context` is the value that was passed to `Runtime.propose`. It usually holds the gRPC call,
        which has the exact start time. Nothing is logged if `context` holds no call, or if the call
        took at most `call_s`.
        """
        entry = next((entry for entry in entries if entry.data), entries[0])
        self._report_slow_call(now_s, context, entry)

    def gave_up(self, now_s: float, context: object) -> None:
        """Report that a write timed out before it was applied."""
        self._report_slow_call(now_s, context, None)

    def _report_slow_call(self, now_s: float, context: object, entry: Entry | None) -> None:
        call = context[0] if isinstance(context, tuple) and context else context
        if isinstance(call, AuditedCall):
            call = call.call
        # A call can have both wrappers. The AuditedCall is then the outer one, so the TracedCall is
        # unwrapped second.
        if isinstance(call, TracedCall):
            call = call.call
        if not isinstance(call, (Call, GatewayCall)) or now_s - call.started <= self.call_s:
            return
        took_s, remote, method = now_s - call.started, call.peer, call.method.path.decode()

        def fields() -> Fields:
            return {
                "time spent": duration(took_s),
                "remote": remote,
                "response type": method,
                "request size": -1 if entry is None else len(entry.data),
                "request content": "" if entry is None else entry_request(entry),
            }

        self._warn("request stats", fields)

    # -- linearizable reads ------------------------------------------------------------------------

    def read_index_retried(self, request_id: int, after_s: float) -> None:
        """Report that a ReadIndex request got no response and is being retried."""
        self._warn(
            "waiting for ReadIndex response took too long, retrying",
            lambda: {"sent-request-id": request_id, "retry-timeout": duration(after_s)},
        )

    def read_index_failed(self, timeout_s: float) -> None:
        """Report that a ReadIndex round timed out."""
        self._warn(
            "timed out waiting for read index response (local node might have slow network)",
            lambda: {"timeout": duration(timeout_s)},
        )

    # -- disk and leader -----------------------------------------------------------------------

    def synced(self, took_s: float) -> None:
        """Log a warning if a WAL fsync took longer than `SLOW_SYNC_S`."""
        if took_s > SLOW_SYNC_S:
            self._warn(
                "slow fdatasync",
                lambda: {"took": duration(took_s), "expected-duration": duration(SLOW_SYNC_S)},
            )

    def heartbeat_sent(self, to: int, term: int) -> None:
        """Record a heartbeat to the peer `to`, and log a warning if it is late."""
        now_s = self._now_s()
        before = self._beats.get(to)
        self._beats[to] = (term, now_s)
        if before is None or before[0] != term:
            return
        expected_s = HEARTBEATS_APART * self._heartbeat_s
        exceeded_s = now_s - before[1] - expected_s
        if exceeded_s > 0:
            self.late_heartbeats += 1
            self._warn(
                "leader failed to send out heartbeat on time; took too long, leader is overloaded "
                "likely from slow disk",
                lambda: {
                    "to": format_id(to),
                    "heartbeat-interval": duration(self._heartbeat_s),
                    "expected-duration": duration(expected_s),
                    "exceeded-duration": duration(exceeded_s),
                },
            )

    # -- rate limiting -----------------------------------------------------------------------------

    def _warn(self, message: str, fields: Callable[[], Fields]) -> None:
        now_s = self._now_s()
        written_s, skipped = self._lines.get(message, (now_s - LINE_INTERVAL_S, 0))
        if now_s - written_s < LINE_INTERVAL_S:
            self._lines[message] = (written_s, skipped + 1)
            return
        self._lines[message] = (now_s, 0)
        more = {"skipped-lines": skipped} if skipped else {}
        self._log.warn(message, **fields(), **more)


def _asked(context: object) -> bytes | RangeRequest | TxnRequest | None:
    """Return the key or request message that a client asked to read.

    For a client's read, `context` is a tuple whose second item is that key or message. For any
    other `context`, the result is None.
    """
    asked = context[1] if isinstance(context, tuple) and len(context) > 1 else None
    return asked if isinstance(asked, bytes | RangeRequest | TxnRequest) else None


def _read_text(asked: bytes | RangeRequest | TxnRequest) -> str:
    return key_text(asked) if isinstance(asked, bytes) else request_text(asked)


def entry_request(entry: Entry) -> str:
    """Format the request in a Raft entry for the server log.

    Returns "" if the entry is a membership change.
    """
    return entry_text(entry.data) if entry.type == EntryType.NORMAL else ""


def duration(seconds: float) -> str:
    """Format a duration as Go does, to the microsecond: 1.5s, 123.456ms, 500µs."""
    return format_duration(round(seconds * 1e6) * MICROSECOND)
