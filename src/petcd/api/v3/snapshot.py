"""Maintenance.Snapshot: streams the host's snapshot file in chunks, followed by its SHA-256.

`api.export_reader` applies backpressure for slow clients. The file is kept until the client has
received all of it, cancels or disconnects.
"""

from petcd.api.errors import INTERNAL, status_of
from petcd.api.export_reader import ExportReader
from petcd.api.service_host import Export, Host
from petcd.transport.http2.call import Call
from petcd.wire.codec import DecodeError
from petcd.wire.maintenance import SnapshotRequest, SnapshotResponse

# The chunk size that etcd uses. Clients do not depend on it.
CHUNK_BYTES = 32 * 1024


class SnapshotSender:
    """Serves one Snapshot call, starting when its request arrives."""

    def __init__(self, host: Host, call: Call) -> None:
        self._host = host
        self._call = call
        self._reader: ExportReader | None = None
        self._begun = False
        call.on_message = self._begin
        call.on_half_close = self._ended
        call.on_cancel = self._close
        call.on_drain = self._resume

    def _begin(self, body: bytes) -> None:
        if self._begun:
            return  # ignore any message after the first
        try:
            SnapshotRequest.decode(body)
        except DecodeError as error:
            self._call.finish(*status_of(error))
            return
        self._begun = True
        callers = self._host.callers
        if callers.are_checked:
            check_root = self._host.member.applier.access.check_root
            callers.admit(self._call, check_root, self._export_now, self._fail)
        else:
            self._export_now()

    def _export_now(self) -> None:
        self._host.maintenance.export(self._exported, None)

    def _fail(self, rejection: Exception) -> None:
        self._call.finish(*status_of(rejection))

    def _ended(self) -> None:
        if not self._begun:
            self._call.finish(INTERNAL, "EOF")

    def _exported(self, context: None, outcome: Export | Exception) -> None:
        if isinstance(outcome, Exception):
            self._fail(outcome)
            return
        reader = self._reader = ExportReader(
            self._host.maintenance,
            outcome,
            queued_bytes=lambda: self._call.queued_bytes,
            send=self._send,
            finish=self._call.finish,
            fail=self._fail,
        )
        if self._call.cancelled:
            reader.close()
        else:
            reader.go()

    def _send(self, data: bytes, left_bytes: int) -> None:
        left_bytes += len(data)
        version = self._host.member.membership.storage_version
        for start in range(0, len(data), CHUNK_BYTES):
            chunk = data[start : start + CHUNK_BYTES]
            left_bytes -= len(chunk)
            response = SnapshotResponse(remaining_bytes=left_bytes, blob=chunk, version=version)
            self._call.send(response.encode())

    def _resume(self) -> None:
        if self._reader is not None:
            self._reader.go()

    def _close(self) -> None:
        if self._reader is not None:
            self._reader.close()
