"""Election.Observe: streams the current leader of an election and every later change.

    read the oldest key --found--> send it, watch it --changed--> send it
            ^      '------none------> watch the prefix until a key is created
            '------------------------ deleted

A slow client misses intermediate values but always receives the latest value. As with watches, the
stream ends with an error if the user loses read permission, or gets a new password.
"""

from petcd.api.errors import PERMISSION_DENIED, CallError, status_of
from petcd.api.v3.credentials import TokenHold
from petcd.api.v3.header import header_message
from petcd.api.v3.inner_calls import InnerCall, error_status
from petcd.api.v3.key_changes import KeyChanges
from petcd.api.v3.lock_queue import Queues
from petcd.api.v3.watch import STREAM_QUEUE_BYTES
from petcd.api.v3.watch_permissions import WatchPermissions
from petcd.transport.http2.call import Call
from petcd.wire.codec import DecodeError
from petcd.wire.election import LeaderRequest, LeaderResponse
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import EventType, KeyValue, RangeResponse
from petcd.wire.lock_queue import first_waiter, waiter_range
from petcd.wire.watch import FilterType, WatchCreateRequest, WatchResponse


class Observations:
    """All Observe streams on this member."""

    def __init__(self, queues: Queues) -> None:
        self.queues = queues
        self.permissions = WatchPermissions(queues.host)

    def refresh(self) -> None:
        """Recheck the streams' permissions if users or roles changed.

        Call this after applying entries.
        """
        self.permissions.refresh()

    def begin(self, call: Call) -> None:
        """Handle Observe."""
        _Observation(self, call)


class _Observation:
    """One Observe stream."""

    def __init__(self, all_: Observations, call: Call) -> None:
        self._all = all_
        self._call = call
        self._name = b""
        self._changes: KeyChanges | None = None
        self._unsent = b""
        self._has_begun = self._is_vacant = False
        self._token = TokenHold(all_.queues.host, call)
        call.on_message = self._begin
        call.on_cancel = self._close

    def _close(self) -> None:
        self._stop_watching()
        self._token.release()
        self._all.permissions.forget_login(self._call)

    def _finish(self, code: int, message: str) -> None:
        self._close()
        self._call.finish(code, message)

    def _begin(self, body: bytes) -> None:
        if self._has_begun:
            return
        self._has_begun = True
        try:
            self._name = LeaderRequest.decode(body).name
        except DecodeError as error:
            self._finish(*status_of(error))
            return
        self._call.on_drain = self._drained
        self._read_leader()

    def _read_leader(self) -> None:
        """Read the oldest key of the election, which belongs to its leader, and call `_found`."""
        self._stop_watching()
        asked = InnerCall(self._call, self._found)
        self._all.queues.kv.range(asked, first_waiter(self._name).encode())

    def _found(self, outcome: bytes | CallError) -> None:
        if self._call.has_ended:
            return
        if isinstance(outcome, CallError):
            self._finish(*error_status(outcome))
            return
        self._all.permissions.note_login(self._call)
        found = RangeResponse.decode(outcome)
        assert found.header is not None
        if found.kvs:
            self._send_leader(found.header, found.kvs[0])
            self._watch(found.kvs[0].key, b"", found.header.revision + 1)
        else:
            self._watch(*waiter_range(self._name), found.header.revision + 1)

    def _watch(self, key: bytes, end: bytes, revision: int) -> None:
        """Replace the current watch with a watch of the given range."""
        self._stop_watching()
        self._is_vacant = bool(end)
        self._changes = KeyChanges(self._all.queues.hub, self._all.queues.host, self._changed)
        self._all.permissions.streams[self._changes.stream] = self._call
        request = WatchCreateRequest(key=key, range_end=end, start_revision=revision)
        if self._is_vacant:
            request.filters = [FilterType.NODELETE]
        self._changes.watch(request)

    def _stop_watching(self) -> None:
        changes, self._changes = self._changes, None
        if changes is not None:
            self._all.permissions.streams.pop(changes.stream, None)
            changes.close()

    def _changed(self, responses: list[WatchResponse]) -> None:
        for response in responses:
            if response.canceled:
                self._canceled(response)
                return
            for event in response.events:
                assert event.kv is not None
                if event.type == EventType.DELETE:
                    self._read_leader()
                    return
                self._send_leader(
                    header_message(self._all.queues.host, event.kv.mod_revision), event.kv
                )
                if self._is_vacant:
                    self._watch(event.kv.key, b"", event.kv.mod_revision + 1)
                    return

    def _canceled(self, response: WatchResponse) -> None:
        """Handle the cancellation of the internal watch.

        If a compaction canceled the watch, read the election's leader again. Otherwise the user has
        lost permission, so end the stream.
        """
        if response.compact_revision:
            self._read_leader()
        else:
            self._finish(PERMISSION_DENIED, response.cancel_reason)

    def _send_leader(self, header: ResponseHeader, kv: KeyValue) -> None:
        encoded = LeaderResponse(header=header, kv=kv).encode()
        if self._call.queued_bytes < STREAM_QUEUE_BYTES:
            self._unsent = b""  # drop any unsent older response
            self._call.send(encoded)
        else:
            self._unsent = encoded

    def _drained(self) -> None:
        unsent, self._unsent = self._unsent, b""
        if unsent:
            self._call.send(unsent)
