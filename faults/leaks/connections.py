"""Short connections: the ways in which a call can end, and in which a TLS handshake can fail."""

import base64
import contextlib
import select
import socket
import ssl
import struct
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from http.client import HTTPException

from faults.leaks.calls import CALLS, Call, Port, Response
from faults.leaks.cluster import HOST, PASSWORD, TIMEOUT_S, Member
from faults.leaks.protocols import GRPC, Headers, Protocol, protocols_of

PAUSE_S = 0.02  # lets the member start on a request that gets no response
DEADLINE_PAUSE_S = 0.1  # includes the grace period that a member adds to a deadline


class UnexpectedResponse(Exception):
    """A call did not get the response that its table row states, so the load is not as intended."""


@dataclass(frozen=True, kw_only=True)
class Exchange:
    """One call on an open connection."""

    member: Member
    call: Call
    protocol: Protocol
    connection: socket.socket

    def request(self, user: str = "root", more: Headers | None = None) -> bytes:
        """Returns the encoded request, with the credentials of `user` and `more` headers."""
        headers, tokens = dict(more or {}), self.member.tokens
        credentials = tokens.get(user, "invalid.1")
        if self.call.path.startswith("/v2/"):
            headers["content-type"] = "application/x-www-form-urlencoded"
            credentials = "Basic " + base64.b64encode(f"{user}:{PASSWORD}".encode()).decode()
        if tokens:
            headers["token" if self.protocol is GRPC else "authorization"] = credentials
        return self.protocol.encode(self.call, headers)

    def send(self, data: bytes, pause_s: float = PAUSE_S) -> None:
        """Sends `data` and pauses. The member may have closed the connection already."""
        with contextlib.suppress(OSError):
            self.connection.sendall(data)
        time.sleep(pause_s)

    def run(self, user: str = "root") -> bool:
        """Sends the request, reads the response if one is due, and returns False for an error."""
        if self.call.response is Response.NONE:
            self.send(self.request(user))
            return True
        self.connection.sendall(self.request(user))
        return self.protocol.read(self.connection, self.call)


def complete(exchange: Exchange) -> None:
    call = exchange.call
    fails = call.response is Response.ERROR
    if call is CALLS["login"] and not exchange.member.tokens:
        fails = True
    if exchange.run() == fails:
        raise UnexpectedResponse("the call succeeded" if fails else "the call failed")


def reset(exchange: Exchange) -> None:
    exchange.send(exchange.request())
    exchange.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


def close_immediately(exchange: Exchange) -> None:
    exchange.send(exchange.request(), 0)


def cancel_unread(exchange: Exchange) -> None:
    exchange.send(exchange.request())
    exchange.send(exchange.protocol.cancel, 0)
    with contextlib.suppress(OSError):
        exchange.connection.shutdown(socket.SHUT_WR)
    time.sleep(PAUSE_S)


def exceed_deadline(exchange: Exchange) -> None:
    exchange.send(exchange.request(more={"grpc-timeout": "5m"}), DEADLINE_PAUSE_S)


def upload_half(exchange: Exchange) -> None:
    call = exchange.call
    exchange.send(exchange.request()[: -1 - len(call.message or call.body) // 2])


def violate_protocol(exchange: Exchange) -> None:
    exchange.send(exchange.request() + b"\xff" * 16 + b"\r\n\r\n")


def send_malformed_body(exchange: Exchange) -> None:
    call = exchange.call
    malformed = replace(call, body=call.body[:-1] + b"%", message=call.message + b"\xff")
    exchange.send(replace(exchange, call=malformed).request())


def lack_permission(exchange: Exchange) -> None:
    exchange.send(exchange.request("app"))


def send_invalid_credentials(exchange: Exchange) -> None:
    exchange.send(exchange.request("unknown"))


Ending = Callable[[Exchange], None]
ENDINGS: tuple[Ending, ...] = (
    complete,
    reset,
    close_immediately,
    cancel_unread,
    exceed_deadline,
    upload_half,
    violate_protocol,
    send_malformed_body,
    lack_permission,
    send_invalid_credentials,
)


def run_call(name: str, protocol: Protocol, ending: Ending, member: Member) -> None:
    """Makes the call `name` on a new connection, and closes it. Raises UnexpectedResponse."""
    call = CALLS[name]
    ports = {Port.PEER: member.peer_port, Port.METRICS: member.metrics_port}
    try:
        with member.dial(ports.get(call.port, member.port), protocol.alpn) as connection:
            ending(Exchange(member=member, call=call, protocol=protocol, connection=connection))
    except (OSError, HTTPException, UnexpectedResponse) as error:
        where = f"{name} over {protocol.name} on member {member.name} ({ending.__name__})"
        raise UnexpectedResponse(f"{where}: {error}") from error


def send_raw(data: bytes, member: Member) -> None:
    """Sends `data` in place of a TLS handshake to the client port and the peer port."""
    for port in (member.port, member.peer_port):
        with socket.create_connection((HOST, port), TIMEOUT_S) as connection:
            connection.sendall(data)
            select.select([connection], [], [], PAUSE_S)


def attempt_handshake(context_for: Callable[[Member], ssl.SSLContext], member: Member) -> None:
    """Attempts a TLS handshake with the client port and the peer port."""
    for port in (member.port, member.peer_port):
        with (
            socket.create_connection((HOST, port), TIMEOUT_S) as connection,
            contextlib.suppress(OSError),
            context_for(member).wrap_socket(connection, server_hostname=HOST) as secured,
        ):
            select.select([secured], [], [], PAUSE_S)


# Each kind of connection, with all of its variants.
CONNECTIONS: dict[str, list[Callable[[Member], None]]] = {
    "no input": [partial(send_raw, b"")],
    "plaintext": [partial(send_raw, b"GET / HTTP/1.1\r\n\r\n")],
    "incomplete handshake": [partial(send_raw, b"\x16\x03\x01\x02\x00\x01")],
    "malformed handshake": [partial(send_raw, b"\x16\x03\x01\x00\x04\xff\x00\x00\x00")],
    "no client certificate": [partial(attempt_handshake, lambda member: member.tls_context(None))],
    "untrusted client": [
        partial(attempt_handshake, lambda member: member.tls_context(member.untrusted_certificate))
    ],
    "untrusted server": [
        partial(attempt_handshake, lambda _: ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
    ],
    **{
        name: [
            partial(run_call, name, protocol, ending)
            for protocol in protocols_of(call)
            for ending in ENDINGS
        ]
        for name, call in CALLS.items()
    },
}
