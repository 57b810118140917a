"""The server role of HTTP/1.1: bytes in, handler called, bytes out.

```
  receive -> head (http1_head) -> body (http1_body) -> handler(request, responder)
                                                        responder -> out -> take_output
                                     or in pieces -> sink of `open_sink`
```

One request at a time, and a few in a turn (`http.Share`): what a client sends ahead waits, also for
its answers to be taken, and beyond a bound `wants_input` is false and the shell stops reading. A
client that closed its half still gets the answers to what it asked. A malformed request gets its
status and the connection is closed. A handler may take the connection over for another protocol
(`Http1Responder.switch`).

Sans-IO like the HTTP/2 engine, and with the same face for the shell. It does not write answers
(`http1_responder`), compress, or serve CONNECT. Source: RFC 9110, RFC 9112.
"""

from __future__ import annotations

from collections.abc import Callable

from petcd.transport.http import BodySink, HttpHandler, HttpRequest, Share, SinkOpener
from petcd.transport.http1.body import BodyReader
from petcd.transport.http1.head import (
    HeaderSection,
    HttpError,
    RequestLine,
    check_version,
    parse_header_section,
    parse_request_line,
)
from petcd.transport.http1.responder import (
    REASONS,
    Http1Output,
    Http1Responder,
    status_line,
)
from petcd.transport.limits import (
    HALF_CLOSED_S,
    HEAD_CACHE_BLOCK_BYTES_MAX,
    HEADER_SECTIONS_MAX,
    HTTP_HEAD_BYTES_MAX,
    HTTP_PIPELINE_BYTES_MAX,
    SINK_BODY_BYTES_MAX,
)
from petcd.transport.options import TransportLimits


class Http1ServerEngine(Http1Output):
    """One client's connection.

    `closed` asks the shell to write what is left and close; `wants_input` false to stop reading.
    `common_name` is the CN of the client's verified certificate, or empty.
    `on_output` is called once when output appears outside `receive`.
    """

    __slots__ = (
        "_body",
        "_body_bytes_max",
        "_drain_due",
        "_ended_at",
        "_handler",
        "_head",
        "_head_from",
        "_line",
        "_paused_at",
        "_responder",
        "_rest",
        "_section",
        "_sections",
        "_share",
        "_since",
        "_sink",
        "_switched",
        "_takes_more",
        "_working",
        "common_name",
        "draining",
        "limits",
        "lingers",
        "now",
        "on_failure",
        "open_sink",
        "peer",
        "wants_input",
        "write_paused",
    )

    def __init__(
        self,
        handler: HttpHandler,
        limits: TransportLimits,
        peer: str,
        http_date: Callable[[], bytes],
    ) -> None:
        super().__init__(http_date)
        self._handler = handler
        self.limits = limits
        self.peer = peer
        self.common_name = ""
        self.on_failure: Callable[[str, Exception], None] = lambda what, error: None
        self.open_sink: SinkOpener | None = None
        self.now = 0.0
        self.lingers = False
        """Closed because of what the client sent: it may still be sending and has to be heard out,
        or a TCP reset would destroy the answer."""
        self.draining = False
        self.wants_input = True
        self.write_paused = False
        self._paused_at = 0.0
        self._drain_due = False
        self._ended_at: float | None = None
        """When the client closed its half of the connection."""
        self._share = Share()
        self._rest = b""
        self._head_from = 0
        self._head = b""
        """What `_line` and `_section` were read from, unless it is long: many clients repeat it."""
        self._body_bytes_max = 0
        self._line: RequestLine | None = None
        self._section: HeaderSection | None = None
        self._sections: dict[bytes, HeaderSection] = {}
        self._body: BodyReader | None = None
        self._sink: BodySink | None = None
        self._responder: Http1Responder | None = None
        self._since = 0.0
        self._working = False
        self._switched: Callable[[bytes], None] | None = None
        """Takes all bytes since the connection has left HTTP."""
        self._takes_more = True
        """Whether it wants them."""

    # -- input -----------------------------------------------------------------------------------

    def receive(self, data: bytes, now: float) -> None:
        """Bytes from the socket at time `now`. Raises nothing; see `closed`."""
        if self.closed:
            return
        if self._switched is not None:
            self.now = now
            self._idle = False
            self._hand_over(data)
            return
        if (not self._rest and self._body is None) or self._sink is not None:
            self._since = now
        self.now = now
        self._rest = self._rest + data if self._rest else data
        self._idle = False
        self._work()

    def _work(self) -> None:
        """Requests as long as there are whole ones and the one before is answered."""
        self._working = True
        try:
            while (self._responder is None or self._sink is not None) and not self.closed:
                if not self._step():
                    break
        except HttpError as error:
            self.refuse(error)
        self._working = False
        if self._switched is not None:
            data, self._rest = self._rest, b""
            if data:
                self._hand_over(data)
            return
        if self._sink is not None:
            self.wants_input = not self._sink.full
            return
        is_busy = self._responder is not None or self._share.waits
        self.wants_input = not is_busy or len(self._rest) < HTTP_PIPELINE_BYTES_MAX
        if self._ended_at is not None and not is_busy:
            self.closed = True  # what is left of a request will never be whole

    def _step(self) -> bool:
        """One part of a request; False when more input is needed."""
        if self._body is None:
            if not self._take_head():
                return False
            if self._serve_whole():
                return True
            if not self._begin_body():
                return False
        body, sink = self._body, self._sink
        assert body is not None
        if not body.done and (sink is None or not sink.full):
            taken = body.feed(self._rest, 0)
            self._rest = self._rest[taken:]
        if sink is not None:
            return self._pass_on(body, sink)
        if not body.done:
            return False
        self._serve(bytes(body.body))
        return True

    def _take_head(self) -> bool:
        rest = self._rest
        if not rest or not self._share.may_serve(self._out_bytes):
            return False
        if rest[:2] == b"\r\n":  # RFC 9112, 2.2: some clients send an empty line too many
            rest = self._rest = rest[2:]
        if self._head and rest.startswith(self._head):
            end = len(self._head)
        else:
            end = rest.find(b"\r\n\r\n", max(self._head_from - 3, 0))
            if (len(rest) if end < 0 else end) > HTTP_HEAD_BYTES_MAX:
                raise HttpError(431, "request head too large")
            if end < 0:
                self._head_from = len(rest)
                return False
            end += 4
            self._read_head(rest[:end])
        self._head_from = 0
        self._rest = rest[end:]
        return True

    def _read_head(self, head: bytes) -> None:
        """All up to the body. Raises HttpError."""
        first = head.find(b"\r\n")
        line = parse_request_line(head[:first])
        raw = head[first + 2 : -2]
        section = self._sections.get(raw)
        if section is None:
            section = parse_header_section(raw)
            if len(self._sections) >= HEADER_SECTIONS_MAX:
                self._sections.clear()
            if len(raw) <= HEAD_CACHE_BLOCK_BYTES_MAX:
                self._sections[raw] = section
        check_version(line, section)
        self._line = line
        self._section = section
        self._head = head if len(head) <= HEAD_CACHE_BLOCK_BYTES_MAX else b""
        self._body_bytes_max = self.limits.body_bytes_max(line.target)

    def _serve_whole(self) -> bool:
        """Serve a request whose body has come with its head, as most do; False for others."""
        assert self._section is not None
        length, rest = self._section.length, self._rest
        if self.open_sink is not None or not 0 <= length <= min(len(rest), self._body_bytes_max):
            return False
        self._rest = rest[length:]
        self._serve(rest[:length])
        return True

    def _begin_body(self) -> bool:
        """Get ready for a body in pieces; False when a sink has answered without it."""
        line, section = self._line, self._section
        assert line is not None and section is not None
        if self.open_sink is not None and self._open(line, section):
            if self.closed:
                return False
            self._body = BodyReader(section.length, SINK_BODY_BYTES_MAX)
        else:
            self._body = BodyReader(section.length, self._body_bytes_max)
        if section.expects_continue and line.minor and not self._body.done and not self._rest:
            self.put(b"HTTP/1.1 100 Continue\r\n\r\n")
        return True

    def _open(self, line: RequestLine, section: HeaderSection) -> bool:
        """Whether a sink takes the body of this request."""
        assert self.open_sink is not None
        self.method = line.method
        self.minor = line.minor
        # An answer that is given now comes before the body is read.
        self.close_after = True
        responder = Http1Responder(self)
        request = self._request(line, section, b"")
        self._responder = responder
        try:
            sink = self.open_sink(request, responder)
        except Exception as error:
            self.on_failure(f"{line.method} {line.target}", error)
            self.lose(responder)
            return True
        if sink is None:
            assert not responder.started, "answered without a sink"
            self._responder = None
            return False
        if self.closed:
            self.lingers = True
        else:
            sink.more_wanted = self._more_wanted
            self._sink = sink
        return True

    def _pass_on(self, body: BodyReader, sink: BodySink) -> bool:
        """A piece of the body for its sink; False when more input, or room, is needed."""
        responder = self._responder
        assert responder is not None
        try:
            if body.body:
                piece = bytes(body.body)
                body.body.clear()
                sink.write(piece)
            if not body.done or self._sink is None:
                return False
            self._sink = None
            self._body = None
            self.close_after = self._closes_after()
            sink.end()
        except Exception as error:
            self.on_failure(f"{self.method} body", error)
            self.lose(responder)
        return True

    def _more_wanted(self) -> None:
        self._since = self.now
        if not self._working and self._sink is not None:
            self._work()
            if self._idle:
                self._idle = False
                self.on_output()

    def _closes_after(self) -> bool:
        line, section = self._line, self._section
        assert line is not None and section is not None
        persistent = section.keep_alive if not line.minor else not section.close
        return self.draining or not persistent

    def _request(self, line: RequestLine, section: HeaderSection, body: bytes) -> HttpRequest:
        fields = list(section.fields)
        return HttpRequest(line.method, line.target, fields, body, self.peer, self.common_name)

    def _serve(self, body: bytes) -> None:
        line, section = self._line, self._section
        assert line is not None and section is not None
        self._share.served += 1
        self._body = None
        self.method = line.method
        self.minor = line.minor
        self.close_after = self._closes_after()
        responder = self._responder = Http1Responder(self)
        request = self._request(line, section, body)
        try:
            self._handler(request, responder)
        except Exception as error:
            self.on_failure(f"{line.method} {line.target}", error)
            self.close_after = True
            if responder.started:
                self.lose(responder)
            else:
                responder.send(500, [], b"")

    def refuse(self, error: HttpError) -> None:
        """Answer what cannot be served, and close."""
        responder = self._responder
        if responder is not None:  # its body went to a sink
            if responder.started:
                self.lose(responder)
                return
            self._sink = None
            responder.abandon()
        status = b"%d %s" % (error.status, REASONS[error.status])
        text = status + b": " + error.why.encode() if error.status in (400, 403) else status
        self.put(
            status_line(error.status)
            + b"Content-Type: text/plain; charset=utf-8\r\nConnection: close\r\n"
            + b"Content-Length: %d\r\n\r\n" % len(text)
            + text
        )
        self._rest = b""
        self.closed = True
        self.lingers = True

    def switch(self, take: Callable[[bytes], None]) -> None:
        """See `Http1Responder.switch`."""
        self._switched = take
        self.close_after = True
        self._read_switched()

    def _hand_over(self, data: bytes) -> None:
        """Bytes for the other protocol."""
        assert self._switched is not None
        try:
            self._switched(data)
        except Exception as error:
            self.on_failure(f"{self.method} after a switch", error)
            self.closed = True
            if self._responder is not None:
                self.lose(self._responder)

    def take_more(self, wanted: bool) -> None:
        """See `Http1Responder.take_more`."""
        self._takes_more = wanted
        self._read_switched()
        self.on_output()

    def _read_switched(self) -> None:
        """Read on only while the client takes its answers: nothing else bounds them."""
        if self._switched is not None:
            self.wants_input = self._takes_more and not self.write_paused

    # -- output ----------------------------------------------------------------------------------

    def answered(self) -> None:
        """The current answer is complete: go on with the next request."""
        self._responder = None
        self._since = self.now
        if self._body is not None:  # its rest is not worth reading
            self._sink = None
            self._body = None
            self.lingers = True
        if self.close_after:
            self.closed = True
        elif not self._working:
            self._work()

    def take_output(self) -> bytes:
        """What is to be written now; empty when nothing is. Call again after the socket took it."""
        if self._share.begins():
            self._idle = False
            self._work()
        if self._drain_due and not self.write_paused:
            self._drain_due = False
            self._idle = False
            self._tell_drained()
        self._idle = True
        if not self._out:
            if self._share.ended():
                self._idle = False
                self.on_output()
            return b""
        data = b"".join(self._out)
        self._out.clear()
        self._out_bytes = 0
        self._drain_due = True
        return data

    def _tell_drained(self) -> None:
        responder = self._responder
        if responder is not None and responder.on_drain is not None:
            responder.on_drain()

    def pause_writing(self) -> None:
        """The socket is full: the shell takes no output until `resume_writing`."""
        self.write_paused = True
        self._paused_at = self.now
        self._read_switched()

    def resume_writing(self) -> None:
        """The socket takes output again; the shell asks for it now."""
        self.write_paused = False
        self._read_switched()

    # -- time and the end ------------------------------------------------------------------------

    def taken(self, now: float) -> None:
        """The client took some of what is unsent: a slow one is not a stuck one."""
        self._paused_at = now

    def half_close(self) -> bool:
        """The client will send no more; whether there is an answer to wait for.

        Not for one that goes on without an end, such as a watch's, or that may be long in coming:
        most clients that close their half are gone. A long one that has an end is written as the
        client takes it (`on_drain`).
        """
        self._ended_at = self.now
        responder = self._responder
        if responder is None or self._body is not None:
            return self._share.waits
        return not responder.is_endless and (
            not responder.started or responder.on_drain is not None
        )

    def tick(self, now: float) -> None:
        """Time limits: slow heads, slow bodies, idle and stuck connections (`closed`)."""
        limits = self.limits
        waited = now - self._since
        self.now = now
        if self.write_paused:
            if now - self._paused_at > limits.idle_timeout_s:
                self.connection_lost()
        elif self._ended_at is not None and now - self._ended_at > HALF_CLOSED_S:
            self.connection_lost()
        elif self._sink is not None:
            if waited > limits.header_timeout_s and not self._sink.full:
                self._time_out()
        elif self._responder is not None or self._share.waits:
            return
        elif self._body is not None:
            enough = self._body.taken >= limits.body_bytes_per_s_min * waited
            if waited > limits.header_timeout_s and not enough:
                self._time_out()
        elif self._rest:
            if waited > limits.header_timeout_s:
                self._time_out()
        elif waited > limits.idle_timeout_s:
            self.closed = True

    def _time_out(self) -> None:
        self.refuse(HttpError(408, "request took too long"))

    def drain(self) -> None:
        """Graceful stop: `closed` when the current answer is out, at once when there is none."""
        self.draining = True
        self.close_after = True
        if self._responder is None and self._body is None:
            self.closed = True
            if self._idle:
                self._idle = False
                self.on_output()

    def connection_lost(self) -> None:
        """The socket is gone."""
        self.closed = True
        self._out.clear()
        self._out_bytes = 0
        self._sink = None
        responder = self._responder
        self._responder = None
        if responder is not None:
            responder.abandon()
