"""The sending half of an HTTP/2 connection: the output buffer, flow control and stream scheduling.

```
  send_data -> out                             if the windows, socket and stream queue allow
            -> Sender's queue -> pump -> out   otherwise, round-robin, one frame per stream
  out -> take_output -> the driver's socket
```

Each stream that sends data has a `Sender`, which queues the data that cannot be sent yet.

Invariants:

* The connection's `queued_bytes` is the sum of the bytes queued in all senders, and is never
  negative.
* A sender is in the connection's `ready` queue exactly when the sender's `ready` flag is set.
  `pump` skips a ready sender that has no queued data.
* DATA never exceeds the peer's windows, and each stream's bytes are sent in order.

Source: RFC 9113, sections 5.2 and 6.9.
"""

from collections import deque
from collections.abc import Callable

from petcd.transport.http2 import frame_format as f
from petcd.transport.http2.frame_format import Http2Error
from petcd.transport.http2.stream import Sender, Stream
from petcd.transport.limits import (
    DEFAULT_WINDOW,
    FRAME_BYTES_MAX,
    OUTPUT_CHUNK_BYTES,
    SPARE_FRAMES_MAX,
    SPARE_FRAMES_PER_PART,
    STREAM_OUTPUT_LOW_BYTES,
    UNSENT_CONTROL_BYTES_MAX,
)


def ignore_output() -> None:
    """The default `on_output`, which does nothing."""


class Http2Output:
    """The pending output of one connection.

    If output is queued outside a call to `receive`, that is, while `idle` is true, the connection
    calls `on_output` once. The driver (the code that owns the socket) can then schedule one write
    for all output of the event-loop iteration.
    """

    __slots__ = (
        "chunk_bytes",
        "fast_limit",
        "idle",
        "idle_frames",
        "iteration_bytes",
        "on_output",
        "out",
        "peer_frame_bytes",
        "peer_window",
        "queued_bytes",
        "ready",
        "send_window",
        "sent_since_ping",
        "streaming_bytes",
        "unsent_control_bytes",
        "write_paused",
    )

    def __init__(self) -> None:
        self.out: list[bytes | memoryview] = []
        self.idle = True
        self.on_output: Callable[[], None] = ignore_output
        self.send_window = DEFAULT_WINDOW
        self.peer_window = DEFAULT_WINDOW
        self.peer_frame_bytes = FRAME_BYTES_MAX
        self.fast_limit = -1
        self.write_paused = False
        self.chunk_bytes = OUTPUT_CHUNK_BYTES
        self.ready: deque[Sender] = deque()
        self.queued_bytes = 0
        self.streaming_bytes = 0
        """The part of `queued_bytes` that belongs to streaming responses."""
        self.unsent_control_bytes = 0
        self.iteration_bytes = 0
        """The number of DATA bytes in the output buffer `out`. Once this number exceeds
        `OUTPUT_CHUNK_BYTES`, further DATA waits in each stream's own queue instead. Queued bytes
        count as unsent output, and so trigger backpressure."""
        self.idle_frames = 0
        """The number of control frames that the peer has sent since the connection last carried
        part of a request or response, minus the spare frames that `note_traffic` allows. To stop
        floods of such frames, the number is limited to `IDLE_FRAMES_MAX`."""
        self.sent_since_ping = False  # whether `note_sent` was called since the peer's last PING

    def note_traffic(self) -> None:
        """Record that the connection carried part of a request or response, in either direction.
        This restarts the count of the peer's control frames, and allows a few spare frames."""
        if self.idle_frames > 0:
            self.idle_frames = 0
        if self.idle_frames > -SPARE_FRAMES_MAX:
            self.idle_frames -= SPARE_FRAMES_PER_PART

    def note_sent(self) -> None:
        """Record that this side sent headers, data or a status. The peer may then send a PING."""
        self.note_traffic()
        self.sent_since_ping = True

    def on_drained(self, stream: Stream) -> None:
        """Called when a stream's queue of unsent output has shrunk to `STREAM_OUTPUT_LOW_BYTES` or
        less."""
        raise NotImplementedError

    def on_queue_shrunk(self) -> None:
        """Called when `queued_bytes` has decreased."""

    def take_output(self) -> bytes:
        """Return the bytes to write now, or empty bytes.

        A server's long responses come in chunks, so call this again after the socket accepts a
        chunk.
        """
        if self.ready:
            self.idle = False
            self.pump()
        self.idle = True
        self.unsent_control_bytes = 0
        self.iteration_bytes = 0
        out = self.out
        if not out:
            return b""
        data = b"".join(out) if len(out) > 1 else bytes(out[0])
        out.clear()
        return data

    def pause_writing(self) -> None:
        """Handle a full socket: further DATA waits in the stream queues, where it counts toward
        backpressure."""
        self.write_paused = True
        self.set_fast_limit()

    def resume_writing(self) -> None:
        self.write_paused = False
        self.set_fast_limit()
        if self.ready and self.idle:
            self.wake()

    def wake(self) -> None:
        """Call `on_output` to report output that was queued outside a call to `receive`. Clearing
        `idle` suppresses further notifications until the next `take_output`."""
        self.idle = False
        self.on_output()

    def control(self, data: bytes) -> None:
        """Queue a control frame that the peer triggered, such as a PING acknowledgement. Raises
        Http2Error if more than `UNSENT_CONTROL_BYTES_MAX` bytes of these frames accumulate while
        the socket's send buffer is full."""
        self.out.append(data)
        if self.write_paused:
            self.unsent_control_bytes += len(data)
            if self.unsent_control_bytes > UNSENT_CONTROL_BYTES_MAX:
                raise Http2Error(f.ENHANCE_YOUR_CALM, "too many unread control frames")

    def send_block(self, sid: bytes, flags: int, block: bytes) -> None:
        """Send a header block as a HEADERS frame, plus CONTINUATION frames if the block exceeds the
        peer's maximum frame size."""
        self.out.append(f.headers_frames(sid, flags, block, self.peer_frame_bytes))
        self.note_sent()
        if self.idle:
            self.wake()

    def set_fast_limit(self) -> None:
        """Update `fast_limit`, the largest DATA payload that a new stream may send on the fast
        path, which writes frames directly instead of queueing them. While the socket's send buffer
        is full, the limit is -1, which disables the fast path."""
        self.fast_limit = -1 if self.write_paused else min(self.peer_window, self.peer_frame_bytes)

    def sender_of(self, stream: Stream) -> Sender:
        sender = stream.sender
        if sender is None:
            sender = stream.sender = Sender(stream)
        return sender

    def send_data(self, sender: Sender, data: bytes) -> None:
        """Send stream data as far as flow control and the socket allow, and queue the rest."""
        size = len(data)
        if (
            size <= self.send_window
            and not sender.chunks
            and not self.write_paused
            and self.iteration_bytes <= OUTPUT_CHUNK_BYTES
            and size <= self.peer_frame_bytes
            and size <= self.peer_window + sender.window
        ):
            self.send_window -= size
            sender.window -= size
            self.iteration_bytes += size
            self.out.append(b"".join((size.to_bytes(3, "big"), b"\0\0", sender.sid, data)))
            self.note_sent()
        elif size:
            sender.chunks.append(memoryview(data))
            sender.queued_bytes += size
            self.queued_bytes += size
            if sender.is_streaming:
                self.streaming_bytes += size
            self.make_ready(sender)
        if self.idle:
            self.wake()

    def close_sender(self, sender: Sender) -> None:
        """End the stream after its last queued byte."""
        if sender.chunks:
            sender.closing = True
        else:
            self.out.append(sender.stream.last_frames())
            self.note_sent()
            sender.stream.sent()
        if self.idle:
            self.wake()

    def make_ready(self, sender: Sender) -> None:
        if not sender.ready and sender.chunks:
            sender.ready = True
            self.ready.append(sender)

    def pump(self) -> None:
        """Move queued DATA into `out`, round-robin with one frame per stream, until the
        flow-control windows are used up or `chunk_bytes` have been moved."""
        budget = self.chunk_bytes
        ready = self.ready
        before = self.queued_bytes
        while ready and budget > 0 and self.send_window > 0 and not self.write_paused:
            sender = ready.popleft()
            sender.ready = False
            allowed = min(self.send_window, self.peer_window + sender.window, self.peer_frame_bytes)
            if allowed <= 0 or not sender.chunks:
                continue
            budget -= self._send_queued_frame(sender, allowed)
            if sender.chunks:
                self.make_ready(sender)
            elif sender.closing:
                self.out.append(sender.stream.last_frames())
                sender.closing = False
                sender.stream.sent()
                continue
            if sender.queued_bytes <= STREAM_OUTPUT_LOW_BYTES:
                self._notify_drained(sender)
        if self.queued_bytes < before:
            self.on_queue_shrunk()

    def _notify_drained(self, sender: Sender) -> None:
        if sender.on_drain is not None and not sender.closing:
            sender.on_drain()
        self.on_drained(sender.stream)

    def _send_queued_frame(self, sender: Sender, allowed: int) -> int:
        """Send one DATA frame of at most `allowed` queued bytes, and return its payload size."""
        chunks = sender.chunks
        pieces: list[bytes | memoryview] = []
        size = 0
        while chunks and size < allowed:
            chunk = chunks[0]
            take = allowed - size
            if len(chunk) <= take:
                pieces.append(chunk)
                size += len(chunk)
                chunks.popleft()
            else:
                pieces.append(chunk[:take])
                chunks[0] = chunk[take:]
                size += take
        self.out.append(size.to_bytes(3, "big") + b"\0\0" + sender.sid)
        self.out += pieces
        self.send_window -= size
        sender.window -= size
        sender.queued_bytes -= size
        self.queued_bytes -= size
        if sender.is_streaming:
            self.streaming_bytes -= size
        self.note_sent()
        return size
