"""Connects to the first endpoint that responds.

Endpoints are tried in order, each at all of its addresses. If a connection is refused, the next
address is tried immediately. If an attempt has had no response after `STAGGER_S`, or is still
resolving its host name, the next attempt starts in parallel, and the first to connect wins. An
unresponsive first endpoint therefore delays the connection by a quarter of a second instead of a
full timeout.

A TLS endpoint counts as connected when its handshake completes. For a plaintext endpoint, a TCP
connection proves little, because the kernel accepts connections even for a hung process. A caller
can therefore pass a short `hello` message, and the endpoint then counts as connected only when the
server responds to it.

Error messages use Go's wording, because users search for it: `dial tcp 127.0.0.1:2379: connect:
connection refused`.
"""

import _thread  # `threading` would slow the start of every command
import errno
import os
from collections import deque
from collections.abc import Callable, Sequence
lazy from typing import Any

from petcd.client.endpoint import AddressError, Endpoint, split_host_port
from petcd.client.readiness import READ, WRITE, new_poll, poll_timeout_ms
lazy from petcd.client.tls import ClientTls

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    import socket
else:
    from petcd.client import sockets as socket

WANTED_POLL_S = 0.1
"""The interval in seconds at which a dial in progress calls `wanted`, a callback that tells it
whether the caller still needs the connection."""
STAGGER_S = 0.25
"""The delay before the next address is tried in parallel, as RFC 8305 recommends."""

_IN_PROGRESS: int = getattr(errno, "WSAEWOULDBLOCK", errno.EINPROGRESS)
"""The result of a non-blocking connect that has started. Windows has its own code."""

Clock = Callable[[], float]

_Address = tuple[int, "Any", str]
"""Address family, socket address, and the address as shown in messages."""


class DialError(Exception):
    """No endpoint could be connected. The message is that of the last failure.

    `in_handshake` means that the server was reached and the TLS handshake failed. `connected` means
    that the server was reached and then closed the connection or sent something unexpected.
    """

    def __init__(
        self, reason: str = "", *, in_handshake: bool = False, connected: bool = False
    ) -> None:
        super().__init__(reason)
        self.in_handshake = in_handshake
        self.connected = connected


class DialTimeout(DialError):
    """The deadline passed before any endpoint was connected.

    The exception's message describes the last failed connection attempt, and is empty if no attempt
    has failed.
    """


class Target:
    """An endpoint that is being dialed.

    `error` is the failure to report for this endpoint: the first failed TLS handshake, or, if no
    handshake has failed, the first failure of any kind. `address` is the TCP address to resolve.
    """

    __slots__ = ("address", "endpoint", "error")

    def __init__(self, endpoint: Endpoint) -> None:
        self.endpoint = endpoint
        self.address = endpoint.address
        self.error: DialError | None = None

    def refused(self, reason: str, *, in_handshake: bool = False) -> DialError:
        """Record a failure, and return the error to report for this endpoint."""
        if self.error is None or (in_handshake and not self.error.in_handshake):
            self.error = DialError(reason, in_handshake=in_handshake)
        return self.error


class Attempt:
    """A connection attempt to one address.

    `in_handshake` is true once the TLS handshake has started, and `sent_hello` once the caller's
    `hello` has been sent.
    """

    __slots__ = ("address", "family", "in_handshake", "sent_hello", "shown", "sock", "target")

    def __init__(self, target: Target, family: int, address: Any, shown: str) -> None:
        """`shown` is the address as it appears in messages."""
        self.target = target
        self.family = family
        self.address = address
        self.shown = shown
        self.sock: socket.socket | None = None
        self.in_handshake = False
        self.sent_hello = False

    def start(self) -> bool:
        """Start a non-blocking connect. Raises DialError.

        Returns True if the socket connected immediately, and False if the connect is still in
        progress.
        """
        try:
            self.sock = socket.socket(self.family, socket.SOCK_STREAM)
        except OSError as error:  # a system without IPv6
            return self._is_connected(error.errno or errno.EAFNOSUPPORT)
        self.sock.setblocking(False)
        code = self.sock.connect_ex(self.address)
        return False if code == _IN_PROGRESS else self._is_connected(code)

    def finish(self) -> bool:
        """Finish connecting after the socket became writable. Returns True or raises DialError."""
        assert self.sock is not None
        return self._is_connected(self.sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR))

    def _is_connected(self, code: int) -> bool:
        if code == 0:
            return True
        self.close()
        reason = "i/o timeout" if code == errno.ETIMEDOUT else "connect: " + error_text(code)
        raise self.target.refused(f"dial {self.shown}: {reason}")

    def handshake(self, tls: ClientTls) -> int:
        """Start or advance the TLS handshake. Raises DialError.

        Returns the poll event to wait for, or 0 when the handshake is complete.
        """
        assert self.sock is not None
        endpoint = self.target.endpoint
        try:
            if not self.in_handshake:
                self.in_handshake = True
                self.sock = tls.wrap(self.sock, endpoint)
            self.sock.do_handshake()  # type: ignore[attr-defined]
        except OSError as error:
            event = tls.awaited(error)
            if event:
                return event
            self.close()
            raise self.target.refused(tls.reason(error, endpoint), in_handshake=True) from None
        return 0

    def close(self) -> None:
        """Close the socket, if there is one."""
        if self.sock is not None:
            self.sock.close()


class _LookUp:
    """A DNS lookup in a thread. The socket `done` becomes readable when the lookup ends.

    The system's resolver can block for more than ten seconds, so dialing does not wait for the
    thread beyond its own deadline. The thread is then left to finish, and its result is ignored.
    """

    __slots__ = ("_host", "_port", "_signal", "done", "found", "target")

    def __init__(self, *, target: Target, host: str, port: str) -> None:
        self.target = target
        self.found: list[_Address] | DialError = []
        self._host = host
        self._port = port
        self.done, self._signal = socket.socketpair()
        _thread.start_new_thread(self._run, ())

    def _run(self) -> None:
        try:
            self.found = _addresses(self._host, self._port)
        except DialError as error:
            self.found = error
        try:
            self._signal.send(b"!")
        except OSError:
            pass  # the lookup was abandoned
        finally:
            self._signal.close()

    def close(self) -> None:
        self.done.close()


def error_text(code: int) -> str:
    """Return the message for an errno value, in lowercase as Go prints it."""
    return os.strerror(code).lower()


def _addresses(host: str, port: str, flags: int = 0) -> list[_Address]:
    """Resolve all addresses of a host. Raises DialError."""
    try:
        # Pass bytes, because a str would import the slow `idna` codec.
        found = socket.getaddrinfo(
            os.fsencode(host) or b"localhost",
            os.fsencode(port),
            type=socket.SOCK_STREAM,
            flags=flags,
        )
    except socket.gaierror as error:
        if error.errno == getattr(socket, "EAI_SERVICE", None):
            raise DialError(f"dial tcp: lookup tcp/{port}: unknown port") from None
        raise DialError(f"dial tcp: lookup {host}: no such host") from None
    shown: list[_Address] = []
    for family, _, _, _, address in found:
        where: Any = address
        name = f"[{where[0]}]" if family == socket.AF_INET6 else where[0]
        shown.append((int(family), where, f"tcp {name}:{where[1]}"))
    return shown


class Race:
    """The state of one `connect_any` call.

    `pending` holds the connection attempts and DNS lookups in progress, by file descriptor.
    `waiting` holds the endpoints and addresses that have not been tried yet.
    """

    def __init__(
        self,
        endpoints: Sequence[Endpoint],
        *,
        clock: Clock,
        tls: ClientTls | None,
        hello: bytes,
        wanted: Callable[[], bool] | None,
    ) -> None:
        self.wanted = wanted
        self.tls = tls
        self.hello = hello
        self.waiting: deque[Target | Attempt] = deque(map(Target, endpoints))
        self.clock = clock
        self.pending: dict[int, Attempt | _LookUp] = {}
        self.poll = new_poll()
        self.next_start = clock()
        self.last_error = DialError()

    def run(self, until: float | None) -> Attempt:
        """Return the first attempt that connects. Raises DialTimeout or DialError."""
        while self.waiting or self.pending:
            now = self.clock()
            if self.wanted is not None and not self.wanted():
                raise DialError("dialing was cancelled")
            if until is not None and now >= until:
                last = self.last_error
                raise DialTimeout(str(last), in_handshake=last.in_handshake)
            if self.waiting and (not self.pending or now >= self.next_start):
                self.next_start = now + STAGGER_S
                winner = self._try(self._begin, self.waiting.popleft())
                if winner is not None:
                    return winner
                continue
            for fd, _ in self.poll.poll(self._timeout_ms(now, until)):
                self.poll.unregister(fd)
                winner = self._try(self._advance, self.pending.pop(fd))
                if winner is not None:
                    return winner
        raise self.last_error

    def _timeout_ms(self, now: float, until: float | None) -> float | None:
        times = [] if until is None else [until]
        if self.wanted is not None:
            times.append(now + WANTED_POLL_S)
        if self.waiting:
            times.append(self.next_start)
        return poll_timeout_ms(min(times) - now) if times else None

    def _try(self, step: Callable[[Any], Attempt | None], what: Any) -> Attempt | None:
        """Return `step(what)`. If that raises DialError, start the next attempt without delay."""
        try:
            return step(what)
        except DialError as error:
            self.last_error = error
            self.next_start = self.clock()
            return None

    def _begin(self, what: Target | Attempt) -> Attempt | None:
        if isinstance(what, Attempt):
            if what.start():
                return self._connected(what)
            assert what.sock is not None
            self._watch(what, what.sock, WRITE)
        else:
            self._find(what)
        return None

    def _find(self, target: Target) -> None:
        """Resolve an endpoint's addresses: immediately if numeric, otherwise in a thread."""
        endpoint = target.endpoint
        if endpoint.network == "unix":
            self._found(target, [(socket.AF_UNIX, endpoint.address, f"unix {endpoint.address}")])
            return
        try:
            host, port = split_host_port(target.address)
        except AddressError as error:
            raise target.refused(f"dial tcp: {error}") from None
        try:
            self._found(target, _addresses(host, port, socket.AI_NUMERICHOST))
        except DialError:
            look_up = _LookUp(target=target, host=host, port=port)
            self._watch(look_up, look_up.done, READ)

    def _found(self, target: Target, addresses: Sequence[_Address]) -> None:
        """Queue an attempt for each address, ahead of the endpoints that have not been tried."""
        self.waiting.extendleft(Attempt(target, *each) for each in reversed(addresses))
        self.next_start = self.clock()

    def _advance(self, what: Attempt | _LookUp) -> Attempt | None:
        if isinstance(what, Attempt):
            if what.sent_hello:
                return what
            return self._connected(what) if what.in_handshake or what.finish() else None
        what.close()
        if isinstance(what.found, DialError):
            raise what.target.refused(str(what.found))
        self._found(what.target, what.found)
        return None

    def _connected(self, attempt: Attempt) -> Attempt | None:
        """Continue an attempt whose TCP connection is established.

        Returns the attempt if its socket is ready for use. Returns None if the attempt must still
        wait for the TLS handshake, or for the server's response to the `hello` message.
        """
        if not attempt.target.endpoint.tls:
            if self.hello:
                self._send_hello(attempt)
            return None if self.hello else attempt
        assert self.tls is not None
        event = attempt.handshake(self.tls)
        if not event:
            return attempt
        assert attempt.sock is not None
        self._watch(attempt, attempt.sock, event)
        return None

    def _send_hello(self, attempt: Attempt) -> None:
        assert attempt.sock is not None
        attempt.sent_hello = True
        try:
            attempt.sock.send(self.hello)
        except OSError:
            pass  # the next read reports the error
        self._watch(attempt, attempt.sock, READ)

    def _watch(self, what: Attempt | _LookUp, sock: socket.socket, event: int) -> None:
        self.pending[sock.fileno()] = what
        self.poll.register(sock.fileno(), event)

    def close(self) -> None:
        """Abandon the attempts and lookups in progress."""
        for what in self.pending.values():
            what.close()


def connect_any(
    endpoints: Sequence[Endpoint],
    until: float | None,
    clock: Clock,
    tls: ClientTls | None = None,
    hello: bytes = b"",
    *,
    wanted: Callable[[], bool] | None = None,
    new_race: Callable[..., Race] = Race,
) -> tuple[Endpoint, socket.socket]:
    """Return the first endpoint that connects, and its non-blocking socket.

    `until` is a deadline on `clock`, or None for no deadline. `tls` is used for TLS endpoints.
    `hello` is a short message to send to plaintext endpoints. If it is given, a plaintext endpoint
    counts as connected only when its response is readable. The `wanted` callback is polled, and
    dialing stops when it returns False. `new_race` can supply a subclass that uses a proxy.

    Raises DialTimeout or DialError.
    """
    race = new_race(endpoints, clock=clock, tls=tls, hello=hello, wanted=wanted)
    try:
        attempt = race.run(until)
    finally:
        race.close()
    sock, endpoint = attempt.sock, attempt.target.endpoint
    assert sock is not None
    if endpoint.network == "tcp":
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return endpoint, sock
