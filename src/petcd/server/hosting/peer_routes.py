"""The routes of the peer port, other than those for Raft messages (`rafthttp.port_handler`).

`wire.routes` has a row for each route. `peer_requests` handles those that the simulator also uses.
"""

import json
from collections.abc import Callable
from functools import partial

from petcd.api import http
from petcd.api.usage.top import TOP_PATH
from petcd.core.cluster import format_id
from petcd.server.engine import Engine
from petcd.server.health.exit_notices import EXIT_PATH
from petcd.server.health.member_facts import OwnFacts
from petcd.server.integrity.peer_hashes import hash_kv_handler
from petcd.server.integrity.state_for_repair import StateForRepair
from petcd.server.peer_requests import PATHS, Respond
from petcd.server.peers.callbacks import UNCONFIRMED, confirm_caller
from petcd.server.peers.network import PeerCalls
from petcd.server.peers.peer_sockets import authenticates_peers, bypasses_client_auth
from petcd.server.peers.rafthttp.http_errors import ERROR_HEADERS, send_error
from petcd.server.peers.rafthttp.identity import CLUSTER_ID
from petcd.server.peers.rafthttp.port_handler import members_handler, path_of
from petcd.server.peers.state_download import STATE_PATH
from petcd.transport.http import Header, HttpHandler, HttpRequest, HttpResponder
from petcd.version import PETCD_VERSION
from petcd.wire.doctor import MemberFacts
from petcd.wire.member_report import REPORT_PATH

_JSON: Header = (b"content-type", b"application/json")
_PROTOBUF: Header = (b"content-type", b"application/protobuf")


class PeerRoutes:
    """The HTTP handlers of a loaded member, by path, in `handlers`."""

    def __init__(
        self,
        *,
        engine: Engine,
        calls: PeerCalls,
        facts: OwnFacts,
        serve_state: HttpHandler,
        serve_top: Callable[[bytes, Respond], None],
    ) -> None:
        config, log = engine.context.config, engine.context.log
        self._engine, self._config, self._calls = engine, config, calls
        self._own_facts, self._serve_top = facts, serve_top
        member, membership = engine.member, engine.member.membership
        cluster_id = membership.cluster_id
        self._cluster: Header = (CLUSTER_ID, format_id(cluster_id).encode())
        repair = StateForRepair(
            engine.runtime,
            engine.tasks,
            calls,
            log,
            authenticates_peers=authenticates_peers(config),
        )
        self.handlers: dict[str, HttpHandler] = {
            "/members": members_handler(cluster_id, membership.members),
            "/members/hashkv": hash_kv_handler(cluster_id, member.store, engine.scheduler),
            "/version": self._version,
            "/downgrade/enabled": self._downgrade,
            http.STATE_PATH: serve_state,
            "/readyz": serve_state,
            STATE_PATH: repair.handle,
            REPORT_PATH: self._report,
            EXIT_PATH: self._exit,
            TOP_PATH: self._top,
            **dict.fromkeys(PATHS, self._peer_request),
        }

    def _version(self, request: HttpRequest, respond: HttpResponder) -> None:
        server = self._engine.cluster_version.peer_version()
        send_versions(respond, server=server, cluster=self._engine.member.membership.version)

    def _downgrade(self, request: HttpRequest, respond: HttpResponder) -> None:
        """Report to a joining etcd member whether a downgrade is enabled."""
        body = b"true" if self._engine.member.membership.downgrade.enabled else b"false"
        respond.send(200, [self._cluster, (b"content-type", b"text/plain")], body)

    def _report(self, request: HttpRequest, respond: HttpResponder) -> None:
        send = partial(self._send, respond, _PROTOBUF)
        self._engine.peer_requests.report(request.body, send, self._get_facts)

    def _get_facts(self, done: Callable[[MemberFacts], None]) -> None:
        facts, is_trusted = self._own_facts, authenticates_peers(self._config)
        facts.refresh(lambda: done(facts.shown_to(is_trusted=is_trusted, is_root=True)))

    def _exit(self, request: HttpRequest, respond: HttpResponder) -> None:
        self._own_facts.note_exit(request.body)
        respond.send(204, [], b"")

    def _top(self, request: HttpRequest, respond: HttpResponder) -> None:
        """Report the recent requests. Not every client may see their keys and user names."""
        member = self._engine.member

        def confirmed(context: None, is_member: bool | Exception) -> None:
            if is_member is True:
                self._serve_top(request.body, partial(self._send, respond, _PROTOBUF))
            else:
                send_error(respond, 403, UNCONFIRMED, [self._cluster])

        if bypasses_client_auth(self._config, has_auth=member.applier.users.enabled):
            confirmation = confirm_caller(request, member.membership, self._calls)
            self._engine.tasks.serve(confirmation, confirmed, None)
        else:
            confirmed(None, True)

    def _peer_request(self, request: HttpRequest, respond: HttpResponder) -> None:
        path = path_of(request)
        kind = _JSON if path.startswith("/members") else _PROTOBUF
        self._engine.peer_requests.handle(path, request.body, partial(self._send, respond, kind))

    def _send(self, respond: HttpResponder, kind: Header, status: int, body: bytes) -> None:
        headers = [kind] if status == 200 else ERROR_HEADERS
        respond.send(status, [self._cluster, *headers], body)


def send_versions(respond: HttpResponder, *, server: str, cluster: str | None) -> None:
    """Respond to `/version`. The `petcd` field distinguishes petcd from etcd."""
    body = {"etcdserver": server, "etcdcluster": cluster or "not_decided", "petcd": PETCD_VERSION}
    respond.send(200, [_JSON], json.dumps(body, separators=(",", ":")).encode())
