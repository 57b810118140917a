"""LeaseKeepAlive through a gRPC proxy: renewals of many clients on one stream to a member.

Clients that ask for the same lease while its renewal is under way share the next one. So nobody
gets an answer from before he asked, and counts on time that has passed.

Clients with tokens have streams of their own (`grpc_forwarding`): a member that refuses the renewal
of a lease ends the stream.
"""

from __future__ import annotations

from petcd.proxy.grpc_forwarding import PROXIED
from petcd.proxy.lasting_stream import LastingStream
from petcd.proxy.member_connections import MemberConnections
from petcd.proxy.upstreams import Upstreams
from petcd.transport.grpc_status import INTERNAL, UNAVAILABLE
from petcd.transport.http2.call import Call
from petcd.wire.codec import DecodeError
from petcd.wire.lease import LeaseKeepAliveRequest, LeaseKeepAliveResponse

KEEP_ALIVE = b"/etcdserverpb.Lease/LeaseKeepAlive"
UNANSWERED_MAX = 1_000
"""Of one client; no more is read from it until it has answers."""


class RenewalCalls:
    """Handler of LeaseKeepAlive. Made inside a running loop."""

    def __init__(self, upstreams: Upstreams, connections: MemberConnections) -> None:
        self.upstreams = upstreams
        self.connections = connections
        self._streams: dict[str, _SharedStream] = {}

    def keep_alive(self, call: Call) -> None:
        """LeaseKeepAlive of a client without a token."""
        order = self.upstreams.order_for(call.peer)
        member = order[0] if order else ""
        stream = self._streams.get(member)
        if stream is None:
            stream = self._streams[member] = _SharedStream(self, member)
        stream.add(_Client(call, stream))

    def ended(self, member: str) -> None:
        """A stream has no clients any more."""
        del self._streams[member]

    def stop(self) -> None:
        """End the streams to members."""
        for stream in list(self._streams.values()):
            stream.close()


class _Client:
    """One client's stream."""

    __slots__ = ("_half_closed", "_stream", "_unanswered", "call")

    def __init__(self, call: Call, stream: _SharedStream) -> None:
        self.call = call
        self._stream = stream
        self._unanswered = 0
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
        self._unanswered += 1
        if self._unanswered == UNANSWERED_MAX:
            self.call.pause_reading()
        self._stream.renew(lease_id, self)

    def _ended(self) -> None:
        self._half_closed = True
        self._finish_if_done()

    def answer(self, message: bytes) -> None:
        """One of its leases was renewed, or is gone."""
        self.call.send(message)
        self._unanswered -= 1
        if self._unanswered == UNANSWERED_MAX // 2 and self.call.read_paused:
            self.call.resume_reading()
        self._finish_if_done()

    def _finish_if_done(self) -> None:
        if self._half_closed and not self._unanswered:
            self.call.finish()
            self._stream.left(self)

    @property
    def is_waiting(self) -> bool:
        """Whether it is owed an answer."""
        return self._unanswered > 0


class _SharedStream:
    """One stream to a member and its clients; ends with the last of them."""

    def __init__(self, calls: RenewalCalls, member: str) -> None:
        self._calls = calls
        self._member = member
        self._clients: set[_Client] = set()
        self._asked: dict[int, list[_Client]] = {}
        """Who gets the answer that is under way, by lease."""
        self._next: dict[int, list[_Client]] = {}
        """Who asked since."""
        self._is_open = False
        self._stream = LastingStream(
            upstreams=calls.upstreams,
            connections=calls.connections,
            path=KEEP_ALIVE,
            metadata=(PROXIED,),
            preferred=member,
            owner=self,
        )

    # -- clients -----------------------------------------------------------------------------------

    def add(self, client: _Client) -> None:
        """A client has begun to renew leases."""
        self._clients.add(client)

    def left(self, client: _Client) -> None:
        """A client is gone; what was asked for it is answered to nobody."""
        if client in self._clients:
            self._clients.remove(client)
            if not self._clients:
                self.close()

    def close(self) -> None:
        """Leave the member."""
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
        """Renewing twice does no harm."""
        self._is_open = True
        for lease_id in self._asked:
            self._ask(lease_id)

    def lost(self) -> None:
        """Another stream follows."""
        self._is_open = False

    def received(self, message: bytes) -> None:
        """A lease was renewed, or is gone."""
        lease_id = LeaseKeepAliveResponse.decode(message).ID
        clients = self._asked.pop(lease_id, ())
        waiting = self._next.pop(lease_id, None)
        if waiting is not None:
            self._asked[lease_id] = waiting
            self._ask(lease_id)
        for client in clients:
            if client in self._clients:
                client.answer(message)

    def unserved(self, reason: str) -> None:
        """Clients that wait must know that time runs out."""
        self._asked.clear()
        self._next.clear()
        for client in [client for client in self._clients if client.is_waiting]:
            client.call.end(UNAVAILABLE, f"httpproxy: {reason}")

    def failed(self, code: int, details: str) -> None:
        """No member will ever serve them."""
        for client in list(self._clients):
            client.call.end(code, details)
