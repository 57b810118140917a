"""`GET /members/state` on the peer port: sends the database to a member with a corrupt database.

    leadership confirmed --> bbolt file, as for `snapshot save` --> followed by its SHA-256

Only cluster members may download the database. The request headers must contain the cluster ID and
the requester's member ID, and the Host header must match one of this member's peer URLs. The Host
check also blocks DNS rebinding attacks from browsers.

Only the leader responds, after a quorum has confirmed its leadership. The file therefore reflects
every committed entry, including entries whose quorum counted the requester, which may since have
lost them. The leader serves one requester at a time, so that corruption caused by a petcd bug is
not copied to all members simultaneously.

`server.start.repair` decides whether the requesting member may use the file.
"""

from urllib.parse import urlsplit

from petcd.api.export_reader import ExportReader
from petcd.api.service_host import Export, Host
from petcd.core.cluster import format_id
from petcd.server.peers.rafthttp.http_errors import send_error, send_method_not_allowed
from petcd.server.peers.rafthttp.identity import CLUSTER_ID, parse_member_id
from petcd.transport.http import Header, HttpRequest, HttpResponder


class StateForRepair:
    """Serves `GET /members/state`, from which a peer with a corrupt database downloads a copy.

    All methods run on the event loop thread.
    """

    def __init__(self, host: Host) -> None:
        self._host = host
        cluster_id = format_id(host.member.membership.cluster_id).encode()
        self._headers: list[Header] = [
            (b"x-etcd-cluster-id", cluster_id),
            (b"content-type", b"application/octet-stream"),
        ]
        self._sending: _Sending | None = None

    def handle(self, request: HttpRequest, respond: HttpResponder) -> None:
        """Handle one request."""
        if request.method != "GET":
            send_method_not_allowed(respond, "GET")
        elif not self._is_for_member(request):
            send_error(respond, 403, "only cluster members may fetch the state", self._headers[:1])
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
    """One download of this member's database by a peer.

    Only one download may run at a time. `ended` becomes True once this download has released its
    resources, and the next one may then start.
    """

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
        """Start writing the database to a snapshot file, once a quorum has confirmed leadership.

        If the confirmation failed, `refusal` is the error, and the requester gets a 503 response.
        """
        if refusal is not None:
            self._refuse(refusal)
        elif not self.ended:
            # Send the headers before the export, because writing a large database to a snapshot
            # file takes minutes and the requester would time out.
            self._respond.start(200, self._headers)
            self._making = True
            self._host.maintenance.export(self._made, None)

    def _refuse(self, why: object) -> None:
        if not self.ended:
            send_error(self._respond, 503, str(why), self._headers[:1])
            self._end()

    def _left(self) -> None:
        """Handle a disconnect of the requesting member.

        An export that is writing the snapshot file cannot be cancelled, so requests from other
        members are rejected until the export finishes.
        """
        self._has_left = True
        if not self._making:
            self._end()

    def _made(self, context: None, outcome: Export | Exception) -> None:
        self._making = False
        if isinstance(outcome, Exception):
            self._cut()
            return
        reader = self._reader = ExportReader(
            self._host.maintenance,
            outcome,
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
