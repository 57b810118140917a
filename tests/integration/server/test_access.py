"""A member with authentication enabled, as its clients see it."""

import socket
from dataclasses import replace

import pytest

from petcd.api.errors import INVALID_ARGUMENT, PERMISSION_DENIED, UNAUTHENTICATED, status_of
from petcd.client.errors import ClientError
from petcd.core.auth.errors import InvalidToken
from petcd.server.config.settings import default_config
from petcd.transport.router import UNARY
from petcd.wire import auth as a
from petcd.wire.kv import (
    CompactionRequest,
    DeleteRangeRequest,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
    RequestOp,
    TxnRequest,
)
from petcd.wire.lease import (
    LeaseGrantRequest,
    LeaseKeepAliveRequest,
    LeaseKeepAliveResponse,
    LeaseLeasesRequest,
    LeaseRevokeRequest,
    LeaseTimeToLiveRequest,
)
from petcd.wire.maintenance import AlarmAction, AlarmRequest
from petcd.wire.rpcs import BY_KEY, CONSOLE, CONSOLE_OVER_GRPC, IN_CALL, OPEN, ROOT, RPCS
from petcd.wire.take import TakeRequest
from petcd.wire.watch import WatchCreateRequest, WatchRequest, WatchResponse

ALL = b"/etcdserverpb."
DENIED, NOBODY = "etcdserver: permission denied", "etcdserver: user name is empty"
# The `cancel_reason` of a watch that is not created.
NOT_CREATED_DENIED = f"rpc error: code = PermissionDenied desc = {DENIED}"
NOT_CREATED_NOBODY = f"rpc error: code = InvalidArgument desc = {NOBODY}"
NOT_CREATED_TOKEN = "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token"


class Secured:
    """ann reads and writes [a, d), and x alone."""

    def __init__(self, member) -> None:
        self.member = member
        self._tokens = {"": "", "forged": "forged.1"}
        self("Auth/UserAdd", a.AuthUserAddRequest(name="root", password="p"))
        self("Auth/UserAdd", a.AuthUserAddRequest(name="ann", password="p"))
        self("Auth/RoleAdd", a.AuthRoleAddRequest(name="some"))
        self("Auth/UserGrantRole", a.AuthUserGrantRoleRequest(user="root", role="root"))
        self("Auth/UserGrantRole", a.AuthUserGrantRoleRequest(user="ann", role="some"))
        self.grant(b"a", b"d")
        self.grant(b"x")
        for lease_id, key in ((5, b"a"), (6, b"z")):
            self("Lease/LeaseGrant", LeaseGrantRequest(ID=lease_id, TTL=600))
            self("KV/Put", PutRequest(key=key, value=b"1", lease=lease_id))

    def metadata(self, user: str) -> list[tuple[bytes, bytes]]:
        """What a user sends with a call, after logging in once."""
        if user not in self._tokens:
            answer = self("Auth/Authenticate", a.AuthenticateRequest(name=user, password="p"))
            self._tokens[user] = a.AuthenticateResponse.decode(answer).token
        return [(b"token", self._tokens[user].encode())] if user else []

    def grant(self, key: bytes, end: bytes = b"", user: str = "") -> None:
        permission = a.Permission(permType=a.PermissionType.READWRITE, key=key, range_end=end)
        request = a.AuthRoleGrantPermissionRequest(name="some", perm=permission)
        self("Auth/RoleGrantPermission", request, user)

    def __call__(self, method: str, request=None, user: str = "") -> bytes:
        """The response's bytes; raises ClientError."""
        body = b"" if request is None else request.encode()
        path = method.encode() if method.startswith("/") else ALL + method.encode()
        return self.member.connection.unary(path, body, 10.0, self.metadata(user))

    def refusal(self, method: str, request=None, user: str = "") -> str:
        """The error text, or "" on success."""
        try:
            self(method, request, user)
        except ClientError as error:
            return error.message
        return ""

    def stream(self, method: str, user: str):
        return self.member.connection.stream(ALL + method.encode(), self.metadata(user))


@pytest.fixture
def plain(start) -> Secured:
    return Secured(start(auth=replace(default_config("").auth, bcrypt_cost=4)))


@pytest.fixture
def secured(plain) -> Secured:
    plain("Auth/AuthEnable")
    return plain


def test_every_method_has_a_row_and_authenticates_the_caller(secured) -> None:
    methods = secured.member.server._resources.client_ports.listener.router.methods()
    over_grpc = {*CONSOLE_OVER_GRPC, CONSOLE["Logout"].path}
    console = {rpc.path for rpc in CONSOLE.values()} - over_grpc
    assert {method.path for method in methods} == RPCS.keys() - console
    taking = TakeRequest(source_prefix=b"a", claim_prefix=b"b", lease=5)
    for method in methods:
        path = method.path.removeprefix(ALL).decode()
        need = RPCS[method.path].access
        assert (need == IN_CALL) == (method.kind != UNARY and need != OPEN)
        if need in (IN_CALL, OPEN):
            continue
        request = {"KV/Txn": TxnRequest(), "/petcd.Claims/Take": taking}.get(
            path, RangeRequest(key=b"a")
        )
        body = request if need == BY_KEY else None
        assert secured.refusal(path, body) == NOBODY, path
        assert secured.refusal(path, body, "forged") == "etcdserver: invalid auth token", path
        if need == ROOT:
            assert secured.refusal(path, user="ann") == DENIED, path


def test_status_codes_match_etcd() -> None:
    assert status_of(InvalidToken())[0] == UNAUTHENTICATED


CASES = [
    ("KV/Range", RangeRequest(key=b"a"), ""),
    ("KV/Range", RangeRequest(key=b"z"), DENIED),
    ("KV/Range", RangeRequest(key=b"z", serializable=True), DENIED),
    ("KV/Range", RangeRequest(key=b"a", range_end=b"d"), ""),
    ("KV/Range", RangeRequest(key=b"a", range_end=b"\0"), DENIED),
    ("KV/Range", RangeRequest(key=b"a", range_end=b"\0", count_only=True), DENIED),
    ("KV/Put", PutRequest(key=b"b"), ""),
    ("KV/Put", PutRequest(key=b"y"), DENIED),
    ("KV/Put", PutRequest(key=b"b", lease=6), DENIED),
    ("KV/DeleteRange", DeleteRangeRequest(key=b"b"), ""),
    ("KV/DeleteRange", DeleteRangeRequest(key=b"b", range_end=b"\0"), DENIED),
    ("KV/Txn", TxnRequest(success=[RequestOp(request_range=RangeRequest(key=b"a"))]), ""),
    ("KV/Txn", TxnRequest(failure=[RequestOp(request_range=RangeRequest(key=b"z"))]), DENIED),
    ("KV/Txn", TxnRequest(failure=[RequestOp(request_put=PutRequest(key=b"z"))]), DENIED),
    ("KV/Compact", CompactionRequest(revision=2), DENIED),
    ("Lease/LeaseGrant", LeaseGrantRequest(ID=7, TTL=60), ""),
    ("Lease/LeaseRevoke", LeaseRevokeRequest(ID=6), DENIED),
    ("Lease/LeaseTimeToLive", LeaseTimeToLiveRequest(ID=6), ""),
    ("Lease/LeaseTimeToLive", LeaseTimeToLiveRequest(ID=5, keys=True), ""),
    ("Lease/LeaseTimeToLive", LeaseTimeToLiveRequest(ID=6, keys=True), DENIED),
    ("Lease/LeaseLeases", LeaseLeasesRequest(), DENIED),
    ("Cluster/MemberList", None, ""),
    ("Maintenance/Status", None, ""),
    ("Maintenance/Alarm", AlarmRequest(), ""),
    ("Maintenance/Alarm", AlarmRequest(action=AlarmAction.DEACTIVATE), DENIED),
    ("Auth/UserGet", a.AuthUserGetRequest(name="ann"), ""),
    ("Auth/UserGet", a.AuthUserGetRequest(name="root"), DENIED),
    ("Auth/RoleGet", a.AuthRoleGetRequest(role="some"), ""),
    ("Auth/RoleGet", a.AuthRoleGetRequest(role="root"), DENIED),
    ("Lease/LeaseRevoke", LeaseRevokeRequest(ID=5), ""),
]


def test_users_get_what_their_roles_allow(secured) -> None:
    secured.metadata("ann")
    log = secured.member.server.engine.member.log
    for method, request, refusal in CASES:
        before = log.last
        assert secured.refusal(method, request, "ann") == refusal, (method, request)
        assert not refusal or log.last == before  # what is forbidden is not for the log
    for method, request, _ in CASES:
        assert DENIED not in secured.refusal(method, request, "root"), (method, request)


def test_a_granted_permission_takes_effect_immediately(secured) -> None:
    assert secured.refusal("KV/Put", PutRequest(key=b"y"), "ann") == DENIED
    secured.grant(b"y", user="root")
    assert secured.refusal("KV/Put", PutRequest(key=b"y"), "ann") == ""
    secured("Auth/UserRevokeRole", a.AuthUserRevokeRoleRequest(name="ann", role="some"), "root")
    assert secured.refusal("KV/Range", RangeRequest(key=b"y"), "ann") == DENIED
    secured("Auth/AuthDisable", user="root")
    answer = PutResponse.decode(secured("KV/Put", PutRequest(key=b"y")))
    assert answer.header is not None


X = (b"x", b"")


def created(stream) -> WatchResponse:
    return WatchResponse.decode(stream.receive(5.0))


def watching(secured, user: str, *ranges: tuple[bytes, bytes]):
    stream = secured.stream("Watch/Watch", user)
    for key, end in ranges:
        create = WatchCreateRequest(key=key, range_end=end)
        stream.send(WatchRequest(create_request=create).encode())
    return stream


def test_a_watch_is_rejected_with_etcds_reasons(secured) -> None:
    stream = watching(secured, "ann", (b"a", b"d"), (b"a", b"\0"), (b"", b"\0"), (b"x", b""))
    answers = [created(stream) for _ in range(4)]
    assert [answer.cancel_reason for answer in answers] == ["", *[NOT_CREATED_DENIED] * 2, ""]
    assert [(answer.created, answer.canceled) for answer in answers[:2]] == [
        (True, False),
        (True, True),
    ]
    assert answers[1].watch_id == -1
    for user, reason in (("", NOT_CREATED_NOBODY), ("forged", NOT_CREATED_TOKEN)):
        assert created(watching(secured, user, (b"a", b""))).cancel_reason == reason


def test_open_watches_end_when_their_range_may_not_be_read_any_more(plain) -> None:
    """This includes watches that were created before auth was enabled."""
    nobody = watching(plain, "", (b"a", b""))
    created(nobody)
    plain("Auth/AuthEnable")
    assert WatchResponse.decode(nobody.receive(1.0)).cancel_reason == NOBODY
    ann = watching(plain, "ann", (b"a", b"d"), (b"x", b""))
    ids = [created(ann).watch_id for _ in range(2)]
    revoke = a.AuthRoleRevokePermissionRequest(role="some", key=b"x")
    plain("Auth/RoleRevokePermission", revoke, "root")
    ended = WatchResponse.decode(ann.receive(1.0))
    assert (ended.watch_id, ended.canceled, ended.cancel_reason) == (ids[1], True, DENIED)
    plain("KV/Put", PutRequest(key=b"x"), "root")
    plain("KV/Put", PutRequest(key=b"b"), "root")
    heard = WatchResponse.decode(ann.receive(1.0))
    assert (heard.watch_id, [event.kv.key for event in heard.events]) == (ids[0], [b"b"])


def test_renewing_a_lease_requires_write_permission_for_its_keys(secured) -> None:
    stream = secured.stream("Lease/LeaseKeepAlive", "ann")
    stream.send(LeaseKeepAliveRequest(ID=5).encode())
    assert LeaseKeepAliveResponse.decode(stream.receive(5.0)).TTL == 600
    stream.send(LeaseKeepAliveRequest(ID=6).encode())
    with pytest.raises(ClientError, match="permission denied") as refused:
        stream.receive(5.0)
    assert refused.value.code == PERMISSION_DENIED


def test_streams_that_outlive_their_token_get_nothing_new(secured) -> None:
    keeping, watches = secured.stream("Lease/LeaseKeepAlive", "ann"), watching(secured, "ann", X)
    keeping.send(LeaseKeepAliveRequest(ID=5).encode())
    assert LeaseKeepAliveResponse.decode(keeping.receive(5.0)).TTL == 600
    watch_id = created(watches).watch_id
    secured.member.server.engine.member.applier.users.tokens.clear()
    keeping.send(LeaseKeepAliveRequest(ID=5).encode())
    with pytest.raises(ClientError, match="invalid auth token"):
        keeping.receive(5.0)
    create = WatchCreateRequest(key=b"a")
    watches.send(WatchRequest(create_request=create).encode())
    assert created(watches).cancel_reason == NOT_CREATED_TOKEN
    secured("Auth/RoleAdd", a.AuthRoleAddRequest(name="more"), "root")
    secured("KV/Put", PutRequest(key=b"x"), "root")
    heard = WatchResponse.decode(watches.receive(5.0))
    assert (heard.watch_id, heard.canceled, len(heard.events)) == (watch_id, False, 1)


def test_a_snapshot_requires_root(secured) -> None:
    for user, code in (("", INVALID_ARGUMENT), ("ann", PERMISSION_DENIED)):
        stream = secured.stream("Maintenance/Snapshot", user)
        stream.send(b"", last=True)
        with pytest.raises(ClientError) as refused:
            stream.receive(5.0)
        assert refused.value.code == code
    stream = secured.stream("Maintenance/Snapshot", "root")
    stream.send(b"", last=True)
    assert stream.receive(5.0)
    stream.cancel()


def test_v2_watches_close_when_auth_is_enabled(plain) -> None:
    with socket.create_connection(plain.member.address) as sock:
        sock.sendall(b"GET /v2/keys/a?wait=true&stream=true HTTP/1.1\r\nHost: x\r\n\r\n")
        assert b"200 OK" in sock.recv(65536)
        plain("Auth/AuthEnable")
        sock.settimeout(5.0)
        assert sock.recv(65536).endswith(b"0\r\n\r\n")


def test_expired_leases_take_their_keys_with_them(secured) -> None:
    secured("Lease/LeaseGrant", LeaseGrantRequest(ID=8, TTL=1), "root")
    secured("KV/Put", PutRequest(key=b"z2", lease=8), "root")
    stream = watching(secured, "root", (b"z2", b""))
    created(stream)
    event = WatchResponse.decode(stream.receive(8.0)).events[0]
    assert (event.type, event.kv.key) == (1, b"z2")
    found = RangeResponse.decode(secured("KV/Range", RangeRequest(key=b"z2"), "root"))
    assert found.count == 0


def test_auth_is_enforced_from_the_first_request_after_a_restart(secured, start) -> None:
    secured.member.stop()
    member = start()
    with pytest.raises(ClientError, match="user name is empty"):
        member.connection.unary(ALL + b"KV/Range", RangeRequest(key=b"a").encode(), 10.0)


def test_writes_are_retried_if_roles_change_between_proposal_and_apply(secured) -> None:
    """Otherwise they fail with "revision of auth store is old", or with "user name is empty" if the
    change enabled auth."""
    connection, lease = secured.member.connection, LeaseRevokeRequest(ID=5)
    permission = a.Permission(permType=a.PermissionType.READ, key=b"y")
    put = RequestOp(request_put=PutRequest(key=b"b"))
    writes = (
        ("KV/Put", PutRequest(key=b"a")),
        ("KV/Txn", TxnRequest(success=[put])),
        ("KV/DeleteRange", DeleteRangeRequest(key=b"a", range_end=b"b")),
        ("Lease/LeaseRevoke", lease),
    )
    grant = a.AuthRoleGrantPermissionRequest(name="some", perm=permission)
    sent = [("Auth/RoleGrantPermission", grant, secured.metadata("root"))]
    sent += [(*write, secured.metadata("ann")) for write in writes]
    calls = [
        connection.engine.unary(ALL + method.encode(), request.encode(), metadata, 10.0)
        for method, request, metadata in sent
    ]
    for call in calls:  # they arrived together, and so share one batch of the log
        connection._run(call, None, None)
    assert [(call.status, call.details) for call in calls] == [(0, "")] * 5
