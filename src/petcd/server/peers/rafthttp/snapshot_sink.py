"""Receives a database snapshot from a peer. The request body is the Raft message, then the file.

```
  decode the message --> save the file --> events.snapshot_received(message, path), respond 204
                         (incoming_file)
```

The body is written to the file in chunks on the executor. The amount of buffered data is bounded,
and backpressure slows the sender. An incomplete snapshot leaves no file. If the Content-Length
shows that a snapshot does not fit on the disk, the snapshot is rejected before it is transferred.
etcd members send no Content-Length, so their snapshots are rejected only during the transfer, when
free space runs low. The HTTP responses match etcd's.
"""

import asyncio
from collections.abc import Callable
from concurrent.futures import Executor
from pathlib import Path

from petcd.core.cluster import format_id
from petcd.core.raft.types import Message, MessageType
from petcd.server.peers.rafthttp.context import Context
from petcd.server.peers.rafthttp.errors import MalformedPeerData
from petcd.server.peers.rafthttp.http_errors import send_error
from petcd.server.peers.rafthttp.incoming_file import IncomingFile
from petcd.server.peers.rafthttp.messages import decode_message
from petcd.server.peers.rafthttp.streams import MESSAGE_BYTES_MAX
from petcd.storage.disk_space import NO_SPACE_ERRORS
from petcd.storage.snapshots.page_copy import PREAMBLE
from petcd.transport.http import Header, HttpResponder

WAITING_BYTES_MAX = 4 << 20
"""The maximum number of buffered bytes that are not yet written to disk."""


class SnapshotSink:
    """Receives one snapshot. Implements `transport.http.BodySink`."""

    def __init__(
        self,
        *,
        context: Context,
        directory: Path,
        executor: Executor,
        respond: HttpResponder,
        headers: list[Header],
        announced_bytes: int,
        more_wanted: Callable[[], None],
        on_end: Callable[[], None],
    ) -> None:
        """`headers` are added to every response. `announced_bytes` is the Content-Length, or 0 if
        unknown. `more_wanted` is called when the buffer has shrunk. `on_end` is called once, when
        the transfer succeeds or fails."""
        self._context = context
        self._directory = directory
        self._executor = executor
        self._respond = respond
        self._headers = headers
        self._announced_bytes = announced_bytes
        self._on_end = on_end
        self._more_wanted = more_wanted
        self._head = bytearray()
        self._message: Message | None = None
        self._chunks: list[bytes] = []
        self._waiting_bytes = 0
        self._complete = False
        self._wake = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._ended = False
        respond.on_close = self._lost

    # -- the body ----------------------------------------------------------------------------------

    @property
    def full(self) -> bool:
        """Whether the buffer is full, so that the transport should pause reading."""
        return self._waiting_bytes >= WAITING_BYTES_MAX

    def write(self, chunk: bytes) -> None:
        """Accept the next chunk of the request body."""
        if self._message is None:
            self._head += chunk
            self._take_head()
        else:
            self._keep(chunk)

    def end(self) -> None:
        """Handle the end of the request body."""
        if self._message is None:
            self.reject(400, "failed to decode raft message (unexpected EOF)")
            return
        self._complete = True
        self._wake.set()

    def _keep(self, chunk: bytes) -> None:
        self._chunks.append(chunk)
        self._waiting_bytes += len(chunk)
        self._wake.set()

    def _take_head(self) -> None:
        head = self._head
        if head.startswith(PREAMBLE):
            del head[: len(PREAMBLE)]
        if len(head) < 8 or PREAMBLE.startswith(head):
            return
        length = int.from_bytes(head[:8], "big")
        if length > MESSAGE_BYTES_MAX:
            self.reject(400, "failed to decode raft message (rafthttp: error limit exceeded)")
            return
        end = 8 + length
        if len(head) < end:
            return
        try:
            message = decode_message(bytes(head[8:end]))
        except MalformedPeerData as error:
            self.reject(400, f"failed to decode raft message ({error})")
            return
        if message.type != MessageType.SNAP:
            self.reject(400, "wrong raft message type")
        elif self._context.events.is_removed(message.from_):
            self._headers += self._context.identity.removal_headers(message.from_)
            self.reject(403, "cannot process message from removed member")
        elif message.to != self._context.identity.member_id:
            self.reject(412, "to field mismatch")
        else:
            self._message = message
            rest = bytes(head[end:])
            self._head = bytearray()
            if rest:
                self._keep(rest)
            self._task = asyncio.get_running_loop().create_task(self._receive(message))

    # -- the file ----------------------------------------------------------------------------------

    async def _receive(self, message: Message) -> None:
        assert message.snapshot is not None
        context = self._context
        index = message.snapshot.metadata.index
        counters = context.counters.of(message.from_)
        sender = format_id(message.from_)
        fields = {"remote_snapshot_sender_id": sender, "incoming_snapshot_index": index}
        began = context.clock.time()
        context.log.info("receiving database snapshot", **fields)
        counters.snapshot_receives.in_flight += 1
        try:
            path, size = await self._save(index)
        except OSError as error:
            counters.snapshot_receives.failures += 1
            if error.errno in NO_SPACE_ERRORS:
                context.events.snapshot_refused(index)
            context.log.warn(
                "failed to save incoming database snapshot", **fields, error=str(error)
            )
            self.reject(500, f"failed to save KV snapshot ({error.strerror or error})")
            return
        finally:
            counters.snapshot_receives.in_flight -= 1
        context.log.info(
            "received and saved database snapshot", **fields, incoming_snapshot_size_bytes=size
        )
        counters.received_bytes += size
        counters.snapshot_receives.successes += 1
        took_s = self._context.clock.time() - began
        counters.snapshot_receives.seconds.observe(took_s)
        self._context.counters.snapshot_saves.observe(took_s)
        self._context.events.snapshot_received(message, path)
        self._finish()
        self._respond.send(204, self._headers, b"")

    async def _save(self, index: int) -> tuple[Path, int]:
        """Write the file durably, and return its path and size. Raises OSError."""
        loop = asyncio.get_running_loop()
        file = IncomingFile(self._directory)
        size = 0
        try:
            await loop.run_in_executor(self._executor, file.expect, self._announced_bytes)
            while self._chunks or not self._complete:
                if not self._chunks:
                    self._wake.clear()
                    await self._wake.wait()
                    continue
                data = b"".join(self._chunks)
                self._chunks.clear()
                await loop.run_in_executor(self._executor, file.write, data)
                size += len(data)
                self._waiting_bytes -= len(data)
                self._more_wanted()
            name = f"{index:016x}.snap.db"
            path = await loop.run_in_executor(self._executor, file.commit, name)
        # Catch BaseException so that the file is also deleted if this task is cancelled. That
        # happens when the sender disconnects, which it may do even during the fsync.
        except BaseException:
            try:
                self._executor.submit(file.discard)
            except RuntimeError:  # The member is stopping, and has shut down the executor.
                file.discard()
            raise
        self._context.counters.snapshot_syncs.observe(file.sync_s)
        return path, size

    # -- completion --------------------------------------------------------------------------------

    def reject(self, status: int, text: str) -> None:
        """Reject the snapshot with an error response."""
        self._finish()
        send_error(self._respond, status, text, self._headers)

    def _lost(self) -> None:
        """Abort the transfer because the sender disconnected."""
        if self._task is not None:
            self._task.cancel()
        self._finish()

    def _finish(self) -> None:
        if not self._ended:
            self._ended = True
            self._on_end()
