"""Streams an exported snapshot file sequentially, at the speed of the receiver.

    host --read one chunk--> send(bytes, left) ... send(digest, 0) --> finish()
           ^------ whenever fewer than QUEUE_BYTES are queued for the receiver

If the server aborts the export, the next read calls the `fail` callback.
"""

from collections.abc import Callable

from petcd.api.service_host import Export, Maintenance

# The size of each chunk that is read and sent. Sending one chunk occupies the event loop for about
# 0.3 ms.
CHUNK_BYTES = 256 * 1024
QUEUE_BYTES = 1024 * 1024


class ExportReader:
    """Reads one exported snapshot and passes it to `send` in chunks.

    The reader releases the snapshot's file after it has called `finish` or `fail`, or when `close`
    is called.
    """

    def __init__(
        self,
        maintenance: Maintenance,
        export: Export,
        *,
        queued_bytes: Callable[[], int],
        send: Callable[[bytes, int], None],
        finish: Callable[[], None],
        fail: Callable[[Exception], None],
    ) -> None:
        """`send` receives each chunk and the number of bytes of the file that remain after that
        chunk.

        After the file's last chunk, `send` receives the file's SHA-256, and then `finish` is
        called. `queued_bytes` returns how many bytes are still waiting in the send queue.
        """
        self._maintenance = maintenance
        self._export: Export | None = export
        self._left_bytes = export.size_bytes
        self._queued_bytes = queued_bytes
        self._send = send
        self._finish = finish
        self._fail = fail
        self._reading = False

    def go(self) -> None:
        """Read the next chunk, unless a read is in progress or the send queue is full."""
        export = self._export
        if export is not None and not self._reading and self._queued_bytes() < QUEUE_BYTES:
            self._reading = True
            size = min(CHUNK_BYTES, self._left_bytes)
            self._maintenance.read_export(export, size, self._read, None)

    def close(self) -> None:
        """Stop reading and release the export."""
        export, self._export = self._export, None
        if export is not None:
            self._maintenance.end_export(export)
            # The callbacks refer to the reader's owner, and would form a reference cycle.
            del self._queued_bytes, self._send, self._finish, self._fail

    def _read(self, context: None, outcome: bytes | Exception) -> None:
        export = self._export
        if export is None:
            return
        if isinstance(outcome, Exception):
            self._fail(outcome)
            self.close()
            return
        self._left_bytes -= len(outcome)
        send, finish = self._send, self._finish  # `send` may close this reader.
        send(outcome, self._left_bytes)
        self._reading = False
        if self._left_bytes:
            self.go()
        else:
            send(export.digest, 0)
            finish()
            self.close()
