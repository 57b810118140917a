"""The gRPC proxy's LeaseKeepAlive: multiplexes many clients' keep-alives onto one stream to a
member.

Keep-alives that arrive while a renewal of the same lease is in flight wait for that renewal to
finish, and are then served together by one new renewal. Giving them the earlier renewal's response
would overstate the remaining TTL, because that renewal was sent before they arrived.

Clients with auth tokens get their own streams (`grpc.forwarding`), because a member that denies one
renewal for lack of permission ends the whole stream.
"""

from petcd.proxy.grpc.forwarding import PROXIED
from petcd.proxy.grpc.reconnecting_stream import ReconnectingStream
from petcd.proxy.member_connections import MemberConnections
from petcd.proxy.upstreams import Upstreams
from petcd.transport.grpc_status import INTERNAL, UNAVAILABLE
from petcd.transport.http2.call import Call
from petcd.wire.codec import DecodeError
from petcd.wire.lease import LeaseKeepAliveRequest, LeaseKeepAliveResponse

KEEP_ALIVE = b"/etcdserverpb.Lease/LeaseKeepAlive"
PENDING_MAX = 1_000
"""The proxy stops reading from a client that has this many keep-alives pending."""


class RenewalCalls:
    """Handles LeaseKeepAlive. Must be created inside a running event loop."""

    def __init__(self, upstreams: Upstreams, connections: MemberConnections) -> None:
        self.upstreams = upstreams
        self.connections = connections
        self._streams: dict[str, _SharedStream] = {}

    def keep_alive(self, call: Call) -> None:
        """Attach the LeaseKeepAlive call of a client without a token to a shared stream."""
        order = self.upstreams.order_for(call.peer)
        member = order[0] if order else ""
        stream = self._streams.get(member)
        if stream is None:
            stream = self._streams[member] = _SharedStream(self, member)
        stream.add(_Client(call, stream))

    def ended(self, member: str) -> None:
        """Forget the shared stream to a member after it has closed."""
        del self._streams[member]

    def stop(self) -> None:
        """Close all streams to members."""
        for stream in list(self._streams.values()):
            stream.close()


class _Client:
    """One client's LeaseKeepAlive stream."""

    __slots__ = ("_half_closed", "_pending", "_stream", "call")

    def __init__(self, call: Call, stream: _SharedStream) -> None:
        self.call = call
        self._stream = stream
        self._pending = 0
        self._half_closed = False
        call.on_message = self._receive
        call.on_half_close = self._ended
        call.on_cancel = lambda: stream.left(self)

    def _receive(self, message: bytes) -> None:
        try:
            lease_id = LeaseKeepAliveRequest.decode(message).ID
        except DecodeError as error:
            self.call.end(INTERNAL, f"grpc: error unmarshalling request: {error}")
            return
        self._pending += 1
        if self._pending == PENDING_MAX:
            self.call.pause_reading()
        self._stream.renew(lease_id, self)

    def _ended(self) -> None:
        self._half_closed = True
        self._finish_if_done()

    def response(self, message: bytes) -> None:
        """Send the client a keep-alive response: the lease was renewed or no longer exists."""
        self.call.send(message)
        self._pending -= 1
        if self._pending == PENDING_MAX // 2 and self.call.read_paused:
            self.call.resume_reading()
        self._finish_if_done()

    def _finish_if_done(self) -> None:
        if self._half_closed and not self._pending:
            self.call.finish()
            self._stream.left(self)

    @property
    def is_waiting(self) -> bool:
        """Whether the client has keep-alives pending."""
        return self._pending > 0


class _SharedStream:
    """A stream to a member, shared by several clients. It closes when the last client leaves."""

    def __init__(self, calls: RenewalCalls, member: str) -> None:
        self._calls = calls
        self._member = member
        self._clients: set[_Client] = set()
        self._asked: dict[int, list[_Client]] = {}
        """For each lease ID, the clients that are waiting for the response to the renewal that has
        already been sent to the member."""
        self._next: dict[int, list[_Client]] = {}
        """For each lease, the clients that wait for the next renewal, because their requests
        arrived while a renewal was in flight."""
        self._is_open = False
        self._stream = ReconnectingStream(
            upstreams=calls.upstreams,
            connections=calls.connections,
            path=KEEP_ALIVE,
            metadata=(PROXIED,),
            preferred=member,
            owner=self,
        )

    # -- clients -----------------------------------------------------------------------------------

    def add(self, client: _Client) -> None:
        """Attach a client to this stream."""
        self._clients.add(client)

    def left(self, client: _Client) -> None:
        """Detach a client. Responses to its pending requests are discarded."""
        if client in self._clients:
            self._clients.remove(client)
            if not self._clients:
                self.close()

    def close(self) -> None:
        """Close the stream to the member and drop all clients."""
        self._clients.clear()
        self._stream.close()
        self._calls.ended(self._member)

    def renew(self, lease_id: int, client: _Client) -> None:
        """Renew a lease for a client."""
        if lease_id in self._asked:
            self._next.setdefault(lease_id, []).append(client)
        else:
            self._asked[lease_id] = [client]
            self._ask(lease_id)

    def _ask(self, lease_id: int) -> None:
        if self._is_open:
            self._stream.send(LeaseKeepAliveRequest(ID=lease_id).encode())

    # -- the stream --------------------------------------------------------------------------------

    def opened(self) -> None:
        """Resend the pending renewals, which is safe because renewing is idempotent."""
        self._is_open = True
        for lease_id in self._asked:
            self._ask(lease_id)

    def lost(self) -> None:
        """Hold back renewals until the stream is reopened."""
        self._is_open = False

    def received(self, message: bytes) -> None:
        """Pass a keep-alive response to the waiting clients, and send the next renewal if any."""
        lease_id = LeaseKeepAliveResponse.decode(message).ID
        clients = self._asked.pop(lease_id, ())
        waiting = self._next.pop(lease_id, None)
        if waiting is not None:
            self._asked[lease_id] = waiting
            self._ask(lease_id)
        for client in clients:
            if client in self._clients:
                client.response(message)

    def unavailable(self, reason: str) -> None:
        """Fail the clients with pending keep-alives, so they learn that their leases may expire."""
        self._asked.clear()
        self._next.clear()
        for client in [client for client in self._clients if client.is_waiting]:
            client.call.end(UNAVAILABLE, f"httpproxy: {reason}")

    def failed(self, code: int, details: str) -> None:
        """End every client's call with the member's permanent error."""
        for client in list(self._clients):
            client.call.end(code, details)
