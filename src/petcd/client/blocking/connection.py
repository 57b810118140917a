"""One blocking connection: unary calls and streams over the sans-IO HTTP/2 engine.

```
connection.unary(path, request, timeout_s)        -> response bytes, or ClientError
stream = connection.stream(path)
stream.send(message); stream.receive(timeout_s)   -> message, None at the end, or ClientError
connection.poll_once(until, other_fd=fd)          poll the socket once and process the input
```

There is no background reader. Whichever call is waiting does all the I/O of the connection, and
queues any messages for other calls in their streams. Only one thread may use a connection at a
time, and the engine's callbacks must not start gRPC calls.

When the connection is lost, its calls fail with Unavailable and it stays `closed`. The `Channel`
that uses it then opens a new connection.
"""

import struct
import time
from collections.abc import Callable

from petcd.client import sockets
from petcd.client.dialing import Clock
from petcd.client.endpoint import Endpoint
from petcd.client.errors import CONTEXT_DEADLINE, ClientError, DeadlineExceeded, error_of, raise_end
from petcd.client.liveness import CHECK_S, UNRESPONSIVE, Check, Liveness, unacknowledged_bytes
from petcd.client.methods import Metadata
from petcd.client.readiness import READ, WRITE, new_poll, poll_timeout_ms
from petcd.transport.http2.client import Http2ClientEngine
from petcd.transport.http2.client_call import ClientCall

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    import socket
    from typing import Final

READ_BYTES: Final = 64 << 10
UNSENT_PAUSE_BYTES: Final = 256 << 10
"""When more than this many bytes are waiting to be written to the socket, the HTTP/2 engine stops
producing data for its streams."""
RECEIVE_S: Final = 0.1
"""How long to wait for a response in a blocking `recv` before falling back to `poll`.

A response that arrives within this time needs one system call instead of two.
"""
KEEPALIVE_MIN_S: Final = 10.0
"""The minimum interval between keepalive pings, as in grpc-go.

By default, a server closes a connection that pings more often than every 5 s.
"""


class Connection:
    """An open socket and its HTTP/2 engine.

    The `Channel` sets `endpoint` to the endpoint that was dialed, and `generation` to the pool's
    failover count. The pool sets `thread` to the thread that is using the connection, and `on_free`
    to a function that is called when a stream is cancelled. A connection with open calls is pinged
    after `keepalive_s` of silence (0 disables pings), and counts as lost if nothing arrives within
    `keepalive_timeout_s` of the ping. With `checks_liveness`, the faster pings of
    `petcd.client.liveness` are used instead.
    """

    __slots__ = (
        "_liveness",
        "_nowait_flag",
        "_pinged_at",
        "_poll",
        "_read_at",
        "_unsent",
        "_writing",
        "_written_bytes",
        "clock",
        "endpoint",
        "engine",
        "fault",
        "generation",
        "heard",
        "is_pinged",
        "keepalive_s",
        "keepalive_timeout_s",
        "on_free",
        "sock",
        "thread",
    )

    def __init__(
        self,
        *,
        sock: socket.socket,
        authority: str,
        user_agent: bytes = b"petcd",
        keepalive_s: float = 0.0,
        keepalive_timeout_s: float = 20.0,
        checks_liveness: bool = False,
        dial_s: float = 0.0,
        clock: Clock = time.monotonic,
    ) -> None:
        self.sock = sock
        self.clock = clock
        self.endpoint: Endpoint | None = None
        self.generation = 0
        self.thread = 0
        self.on_free: Callable[[Connection], None] | None = None
        name = authority.encode("utf-8", "surrogateescape")
        self.engine = Http2ClientEngine(authority=name, user_agent=user_agent)
        self.keepalive_s = max(keepalive_s, KEEPALIVE_MIN_S) if keepalive_s > 0 else 0.0
        self.keepalive_timeout_s = keepalive_timeout_s
        self.heard = False
        """Whether the server has sent anything. Until then, it is unknown whether the server speaks
        HTTP/2."""
        self.fault = ""
        """Why the connection was lost."""
        self._unsent: bytes | memoryview = b""
        self._nowait_flag = _enable_timed_reads(sock)
        """The `recv` and `send` flag that prevents blocking, or 0 if the socket never blocks."""
        self._read_at = clock()
        self._pinged_at: float | None = None
        self._writing = False
        self._written_bytes = 0
        self.is_pinged = True
        self._liveness = None
        if checks_liveness:
            self._liveness = Liveness(ping=self.engine.probe, upload=self._upload, dial_s=dial_s)
        self._poll = new_poll()
        self._poll.register(sock.fileno(), READ)

    @property
    def closed(self) -> bool:
        """Whether the connection accepts no new calls."""
        return self.engine.closed or self.engine.goaway is not None

    @property
    def usable(self) -> bool:
        """Whether a new call can be made. First reads pending input without blocking, because a
        stopping server may have sent GOAWAY."""
        if self.closed or self.engine.is_exhausted:
            return False
        if self._nowait_flag and not self._poll.poll(0):  # cheaper than a failing read
            return True
        self._read(self._nowait_flag)
        return not self.closed

    def greet(self, until: float | None, *, has_said_hello: bool) -> str:
        """Wait for the server's first bytes. Return "" on success, or else why the wait failed.

        `has_said_hello` means that the HTTP/2 preface from `hello()` was already sent while
        dialing, so the engine's own copy of the preface is discarded.
        """
        if has_said_hello:
            self.engine.take_output()
        while not self.heard and not self.closed:
            if until is not None and self.clock() >= until:
                return CONTEXT_DEADLINE
            self.poll_once(until)
        return self.fault

    # -- calls -------------------------------------------------------------------------------------

    def unary(
        self,
        path: bytes,
        request: bytes,
        timeout_s: float | None = None,
        metadata: Metadata = (),
        check: Check | None = None,
    ) -> bytes:
        """Make a unary call and return the encoded response.

        Raises ClientError: DeadlineExceeded with `local=True` if `timeout_s` passes first.
        """
        until = None if timeout_s is None else self.clock() + timeout_s
        call = self.engine.unary(path, request, metadata, timeout_s)
        if call.status is None and (timeout_s is None or timeout_s > RECEIVE_S):
            self._write()
            if self._nowait_flag and not self._writing and not self.engine.closed:
                self._read(0)  # usually returns the whole response
        if call.status is None:
            self._run(call, until, check)
        if call.status == 0 and call.messages:
            return call.messages[0]
        raise_end(call)
        raise error_of(13, "server closed the stream without a response")

    def stream(self, path: bytes, metadata: Metadata = ()) -> Stream:
        """Open a bidirectional stream."""
        return Stream(self, self.engine.open(path, metadata))

    def _run(self, call: ClientCall, until: float | None, check: Check | None) -> None:
        began = self.clock()
        while call.status is None:
            now, wake_at = self.clock(), until
            try:
                if until is not None and now >= until:
                    raise DeadlineExceeded(CONTEXT_DEADLINE, local=True)
                if check is not None:
                    check(now - began)
                    wake_at = now + CHECK_S if until is None else min(now + CHECK_S, until)
            except ClientError as error:
                call.cancel(error.code, error.message)
                self._write()
                raise
            self._exchange(wake_at)  # leaves ping ACKs for the next write, saving a packet

    # -- the socket --------------------------------------------------------------------------------

    def poll_once(self, until: float | None = None, other_fd: int = -1) -> bool:
        """Write pending output, wait for input until the deadline `until`, and process the input.

        `other_fd` is another file descriptor to wait for. Returns whether it is readable.
        """
        ready = self._exchange(until, other_fd)
        self._write()
        return ready

    def _exchange(self, until: float | None, other_fd: int = -1) -> bool:
        self._write()
        if other_fd < 0 and (self.engine.closed or self._receive(until)):
            return False
        if other_fd >= 0:
            self._poll.register(other_fd, READ)
        try:
            events = self._poll.poll(self._timeout_ms(until))
        finally:
            if other_fd >= 0:
                self._poll.unregister(other_fd)
        ready = False
        for fd, _ in events:
            if fd == other_fd:
                ready = True
            else:
                self._read(self._nowait_flag)
        if not events:
            self._check_keepalive()
        return ready

    def _receive(self, until: float | None) -> bool:
        """Block in `recv` for up to `RECEIVE_S`, and process the input.

        Returns False if nothing arrived or a blocking `recv` cannot be used now. The caller must
        then wait with `poll`.
        """
        if not self._nowait_flag or self._writing:
            return False
        if until is not None and until - self.clock() < RECEIVE_S:
            return False
        return self._read(0)

    def _timeout_ms(self, until: float | None) -> float | None:
        times = [] if until is None else [until]
        due = self._keepalive_due()
        if due is not None:
            times.append(due)
        return poll_timeout_ms(min(times) - self.clock()) if times else None

    def _write(self) -> None:
        if self.engine.closed and not self.engine.out and not self._unsent:
            self._stop_writing()
            return
        while output := self._unsent or self.engine.take_output():
            try:
                sent = self.sock.send(output, self._nowait_flag)
            except BlockingIOError:
                self._unsent = output
                break
            except OSError as error:
                self._lost(f"error writing to server: {error.strerror or error}")
                return
            self._written_bytes += sent
            self._unsent = b"" if sent == len(output) else memoryview(output)[sent:]
        else:
            self._stop_writing()
            return
        if not self._writing:
            self._writing = True
            self._poll.modify(self.sock.fileno(), READ | WRITE)
        if len(self._unsent) > UNSENT_PAUSE_BYTES:
            self.engine.pause_writing()

    def _stop_writing(self) -> None:
        if self._writing:
            self._writing = False
            self._poll.modify(self.sock.fileno(), READ)
            self.engine.resume_writing()

    def _read(self, flags: int) -> bool:
        """Read and process the available input. Returns False if there is none."""
        try:
            data = self.sock.recv(READ_BYTES, flags)
        except BlockingIOError:
            return False
        except OSError as error:
            self._lost(f"error reading from server: {error.strerror or error}")
            return True
        if not data:
            self._lost("error reading from server: EOF")
        elif not self.heard and data.startswith(b"HTTP/1"):
            self._lost(f"error reading server preface: {_why_http1(data)}")
        else:
            self.heard = True
            self._read_at = self.clock()
            self._pinged_at = None
            self.engine.receive(data, self._read_at)
        return True

    def freed(self) -> None:
        """Flush the output, and notify the pool that the connection is no longer in use."""
        self.is_pinged = True
        self._write()
        if self.on_free is not None:
            self.on_free(self)

    def _lost(self, reason: str) -> None:
        self._unsent = b""
        self.fault = reason
        self.engine.connection_lost(reason)

    # -- keepalive ---------------------------------------------------------------------------------

    def _keepalive_due(self) -> float | None:
        """When the next keepalive check is due, or None."""
        if not self.is_pinged:
            return None
        if self._liveness is not None and (self.engine.streams or self.engine.waiting):
            return self._liveness.due(self._read_at)
        if not self.keepalive_s or not self.engine.streams:
            return None
        if self._pinged_at is not None:
            return self._pinged_at + self.keepalive_timeout_s
        return self._read_at + self.keepalive_s

    def _check_keepalive(self) -> None:
        due = self._keepalive_due()
        if due is None or self.clock() < due:
            return
        if self._liveness is not None:
            if not self._liveness.check(self.clock(), self._read_at):
                self._lost(UNRESPONSIVE)
        elif self._pinged_at is None:
            self._pinged_at = self.clock()
            self.engine.ping()
        else:
            self._lost("keepalive ping failed to receive ACK within timeout")

    def _upload(self) -> tuple[int, int]:
        unsent = len(self._unsent)
        return self._written_bytes + unsent, unsent + unacknowledged_bytes(self.sock.fileno())

    def close(self) -> None:
        """Send GOAWAY and close the socket. Open calls end."""
        if not self.engine.closed:
            self.engine.finish()
            self._write()
        self.sock.close()

    def abort(self) -> None:
        """Make all waiting calls fail with a lost connection. Safe to call from any thread."""
        try:
            sockets.socket.shutdown(self.sock, sockets.SHUT_RDWR)  # bypasses the TLS layer
        except OSError:
            pass  # the socket is already closed


def _enable_timed_reads(sock: socket.socket) -> int:
    """Make `recv` block for at most `RECEIVE_S`, and return `MSG_DONTWAIT`.

    Passing the returned flag makes a single `recv` or `send` non-blocking. Returns 0 and changes
    nothing for TLS sockets, which buffer data, for gevent sockets, which must yield to other
    greenlets, and on Windows, which lacks the flag.
    """
    if type(sock).__module__ not in ("socket", "_socket") or not hasattr(sockets, "MSG_DONTWAIT"):
        return 0
    try:
        timeout = struct.pack("ll", 0, int(RECEIVE_S * 1e6))
        sock.setsockopt(sockets.SOL_SOCKET, sockets.SO_RCVTIMEO, timeout)
        # macOS ignores MSG_DONTWAIT in `send`, which then returns after this millisecond.
        sock.setsockopt(sockets.SOL_SOCKET, sockets.SO_SNDTIMEO, struct.pack("ll", 0, 1000))
    except OSError:
        return 0
    sock.setblocking(True)
    return int(sockets.MSG_DONTWAIT)


def hello() -> bytes:
    """The HTTP/2 preface and settings, which are identical on every connection."""
    return Http2ClientEngine(authority=b"").take_output()


def _why_http1(answer: bytes) -> str:
    """Explain an HTTP/1 response to the HTTP/2 preface."""
    if b"HTTPS" in answer:
        return "the server speaks TLS, its URL begins with https://"
    return "the server does not speak HTTP/2: " + answer.partition(b"\r\n")[0].decode("latin-1")


class Stream:
    """One streaming call."""

    __slots__ = ("_is_cancelled", "call", "connection")

    def __init__(self, connection: Connection, call: ClientCall) -> None:
        self.connection = connection
        self.call = call
        self._is_cancelled = False

    def send(self, message: bytes, last: bool = False) -> None:
        """Queue a message, which is written when the connection is next polled."""
        self.call.send(message, last)

    def ready(self, timeout_s: float | None = None) -> bool:
        """Wait for a message or the end of the stream. Returns False after a timeout."""
        clock = self.connection.clock
        until = None if timeout_s is None else clock() + timeout_s
        while not self.call.messages and self.call.status is None:
            self.connection.poll_once(until)
            if until is not None and clock() >= until:
                break
        return bool(self.call.messages) or self.call.status is not None

    def receive(self, timeout_s: float | None = None) -> bytes | None:
        """Return the next message, or None if the stream ended successfully.

        Raises ClientError if the stream failed. After `timeout_s`, raises DeadlineExceeded with
        `local=True`, and the stream stays open.
        """
        if not self.ready(timeout_s):
            raise DeadlineExceeded(CONTEXT_DEADLINE, local=True)
        message = self.take()
        if message is None:
            self.ended()
        return message

    @property
    def partial_bytes(self) -> int:
        """How many bytes of the next, incomplete message have arrived."""
        return 0 if self.call.receiver is None else len(self.call.receiver.buffer)

    def take(self) -> bytes | None:
        """Return a message that has already arrived, or None. Does not wait."""
        return self.call.messages.popleft() if self.call.messages else None

    def ended(self) -> bool:
        """Whether the server has ended the stream. Raises ClientError if the stream failed."""
        if self.call.status is None:
            return False
        raise_end(self.call)
        return True

    def tolerate_silence(self) -> None:
        """Keep this stream open however long the server is silent."""
        self.connection.is_pinged = False

    def interrupt(self) -> None:
        """Abort the connection, to wake a thread that waits for this stream. Thread-safe."""
        if not self._is_cancelled:  # Otherwise another request may be using the connection.
            self.connection.abort()

    def cancel(self) -> None:
        """Cancel the stream and release its connection. Also safe after the stream has ended.

        No further messages arrive.
        """
        if not self._is_cancelled:
            self._is_cancelled = True
            if self.connection.sock.fileno() >= 0:
                self.call.cancel()
                self.connection.freed()
