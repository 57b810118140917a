"""Runs a connection's input and output in steps, within the connection's share of the scheduler.

```
  socket -> records (TLS only) -> input -> engine.receive      inline if the scheduler admits the
  engine.take_output -> socket                                 step, otherwise in the job `io`
```

Invariants:

* Input reaches the engine in the order of arrival, and the end of the input comes last.
* Reading pauses while `INPUT_QUEUE_BYTES` wait, so a client that exceeds its share fills its own
  socket buffer instead of the server's memory.
* While input can be processed or output can be written, the job `io` is queued or a flush is due.

A lease renewal or health check that is not behind other input of its connection uses the budget of
the URGENT priority if the connection's share does not admit it. The subclass `ServerConnection`
creates the engine and enforces timeouts.
"""

import asyncio
import socket
import struct
from collections import deque
from typing import Final, Protocol

from petcd.base.scheduler import RAFT, URGENT, Job, Scheduler
from petcd.transport.buffer_budget import BufferBudget
from petcd.transport.http1.server import Http1ServerEngine
from petcd.transport.http2.server import Http2ServerEngine
from petcd.transport.limits import (
    HTTP1_PIECE_BYTES,
    INPUT_PIECE_BYTES,
    INPUT_QUEUE_BYTES,
    TLS_PIECE_BYTES,
    URGENT_INPUT_BYTES_MAX,
)
from petcd.transport.router import URGENT_REQUEST_LINES

_NO_LINGER: Final = struct.pack("ii", 1, 0)
"""With this SO_LINGER value, closing a socket resets the connection."""


class Decryption(Protocol):
    """The TLS layer between a socket and its connection."""

    def decrypt(self, records: bytes) -> bytes:
        """Return the application data that these bytes from the socket complete."""

    def close_if_ended(self) -> None:
        """Close the socket if the client has ended the TLS session."""


class ByteQueue:
    """Received bytes that wait to be processed. `size` is their number.

    The queue usually holds a single chunk, `first`, which therefore bypasses the deque. `chunks` is
    the number of chunks. An empty chunk counts too: it makes the connection decrypt the records
    that arrived together with the end of the TLS handshake.
    """

    __slots__ = ("_later", "_taken", "chunks", "first", "size")

    def __init__(self) -> None:
        self.first = b""
        self.chunks = self.size = 0
        self._later: deque[bytes] = deque()
        self._taken = 0  # bytes of the first chunk

    def add(self, data: bytes) -> None:
        """Append bytes."""
        if self.chunks:
            self._later.append(data)
        else:
            self.first = data
        self.chunks += 1
        self.size += len(data)

    def take(self, bytes_max: int) -> bytes:
        """Remove and return at most `bytes_max` bytes of the first chunk, which must exist."""
        first, start = self.first, self._taken
        is_whole = not start and len(first) <= bytes_max
        piece = first if is_whole else first[start : start + bytes_max]
        self.size -= len(piece)
        self._taken += len(piece)
        if self._taken == len(first):
            self.chunks -= 1
            self.first = self._later.popleft() if self.chunks else b""
            self._taken = 0
        return piece

    def clear(self) -> None:
        """Discard all bytes."""
        self._later.clear()
        self.first = b""
        self.chunks = self.size = self._taken = 0


class ScheduledConnection(asyncio.Protocol):
    """Moves bytes between a socket and an HTTP engine. `engine` is None until the subclass has
    detected the client's protocol."""

    def __init__(self, scheduler: Scheduler, priority: int, buffers: BufferBudget | None) -> None:
        self.scheduler = scheduler
        self.buffers = buffers
        self.share = scheduler.new_share(priority)
        self.io = self.share.io = Job(self.share, "input and output", self._io_step, self)
        self.transport: asyncio.Transport | None = None
        self.tls: Decryption | None = None
        self.engine: Http2ServerEngine | Http1ServerEngine | None = None
        self.peer = ""
        self.paused = self.closing = False
        self.reading = True
        self.received_bytes = self.written_bytes = 0
        self._is_peer = priority == RAFT
        self._records = ByteQueue()
        self._input = ByteQueue()
        self._has_eof = False  # the client has closed its side after the queued input
        self._awaits_urgent = False  # the next output responds to a renewal or a health check
        self._charged_bytes = self._unsent_bytes = 0

    # -- hooks for the subclass --------------------------------------------------------------------

    def consume(self, data: bytes) -> None:
        """Pass input to the engine, creating the engine if necessary."""
        raise NotImplementedError

    def is_held(self) -> bool:
        """Whether all input must wait, because the server is starting or is suspended."""
        raise NotImplementedError

    def on_closing(self) -> None:
        """Called when the connection starts to close."""
        raise NotImplementedError

    # -- input -------------------------------------------------------------------------------------

    @property
    def request_name(self) -> str:
        """The method or path of the request that was processed last, for the log."""
        return "" if self.engine is None else self.engine.request_name

    @property
    def has_input(self) -> bool:
        """Whether received bytes wait for the engine, or the engine has stopped in the middle."""
        engine = self.engine
        if self._input.chunks or self._records.chunks:
            return True
        return isinstance(engine, Http2ServerEngine) and engine.has_backlog

    @property
    def can_process(self) -> bool:
        """Whether input waits only for its turn in the scheduler."""
        if not self.has_input or self.closing or self.is_held():
            return False
        engine = self.engine
        return engine is None or (engine.wants_input and not engine.closed)

    def take_input(self, data: bytes) -> bool:
        """Queue bytes from the socket, and process one step of them now if the scheduler admits it.

        Returns True if a step ran. The caller must then call `flush`.
        """
        if self.closing:
            return False
        self.received_bytes += len(data)
        is_first = not self.has_input
        (self._input if self.tls is None else self._records).add(data)
        scheduler, share = self.scheduler, self.share
        share.input_arrived(len(data))
        if is_first and self.can_process:
            if not scheduler.admits(share) and self._is_urgent():
                self._awaits_urgent = True
                share = scheduler.common_share(URGENT)
            if scheduler.admits(share):
                scheduler.begin_step()
                try:
                    self._process_input()
                finally:
                    scheduler.end_inline_step(share, "input", self)
                return True
        self.settle()
        return False

    def _is_urgent(self) -> bool:
        """Whether the only queued input is short, and has a lease renewal or a health check."""
        if self._input.size + self._records.size > URGENT_INPUT_BYTES_MAX:
            return False
        if self._records.chunks:
            self._decrypt()
        if not self._input.chunks:
            return False
        engine, data = self.engine, self._input.first
        if isinstance(engine, Http2ServerEngine):
            return engine.is_urgent(data)
        return data.startswith(URGENT_REQUEST_LINES)

    def _decrypt(self) -> None:
        assert self.tls is not None
        data = self.tls.decrypt(self._records.take(TLS_PIECE_BYTES))
        if data:
            self._input.add(data)

    def _process_input(self) -> None:
        """Process queued input until the step's time is over."""
        while self.can_process:
            engine = self.engine
            is_http2 = isinstance(engine, Http2ServerEngine)
            if isinstance(engine, Http2ServerEngine) and engine.has_backlog:
                self.consume(b"")
            elif not self._input.chunks:
                self._decrypt()
            elif is_http2 or self._is_peer:
                self.consume(self._input.take(INPUT_PIECE_BYTES))
            else:
                self.consume(self._input.take(HTTP1_PIECE_BYTES))
            if self.has_input and self.scheduler.is_step_over():
                return

    def _io_step(self) -> bool:
        self._process_input()
        self.write_output()
        return False  # `write_output` restarts the job if work remains

    def eof_received(self) -> bool:
        engine, transport = self.engine, self.transport
        assert transport is not None
        if isinstance(engine, Http2ServerEngine) or transport.get_extra_info("ssl_object"):
            return False  # half-closed TLS connections are not supported
        if self.has_input and not self.closing:
            self._has_eof = True
            return True
        if engine is None:
            return False
        if engine.half_close():
            return True
        if not self.closing:
            self._close(engine.take_output(), lingers=False)
        return False

    def connection_lost(self, exc: Exception | None) -> None:
        self.closing = True
        self._release_buffers()
        if self.engine is not None:
            self.engine.connection_lost()
        # These objects refer back to the connection, and would keep it alive in a cycle.
        self.io.close()
        if self.tls is not None:
            self.tls = None
            self.transport = None

    # -- output ------------------------------------------------------------------------------------

    def pause_writing(self) -> None:
        self.paused = True
        if self.engine is not None:
            self.engine.pause_writing()

    def resume_writing(self) -> None:
        self.paused = False
        if self.engine is not None:
            self.engine.resume_writing()
            self.flush()

    def flush(self) -> None:
        """Write the engine's output now if this iteration has time left, and otherwise in the
        connection's turn. Output for a peer always starts now."""
        scheduler = self.scheduler
        goes_first = self._is_peer or self._awaits_urgent
        if scheduler.is_in_step:
            if goes_first or not scheduler.is_step_over():
                self.write_output()
                return
        elif goes_first or scheduler.admits_output(self.share):
            scheduler.begin_step()
            try:
                self.write_output()
            finally:
                scheduler.end_inline_step(self.share, "output", self)
            return
        self.io.start()
        self.settle()

    def write_output(self) -> None:
        """Write the engine's output until the socket is full or the running step's time is over."""
        engine, transport = self.engine, self.transport
        if engine is None or transport is None or self.closing:
            self.settle()
            return
        while not self.paused:
            data = engine.take_output()
            if not data:
                break
            transport.write(data)
            self.written_bytes += len(data)
            self._awaits_urgent = False
            if self.scheduler.is_step_over():
                self.io.start()
                break
        if isinstance(engine, Http1ServerEngine) and engine.needs_reset:
            self._reset()
        elif engine.closed:
            self._close(engine.take_output(), engine.lingers)
        else:
            self.settle()

    # -- buffers and closing -----------------------------------------------------------------------

    def settle(self) -> None:
        """After any change to the buffers, update the memory budget, pause or resume reading, and
        schedule the input that can be processed."""
        engine, transport = self.engine, self.transport
        if transport is None or self.closing:
            return
        queued_bytes, unsent_bytes = self._input.size + self._records.size, 0
        if isinstance(engine, Http2ServerEngine):
            queued_bytes += len(engine.rest) if engine.has_backlog else 0
            unsent_bytes = engine.queued_bytes - engine.streaming_bytes
        self._account(queued_bytes, unsent_bytes)
        wants_input = queued_bytes < INPUT_QUEUE_BYTES and (engine is None or engine.wants_input)
        if wants_input != self.reading:
            self._set_reading(wants_input)
        if self.has_input:
            if self.can_process:
                self.io.start()
        elif self.tls is not None:
            self.tls.close_if_ended()
        elif self._has_eof:
            self._has_eof = False
            if not self.eof_received():
                transport.close()

    def _account(self, queued_bytes: int, unsent_bytes: int) -> None:
        buffers = self.buffers
        if buffers is not None:
            buffers.requests.charge(self.share, queued_bytes - self._charged_bytes)
            buffers.unsent.charge(self.share, unsent_bytes - self._unsent_bytes)
            self._charged_bytes, self._unsent_bytes = queued_bytes, unsent_bytes

    def _release_buffers(self) -> None:
        self._records.clear()
        self._input.clear()
        self._account(0, 0)

    def _set_reading(self, wanted: bool) -> None:
        assert self.transport is not None
        self.reading = wanted
        if wanted:
            self.transport.resume_reading()
        else:
            self.transport.pause_reading()

    def _close(self, last: bytes, lingers: bool) -> None:
        assert self.transport is not None
        self.closing = True
        self.on_closing()
        self._release_buffers()
        if last:
            self.transport.write(last)
        if lingers and self.transport.can_write_eof():
            if not self.reading:
                self._set_reading(True)
            self.transport.write_eof()
        else:
            self.transport.close()

    def _reset(self) -> None:
        """Reset the connection, so that the client cannot mistake a truncated response for a
        complete response."""
        assert self.transport is not None
        self.closing = True
        sock = self.transport.get_extra_info("socket")
        if sock is not None:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _NO_LINGER)
        self.transport.abort()
