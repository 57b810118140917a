"""Uploads a database snapshot to a peer: the Raft message and then the file, in one request.

The file is read in chunks on the executor and sent as fast as the peer accepts it. The upload uses
its own connection, so it does not delay other Raft messages.
"""

import asyncio
from collections.abc import AsyncGenerator
from concurrent.futures import Executor
from contextlib import closing
from typing import Literal, Protocol

from petcd.core.cluster import format_id
from petcd.core.raft.types import Message
from petcd.server.peers.rafthttp.context import Context, PeerStatus
from petcd.server.peers.rafthttp.errors import MemberRemoved, PeerError, PeerRejected
from petcd.server.peers.rafthttp.responses import MESSAGE_OF_REMOVED, response_error
from petcd.server.peers.rafthttp.streams import frame
from petcd.server.peers.rafthttp.url_picker import UrlPicker
from petcd.storage.snapshots.page_copy import PREAMBLE
from petcd.storage.snapshots.page_stream import PageStream
from petcd.transport.http import Header

CHUNK_BYTES = 1 << 20
"""Each chunk costs a round trip to the executor, and so an iteration of the event loop."""
STALL_MAX_S = 30.0
"""The upload fails if the peer accepts no data for this long."""
RESPONSE_TIMEOUT_S = 300.0
"""How long to wait for the response after the upload, in seconds. The value is large because the
peer fsyncs the whole file before it responds. etcd has no timeout."""
_OCTETS: Header = (b"content-type", b"application/octet-stream")


class Reader(Protocol):
    """An open file. `read` runs on the executor and may run concurrently with `close`."""

    def read(self, size: int, /) -> bytes: ...

    def close(self) -> None: ...


class Body(Protocol):
    """The file to send: a path, or an object with `open` that generates its content on demand."""

    def open(self, mode: Literal["rb"], /) -> Reader: ...


class SnapshotUploader:
    """Sends snapshots to one peer."""

    def __init__(
        self,
        *,
        context: Context,
        peer_id: int,
        picker: UrlPicker,
        status: PeerStatus,
        executor: Executor,
    ) -> None:
        self._context = context
        self._peer_id = peer_id
        self._picker = picker
        self._status = status
        self._executor = executor
        self._counters = context.counters.of(peer_id)
        self._tasks: set[asyncio.Task[None]] = set()

    def send(self, message: Message, body: Body, size_bytes: int) -> None:
        """Start sending the message and the first `size_bytes` of the file.

        The result is reported to `PeerEvents.snapshot_sent`.
        """
        task = asyncio.get_running_loop().create_task(self._send(message, body, size_bytes))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def stop(self) -> None:
        """Cancel the uploads in progress."""
        for task in self._tasks:
            task.cancel()

    async def _send(self, message: Message, body: Body, size_bytes: int) -> None:
        counters, clock = self._counters.snapshot_sends, self._context.clock
        began = clock.time()
        url = self._picker.pick()
        self._log("sending database snapshot", message, size_bytes)
        counters.in_flight += 1
        try:
            await self._post(url, frame(message), body, size_bytes)
        # Catch every exception, because Raft pauses replication to this peer until the result of
        # the upload is reported.
        except Exception as error:
            self._context.audit_snapshot(url, str(error) or repr(error))
            self._failed(url, message, size_bytes, error)
        else:
            self._context.audit_snapshot(url, "")
            self._status.activate()
            self._counters.sent_bytes += size_bytes
            counters.successes += 1
            counters.seconds.observe(clock.time() - began)
            self._log("sent database snapshot", message, size_bytes)
            self._context.events.snapshot_sent(self._peer_id, True)
        finally:
            counters.in_flight -= 1

    async def _post(self, url: str, head: bytes, body: Body, size_bytes: int) -> None:
        if isinstance(body, PageStream):
            head = PREAMBLE + head
        response = await self._context.client.post(
            url,
            "/raft/snapshot",
            [*self._context.identity.headers(), _OCTETS],
            len(head) + size_bytes,
            self._chunks(head, body, size_bytes),
            STALL_MAX_S,
            RESPONSE_TIMEOUT_S,
        )
        if response.status != 204:
            cluster_id = self._context.identity.cluster_id
            raise response_error(response, response.body, cluster_id, MESSAGE_OF_REMOVED)

    async def _chunks(self, head: bytes, body: Body, size_bytes: int) -> AsyncGenerator[bytes]:
        loop = asyncio.get_running_loop()
        file = await loop.run_in_executor(self._executor, body.open, "rb")
        with closing(file):
            yield head
            left = size_bytes
            while left:
                wanted = min(left, CHUNK_BYTES)
                chunk = await loop.run_in_executor(self._executor, file.read, wanted)
                if not chunk:
                    raise PeerError(f"{body} is {left} bytes shorter than announced")
                left -= len(chunk)
                yield chunk

    def _failed(self, url: str, message: Message, size_bytes: int, error: Exception) -> None:
        # A rejection is a response from the peer, so it does not mean that the peer is unreachable.
        if not isinstance(error, PeerRejected):
            self._picker.unreachable(url)
            self._status.deactivate("post", "sendMsgSnap", error)
        self._counters.sent_failures += 1
        self._counters.snapshot_sends.failures += 1
        self._log("failed to send database snapshot", message, size_bytes, error=str(error))
        self._context.events.unreachable(self._peer_id)
        self._context.events.snapshot_sent(self._peer_id, False)
        if isinstance(error, MemberRemoved):
            self._context.removed(self._peer_id, error.is_provisional)

    def _log(self, what: str, message: Message, size_bytes: int, **fields: object) -> None:
        assert message.snapshot is not None
        write = self._context.log.warn if fields else self._context.log.info
        write(
            what,
            snapshot_index=message.snapshot.metadata.index,
            remote_peer_id=format_id(self._peer_id),
            bytes=size_bytes,
            **fields,
        )
