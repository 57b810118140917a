"""KV.RangeStream: streams a range of any size in chunks, at the speed of the client.

    chunk, chunk, ... last chunk + header, more, count

All chunks are read at the same revision. About QUEUE_BYTES, or one chunk, are read at a time,
once the client and `api.large_responses` have room. As in etcd, the call fails if the
revision is compacted before the client has read everything. A user who loses read permission
receives no further chunks.
"""

from collections.abc import Generator
from functools import partial

from petcd.api.errors import INTERNAL, status_of
from petcd.api.service_host import Host
from petcd.base.scheduler import CLIENT, Job
from petcd.core.auth import Identity
from petcd.core.mvcc.errors import MvccError
from petcd.core.mvcc.range import RangeResult
from petcd.core.mvcc.validation import check_range_stream
from petcd.transport.http2.call import Call
from petcd.wire.codec import DecodeError
from petcd.wire.fast.hot import header_bytes, range_response
from petcd.wire.kv import RangeRequest
from petcd.wire.varint import uvarint

QUEUE_BYTES = 128 << 10
NO_LIMIT = 1 << 63
_RANGE_RESPONSE = b"\x0a"  # tag of the only field of a RangeStreamResponse


class RangeStreamSender:
    """Serves one RangeStream call, starting when its request arrives."""

    def __init__(self, host: Host, call: Call) -> None:
        self._host = host
        self._call = call
        self._store = host.member.store
        self._request: RangeRequest | None = None
        self._is_reading = self._is_open = False
        self._revision = 0  # the revision that all chunks are read at
        self._newest = 0  # the store's revision when the call began
        self._last_key = b""
        self._sent = 0
        call.on_message = self._begin
        call.on_half_close = self._ended
        call.on_cancel = self._close
        call.on_drain = self._resume

    def _begin(self, body: bytes) -> None:
        if self._request is not None:
            return  # ignore any message after the first
        try:
            request = RangeRequest.decode(body)
            check_range_stream(request)
        except (DecodeError, MvccError) as error:
            self._call.finish(*status_of(error))
            return
        self._request = request
        if request.serializable:
            self._admit(None, None)
        else:
            self._host.read(self._admit, None, self._call)

    def _ended(self) -> None:
        if self._request is None:
            self._call.finish(INTERNAL, "EOF")

    def _close(self) -> None:
        self._is_open = False

    def _fail(self, rejection: Exception) -> None:
        self._is_open = False
        self._call.finish(*status_of(rejection))

    def _admit(self, context: None, rejection: Exception | None) -> None:
        if isinstance(rejection, Exception):
            self._fail(rejection)
        elif self._host.callers.are_checked:
            self._host.callers.admit(self._call, self._check, self._start, self._fail)
        else:
            self._start()

    def _check(self, who: Identity) -> None:
        request = self._request
        assert request is not None
        self._host.member.applier.access.check_range(who, request.key, request.range_end)

    def _start(self) -> None:
        request = self._request
        assert request is not None
        if self._call.cancelled:
            return
        if request.count_only or not request.range_end:
            start = partial(self._store.range_steps, request, True)
            self._host.large_responses.read(self._call, start, self._whole, None, name="range")
            return
        self._newest = self._store.revision
        self._revision = request.revision if request.revision > 0 else self._newest
        self._is_open = True
        self._resume()

    def _whole(self, context: None, outcome: RangeResult | Exception) -> None:
        """Send the whole result as one message, for a request that needs no chunks.

        Such a request only counts keys, or reads a single key.
        """
        if isinstance(outcome, RangeResult):
            self._send_last(b"".join(outcome.kvs), outcome.revision, outcome.more, outcome.count)
        else:
            self._fail(outcome)

    def _resume(self) -> None:
        """Read the next chunk, unless a read is in progress or the last chunk is still queued."""
        if self._is_open and not self._is_reading and self._call.queued_bytes <= QUEUE_BYTES:
            self._is_reading = True
            host, call = self._host, self._call
            steps = host.large_responses.with_room(call, QUEUE_BYTES, self._send_chunks())
            host.scheduler.run(steps, self._chunk_sent, None, name="range stream", caller=call)

    def _chunk_sent(self, context: None, error: Exception | None) -> None:
        if error is not None:
            self._fail(error)
        elif self._is_open:
            # Continue in a later step, so that the calls do not nest.
            share = getattr(self._call, "share", None) or self._host.scheduler.common_share(CLIENT)
            Job(share, "range stream", self._continue).start()

    def _continue(self) -> bool:
        self._is_reading = False
        self._resume()
        return False

    def _send_chunks(self) -> Generator[None]:
        """Send about QUEUE_BYTES of chunks, or the rest of the range."""
        request, callers = self._request, self._host.callers
        assert request is not None
        limit, sent_bytes = request.limit if request.limit > 0 else NO_LIMIT, 0
        while self._is_open and sent_bytes < QUEUE_BYTES:
            rejection = callers.denial(self._call, self._check) if callers.are_checked else None
            if rejection is not None:
                self._fail(rejection)
                return
            left = limit - self._sent
            chunk = self._store.range_chunk(request, self._revision, self._last_key, left)
            sent_bytes += len(chunk.kvs)
            self._sent += chunk.count
            self._last_key = chunk.last_key
            if not chunk.last_key or chunk.count == left:
                rest = yield from self._count_rest()
                self._send_last(chunk.kvs, self._newest, rest > 0, self._sent + rest)
                self._host.large_responses.hold(self._call)
                return
            if chunk.count:
                self._call.send(_RANGE_RESPONSE + uvarint(len(chunk.kvs)) + chunk.kvs)
                self._host.large_responses.hold(self._call)
            yield

    def _count_rest(self) -> Generator[None, None, int]:
        """Count the keys in the range that were not sent because of the request's `limit`."""
        request = self._request
        assert request is not None
        if not self._last_key:
            return 0
        rest = RangeRequest(
            key=self._last_key + b"\0",
            range_end=request.range_end,
            revision=self._revision,
            count_only=True,
        )
        return (yield from self._store.range_steps(rest)).count

    def _send_last(self, kvs: bytes, revision: int, more: bool, count: int) -> None:
        host = self._host
        header = header_bytes(host.header_prefix, revision, host.member.term)
        response = range_response(header, [], more, count) + kvs  # field order is irrelevant
        self._is_open = False
        self._call.send(_RANGE_RESPONSE + uvarint(len(response)) + response)
        self._call.finish()
