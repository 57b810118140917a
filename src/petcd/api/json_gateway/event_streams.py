"""Serves a watch as Server-Sent Events, for browsers and `curl -N`.

    GET /v3/keys/app/?prefix&watch      retry: 1000

                                        id: 17

                                        id: 18
                                        data: {"revision":"18","events":[{"type":"PUT","kv":{...}}]}

Each message holds all events of one revision and uses that revision as its ID. A browser that
reconnects sends the last ID it received in `Last-Event-ID`, and the watch resumes after that
revision, so no revision is skipped or split. A message with an ID but no data is a progress
notification. It advances the browser's last ID while the watched keys do not change, so that the
watch can still resume after older revisions have been compacted.

    event: reset                        the client missed changes and must read the keys again; the
    data: {"revision":"90",...}         stream continues with the changes after this revision

The server sends a `reset` event in two cases. In the first, the requested revisions have been
compacted, and the event's `compact_revision` field gives the compaction revision. In the second,
the store was restored from a snapshot, and its revision is lower than the client's last ID.

Source: the section on server-sent events in the HTML standard.
"""

from asyncio import AbstractEventLoop
from itertools import groupby
from typing import Final

from petcd.api.json_gateway.calls import metadata_head
from petcd.api.json_gateway.key_errors import describe_error, error_response
from petcd.api.json_gateway.method_calls import HttpResponse, Watch
from petcd.api.json_gateway.responses import Responder
from petcd.api.json_gateway.shapes import Shape, shape_of
from petcd.api.json_gateway.shared_json import converted
from petcd.api.json_gateway.stream_calls import StreamCall
from petcd.api.json_gateway.writing import write_message
from petcd.transport.grpc_status import UNKNOWN
from petcd.transport.http import Header, HttpRequest, HttpResponder
from petcd.transport.http1.responder import Http1Responder
from petcd.transport.http2.request_headers import RequestHeaders
from petcd.transport.router import Method
from petcd.wire.kv import Event
from petcd.wire.watch import WatchRequest, WatchResponse

TYPE: Final = b"text/event-stream"
HEADERS: Final[list[Header]] = [
    (b"content-type", TYPE),
    (b"cache-control", b"no-store"),
    (b"x-accel-buffering", b"no"),  # disables response buffering in nginx
]
RETRY: Final = b"retry: 1000\n\n"
"""The Server-Sent Events field that tells a browser to wait one second before it reconnects.
Browsers default to three seconds or more."""
KEEPALIVE_S: Final = 15.0
"""Interval between keepalive comments. Proxies close idle connections after a minute or less."""
_RETRYABLE: Final = (429, 503, 504)
_COMMENT: Final = b":\n\n"
_MESSAGE_START: Final = b'id: %d\ndata: {"revision":"%d","events":['
_MESSAGE_END: Final = b"]}\n\n"
_LEADER: Final = (b"hasleader", b"true")


class EventStream(StreamCall):
    """One watch, sent to the client as Server-Sent Events.

    The constructor's `more` argument lists extra headers to add to the HTTP response.
    """

    __slots__ = ("_compacted", "_has_begun", "_has_missed", "_more", "_open_id", "_wanted")

    def __init__(
        self,
        request: HttpRequest,
        respond: HttpResponder,
        method: Method,
        *,
        watch: Watch,
        more: list[Header],
        loop: AbstractEventLoop,
    ) -> None:
        super().__init__(request, respond, method, loop)
        # Set gRPC's require-leader metadata on the watch. A member that is partitioned from the
        # leader then closes the stream, so the client notices that it is no longer receiving
        # changes.
        self._head = RequestHeaders([*metadata_head(request).fields, _LEADER])
        self._wanted = watch.wanted
        self._has_missed = watch.has_missed
        self._more = more
        self._has_begun = False
        self._compacted = 0
        self._open_id = b""  # the ID of the message that the last part left incomplete, if any
        if isinstance(respond, Http1Responder):
            respond.is_endless = True

    def open(self) -> None:
        """Open the gRPC stream and create the watch."""
        self.method.handler(self)
        self._create()

    def _create(self) -> None:
        if self.on_message is not None and not self.has_ended:
            message = WatchRequest(create_request=self._wanted).encode()
            self.count_received(message)
            self.on_message(message)

    # -- responses from the Watch service ----------------------------------------------------------

    def _write(self, bodies: list[bytes]) -> None:
        for body in bodies:
            messages = converted(_messages, shape_of(Event, True), body)
            if messages:
                self._send_text(messages)
                continue
            response = WatchResponse.decode(body)
            revision = 0 if response.header is None else response.header.revision
            if response.canceled:
                self._canceled(response)
            elif response.created:
                self._created(revision)
            else:
                self._send_text(b"id: %d\n\n" % revision)

    def _write_part(self, data: bytes, is_first: bool, is_last: bool) -> None:
        """Write the events of a part. A revision's message may span several parts."""
        if is_first:
            return
        text = converted(_messages, shape_of(Event, True), data)
        last_id = text[text.rfind(b"\nid: ") + 1 :].partition(b"\n")[0]
        if self._open_id:
            continues = text.startswith(self._open_id + b"\n")
            text = b"," + text.partition(b"[")[2] if continues else _MESSAGE_END + text
        self._open_id = b"" if is_last else last_id
        self._send_text(text if is_last else text.removesuffix(_MESSAGE_END))

    def _created(self, revision: int) -> None:
        if self._has_missed:
            self._has_missed = False
            revisions = revision, revision, self._compacted
            self._send_text(
                b'id: %d\nevent: reset\ndata: {"revision":"%d","compact_revision":"%d"}\n\n'
                % revisions
            )
        elif self._wanted.start_revision:
            # The client chose the start revision, so it needs no event ID to know where to resume.
            # Start the response without sending one.
            self._send_text(b"")
        else:
            self._send_text(b"id: %d\n\n" % revision)

    def _canceled(self, response: WatchResponse) -> None:
        if response.compact_revision:
            self._compacted = response.compact_revision
            self._has_missed = True
            self._wanted.start_revision = 0
            self._create()
        else:  # the user lacks read permission, or has lost it
            self.end(UNKNOWN, response.cancel_reason)

    # -- output to the client ----------------------------------------------------------------------

    def _send_text(self, text: bytes) -> None:
        if not self._has_begun:
            self._has_begun = True
            self._respond.start(200, [*HEADERS, *self._more])
            self._respond.write(RETRY)
            self._loop.call_later(KEEPALIVE_S, self._send_keepalive)
        self._respond.write(text)

    def _send_keepalive(self) -> None:
        if not self.has_ended:
            if not self._open_id:
                self._respond.write(_COMMENT)
            self._loop.call_later(KEEPALIVE_S, self._send_keepalive)

    def _close(self, code: int, text: str) -> None:
        if self._has_begun:
            self._respond.end()
            return
        response = error_response(*describe_error(code, text, False))
        if not send_retry(self.engine, self._respond, response, self._more):
            assert isinstance(response.body, bytes)
            self._respond.send(response.status, [*response.headers, *self._more], response.body)


def send_retry(
    request: HttpRequest, respond: Responder, response: HttpResponse, more: list[Header]
) -> bool:
    """Make a browser retry after a temporary error. Return whether a response was sent.

    A browser's EventSource reconnects after a stream ends, but never after an error status. A
    temporary error is therefore sent as an empty event stream with status 200.
    """
    is_retryable = response.status in _RETRYABLE and TYPE in (request.header(b"accept") or b"")
    if is_retryable:
        respond.send(200, [*HEADERS, *more], RETRY)
    return is_retryable


def _revision_of(event: Event) -> int:
    return 0 if event.kv is None else event.kv.mod_revision


def _messages(shape: Shape, response: bytes) -> bytes:
    """Convert the events of an encoded WatchResponse to one message per revision."""
    parts: list[bytes] = []
    for revision, events in groupby(WatchResponse.decode(response).events, _revision_of):
        written = b",".join([write_message(shape, event.encode()) for event in events])
        parts += (_MESSAGE_START % (revision, revision), written, _MESSAGE_END)
    return b"".join(parts)
