"""Calls every HTTP route on every port as each kind of caller, and compares with `wire.routes`.

Authentication and mutual TLS are enabled. `test_access_table` has the details of key permissions.
"""

import base64
import json
import re
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from http.client import HTTPSConnection
from pathlib import Path

import pytest

from petcd.server.config.settings import default_config
from petcd.transport.tls.contexts import TlsSettings
from petcd.version import ETCD_VERSION
from petcd.wire import routes
from petcd.wire.routes import ROUTES, Port, Route
from testkit.polling import wait_until
from testkit.ports import free_port
from tests.support.members.running_member import Running
from tests.support.tls.certificates import Authority, trusting

ANONYMOUS, BAD_TOKEN, STRANGER, USER, ROOT, CERTIFICATE, LIMITED, PEER = (
    *("anonymous", "bad-token", "stranger", "user", "root", "certificate", "limited", "peer"),
)
CALLERS = (ANONYMOUS, BAD_TOKEN, STRANGER, USER, ROOT, CERTIFICATE, PEER)
METHODS = ("GET", "HEAD", "PUT", "POST", "DELETE")
UNKNOWN, WRONG_METHOD, DENIED, SERVED = "unknown", "wrong method", "denied", "served"
# What replaces the `*` of a path. STRANGER has no permissions, and other users have all.
RESTS = {
    "/v3/*": "kv/range",
    "/v3beta/*": "kv/range",
    "/console/*": "index.html",
    "/console/api/*": "children",
    "/raft/stream/*": "message/1",
}
WITHOUT_ROW = ("/debug/vars", "/debug/pprof/", "/petcd/unknown", "/livez/", "/v2/stats/")
EVERY_KEY = {"key": "AA==", "range_end": "AA=="}


def sample(path: str) -> str:
    return path.replace("*", RESTS.get(path, "1"))


class Member:
    """A member with all four kinds of ports, and one connection per port and caller."""

    def __init__(self, directory: Path) -> None:
        self.ports = {port: free_port() for port in Port}
        urls = {port: (f"https://127.0.0.1:{number}",) for port, number in self.ports.items()}
        self._cas = {name: Authority(directory, name) for name in ("clients", "peers")}
        self.audit_path = directory / "audit.log"
        self.running = Running(
            str(directory / "m"),
            listen_client_urls=(*urls[Port.GRPC], "http://127.0.0.1:0"),
            listen_client_http_urls=urls[Port.CLIENT],
            listen_metrics_urls=urls[Port.METRICS],
            listen_peer_urls=urls[Port.PEER],
            advertise_client_urls=urls[Port.GRPC],
            initial_advertise_peer_urls=urls[Port.PEER],
            initial_cluster=f"default={urls[Port.PEER][0]}",
            client_tls=self._tls("clients"),
            peer_tls=(peer_tls := self._tls("peers")),
            peer_client_tls=peer_tls,
            auth=replace(default_config("").auth, bcrypt_cost=4),
            audit_log=str(self.audit_path),
            user_rate_limits={LIMITED: 1},
            enable_v2=True,
        )
        self._member = self.running.server.engine.member
        self._connections: dict[tuple[Port, str], HTTPSConnection] = {}
        self._tokens: dict[str, str] = {BAD_TOKEN: "forged.1"}
        self._call("role/add", name="all")
        self._call("role/grant", name="all", perm={"permType": "READWRITE", **EVERY_KEY})
        for name in (STRANGER, USER, ROOT, CERTIFICATE, LIMITED):
            self._call("user/add", name=name, password="p")
            if name != STRANGER:
                self._call("user/grant", user=name, role="root" if name == ROOT else "all")

    def _tls(self, ca: str) -> TlsSettings:
        pair, trusted = self._cas[ca].sign(f"{ca}-server"), self._cas[ca].ca
        files = {"cert_file": pair.cert, "key_file": pair.key, "trusted_ca_file": trusted}
        return TlsSettings(**files, client_cert_auth=True)

    def _call(self, path: str, **fields: object) -> dict:
        status, _, body = self.send(Port.CLIENT, ANONYMOUS, "POST", f"/v3/auth/{path}", fields)
        assert status == 200, body
        return json.loads(body)

    def enable_authentication(self) -> None:
        if not self._member.applier.users.enabled:
            self._call("enable")
            for name in (STRANGER, USER, ROOT, LIMITED):
                self._tokens[name] = self._call("authenticate", name=name, password="p")["token"]

    def connect(self, port: Port, name: str, ca: str | None) -> HTTPSConnection:
        """Connect with a certificate for `name` from `ca`, or without a certificate."""
        trusted = self._cas["peers" if port is Port.PEER else "clients"]
        context = trusting(trusted.ca)
        if ca is not None:
            pair = self._cas[ca].sign(name)
            context.load_cert_chain(pair.cert, pair.key)
        return HTTPSConnection("127.0.0.1", self.ports[port], context=context, timeout=30)

    def _credentials(self, who: str, path: str) -> dict[str, str]:
        if who == PEER:
            cluster_id = f"{self._member.membership.cluster_id:x}"
            return {"X-Etcd-Cluster-ID": cluster_id, "X-Server-Version": ETCD_VERSION}
        if who not in self._tokens:
            return {}
        if path.startswith("/v2/") and who != BAD_TOKEN:
            return {"Authorization": "Basic " + base64.b64encode(f"{who}:p".encode()).decode()}
        return {"Authorization": self._tokens[who]}

    def send(self, port: Port, who: str, method: str, path: str, fields: dict = EVERY_KEY):
        """Return the status, the Allow header and the body of the response."""
        if (port, who) not in self._connections:
            name = CERTIFICATE if who == CERTIFICATE else "not-a-user"
            ca = "peers" if port is Port.PEER else "clients"
            self._connections[port, who] = self.connect(port, name, ca)
        connection = self._connections[port, who]
        body = json.dumps(fields).encode() if method == "POST" else None
        connection.request(method, path, body, self._credentials(who, path))
        response = connection.getresponse()
        return response.status, response.getheader("Allow"), response.read()

    def outcome(self, port: Port, who: str, method: str, path: str) -> str:
        self.enable_authentication()
        status, allow, body = self.send(port, who, method, path)
        if status == 404 and method == "HEAD":  # the body of a GET shows why
            return UNKNOWN if self.outcome(port, who, "GET", path) == UNKNOWN else SERVED
        if body == b"404 page not found\n":
            return UNKNOWN
        if status == 405 and allow:
            return WRONG_METHOD
        is_denied = re.search(b"user name is empty|permission denied", body)
        return DENIED if status in (401, 412) or is_denied else SERVED

    def audited(self, port: Port, who: str, method: str, path: str) -> list[str]:
        """Send a request, and return the calls that the audit log records for it."""
        self.enable_authentication()
        before = len(self._audit_calls())
        self.send(port, who, method, path)
        return self._audit_calls()[before:-1]

    def _audit_calls(self) -> list[str]:
        """Return the logged calls, the last of which is a request that this method sends."""
        marker = f"/v2/marker-{self.audit_path.stat().st_size}"
        self.send(Port.CLIENT, ANONYMOUS, "GET", marker)
        wait_until(lambda: re.search(f'{marker}".*\n', self.audit_path.read_text()))
        return [json.loads(line)["call"] for line in self.audit_path.read_text().splitlines()]

    def close(self) -> None:
        for connection in self._connections.values():
            connection.close()
        self.running.stop()


@pytest.fixture(scope="module")
def member(tmp_path_factory) -> Iterator[Member]:
    with closing(Member(tmp_path_factory.mktemp("routes"))) as member:
        yield member
    assert "Traceback" not in Path(member.running.log_path).read_text()


def expected(port: Port, who: str, method: str, path: str) -> str:
    rows = [row for row in ROUTES if port in row.ports and path in row.paths]
    row = next((row for row in rows if {method, routes.ANY_METHOD} & {*row.methods}), None)
    if row is None:
        return WRONG_METHOD if rows else UNKNOWN
    if row.access is routes.IF_NO_AUTH or row in (*routes.V2_OTHER, *routes.HOME):
        return UNKNOWN
    permitted = {
        routes.OPEN: CALLERS,
        routes.ANY_PEER: CALLERS,
        routes.OWN_PEER: (PEER,),
        routes.USER: (STRANGER, USER, ROOT, CERTIFICATE),
        routes.ROOT: (ROOT,),
        routes.BY_KEY: (USER, ROOT, CERTIFICATE),
        routes.BY_RPC: (USER, ROOT),  # a browser presents its certificate for any page
    }[row.access]
    return SERVED if who in permitted else DENIED


def methods_of(row: Route) -> list[str]:
    """Return the methods to send. A handler that takes any method rejects some methods itself."""
    if routes.ANY_METHOD not in row.methods:
        return list(row.methods)
    return ["POST" if row.access is routes.BY_RPC else "GET"]


@pytest.mark.parametrize("port", Port, ids=lambda port: port.name)
def test_every_route_is_served_to_the_callers_in_its_row_only(member, port) -> None:
    cases = {(method, path) for method in ("GET", "POST") for path in WITHOUT_ROW}
    for row in ROUTES:
        is_strict = port in row.ports and routes.ANY_METHOD not in row.methods
        cases |= {
            (m, path) for m in (METHODS if is_strict else methods_of(row)) for path in row.paths
        }
    wrong = [
        (who, method, path, found)
        for method, path in sorted(cases)
        for who in CALLERS
        if (found := member.outcome(port, who, method, sample(path)))
        != expected(port, who, method, path)
    ]
    assert not wrong


@pytest.mark.parametrize("port", Port, ids=lambda port: port.name)
def test_no_port_serves_a_caller_without_a_certificate_from_its_ca(member, port) -> None:
    for ca in (None, "clients" if port is Port.PEER else "peers"):
        with closing(member.connect(port, ROOT, ca)) as connection, pytest.raises(OSError):
            connection.request("GET", "/petcd/state")
            connection.getresponse()


@pytest.mark.parametrize("row", ROUTES, ids=lambda row: f"{row.methods[0]} {row.paths[0]}")
def test_a_route_is_limited_and_audited_as_its_row_says(member, row) -> None:
    port, path = next(iter(row.ports)), sample(row.paths[-1])
    calls = member.audited(port, LIMITED, methods_of(row)[0], path)
    if row.audit is routes.RPC_AUDIT:
        assert len(calls) == 1 and calls[0].startswith("/")
    else:
        assert bool(calls) == (row.audit is routes.AUDITED), calls
    is_exempt = row.rate_limit is routes.EXEMPT
    for method in methods_of(row):
        attempts = range(3 if is_exempt else 100)
        assert is_exempt != any(
            member.send(port, LIMITED, method, path)[0] == 429 for _ in attempts
        )


def test_escapes_and_dots_do_not_lead_past_a_row(member) -> None:
    for path in ("/v2/%61uth/users", "/v2/auth%2fusers", "/v2/auth/user%73/root", "/v2/%6beys/1"):
        assert member.outcome(Port.CLIENT, STRANGER, "GET", path) == DENIED, path
    for path in ("/v2/keys/../auth/users", "/v2/members/%2e%2e/auth/users", "/v2//auth/users"):
        assert member.send(Port.CLIENT, STRANGER, "GET", path)[0] == 301, path
    for path in ("//host/metrics", "/console/../metrics"):
        assert member.send(Port.CLIENT, STRANGER, "GET", path)[0] == 404, path
