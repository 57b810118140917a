"""Every RPC and every HTTP path, asked of a member by every kind of client: `access_table`."""

import base64
import json
from collections.abc import Iterator
from dataclasses import replace
from http.client import HTTPConnection, HTTPSConnection

import pytest

from petcd.api.json_gateway.shapes import shape_of
from petcd.api.json_gateway.writing import write_message
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.io import Io
from petcd.client.endpoint import parse_endpoint
from petcd.client.errors import ClientError
from petcd.client.tls import ClientTls
from petcd.server.config.settings import default_config
from petcd.server.process.listen_sockets import address_of
from petcd.transport.grpc_status import status_message
from petcd.transport.tls.contexts import TlsSettings
from petcd.wire import auth as a
from petcd.wire.kv import DeleteRangeRequest, PutRequest, RequestOp, TxnRequest
from petcd.wire.lease import LeaseGrantRequest, LeaseKeepAliveResponse, LeaseRevokeRequest
from petcd.wire.rpcs import json_routes
from petcd.wire.watch import WatchResponse
from tests.support.members.running_member import FREE_PORT, Running
from tests.support.protocols import access_table as table
from tests.support.protocols.access_table import (
    CERTIFICATE,
    EXPIRED,
    FORGED,
    NOBODY,
    READER,
    ROOT,
    WRITER,
    HttpRow,
    Row,
)
from tests.support.tls.certificates import Authority, trusting

INVALID_TOKEN = "etcdserver: invalid auth token"
WHY_NOT = {
    NOBODY: "etcdserver: user name is empty",
    FORGED: INVALID_TOKEN,
    EXPIRED: INVALID_TOKEN,
    **dict.fromkeys(table.USERS, "etcdserver: permission denied"),
}
SERVICES = {
    "health": b"/grpc.health.v1.Health/",
    "Usage": b"/petcd.Usage/",
    "Console": b"/petcd.Console/",
    "History": b"/petcd.History/",
    "Claims": b"/petcd.Claims/",
    "Lock": b"/v3lockpb.Lock/",
    "Election": b"/v3electionpb.Election/",
}
ANSWERS = ("KV/RangeStream", "Maintenance/Snapshot")  # streams that come to one request
STREAMS = ("Watch/Watch", "Lease/LeaseKeepAlive", "Election/Observe", *ANSWERS, "health/Watch")
READ, WRITE, READWRITE = 0, 1, 2


class World:
    """A member with the users of the table, who speak to it over sockets."""

    def __init__(self, folder) -> None:
        authority = Authority(folder)
        server, client = authority.sign("server"), authority.sign(CERTIFICATE)
        files = {"cert_file": server.cert, "key_file": server.key}
        self.running = Running(
            str(folder / "m"),
            listen_client_urls=(*FREE_PORT, "https://127.0.0.1:0"),
            client_tls=TlsSettings(**files, trusted_ca_file=authority.ca, client_cert_auth=True),
            auth=replace(default_config("").auth, bcrypt_cost=4),
            listen_metrics_urls=FREE_PORT,
            enable_v2=True,
        )
        member = self.running.server.engine.member
        self.users, self._store = member.applier.users, member.store
        plain, secure = (f"{host}:{port}" for host, port in self.running.server.client_addresses)
        tls = ClientTls("h2", ca_file=authority.ca, cert_file=client.cert, key_file=client.key)
        self._https = trusting(authority.ca)
        self._https.load_cert_chain(client.cert, client.key)
        self._plain = Channel(endpoints=[parse_endpoint(plain)])
        self._secure = Channel(endpoints=[parse_endpoint(f"https://{secure}")], io=Io(tls=tls))
        self._tokens = {NOBODY: "", CERTIFICATE: "", FORGED: "forged.1"}
        self._add_users()

    def _add_users(self) -> None:
        self.call("Auth/UserAdd", a.AuthUserAddRequest(name=ROOT, password="p"))
        self.call("Auth/UserGrantRole", a.AuthUserGrantRoleRequest(user=ROOT, role=ROOT))
        for name, kind, key, end in (
            (READER, READ, b"a", b""),
            (WRITER, WRITE, b"w/", b"w0"),
            (CERTIFICATE, READWRITE, b"w/", b"w0"),
        ):
            options = a.UserAddOptions(no_password=name == CERTIFICATE)
            password = "" if name == CERTIFICATE else "p"
            user = a.AuthUserAddRequest(name=name, password=password, options=options)
            self.call("Auth/UserAdd", user)
            self.call("Auth/RoleAdd", a.AuthRoleAddRequest(name=name))
            for slash in (b"", b"/"):
                permission = a.Permission(
                    permType=kind, key=slash + key, range_end=end and slash + end
                )
                grant = a.AuthRoleGrantPermissionRequest(name=name, perm=permission)
                self.call("Auth/RoleGrantPermission", grant)
            self.call("Auth/UserGrantRole", a.AuthUserGrantRoleRequest(user=name, role=name))
        self.call("Auth/AuthEnable", a.AuthEnableRequest())
        self.users.tokens.ttl_s, ttl_s = -1.0, self.users.tokens.ttl_s
        self._tokens[EXPIRED] = self._log_in(READER)
        self.users.tokens.ttl_s = ttl_s
        for name in (READER, WRITER, ROOT):
            self._tokens[name] = self._log_in(name)

    def _log_in(self, name: str) -> str:
        body = self.call("Auth/Authenticate", a.AuthenticateRequest(name=name, password="p"))
        return a.AuthenticateResponse.decode(body).token

    def call(self, method: str, request, who: str = NOBODY) -> bytes:
        """The response's bytes, the first one of a stream. Raises ClientError."""
        service, _, name = method.partition("/")
        path = SERVICES.get(service, f"/etcdserverpb.{service}/".encode()) + name.encode()
        channel = self._secure if who == CERTIFICATE else self._plain
        token = self._tokens[who].encode()
        metadata = [(b"token", token)] if token else []
        if method not in STREAMS:
            return channel.unary(path, request.encode(), 10.0, metadata)
        stream = channel.stream(path, metadata)
        try:
            stream.send(request.encode(), last=method in ANSWERS)
            return stream.receive(10.0) or b""
        finally:
            stream.cancel()

    def refusal(self, row: Row, who: str) -> str:
        """The error text, or "" if the request is served."""
        try:
            answer = self.call(row.method, row.request, who)
        except ClientError as error:
            return error.message
        if row.method == "Watch/Watch":
            return status_message(WatchResponse.decode(answer).cancel_reason)
        if row.method == "Lease/LeaseKeepAlive":
            assert LeaseKeepAliveResponse.decode(answer).TTL == 600
        return ""

    def refusal_in_json(self, path: str, row: Row, who: str) -> str:
        """Like `refusal`, through the JSON gateway."""
        plain, secure = self.running.server.client_addresses
        if who == CERTIFICATE:
            connection: HTTPConnection = HTTPSConnection(*secure, context=self._https, timeout=10)
        else:
            connection = HTTPConnection(*plain, timeout=10)
        token = self._tokens[who]
        body = write_message(shape_of(type(row.request)), row.request.encode())
        body = body.replace(b'"new"', b'"newer"')  # the new one is there since the test over gRPC
        try:
            connection.request("POST", path, body, {"Authorization": token} if token else {})
            answer = json.loads(connection.getresponse().readline())
        finally:
            connection.close()
        error = answer.get("error", "")
        if error and row.method in STREAMS:
            return error["message"]
        return error or status_message(answer.get("result", {}).get("cancel_reason", ""))

    def status(self, row: HttpRow, who: str) -> int:
        """The status of an HTTP response."""
        plain, secure = self.running.server.client_addresses
        headers = {"Content-Type": "application/x-www-form-urlencoded"}
        if who == CERTIFICATE:
            connection: HTTPConnection = HTTPSConnection(*secure, context=self._https)
        else:
            connection = HTTPConnection(*plain, timeout=10)
        if who == EXPIRED or row.target.startswith("/v3/"):
            headers["Authorization"] = f"Bearer {self._tokens[who]}" if self._tokens[who] else ""
        elif who == FORGED:
            headers["Authorization"] = "Basic forged"
        elif who not in (NOBODY, CERTIFICATE):
            headers["Authorization"] = "Basic " + base64.b64encode(f"{who}:p".encode()).decode()
        return self.ask(connection, row, headers)

    @staticmethod
    def ask(connection: HTTPConnection, row: HttpRow, headers: dict[str, str]) -> int:
        """The status of the response on this connection."""
        try:
            connection.request(row.method, row.target, row.body, headers)
            return connection.getresponse().status
        finally:
            connection.close()

    def lay_out(self) -> None:
        """Keys and leases as the table has them, with auth enabled."""
        if not self.users.enabled:
            self.call("Auth/AuthEnable", a.AuthEnableRequest())
        for name in (READER, WRITER, ROOT):
            if self._tokens[name] not in self.users.tokens._tokens:  # or the user has logged out
                self._tokens[name] = self._log_in(name)
        leases = self.running.server.engine.member.lessor
        for lease_id in {5, 6}.difference(leases.leases()):
            self.call("Lease/LeaseGrant", LeaseGrantRequest(ID=lease_id, TTL=600), ROOT)
        # A lock request without a lease creates a 60 s lease, which could expire in a later test.
        for lease_id in set(leases.leases()) - {5, 6}:
            self.call("Lease/LeaseRevoke", LeaseRevokeRequest(ID=lease_id), ROOT)
        puts = [
            PutRequest(key=b"a", value=b"1", lease=5),
            PutRequest(key=b"w/1", value=b"1"),
            PutRequest(key=b"w/2", value=b"1", lease=6),
            PutRequest(key=b"/a", value=b"1"),
            PutRequest(key=b"/w/1", value=b"1"),
        ]
        puts.append(PutRequest(key=b"w/claim"))  # Without a lease, it leaves `w/1` free.
        locks = RequestOp(request_delete_range=DeleteRangeRequest(key=b"a/", range_end=b"a0"))
        operations = [locks, *[RequestOp(request_put=put) for put in puts]]
        self.call("KV/Txn", TxnRequest(success=operations), ROOT)

    def state(self) -> object:
        """What grows with every change."""
        leases = self.running.server.engine.member.lessor.leases()
        return self._store.revision, self.users.revision, self.users.enabled, leases

    def close(self) -> None:
        self._plain.close()
        self._secure.close()
        self.running.stop()


@pytest.fixture(scope="module")
def world(tmp_path_factory) -> Iterator[World]:
    world = World(tmp_path_factory.mktemp("table"))
    yield world
    world.close()


def test_every_method_and_every_json_route_has_a_row(world) -> None:
    """What is new belongs into tests/support/protocols/access_table.py."""
    methods = world.running.server._resources.client_ports.listener.router.methods()
    rows = {row.method for row in table.RPCS}
    assert {f"{one.service.rpartition('.')[2]}/{one.name}" for one in methods} == {
        method.replace("health/", "Health/") for method in rows
    }
    rows |= {row.method for row in table.CONSOLE}
    for path in {*json_routes("/")} - {"/console/api/defragment"}:
        assert table.JSON_PATHS.get(path) in rows, path


@pytest.mark.parametrize("row", table.RPCS, ids=str)
def test_a_request_is_served_only_for_the_callers_in_the_table(world, row) -> None:
    rows = [row, *(table.in_transactions(row) if row in (*table.KEYS, *table.COMPARISONS) else ())]
    for one in rows:
        world.lay_out()
        before = world.state()
        for who in table.EVERYBODY:
            if who not in one.who:
                assert world.refusal(one, who) == WHY_NOT[who], (who, one)
        assert world.state() == before
        for who in one.who:
            world.lay_out()
            refusal = world.refusal(one, who)
            assert one.answer in refusal and bool(one.answer) == bool(refusal), (who, one)


@pytest.mark.parametrize("path", table.JSON_PATHS)
def test_in_json_a_request_is_served_for_the_same_users(world, path) -> None:
    """Except for callers with only a certificate, which a browser presents for any page."""
    for row in (*table.RPCS, *table.CONSOLE):
        if row.method != table.JSON_PATHS[path]:
            continue
        world.lay_out()
        before = world.state()
        is_open = row.who == table.EVERYBODY
        served = [who for who in row.who if who != CERTIFICATE or is_open]
        for who in table.EVERYBODY:
            if who not in served:
                expected = WHY_NOT[NOBODY if who == CERTIFICATE else who]
                assert world.refusal_in_json(path, row, who) == expected, (who, row)
        assert world.state() == before
        for who in served:
            world.lay_out()
            refusal = world.refusal_in_json(path, row, who)
            assert row.answer in refusal and bool(row.answer) == bool(refusal), (who, row)


@pytest.mark.parametrize("row", table.HTTP, ids=str)
def test_a_path_is_served_only_for_the_callers_in_the_table(world, row) -> None:
    world.lay_out()
    before = world.state()
    for who in table.EVERYBODY:
        if who not in row.who:
            is_known = row.target.startswith("/v3/") and who in (READER, WRITER)
            assert world.status(row, who) == (403 if is_known else 401), who
    assert world.state() == before
    for who in row.who:
        world.lay_out()
        status = world.status(row, who)
        assert (status == row.answer) if row.answer else (status < 400), (who, status)


def test_keys_are_read_with_a_name_and_a_password(world) -> None:
    world.lay_out()
    row = HttpRow("GET", "/v3/keys/a?watch", ())
    for given, status in (("reader:p", 200), ("writer:p", 403), ("reader:q", 401), ("reader", 401)):
        headers = {"Authorization": "Basic " + base64.b64encode(given.encode()).decode()}
        connection = HTTPConnection(*world.running.server.client_addresses[0], timeout=10)
        assert world.ask(connection, row, headers) == status, given


def test_the_metrics_port_serves_no_route_that_requires_authentication(world) -> None:
    world.lay_out()
    bound = address_of(world.running.server._sockets._bound[-1])
    for path, status in (("/members", 404), ("/v2/keys/", 404), ("/metrics", 200)):
        assert world.ask(HTTPConnection(*bound, timeout=10), HttpRow("GET", path, ()), {}) == status
