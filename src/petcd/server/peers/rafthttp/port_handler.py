"""The HTTP endpoints of the peer port.

    GET  /raft/stream/msgapp/<from>   } a long-lived stream of messages to member <from>
    GET  /raft/stream/message/<from>  }
    POST /raft                        one message; 204
    POST /raft/snapshot               a snapshot message and its file; 204
    GET  /raft/probing                {"OK":true,"Now":"..."}
    others                            `routes`

A member that opens a stream or posts a message must belong to this cluster and have a compatible
version (otherwise 412). The sender must not have been removed (otherwise 410 for a stream, 403 for
a message). A member that opens a stream must also be a known peer (otherwise 404) and put this
member's ID in the X-Raft-To header (otherwise 412). The status codes, the error texts and the order
of the checks match etcd.

All other requests may omit the cluster ID, as etcd members do. A request
with another cluster's ID or a conflicting timeline is rejected with 412.

`wire.routes` has a row for each route, and other packages register their handlers in `routes`,
under the row's path without `*`. No member sends an Origin header, so a request with that header
comes from a web page and is rejected. Source: etcd's rafthttp/http.go and etcdhttp/peer.go.
"""

import os
import time
from collections.abc import Callable, Iterable
from datetime import UTC, datetime
from pathlib import Path
from urllib.parse import unquote

from petcd.core.cluster import format_id
from petcd.core.cluster.membership import MemberInfo
from petcd.core.raft.kinds import MessageType
from petcd.server.peers.rafthttp.context import DEFAULT_TIMEOUTS, Timeouts
from petcd.server.peers.rafthttp.errors import (
    ClusterIdMismatch,
    MalformedPeerData,
    PeerError,
    TimelineMismatch,
)
from petcd.server.peers.rafthttp.http_errors import send_error, send_method_not_allowed
from petcd.server.peers.rafthttp.identity import (
    CLUSTER_ID,
    REMOVED_ID,
    Caller,
    has_same_page_format,
    lineage_of,
    names_other_cluster,
    parse_member_id,
    sender_of,
    timeline_headers,
)
from petcd.server.peers.rafthttp.messages import decode_message
from petcd.server.peers.rafthttp.network import PeerNetwork
from petcd.server.peers.rafthttp.prober import LARGE_BYTES
from petcd.server.peers.rafthttp.snapshot_sink import SnapshotSink
from petcd.server.peers.rafthttp.stream_kind import APPEND, MESSAGE
from petcd.server.peers.rafthttp.streams import MESSAGE_BYTES_MAX
from petcd.transport.http import (
    AuditHttp,
    BodySink,
    Header,
    HttpHandler,
    HttpRequest,
    HttpResponder,
)
from petcd.transport.options import TransportLimits
from petcd.wire.routes import (
    AUDITED,
    OWN_PEER,
    PEERS,
    Port,
    Route,
    RouteTable,
    allowed_methods,
    row_for,
)

SNAPSHOTS_MAX = 4
"""The maximum number of snapshots that this member receives at the same time. A leader sends each
member only one snapshot at a time."""
_JSON: Header = (b"content-type", b"application/json")
_TEXT: Header = (b"content-type", b"text/plain; charset=utf-8")
_RAFT = "/raft"
_STREAMS = "/raft/stream/"
_SNAPSHOT = "/raft/snapshot"
_TABLE = RouteTable(Port.PEER, PEERS)


def peer_limits(timeouts: Timeouts = DEFAULT_TIMEOUTS) -> TransportLimits:
    """Return the limits of the peer listener.

    Idle and stalled connections are closed. Only Raft messages may have large bodies.
    """
    return TransportLimits(
        long_body_target=_RAFT,
        max_long_body_bytes=MESSAGE_BYTES_MAX,
        idle_timeout_s=timeouts.write_s,
    )


class PortHandler:
    """Handles the HTTP requests of other members."""

    def __init__(
        self,
        network: PeerNetwork,
        snap_directory: Path,
        wall: Callable[[], float] = time.time,
        audit: AuditHttp | None = None,
        on_call: Callable[[Caller], None] = lambda caller: None,
        on_other_cluster: Callable[[HttpRequest], None] = lambda request: None,
    ) -> None:
        """`on_call` receives the sender of each Raft request of this cluster, and
        `on_other_cluster` each request that names another cluster."""
        self._on_call = on_call
        self._on_other_cluster = on_other_cluster
        self._audit = audit
        self._network = network
        self._context = network.context
        self._snap_directory = snap_directory
        self._wall = wall
        self._snapshots = 0
        cluster_id = format_id(self._context.identity.cluster_id).encode()
        self._cluster: Header = (CLUSTER_ID, cluster_id)
        self.routes: dict[str, HttpHandler] = {
            _RAFT: self._pipeline,
            _SNAPSHOT: lambda request, respond: send_method_not_allowed(respond, "POST"),
            "/raft/probing": self._probing,
            _STREAMS: self._stream,
        }

    def handle(self, request: HttpRequest, respond: HttpResponder) -> None:
        """Check a request against its row of the route table, and pass it to its handler."""
        rows = _TABLE.rows(path_of(request))
        route = row_for(request.method, rows)
        handler = self.routes.get(rows[0].paths[0].removesuffix("*")) if rows else None
        if handler is None:
            send_error(respond, 404, "404 page not found")
            return
        if route is None:
            send_method_not_allowed(respond, allowed_methods(rows))
            return
        if route.audit is AUDITED and self._audit is not None:
            respond = self._audit(request, respond)
        rejection = self._rejection(route, request)
        if rejection is None:
            handler(request, respond)
        else:
            if names_other_cluster(request, self._context.identity.cluster_id):
                self._on_other_cluster(request)
            headers = self._stream_headers() if handler == self._stream else [self._cluster]
            sender = self._sender_in_cluster(request)
            if sender and self._context.events.is_removed(sender.member_id):
                headers.append((REMOVED_ID, b"true"))
            send_error(respond, *rejection, headers)

    def open_sink(
        self, request: HttpRequest, respond: HttpResponder, more_wanted: Callable[[], None]
    ) -> BodySink | None:
        """Return a body sink for a snapshot request, or None for any other request. This method is
        the listener's `open_sink` callback."""
        if request.method != "POST" or path_of(request) != _SNAPSHOT:
            return None
        sink = SnapshotSink(
            context=self._context,
            directory=self._snap_directory,
            executor=self._network.executor,
            respond=respond,
            headers=[self._cluster],
            announced_bytes=int(request.header(b"content-length") or 0),
            more_wanted=more_wanted,
            on_end=self._snapshot_ended,
        )
        self._snapshots += 1
        if (rejection := self._rejection(_TABLE.rows(_SNAPSHOT)[0], request)) is not None:
            sink.reject(*rejection)
        elif self._snapshots > SNAPSHOTS_MAX:
            sink.reject(503, "too many concurrent snapshots")
        else:
            self._record_sender(request)
        return sink

    def _snapshot_ended(self) -> None:
        self._snapshots -= 1

    # -- checks ------------------------------------------------------------------------------------

    def _rejection(self, route: Route, request: HttpRequest) -> tuple[int, str] | None:
        """Return the status and the error text if the caller may not use `route`."""
        identity = self._context.identity
        if request.header(b"origin") is not None:
            return 403, "the peer port does not serve web pages: use a client URL"
        if route.access is OWN_PEER:
            return self._incompatible(request)
        if names_other_cluster(request, identity.cluster_id):
            return 412, str(ClusterIdMismatch())
        if identity.timeline and identity.timeline.lineage().conflicts_with(lineage_of(request)):
            return 412, str(TimelineMismatch())
        return None

    def _sender_in_cluster(self, request: HttpRequest) -> Caller | None:
        return sender_of(request) if request.header(CLUSTER_ID) == self._cluster[1] else None

    def _incompatible(self, request: HttpRequest) -> tuple[int, str] | None:
        """Return the rejection of a sender that is incompatible with this member, or None."""
        if sender := self._sender_in_cluster(request):
            self._on_call(sender)
        try:
            self._context.identity.check(request)
        except PeerError as error:
            self._context.log.warn(
                "rejected request from incompatible peer",
                error=str(error),
                remote_peer_id=(request.header(b"x-server-from") or b"").decode("latin-1"),
                remote_peer_cluster_id=(request.header(CLUSTER_ID) or b"").decode("latin-1"),
                local_member_cluster_id=format_id(self._context.identity.cluster_id),
            )
            return 412, str(error)
        return None

    def _record_sender(self, request: HttpRequest) -> None:
        """If the request comes from a member that this member does not know yet, record the
        sender's peer URLs so that messages can be sent to it."""
        sender = sender_of(request)
        if sender is not None and not self._context.events.is_removed(sender.member_id):
            self._network.add_remote(sender.member_id, sender.peer_urls)

    # -- requests ----------------------------------------------------------------------------------

    def _pipeline(self, request: HttpRequest, respond: HttpResponder) -> None:
        headers = [self._cluster]
        self._record_sender(request)
        try:
            message = decode_message(request.body)
        except MalformedPeerData as error:
            self._context.log.warn("failed to unmarshal Raft message", error=str(error))
            send_error(respond, 400, "error unmarshalling raft message", headers)
            return
        if message.type == MessageType.HEARTBEAT and (sender := sender_of(request)):
            self._on_call(sender._replace(leader_term=message.term))
        if self._context.events.is_removed(message.from_):
            headers += self._context.identity.removal_headers(message.from_)
            send_error(respond, 403, "cannot process message from removed member", headers)
        elif not self._context.received(message):
            send_error(respond, 412, "to field mismatch", headers)
        else:
            peer = self._network.peer(message.from_)
            if peer is not None:
                peer.counters.received_bytes += len(request.body)
            respond.send(204, headers, b"")

    def _stream_headers(self) -> list[Header]:
        return [(b"x-server-version", self._context.identity.version().encode()), self._cluster]

    def _stream(self, request: HttpRequest, respond: HttpResponder) -> None:
        headers = self._stream_headers()
        parent, _, name = path_of(request).rpartition("/")
        kind = {APPEND.path: APPEND, MESSAGE.path: MESSAGE}.get(parent)
        sender = parse_member_id(name)
        if kind is None:
            send_error(respond, 404, "invalid path", headers)
        elif sender is None:
            send_error(respond, 404, "invalid from", headers)
        elif self._context.events.is_removed(sender):
            self._context.log.warn(
                "rejected stream from remote peer because it was removed",
                remote_peer_id_from=format_id(sender),
            )
            headers += self._context.identity.removal_headers(sender)
            send_error(respond, 410, "removed member", headers)
        elif (peer := self._network.peer(sender)) is None:
            self._record_sender(request)
            self._context.log.warn(
                "failed to find remote peer in cluster", remote_peer_id_from=format_id(sender)
            )
            send_error(respond, 404, "error sender not found", headers)
        elif request.header(b"x-raft-to") != format_id(self._context.identity.member_id).encode():
            send_error(respond, 412, "to field mismatch", headers)
        else:
            respond.start(200, headers + timeline_headers(self._context.identity.timeline))
            peer.has_same_page_format = has_same_page_format(request)
            peer.attach(kind, respond, lineage_of(request))

    def _probing(self, request: HttpRequest, respond: HttpResponder) -> None:
        now = datetime.fromtimestamp(self._wall(), UTC).isoformat().replace("+00:00", "Z")
        # The padding lets the caller of a large request test both directions.
        padding = os.urandom(min(len(request.body), LARGE_BYTES))
        respond.send(200, [_TEXT], b'{"OK":true,"Now":"%s"}\n' % now.encode() + padding)


def path_of(request: HttpRequest) -> str:
    """Return the percent-decoded path of a request, without the query string."""
    return unquote(request.path())


def members_handler(cluster_id: int, members: Callable[[], Iterable[MemberInfo]]) -> HttpHandler:
    """Return the handler of `/members`, which lists the members as JSON, sorted by peer URLs."""
    headers = [(CLUSTER_ID, format_id(cluster_id).encode()), _JSON]

    def handle(request: HttpRequest, respond: HttpResponder) -> None:
        listed = sorted(members(), key=lambda member: member.peer_urls)
        body = b"[" + b",".join([member.to_json() for member in listed]) + b"]\n"
        respond.send(200, headers, body)

    return handle
