"""The gRPC proxy's Watch service: groups clients onto shared streams to members.

Clients share a stream if they are routed to the same member and have the same token, because
members check permissions by the stream's token.
"""

import asyncio
from collections.abc import Callable
from math import inf
from typing import NamedTuple

from petcd.client.methods import CHECKS_HISTORY
from petcd.proxy.grpc.forwarding import PROXIED
from petcd.proxy.grpc.reconnecting_stream import NO_LEADER, ReconnectingStream
from petcd.proxy.grpc.rewriting import Rewriting
from petcd.proxy.grpc.shared_watches import SharedWatches
from petcd.proxy.grpc.watch_clients import WatchClient
from petcd.proxy.member_connections import MemberConnections
from petcd.proxy.upstreams import Upstreams
from petcd.transport.grpc_status import UNAVAILABLE
from petcd.transport.hpack import Field
from petcd.transport.http2.call import Call

WATCH = b"/etcdserverpb.Watch/Watch"
NEEDS_LEADER = (b"hasleader", b"true")
NO_LEADER_GRACE_S = 5.0
"""How long members must report "no leader" before clients that require a leader get that error. The
error ends a Go client's watch permanently, so the brief loss of a leader during an election or a
shutdown must not cause the error.
"""
_CREDENTIALS = (b"token", b"authorization")


class Sharing(NamedTuple):
    """The lookup key for shared watch streams. Clients share a stream if they are routed to the
    same member and have the same credentials."""

    member: str
    credentials: tuple[Field, ...]


class WatchCalls:
    """Handles the Watch service. Must be created inside a running event loop."""

    def __init__(
        self,
        *,
        upstreams: Upstreams,
        connections: MemberConnections,
        rewriting: Rewriting | None,
        fragment_bytes_max: int,
        saw: Callable[[str, int], None],
    ) -> None:
        """`saw` is called with a client's address and each revision sent to that client."""
        self.upstreams = upstreams
        self.connections = connections
        self.rewriting = rewriting
        self._fragment_bytes_max = fragment_bytes_max
        self._saw = saw
        self._streams: dict[Sharing, _SharedStream] = {}
        self._joined_events = 0
        """The number of watch responses that members did not have to send because watches were
        coalesced. This total covers only the streams that have already closed."""

    def watch(self, call: Call) -> None:
        """Attach a new Watch call to its shared stream, opening that stream if necessary."""
        order = self.upstreams.order_for(call.peer)
        metadata = call.metadata()
        credentials = tuple([(name, metadata[name]) for name in _CREDENTIALS if name in metadata])
        sharing = Sharing(order[0] if order else "", credentials)
        stream = self._streams.get(sharing)
        if stream is None:
            stream = _SharedStream(self, sharing, lambda: self._ended(sharing))
            self._streams[sharing] = stream
        stream.add(WatchClient(call, stream.watches, self._fragment_bytes_max, self._saw))

    def _ended(self, sharing: Sharing) -> None:
        self._joined_events += self._streams.pop(sharing).watches.joined_events

    def stop(self) -> None:
        """Close all streams to members."""
        for stream in list(self._streams.values()):
            stream.close()

    def joined_watches(self) -> int:
        """Return how many more watches the members would currently have without coalescing."""
        return sum([stream.watches.joined() for stream in self._streams.values()])

    def joined_events(self) -> int:
        """Return how many responses the members did not have to send because watches were
        coalesced."""
        now = sum([stream.watches.joined_events for stream in self._streams.values()])
        return self._joined_events + now


class _SharedStream:
    """A stream to a member, shared by several clients. It closes when the last client leaves."""

    def __init__(self, calls: WatchCalls, sharing: Sharing, on_end: Callable[[], None]) -> None:
        self.watches = SharedWatches(self._send, calls.rewriting)
        self._clients: dict[Call, WatchClient] = {}
        self._on_end = on_end
        self._time = asyncio.get_running_loop().time
        self._report_no_leader_at: float | None = None
        """The event loop time at which the proxy starts sending the "no leader" error to clients
        that require a leader. The value is None while a member serves the stream. If no member is
        reachable, the value is infinity until a member serves the stream again, so that clients
        wait instead of failing."""
        self._stream: ReconnectingStream = ReconnectingStream(
            upstreams=calls.upstreams,
            connections=calls.connections,
            path=WATCH,
            metadata=(PROXIED, NEEDS_LEADER, *sharing.credentials),
            preferred=sharing.member,
            owner=self,
        )
        self.opened = self.watches.opened
        self.lost = self.watches.lost

    def _send(self, message: bytes) -> None:
        self._stream.send(message)

    def received(self, message: bytes) -> None:
        """Handle a watch response. A response shows that a member is serving the stream, so it also
        resets the timer for the "no leader" error."""
        if self._report_no_leader_at == inf:
            self._end_calls_with(CHECKS_HISTORY, "httpproxy: the cluster was unreachable")
        self._report_no_leader_at = None
        self.watches.received(message)

    def add(self, client: WatchClient) -> None:
        """Attach a client to this stream."""
        self._clients[client.call] = client
        client.call.on_cancel = lambda: self._left(client.call)

    def _left(self, call: Call) -> None:
        client = self._clients.pop(call, None)
        if client is not None:
            client.close()
            if not self._clients:
                self.close()

    def close(self) -> None:
        """Close the stream to the member and drop all clients."""
        self._clients.clear()
        self._stream.close()
        self._on_end()

    def unavailable(self, reason: str) -> None:
        """Handle a failure to open the stream on any member. If members have reported "no leader"
        for `NO_LEADER_GRACE_S`, fail the clients that require a leader.

        While no member is reachable, all clients wait instead of failing. After such an outage,
        clients keep waiting even if members report "no leader": in a restarting cluster, the first
        member has no leader until the others have started too.
        """
        if reason != NO_LEADER:
            self._report_no_leader_at = inf
        elif self._report_no_leader_at is None:
            self._report_no_leader_at = self._time() + NO_LEADER_GRACE_S
        if self._time() < self._report_no_leader_at:
            return
        self._end_calls_with(NEEDS_LEADER, NO_LEADER)

    def _end_calls_with(self, field: Field, reason: str) -> None:
        for call in list(self._clients):
            if call.metadata().get(field[0]) == field[1]:
                call.end(UNAVAILABLE, reason)

    def failed(self, code: int, details: str) -> None:
        """End every client's call with the member's permanent error."""
        for call in list(self._clients):
            call.end(code, details)
