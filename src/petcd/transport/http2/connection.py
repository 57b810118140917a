"""The receiving half of an HTTP/2 connection, shared by the client and the server: frames,
settings, flow control and header blocks.

```
  receive (subclass) -> fast path (subclass)
                     -> frame -> DATA      -> the stream's feed, ended
                              -> HEADERS   -> subclass: on_headers
                              -> others    -> settings, ping, windows; on_reset, on_goaway
```

Input enters through the subclass's `receive`, and output leaves through `take_output`. `receive`
never raises. On a protocol violation it queues GOAWAY and sets `error` and `closed`. The driver
(the code that owns the socket) then writes the remaining output and closes the socket.

Each stream has a flow-control window of `stream_window` bytes, which is refilled as data is
consumed. A message that is longer than the window needs extra credit. The connection has a reserve
of `RESERVE_BYTES` for this, and lends each such message enough credit for all its remaining bytes.
If the reserve is used up, streams wait for it in FIFO order. The reserve bounds the memory used by
incomplete messages. Because a message gets all its credit in one grant, partly received messages
cannot block each other.

This module has no socket and no clock: the driver passes in the current time as `now`. Source: RFC
9113.
"""

from collections import deque

from petcd.transport.hpack import Field, HpackDecoder, HpackError
from petcd.transport.http2 import frame_format as f
from petcd.transport.http2.frame_format import Http2Error
from petcd.transport.http2.output import Http2Output
from petcd.transport.http2.stream import DONE, Receiver, Stream
from petcd.transport.limits import (
    CONTINUATION_FRAMES_MAX,
    FRAME_BYTES_MAX,
    FRAME_BYTES_SEND_MAX,
    HEADER_BLOCK_BYTES_MAX,
    IDLE_FRAMES_MAX,
    IDLE_FRAMES_WITHIN_S,
    KEPT_BYTES_MAX,
    RESERVE_BYTES,
    SETTINGS_ENTRIES_MAX,
    STREAM_OUTPUT_HIGH_BYTES,
    STREAM_WINDOW,
    WINDOW_MAX,
)


class Http2Connection(Http2Output):
    """The state of a client or server connection."""

    __slots__ = (
        "block",
        "block_flags",
        "block_frames",
        "block_sid",
        "closed",
        "decoder",
        "error",
        "idle_since",
        "interrupted",
        "interrupted_flags",
        "kept_bytes",
        "last_sid",
        "now",
        "received",
        "reserve_used",
        "reserve_waiting",
        "rest",
        "settings_acked",
        "stream_window",
        "streams",
    )

    def __init__(self) -> None:
        super().__init__()
        self.rest = b""
        self.now = 0.0
        self.closed = False
        self.error: Http2Error | None = None
        self.decoder = HpackDecoder()
        self.streams: dict[bytes, Stream] = {}
        self.last_sid = f.CONNECTION
        # the header block that CONTINUATION frames are still adding to
        self.block: bytearray | None = None
        self.block_sid = b""
        self.block_flags = 0
        self.block_frames = 0
        self.settings_acked = False
        self.idle_since = 0.0  # when the current count of control frames (`idle_frames`) began
        # receiving
        self.stream_window = STREAM_WINDOW
        self.interrupted: Stream | None = None  # has unprocessed messages of the last DATA frame
        self.interrupted_flags = 0
        self.received = 0
        self.kept_bytes = 0
        self.reserve_used = 0
        self.reserve_waiting: deque[Stream] = deque()

    # -- hooks for the client and the server -------------------------------------------------------

    def on_headers(self, sid: bytes, flags: int, block: bytes) -> None:
        raise NotImplementedError

    def on_reset(self, sid: bytes, code: int) -> None:
        raise NotImplementedError

    def on_goaway(self, last_sid: bytes, code: int, reason: bytes) -> None:
        raise NotImplementedError

    def on_ping(self) -> None:
        """Called for each PING that is not an acknowledgement. Raise Http2Error to reject it."""

    def ack_ping(self, data: bytes) -> None:
        """Acknowledge the peer's PING, echoing its payload."""
        self.control(f.frame(f.PING, f.FLAG_ACK, f.CONNECTION, data))

    def on_pong(self, data: bytes) -> None:
        """Called when the peer acknowledges a PING."""

    def on_setting(self, number: int, value: int) -> None:
        """Called for each setting that this class does not handle."""

    def last_peer_sid(self) -> bytes:
        """Return the last stream ID to put in GOAWAY: the peer's newest stream that may have been
        processed."""
        return self.last_sid

    def on_overfull(self, stream: Stream) -> None:
        """Called when this stream's input makes the connection's buffered bytes exceed
        `KEPT_BYTES_MAX`."""

    def on_kept(self, stream: Stream, kept: int, change: int) -> None:
        """Called when a stream's buffered input has changed by `change` bytes to `kept` bytes."""

    def on_drained(self, stream: Stream) -> None:
        self.replenish(stream)

    # -- closing -----------------------------------------------------------------------------------

    def connection_lost(self) -> None:
        """Abort every stream because the socket has closed."""
        self.closed = True
        self.abort_streams(f.CANCEL)
        self.out.clear()
        self.ready.clear()

    def abort_streams(self, code: int) -> None:
        for stream in list(self.streams.values()):
            self.abort(stream, code)

    def fail(self, error: Http2Error) -> None:
        """Close the connection: send GOAWAY and abort every stream."""
        self.error = Http2Error(error.code, error.reason)  # A traceback would refer to `self`.
        self.closed = True
        self.rest = b""
        self.block = None
        self.out.append(f.goaway(self.last_peer_sid(), error.code, error.reason.encode()))
        self.abort_streams(f.CANCEL)
        if self.idle:
            self.wake()

    # -- frames ------------------------------------------------------------------------------------

    def frame(self, data: bytes, pos: int, end: int) -> int:
        """Handle the frame at `pos`. Return the position after it, or -1 if it is incomplete."""
        header: tuple[int, int, bytes] = f.FRAME_HEADER.unpack_from(data, pos)
        word, flags, sid = header
        size = word >> 8
        kind = word & 0xFF
        if size > FRAME_BYTES_MAX:
            raise Http2Error(f.FRAME_SIZE_ERROR, "frame too large")
        stop = pos + 9 + size
        if stop > end:
            return -1
        if sid[0] & 0x80:
            sid = bytes((sid[0] & 0x7F,)) + sid[1:]
        if self.block is not None and (kind != f.CONTINUATION or sid != self.block_sid):
            raise Http2Error(f.PROTOCOL_ERROR, "header block interrupted")
        payload = data[pos + 9 : stop]
        if kind == f.DATA:
            self._on_data(sid, flags, payload)
        elif kind == f.HEADERS:
            self._on_headers_frame(sid, flags, payload)
        elif kind == f.CONTINUATION:
            self._on_continuation(sid, flags, payload)
        else:
            self._on_control(kind, sid, flags, payload)
        return stop

    def _on_control(self, kind: int, sid: bytes, flags: int, payload: bytes) -> None:
        self._count_idle_frame("too many control frames")
        if kind == f.WINDOW_UPDATE:
            self._on_window_update(sid, payload)
        elif kind == f.PING:
            self._on_ping(sid, flags, payload)
        elif kind == f.SETTINGS:
            self._on_settings(sid, flags, payload)
        elif kind == f.RST_STREAM:
            self._on_rst_stream(sid, payload)
        elif kind == f.GOAWAY:
            if sid != f.CONNECTION:
                raise Http2Error(f.PROTOCOL_ERROR, "GOAWAY on a stream")
            if len(payload) < 8:
                raise Http2Error(f.FRAME_SIZE_ERROR, "GOAWAY too short")
            self.on_goaway(payload[:4], int.from_bytes(payload[4:8], "big"), payload[8:])
        elif kind == f.PRIORITY:
            if sid == f.CONNECTION:
                raise Http2Error(f.PROTOCOL_ERROR, "PRIORITY on the connection")
            if len(payload) != 5:
                raise Http2Error(f.FRAME_SIZE_ERROR, "PRIORITY of the wrong size")
        elif kind == f.PUSH_PROMISE:
            raise Http2Error(f.PROTOCOL_ERROR, "PUSH_PROMISE is not allowed")

    def _count_idle_frame(self, reason: str) -> None:
        if self.idle_frames <= 0:
            self.idle_since = self.now
        self.idle_frames += 1
        if self.idle_frames > IDLE_FRAMES_MAX:
            if self.now - self.idle_since < IDLE_FRAMES_WITHIN_S:
                raise Http2Error(f.ENHANCE_YOUR_CALM, reason)
            self.idle_frames = 0

    def _on_rst_stream(self, sid: bytes, payload: bytes) -> None:
        if len(payload) != 4:
            raise Http2Error(f.FRAME_SIZE_ERROR, "RST_STREAM of the wrong size")
        if sid == f.CONNECTION or sid > self.last_sid:
            raise Http2Error(f.PROTOCOL_ERROR, "RST_STREAM on an idle stream")
        self.on_reset(sid, int.from_bytes(payload, "big"))

    def _on_ping(self, sid: bytes, flags: int, payload: bytes) -> None:
        if sid != f.CONNECTION:
            raise Http2Error(f.PROTOCOL_ERROR, "PING on a stream")
        if len(payload) != 8:
            raise Http2Error(f.FRAME_SIZE_ERROR, "PING of the wrong size")
        if flags & f.FLAG_ACK:
            self.on_pong(payload)
            return
        self.ack_ping(payload)
        self.on_ping()

    def _on_settings(self, sid: bytes, flags: int, payload: bytes) -> None:
        if sid != f.CONNECTION:
            raise Http2Error(f.PROTOCOL_ERROR, "SETTINGS on a stream")
        if flags & f.FLAG_ACK:
            if payload:
                raise Http2Error(f.FRAME_SIZE_ERROR, "SETTINGS acknowledgement with a payload")
            self.settings_acked = True
            return
        if len(payload) % 6:
            raise Http2Error(f.FRAME_SIZE_ERROR, "SETTINGS of the wrong size")
        if len(payload) > 6 * SETTINGS_ENTRIES_MAX:
            raise Http2Error(f.ENHANCE_YOUR_CALM, "too many settings")
        for number, value in f.SETTING.iter_unpack(payload):
            self._on_one_setting(number, value)
        self.set_fast_limit()
        self.control(f.SETTINGS_ACK)

    def _on_one_setting(self, number: int, value: int) -> None:
        if number == f.SETTINGS_INITIAL_WINDOW_SIZE:
            if value > WINDOW_MAX:
                raise Http2Error(f.FLOW_CONTROL_ERROR, "initial window too large")
            grown = value > self.peer_window
            self.peer_window = value
            # The loop below visits every stream, so a peer could waste CPU time by repeating this
            # setting. `idle_frames` counts the peer's control frames against the limit
            # `IDLE_FRAMES_MAX`. Add one for every 16 streams, so that such a peer reaches the limit
            # sooner.
            self.idle_frames += len(self.streams) >> 4
            for stream in self.streams.values():
                sender = stream.sender
                if sender is None:
                    continue
                if value + sender.window > WINDOW_MAX:
                    raise Http2Error(f.FLOW_CONTROL_ERROR, "window too large")
                if grown:
                    self.make_ready(sender)
        elif number == f.SETTINGS_MAX_FRAME_SIZE:
            if not FRAME_BYTES_MAX <= value < 1 << 24:
                raise Http2Error(f.PROTOCOL_ERROR, "bad maximum frame size")
            self.peer_frame_bytes = min(value, FRAME_BYTES_SEND_MAX)
        elif number == f.SETTINGS_ENABLE_PUSH:
            if value > 1:
                raise Http2Error(f.PROTOCOL_ERROR, "bad ENABLE_PUSH")
        else:
            self.on_setting(number, value)

    # -- header blocks -----------------------------------------------------------------------------

    def _on_headers_frame(self, sid: bytes, flags: int, payload: bytes) -> None:
        if sid == f.CONNECTION:
            raise Http2Error(f.PROTOCOL_ERROR, "HEADERS on the connection")
        if flags & f.FLAG_PADDED:
            payload = _unpad(payload)
        if flags & f.FLAG_PRIORITY:
            if len(payload) < 5:
                raise Http2Error(f.FRAME_SIZE_ERROR, "HEADERS too short")
            payload = payload[5:]
        if flags & f.FLAG_END_HEADERS:
            self.on_headers(sid, flags, payload)
            return
        self.block = bytearray(payload)
        self.block_sid = sid
        self.block_flags = flags
        self.block_frames = 0

    def _on_continuation(self, sid: bytes, flags: int, payload: bytes) -> None:
        block = self.block
        if block is None:
            raise Http2Error(f.PROTOCOL_ERROR, "CONTINUATION without HEADERS")
        self.block_frames += 1
        block += payload
        if self.block_frames > CONTINUATION_FRAMES_MAX or len(block) > HEADER_BLOCK_BYTES_MAX:
            raise Http2Error(f.ENHANCE_YOUR_CALM, "header block too large")
        if flags & f.FLAG_END_HEADERS:
            self.block = None
            self.on_headers(sid, self.block_flags, bytes(block))

    # -- receiving data ----------------------------------------------------------------------------

    def _on_data(self, sid: bytes, flags: int, payload: bytes) -> None:
        size = len(payload)
        self.received += size
        if flags & f.FLAG_PADDED:
            payload = _unpad(payload)
        if not payload and not flags & f.FLAG_END_STREAM:
            self._count_idle_frame("too many empty DATA frames")
        stream = self.streams.get(sid)
        if stream is None:
            if sid > self.last_sid or sid == f.CONNECTION:
                raise Http2Error(f.PROTOCOL_ERROR, "DATA on an idle stream")
            return
        if stream.half_closed:
            self.reset(stream, f.STREAM_CLOSED)
            return
        receiver = stream.receiver
        if receiver is None:
            receiver = stream.receiver = Receiver(self.stream_window)
        receiver.window -= size
        if receiver.window < 0:
            self.reset(stream, f.FLOW_CONTROL_ERROR)
            return
        if payload and stream.state != DONE:
            self.note_traffic()
            stream.feed(payload)
        self._end_data(stream, receiver, flags)

    def resume_data(self, stream: Stream) -> None:
        """Continue with the messages of the `interrupted` stream. No frame may be handled first."""
        receiver = stream.receiver
        assert receiver is not None
        self.interrupted, receiver.is_interrupted = None, False
        if stream.state != DONE:
            stream.feed(b"")
        self._end_data(stream, receiver, self.interrupted_flags)

    def _end_data(self, stream: Stream, receiver: Receiver, flags: int) -> None:
        if receiver.is_interrupted:
            self.interrupted, self.interrupted_flags = stream, flags
            return
        if flags & f.FLAG_END_STREAM:
            stream.half_closed = True
            self.release(receiver)
            if stream.state != DONE:
                stream.ended()
        elif stream.state != DONE:
            self.replenish(stream)
        self.recount(stream, receiver)

    def recount(self, stream: Stream, receiver: Receiver) -> None:
        """Update the connection's total of buffered input (`kept_bytes`) with this stream's current
        share. Call `on_overfull` if the stream has buffered input and the total exceeds
        `KEPT_BYTES_MAX`."""
        if stream.state == DONE:  # the rest of the request is not needed
            receiver.buffer.clear()
            stream.drop_request()
        kept = len(receiver.buffer) + stream.kept_bytes()
        change = kept - receiver.kept
        self.kept_bytes += change
        receiver.kept = kept
        if change:
            self.on_kept(stream, kept, change)
        if kept and self.kept_bytes > KEPT_BYTES_MAX:
            self.on_overfull(stream)

    def replenish(self, stream: Stream) -> None:
        """Send flow-control credit for the data that a stream has consumed. For a message longer
        than the stream's window, also request credit from the connection's shared reserve."""
        receiver = stream.receiver
        if receiver is None or stream.half_closed or stream.state == DONE:
            return
        if receiver.is_interrupted:
            return  # `resume_data` calls this method again
        missing = receiver.needed - len(receiver.buffer)
        if receiver.reserved and not 0 < missing <= receiver.window:
            # The message that borrowed the credit is complete. A stream that kept the credit while
            # it waited for more could wait for itself.
            self.release(receiver)
        if stream.read_paused or stream.queued_bytes > STREAM_OUTPUT_HIGH_BYTES:
            return  # `resume_reading` or `on_drained` calls this method again
        if missing > max(receiver.window, self.stream_window):
            if not receiver.waiting:
                receiver.waiting = True
                self.reserve_waiting.append(stream)
                self._grant_reserve()
        elif receiver.window < max(missing, self.stream_window // 2):
            receiver.waiting = False  # the rest of the message now fits into a normal window
            self._credit(stream, receiver, self.stream_window - receiver.window)

    def _credit(self, stream: Stream, receiver: Receiver, credit: int) -> None:
        assert credit > 0, (credit, receiver.window, receiver.needed)
        receiver.window += credit
        self.out.append(f.window_update(stream.sid, credit))
        if self.idle:
            self.wake()

    def _grant_reserve(self) -> None:
        waiting = self.reserve_waiting
        while waiting:
            stream = waiting[0]
            receiver = stream.receiver
            if receiver is None or not receiver.waiting or stream.state == DONE:
                waiting.popleft()
                continue
            credit = receiver.needed - len(receiver.buffer) - receiver.window
            credit = min(credit, WINDOW_MAX - receiver.window)
            if credit > 0 and self.reserve_used and not self.may_lend(credit):
                return
            waiting.popleft()
            receiver.waiting = False
            if credit > 0:  # otherwise the stream's window has come to cover the message
                receiver.reserved += credit
                self.reserve_used += credit
                self._credit(stream, receiver, credit)

    def may_lend(self, credit: int) -> bool:
        """Whether the reserve can lend `credit` more bytes while other messages hold credit."""
        return self.reserve_used + credit <= RESERVE_BYTES

    def release(self, receiver: Receiver) -> None:
        """Give back any flow-control credit that this stream borrowed from the connection's shared
        reserve for a long message, and grant credit to the streams that are waiting for the
        reserve."""
        receiver.waiting = False
        if receiver.reserved:
            self.reserve_used -= receiver.reserved
            receiver.reserved = 0
        if self.reserve_waiting:
            self._grant_reserve()

    def return_credit(self) -> None:
        """Send a WINDOW_UPDATE for the connection. `receive` calls this when half of the
        connection's window is used."""
        self.out.append(f.window_update(f.CONNECTION, self.received))
        self.received = 0

    def _on_window_update(self, sid: bytes, payload: bytes) -> None:
        if len(payload) != 4:
            raise Http2Error(f.FRAME_SIZE_ERROR, "WINDOW_UPDATE of the wrong size")
        credit = int.from_bytes(payload, "big") & WINDOW_MAX
        if sid == f.CONNECTION:
            if not credit:
                raise Http2Error(f.PROTOCOL_ERROR, "WINDOW_UPDATE of 0")
            self.send_window += credit
            if self.send_window > WINDOW_MAX:
                raise Http2Error(f.FLOW_CONTROL_ERROR, "window too large")
            return
        stream = self.streams.get(sid)
        if stream is None:
            if sid > self.last_sid:
                raise Http2Error(f.PROTOCOL_ERROR, "WINDOW_UPDATE on an idle stream")
            return
        sender = self.sender_of(stream)
        sender.window += credit
        if not credit:
            self.reset(stream, f.PROTOCOL_ERROR)
        elif self.peer_window + sender.window > WINDOW_MAX:
            self.reset(stream, f.FLOW_CONTROL_ERROR)
        else:
            self.make_ready(sender)

    # -- closing streams ---------------------------------------------------------------------------

    def reset(self, stream: Stream, code: int) -> None:
        """Handle a stream error: send RST_STREAM and abort the stream."""
        self.control(f.rst_stream(stream.sid, code))
        if self.idle:
            self.wake()
        self.abort(stream, code)

    def abort(self, stream: Stream, code: int) -> None:
        """Remove a stream that can no longer send. If it was still open, call `stream.aborted`."""
        was_open = stream.state != DONE
        self.forget(stream)
        if was_open:
            stream.aborted(code)

    def forget(self, stream: Stream) -> None:
        """Remove a stream, discarding its queued output and releasing its receive buffers."""
        stream.state = DONE
        self.streams.pop(stream.sid, None)
        sender = stream.sender
        if sender is not None:
            self.queued_bytes -= sender.queued_bytes
            if sender.is_streaming:
                self.streaming_bytes -= sender.queued_bytes
            sender.queued_bytes = 0
            sender.chunks.clear()
            sender.closing = False
            stream.sender = None  # Breaks the cycle, so that no garbage collection is needed.
        receiver = stream.receiver
        if receiver is not None:
            self.recount(stream, receiver)
            self.release(receiver)


def decode_block(decoder: HpackDecoder, block: bytes) -> list[Field]:
    """Decode a header block.

    An invalid block raises Http2Error, which closes the whole connection. Resetting only the stream
    would not be enough, because the HPACK table that all streams share may now be out of sync.
    """
    try:
        return decoder.decode(block)
    except HpackError as error:
        code = f.ENHANCE_YOUR_CALM if error.too_large else f.COMPRESSION_ERROR
        raise Http2Error(code, str(error)) from None


def _unpad(payload: bytes) -> bytes:
    if not payload or payload[0] >= len(payload):
        raise Http2Error(f.PROTOCOL_ERROR, "padding longer than the frame")
    return payload[1 : len(payload) - payload[0]]
