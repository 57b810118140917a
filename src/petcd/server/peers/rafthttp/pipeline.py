"""Sends Raft messages as individual POST requests to a peer that has no open stream.

As in etcd, at most `IN_FLIGHT_MAX` requests are in flight and at most `QUEUED_MAX` messages are
queued. Further messages are dropped.

The leader sends a heartbeat for each round of reads. Unlike etcd, it opens no connection for these
heartbeats while the peer's port refuses connections, because hundreds of failed dials per second
would slow down the cluster while a member is down. Raft tolerates the loss, and a returning peer is
not delayed: it opens its own streams, and this member's next stream dial clears the refusal.
"""

import asyncio
from collections import deque

from petcd.core.raft.types import Message, MessageType
from petcd.server.peers.rafthttp.context import Context, PeerStatus
from petcd.server.peers.rafthttp.errors import MemberRemoved
from petcd.server.peers.rafthttp.messages import encode_message
from petcd.server.peers.rafthttp.responses import MESSAGE_OF_REMOVED, response_error
from petcd.server.peers.rafthttp.url_picker import UrlPicker
from petcd.transport.http import Header
from petcd.transport.http1.response import ExchangeFailed

IN_FLIGHT_MAX = 4
QUEUED_MAX = 64
POST_TIMEOUT_S = 5.0
"""The timeout for posting one message, including the time to connect. etcd sets no timeout for
these requests."""
_PROTOBUF: Header = (b"content-type", b"application/protobuf")


class Pipeline:
    """Sends messages to one peer, with one request per message."""

    def __init__(
        self, context: Context, peer_id: int, picker: UrlPicker, status: PeerStatus
    ) -> None:
        self._context = context
        self._peer_id = peer_id
        self._picker = picker
        self._status = status
        self._counters = context.counters.of(peer_id)
        self._queue: deque[Message] = deque()
        self._workers: set[asyncio.Task[None]] = set()

    def send(self, message: Message) -> bool:
        """Queue a message for sending. Return False if the queue is full."""
        if message.type == MessageType.HEARTBEAT and message.context and self._picker.is_refused:
            self._counters.sent_failures += 1
            return True
        if len(self._queue) >= QUEUED_MAX:
            return False
        self._queue.append(message)
        if len(self._workers) < IN_FLIGHT_MAX:
            worker = asyncio.get_running_loop().create_task(self._work())
            self._workers.add(worker)
            worker.add_done_callback(self._workers.discard)
        return True

    def stop(self) -> None:
        """Drop the queued messages and cancel the requests in flight."""
        self._queue.clear()
        for worker in self._workers:
            worker.cancel()

    async def _work(self) -> None:
        while self._queue:
            await self._post(self._queue.popleft())

    async def _post(self, message: Message) -> None:
        url = self._picker.pick()
        body = encode_message(message)
        try:
            headers = [*self._context.identity.headers(), _PROTOBUF]
            response = await self._context.client.fetch(
                url, "POST", "/raft", headers, body, POST_TIMEOUT_S
            )
            if response.status != 204:
                cluster_id = self._context.identity.cluster_id
                raise response_error(response, response.body, cluster_id, MESSAGE_OF_REMOVED)
        except (ExchangeFailed, OSError) as error:
            if message.type == MessageType.APP:
                self._counters.follower.fail += 1
            self._failed(url, error)
        else:
            self._status.activate()
            self._counters.sent_bytes += len(body)
            if message.type == MessageType.APP:
                self._counters.follower.succeeded(1, response.duration_s)

    def _failed(self, url: str, error: Exception) -> None:
        self._picker.unreachable(url)
        self._status.deactivate("write", "pipeline", error)
        self._counters.sent_failures += 1
        self._context.events.unreachable(self._peer_id)
        if isinstance(error, MemberRemoved):
            self._context.removed(self._peer_id, error.is_provisional)
