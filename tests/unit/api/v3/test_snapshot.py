"""The sender of a snapshot, with a client that breaks the rules."""

from petcd.api.export_reader import QUEUE_BYTES
from petcd.api.v3.maintenance import SnapshotSender
from petcd.wire.maintenance import SnapshotRequest


class FakeCall:
    """A client that reads nothing."""

    def __init__(self):
        self.queued_bytes = 0
        self.cancelled = False
        self.status = None

    def send(self, body):
        self.queued_bytes += len(body)

    def finish(self, code=0, text=""):
        self.status = code


class Host:
    """One export, which is its own file."""

    size_bytes = 4 * QUEUE_BYTES
    digest = b""
    storage_version = "3.5.0"
    are_checked = False  # callers

    def __init__(self):
        self.maintenance = self.callers = self.member = self.membership = self
        self.ended = 0

    def export(self, finish, context):
        finish(context, self)

    def read_export(self, export, size, finish, context):
        finish(context, bytes(size))

    def end_export(self, export):
        self.ended += 1


def test_messages_after_the_request_are_ignored():
    """An error would end the call without closing the file, which would leak."""
    host, call = Host(), FakeCall()
    SnapshotSender(host, call)
    call.on_message(SnapshotRequest().encode())
    assert call.queued_bytes >= QUEUE_BYTES
    call.on_message(b"\xff")
    assert call.status is None
    call.on_cancel()
    assert host.ended == 1
