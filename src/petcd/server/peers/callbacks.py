"""Shows, without mutual TLS, that the caller of a peer route is the member that it claims to be.

    caller                                                     receiver
      request with X-Server-From and a random X-Petcd-Nonce -->
      <--  POST /petcd/confirm with that nonce, sent to the member's registered peer URL
      204, because the nonce belongs to a running request   -->
      <--  response

The callback reaches the process to which Raft sends that member's entries and snapshots, so a
confirmed caller already receives the whole store. The IDs in a request's headers show nothing,
because `GET /members` publishes them.
"""

import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from petcd.core.cluster import Membership, format_id
from petcd.server.peers.network import PeerCalls, call_peer
from petcd.server.peers.rafthttp.http_errors import send_error
from petcd.server.peers.rafthttp.identity import CLUSTER_ID, parse_member_id
from petcd.transport.http import Header, HttpRequest, HttpResponder

CALLBACK_PATH: Final = "/petcd/confirm"
NONCE: Final = b"x-petcd-nonce"
SENDER: Final = b"x-server-from"
UNCONFIRMED: Final = (
    "the member did not confirm this request at its registered peer URL; check that it listens "
    "there, or run `etcdctl member update`"
)
# Shorter than the time that a repairing member waits for the response headers.
TIMEOUT_S: Final = 30.0


class Nonces:
    """The caller's side: the nonces of this member's running requests."""

    def __init__(self, cluster_id: int) -> None:
        self._headers = [(CLUSTER_ID, format_id(cluster_id).encode())]
        self._expected: set[bytes] = set()

    @contextmanager
    def issue(self, receiver_id: int) -> Iterator[Header]:
        """Yield the nonce header for one request, and confirm the nonce until the context ends."""
        nonce = secrets.token_hex(16).encode()
        self._expected.add(body := _callback_body(receiver_id, nonce))
        try:
            yield NONCE, nonce
        finally:
            self._expected.remove(body)

    def handle(self, request: HttpRequest, respond: HttpResponder) -> None:
        """Serve a callback."""
        if bytes(request.body) in self._expected:
            respond.send(204, self._headers, b"")
        else:
            send_error(respond, 403, "this member did not send that request", self._headers)


def claimed_sender(request: HttpRequest) -> int:
    """Return the member ID that a request names as its sender, or 0."""
    return parse_member_id((request.header(SENDER) or b"").decode("latin-1")) or 0


async def confirm_caller(request: HttpRequest, membership: Membership, calls: PeerCalls) -> bool:
    """The receiver's side: return whether a current member has sent `request`."""
    sender, nonce = claimed_sender(request), request.header(NONCE)
    if nonce is None or membership.get(sender) is None:
        return False
    body = _callback_body(membership.local_id, nonce)
    status, _ = await call_peer(calls, sender, CALLBACK_PATH, body, TIMEOUT_S)
    return status == 204 and membership.get(sender) is not None


def _callback_body(receiver_id: int, nonce: bytes) -> bytes:
    """The body names the receiver, so a receiver cannot pass the nonce on to another member."""
    return b"%b %b" % (format_id(receiver_id).encode(), nonce)
