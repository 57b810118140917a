"""`GET /members/state` of the peer port: the store as a file, for a member with a damaged database.

    confirmed as the leader --> bbolt file, made as for `snapshot save` --> SHA-256 behind it

Only members of the cluster get it, and not by way of a browser that was led here (DNS rebinding):
who asks must name the cluster, itself, and this member's host as the cluster knows it.

Only the leader answers, once most members confirmed that it leads. So the state has all that was
ever committed, whatever the other member may have acknowledged. One member is served at a time: if
a mistake of ours damages databases, it must not be copied to all of them at once.

It does not do: deciding whether the other member may use it (`server.start.repair`).
"""

from urllib.parse import urlsplit

from petcd.api.export_reader import ExportReader
from petcd.api.service_host import Export, Host
from petcd.cluster import format_id
from petcd.peer.http_errors import send_error, send_method_not_allowed
from petcd.peer.identity import CLUSTER_ID, parse_member_id
from petcd.transport.http import Header, HttpRequest, HttpResponder


class StateForRepair:
    """Serves `STATE_PATH`. All methods belong to the loop thread."""

    def __init__(self, host: Host) -> None:
        self._host = host
        cluster_id = format_id(host.member.membership.cluster_id).encode()
        self._headers: list[Header] = [
            (b"x-etcd-cluster-id", cluster_id),
            (b"content-type", b"application/octet-stream"),
        ]
        self._sending: _Sending | None = None

    def handle(self, request: HttpRequest, respond: HttpResponder) -> None:
        """Answer one request."""
        if request.method != "GET":
            send_method_not_allowed(respond, "GET")
        elif not self._is_for_member(request):
            send_error(respond, 403, "only members of the cluster get its state", self._headers[:1])
        elif not self._host.member.is_leader:
            send_error(respond, 503, "not the leader", self._headers[:1])
        elif self._sending is not None and not self._sending.ended:
            send_error(respond, 503, "another member is being repaired", self._headers[:1])
        else:
            self._sending = _Sending(self._host, respond, self._headers)
            self._host.read(self._sending.confirmed, None)

    def _is_for_member(self, request: HttpRequest) -> bool:
        membership = self._host.member.membership
        sender = parse_member_id((request.header(b"x-server-from") or b"").decode("latin-1"))
        host = (request.header(b"host") or b"").decode("latin-1")
        return (
            request.header(CLUSTER_ID) == self._headers[0][1]
            and sender is not None
            and membership.get(sender) is not None
            and membership.local is not None
            and host in [urlsplit(url).netloc for url in membership.local.peer_urls]
        )


class _Sending:
    """One answer; `ended` once it costs nothing any more."""

    def __init__(self, host: Host, respond: HttpResponder, headers: list[Header]) -> None:
        self._host = host
        self._respond = respond
        self._headers = headers
        self._reader: ExportReader | None = None
        self._making = False
        self._has_left = False
        self.ended = False
        respond.on_close = self._left
        respond.on_drain = self._go

    def confirmed(self, context: None, refusal: object) -> None:
        """Most members confirmed that this one leads, or did not."""
        if refusal is not None:
            self._refuse(refusal)
        elif not self.ended:
            # At once: to write a large state to the disk takes minutes.
            self._respond.start(200, self._headers)
            self._making = True
            self._host.maintenance.export(self._made, None)

    def _refuse(self, why: object) -> None:
        if not self.ended:
            send_error(self._respond, 503, str(why), self._headers[:1])
            self._end()

    def _left(self) -> None:
        """The other member listens no more; a file that is being made costs as much as before."""
        self._has_left = True
        if not self._making:
            self._end()

    def _made(self, context: None, outcome: object) -> None:
        self._making = False
        if isinstance(outcome, Exception):
            self._cut()
            return
        export: Export = outcome  # type: ignore[assignment]
        reader = self._reader = ExportReader(
            self._host.maintenance,
            export,
            queued_bytes=lambda: self._respond.queued_bytes,
            send=lambda data, left_bytes: self._respond.write(data),
            finish=self._finish,
            fail=lambda error: self._cut(),
        )
        if self._has_left:
            self._end()
        else:
            reader.go()

    def _go(self) -> None:
        if self._reader is not None:
            self._reader.go()

    def _finish(self) -> None:
        self._respond.end()
        self._end()

    def _cut(self) -> None:
        self._respond.cut()
        self._end()

    def _end(self) -> None:
        self.ended = True
        if self._reader is not None:
            self._reader.close()
