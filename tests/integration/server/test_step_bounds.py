"""No request makes one event-loop callback of a member long, and no error grows with its request.

Each RPC and HTTP route gets the largest legal and illegal requests of every shape, on a store with
many keys, leases, users and roles. `tests.support.members.step_meter` counts the work of each
callback. The request limit is lowered to keep the test short, but stays so high that handling one
such request in a single callback exceeds LINES_MAX. `PETCD_STEP_SEED` selects other random
requests.
"""

import gc
import json
import os
import socket
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from itertools import count
from random import Random
from typing import Any

import pytest

from petcd.api.interceptors import request_gate
from petcd.api.json_gateway import calls
from petcd.api.json_gateway.routes import PREFIX
from petcd.base.scheduler import Scheduler
from petcd.client.errors import ClientError
from petcd.core.auth.store import ROLES, USERS
from petcd.server.server import Server
from petcd.transport.http1.web_socket import CLOSE, TEXT
from petcd.transport.router import UNARY
from petcd.wire import auth as a
from petcd.wire import console, kv, lease, routes
from petcd.wire.codec import Message
from petcd.wire.doctor import DoctorRequest
from petcd.wire.election import LeaderRequest
from petcd.wire.history import ChangesRequest
from petcd.wire.lock import LockRequest
from petcd.wire.maintenance import MoveLeaderRequest
from petcd.wire.rpcs import RPCS, json_routes
from petcd.wire.take import TakeRequest
from petcd.wire.usage import TopRequest, UsageRequest
from petcd.wire.watch import WatchCreateRequest, WatchRequest
from testkit.polling import wait_until
from tests.support.members.running_member import Running
from tests.support.members.step_meter import StepMeter
from tests.support.protocols.large_requests import Case, json_cases, nested_txn, protobuf_cases
from tests.unit.transport.test_web_socket import sent

pytestmark = pytest.mark.timeout(1200)

SEED = int(os.environ.get("PETCD_STEP_SEED", "1"))
# An iteration may use the budgets of all priorities (7.5 ms), and each may be overrun by one step.
LINES_MAX = 130_000
OBJECTS_MAX = 15_000
ERROR_BYTES_MAX = 32 << 10
REQUEST_BYTES = 24 << 10
LARGE_BYTES = 128 << 10  # --max-request-bytes
KEYS, LEASES, NAMES = 20_000, 8_000, 3_000
ALL = {"key": b"/k/", "range_end": b"/k0"}
BIG_LEASE = 1


def txns() -> list[Message]:
    puts = (kv.RequestOp(request_put=kv.PutRequest(key=b"t%x" % n)) for n in count())
    deletes = (kv.DeleteRangeRequest(key=b"d%x" % -n) for n in count())
    reads = (kv.RequestOp(request_range=kv.RangeRequest(key=b"r")) for _ in count())
    everything = kv.RequestOp(request_range=kv.RangeRequest(**ALL))
    put = kv.RequestOp(request_put=kv.PutRequest(key=b"p"))
    return [
        nested_txn(puts, LARGE_BYTES // 2),
        nested_txn((kv.RequestOp(request_delete_range=one) for one in deletes), LARGE_BYTES // 2),
        nested_txn(reads, LARGE_BYTES // 4),
        kv.TxnRequest(success=[everything]),
        kv.TxnRequest(compare=[kv.Compare(**ALL, result=3, version=9)], success=[everything, put]),
    ]


def takes() -> list[Message]:
    everything = [kv.RequestOp(request_range=kv.RangeRequest(**ALL))]
    fields = {"lease": BIG_LEASE, "success": everything, "failure": everything}
    return [
        TakeRequest(source_prefix=b"/v2/", claim_prefix=b"/k/", **fields),  # all keys are claimed
        TakeRequest(source_prefix=b"/k/", claim_prefix=b"/claims/", **fields),
    ]


# The requests that touch much of the store, by RPC. Every RPC also gets the generated requests.
ON_THE_STORE: dict[str, Callable[[], list[Message]]] = {
    "Range": lambda: [kv.RangeRequest(**ALL), kv.RangeRequest(**ALL, sort_target=4, sort_order=2)],
    "RangeStream": lambda: [kv.RangeRequest(**ALL)],
    "Put": lambda: [kv.PutRequest(key=b"/long", value=bytes(range(32)) * 3000, lease=BIG_LEASE)],
    "DeleteRange": lambda: [kv.DeleteRangeRequest(key=b"/d/", range_end=b"/d0", prev_kv=True)],
    "Txn": txns,
    "Compact": lambda: [kv.CompactionRequest(revision=2 * KEYS, physical=True)],
    "Watch": lambda: [WatchRequest(create_request=WatchCreateRequest(**ALL, start_revision=1))],
    "LeaseRevoke": lambda: [lease.LeaseRevokeRequest(ID=BIG_LEASE + 1)],
    "LeaseTimeToLive": lambda: [lease.LeaseTimeToLiveRequest(ID=BIG_LEASE, keys=True)],
    "LeaseKeepAlive": lambda: [lease.LeaseKeepAliveRequest(ID=BIG_LEASE)],
    "UserGet": lambda: [a.AuthUserGetRequest(name="0")],
    "RoleGet": lambda: [a.AuthRoleGetRequest(role="0")],
    "RoleDelete": lambda: [a.AuthRoleDeleteRequest(role="1")],
    "Usage": lambda: [UsageRequest(separator=b"0", depth=3, limit=100, exact=True)],
    "Top": lambda: [TopRequest(limit=100)],
    "Leader": lambda: [LeaderRequest(name=b"/k")],
    "Observe": lambda: [LeaderRequest(name=b"/k")],
    "Lock": lambda: [LockRequest(name=b"/k", lease=1 << 40)],
    "Take": takes,
    "Changes": lambda: [ChangesRequest(**ALL), ChangesRequest(key=b"/d/", range_end=b"/d0")],
}
# The generated requests already do the most work that these RPCs can do.
GENERATED_ONLY = """
    LeaseGrant LeaseLeases MemberAdd MemberRemove MemberUpdate MemberList MemberPromote Alarm Status
    Defragment Hash HashKV Snapshot MoveLeader Downgrade AuthEnable AuthDisable AuthStatus
    Authenticate UserAdd UserList UserDelete UserChangePassword UserGrantRole UserRevokeRole RoleAdd
    RoleList RoleGrantPermission RoleRevokePermission Unlock Campaign Proclaim Resign Check
    List Now
""".split()  # noqa: SIM905

# These routes may never complete their response.
ENDLESS = ("/v3/watch", "/v3/election/observe", "/v3/election/campaign", "/v3/lock/lock")
GATEWAY = json_routes(PREFIX)
CONSOLE: dict[str, type[Message]] = {
    "/console/api/children": console.ChildrenRequest,
    "/console/api/search": console.SearchRequest,
    "/console/api/check-yaml": console.CheckYamlRequest,
    "/console/api/members": console.MembersRequest,
    "/console/api/samples": console.SamplesRequest,
    "/console/api/move-leader": MoveLeaderRequest,
    "/console/api/doctor": DoctorRequest,
    "/console/api/usage": UsageRequest,
    "/console/api/changes": ChangesRequest,
    "/console/api/top": TopRequest,
    "/console/api/audit-log": console.AuditLogRequest,
    "/console/api/logout": console.LogoutRequest,
    "/console/api/recipes": console.FindRecipesRequest,
    "/console/api/recipe": console.Recipe,
    "/console/api/jobs": console.JobsRequest,
    "/console/api/change-job": console.ChangeJobRequest,
}
EVERY_KEY = b'"key":"AA==","range_end":"AA=="'
Http = tuple[str, str, bytes]
# Further requests by route, as (method, rest of the URL, body). Every route also gets `odd_urls`.
ROUTES: dict[str, list[Http]] = {
    "/v3/kv/range": [("POST", "?plain", b'{"key":"/k/","range_end":"/k0"}')],
    "/v3/lease/keepalive": [("POST", "", b'{"ID":"1"}' * 2_000)],
    "/v3/lease/timetolive": [("POST", "", b'{"ID":"1","keys":true}')],
    "/v3/keys": [("GET", "/%2Fk%2F?prefix", b""), ("PUT", "/a", bytes(LARGE_BYTES // 2))],
    "/console/api/children": [("POST", "", b"{%b}" % EVERY_KEY)],
    "/console/api/recipes": [("POST", "", b"{%b}" % EVERY_KEY)],
    "/console/api/search": [
        ("POST", "", b'{%b,"text":"eno=","in_values":%b}' % (EVERY_KEY, flag))
        for flag in (b"true", b"false")
    ],
    "/v2/keys": [
        ("GET", "/k?recursive=true", b""),
        ("PUT", "/v", b"value=" + b"%01%22" * (LARGE_BYTES // 2)),
        ("PUT", "/v", b"a=%41&" * LARGE_BYTES + b"prevValue=1"),
        ("GET", "/v", b""),
        ("DELETE", "/v2?recursive=true", b""),
    ],
    "/v2/members": [
        ("POST", "", b'{"peerURLs":[%b""]}' % (b'"http://a:1",' * n)) for n in (900, 9_000)
    ],
    "/v2/stats/": [("GET", name, b"") for name in ("self", "leader", "store")],
    "/v2/auth": [
        *[("GET", rest, b"") for rest in ("/users", "/roles", "/users/0", "/roles/0")],
        ("PUT", "/users/u", b'{"user":"u","roles":[%b""]}' % (b'"",' * REQUEST_BYTES)),
    ],
    **{path: [] for path in ("/health", "/version", "/metrics", "/openapi.json", "/console/")},
    **{path: [] for path in ("/v2/machines", "/livez", "/readyz", "/livez/serializable_read")},
    "/petcd/state": [],
    "/petcd/exit": [("POST", "", b"other" + b"\n" * REQUEST_BYTES)],
    **{f"/readyz/{name}_read": [] for name in ("serializable", "linearizable")},
    **{f"/readyz/{name}": [] for name in ("data_corruption", "non_learner")},
}


def odd_urls() -> list[Http]:
    rests = (
        "",
        "?" + "a&" * 30_000,
        "/a" * 30_000,
        "?plain=" + "%41" * 20_000,
        "/" + "%01" * 20_000,
    )
    return [("GET", rest, b"") for rest in rests]


class Metered:
    """A member with a large store, and the requests that exceeded a limit."""

    def __init__(self, data_dir: str) -> None:
        self.meter = meter = StepMeter(LINES_MAX)
        environment = Server._environment
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(
                Server,
                "_environment",
                lambda *given: replace(environment(*given), stopwatch_s=meter.stopwatch_s),
            )
            patch.setattr(
                "petcd.server.server.Scheduler", lambda loop, _: Scheduler(loop, meter.stopwatch_s)
            )
            self.running = Running(data_dir, max_request_bytes=LARGE_BYTES, enable_v2=True)
        self.server: Any = self.running.server
        assert self.server.engine.scheduler.stopwatch_s is meter.stopwatch_s
        self.faults: list[str] = []
        self.metadata: list[tuple[bytes, bytes]] = []
        # The member closes a connection that sends nothing for 5 s, and filling may take longer.
        self.running.call(b"/etcdserverpb.KV/Range", kv.RangeRequest(key=b"k"), kv.RangeResponse)
        self.running.on_loop(self._fill(), 120)
        self.running.call(b"/etcdserverpb.KV/Put", kv.PutRequest(key=b"k"), kv.PutResponse)
        backend = self.server.engine.opened.backend
        wait_until(lambda: backend.pending_bytes() == 0, "the first commit", timeout_s=60)

    def on_loop(self, callback: Callable[[], object]) -> None:
        done = threading.Event()
        self.running._loop.call_soon_threadsafe(callback)
        self.running._loop.call_soon_threadsafe(done.set)
        assert done.wait(60)

    async def _fill(self) -> None:
        engine = self.server.engine
        member, users = engine.member, engine.member.applier.users
        for lease_id in range(1, LEASES):
            member.lessor.grant(lease_id, 3600, engine.runtime.monotonic_s())
        for prefix, lease_id in ((b"k", BIG_LEASE), (b"d", 0), (b"l", BIG_LEASE + 1), (b"v2", 0)):
            for n in range(KEYS if prefix == b"k" else KEYS // 3):
                member.store.put(b"/%b/%d" % (prefix, n), b"v", lease_id)
        member.store.take_changes()
        names = [str(n) for n in range(NAMES)]
        for name in names:
            users.add_user(a.AuthUserAddRequest(name=name))
            users.add_role(name)
        granted = [a.Permission(key=b"/%05d" % n) for n in range(NAMES)]
        engine.opened.backend.put(ROLES, b"0", a.Role(name=b"0", keyPermission=granted).encode())
        engine.opened.backend.put(USERS, b"0", a.User(name=b"0", roles=sorted(names)).encode())
        engine.watches.hub.skip_to(member.store.revision)

    @contextmanager
    def measuring(self, name: str) -> Iterator[None]:
        yield
        steps = -1
        for _ in range(2_000):  # wait for the work that continues after the response
            steps = self.meter.steps
            self.on_loop(lambda: None)
            if self.meter.steps - steps <= 2:
                break
        longest, largest = self.meter.longest, self.meter.largest
        self.meter.reset()
        if longest.lines > LINES_MAX:
            self.faults.append(f"{name}: {longest.lines} lines in {longest.where}")
        if largest.objects > OBJECTS_MAX:
            self.faults.append(f"{name}: {largest.objects} objects in {largest.where}")

    def grpc(self, method: Any, name: str, body: bytes, idle_s: float = 0.2) -> None:
        """Make a call. A stream is cancelled once it has been silent for `idle_s`."""
        connection, may_wait = self.running.connection, method.name in ("Lock", "Campaign")
        with self.measuring(f"{method.name}, {name}"):
            try:
                if method.kind == UNARY:
                    connection.unary(method.path, body, 0.5 if may_wait else 60, self.metadata)
                    return
                stream = connection.stream(method.path, self.metadata)
                stream.send(body, last=True)
                while stream.ready(idle_s) and stream.receive() is not None:
                    pass
                stream.cancel()
            except ClientError as error:
                assert "internal error" not in str(error), name
                assert may_wait or "deadline" not in str(error), name
                self._check_error(name, len(str(error)))

    def http(self, method: str, target: str, body: bytes, name: str = "") -> None:
        kind = "x-www-form-urlencoded" if target.startswith("/v2/keys") else "json"
        head = f"{method} {target} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n"
        head += f"Content-Type: application/{kind}\r\nContent-Length: {len(body)}\r\n\r\n"
        name = f"{method} {target[:40]} {name}"
        response = self.exchange(name, head.encode() + body, target.startswith(ENDLESS))
        assert target.startswith(ENDLESS) or response.startswith(b"HTTP/1.1 "), name
        if response[9:10] in (b"4", b"5"):
            self._check_error(name, len(response))

    def exchange(self, name: str, request: bytes, is_endless: bool) -> bytes:
        response = bytearray()
        with self.measuring(name), socket.create_connection(self.running.address, 60) as sock:
            sock.sendall(request)
            sock.settimeout(0.3 if is_endless else 60)
            with suppress(TimeoutError, ConnectionResetError):
                while chunk := sock.recv(1 << 20):
                    response += chunk
        return bytes(response)

    def _check_error(self, name: str, size: int) -> None:
        if size > ERROR_BYTES_MAX:
            self.faults.append(f"{name}: an error of {size} bytes")

    def methods(self) -> list[Any]:
        return list(self.server._services.router.methods())


@pytest.fixture(scope="module")
def large(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Metered]:
    metered = Metered(str(tmp_path_factory.mktemp("steps") / "member"))
    gc.collect()
    gc.disable()  # a collection would free the objects of earlier steps
    metered.on_loop(metered.meter.install)
    yield metered
    metered.on_loop(metered.meter.remove)
    gc.enable()
    metered.running.stop()


@pytest.fixture
def member(large: Metered) -> Metered:
    large.faults = []
    large.meter.reset()
    return large


def assert_no_faults(member: Metered) -> None:
    assert not member.faults, "\n".join([f"PETCD_STEP_SEED={SEED}", *member.faults])


def test_every_rpc_and_route_has_a_case() -> None:
    names = {path.decode().rpartition("/")[2] for path in RPCS if b"Console/" not in path}
    assert names == {*ON_THE_STORE, *GENERATED_ONLY}
    served = {*GATEWAY, *CONSOLE, *ROUTES}
    assert {*CONSOLE, "/console/api/defragment"} == set(json_routes("/console"))
    for row in routes.ROUTES:
        if routes.CLIENT in row.ports:
            path = row.paths[0].removesuffix("*")
            assert any(case.startswith(path) or path.startswith(case) for case in served), row


@pytest.mark.slow
def test_no_http_request_makes_a_long_step(member: Metered) -> None:
    random = Random(SEED)
    kinds = {path: rpc.request for path, rpc in GATEWAY.items()} | CONSOLE
    for route in {**GATEWAY, **CONSOLE, **ROUTES}:
        if route in kinds:
            for name, body in json_cases(kinds[route], random, REQUEST_BYTES):
                member.http("POST", route, body, name)
        odd = odd_urls() if route not in kinds else [random.choice(odd_urls())]
        for method, rest, body in ROUTES.get(route, []) + odd:
            member.http(method, route + rest, body)
    assert_no_faults(member)


@pytest.mark.slow
def test_no_web_socket_message_makes_a_long_step(member: Metered) -> None:
    head = (
        b"GET /v3/lease/keepalive HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\n"
        b"Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: a\r\n\r\n"
    )
    cases: list[Case] = [
        ("many messages", sent(TEXT, b"{}") * 2_000),
        ("empty messages", sent(TEXT, b"") * 8_000),
        ("one long message", sent(TEXT, b"{}" * 2_000 + b"[" + b"[1], " * 5_000)),
    ]
    for name, frames in cases:
        assert member.exchange(name, head + frames + sent(CLOSE, b""), False)[9:12] == b"101"
    assert_no_faults(member)


@pytest.mark.slow
def test_no_grpc_request_makes_a_long_step(member: Metered) -> None:
    random = Random(SEED)
    watch = member.running.connection.stream(b"/etcdserverpb.Watch/Watch")
    watch.send(WatchRequest(create_request=WatchCreateRequest(key=b"/d/1")).encode())
    assert watch.receive(60) is not None
    methods = sorted(member.methods(), key=lambda method: method.name == "Compact")
    for method in methods:
        for name, body in protobuf_cases(RPCS[method.path].request, random, REQUEST_BYTES):
            member.grpc(method, name, body)
        if method.service != "grpc.health.v1.Health":
            for number, request in enumerate(ON_THE_STORE.get(method.name, list)()):
                member.grpc(method, f"on the store ({number})", request.encode(), 2.0)
    watch.cancel()
    assert_no_faults(member)


@pytest.mark.parametrize("user", ["root", "app"])
@pytest.mark.slow
def test_no_permission_check_makes_a_long_step(member: Metered, user: str) -> None:
    def call(name: str, request: Message) -> bytes:
        path = b"/etcdserverpb.Auth/" + name.encode()
        return member.running.connection.unary(path, request.encode(), 60, member.metadata)

    def log_in(name: str) -> None:
        response = call("Authenticate", a.AuthenticateRequest(name=name, password="p"))
        member.metadata = [(b"token", a.AuthenticateResponse.decode(response).token.encode())]

    for name in ("root", "app"):
        with suppress(ClientError):  # the first case has created them
            call("RoleAdd", a.AuthRoleAddRequest(name=name))
            call("UserAdd", a.AuthUserAddRequest(name=name, password="p"))
        call("UserGrantRole", a.AuthUserGrantRoleRequest(user=name, role=name))
    everything = a.Permission(permType=a.PermissionType.READWRITE, key=b"\0", range_end=b"\0")
    call("RoleGrantPermission", a.AuthRoleGrantPermissionRequest(name="app", perm=everything))
    call("AuthEnable", a.AuthEnableRequest())
    try:
        log_in(user)
        member.meter.reset()
        for method in member.methods():
            if method.name in ON_THE_STORE and method.name not in ("Compact", "RoleDelete"):
                for number, request in enumerate(ON_THE_STORE[method.name]()):
                    member.grpc(method, f"as {user} ({number})", request.encode())
        member.grpc(next(one for one in member.methods() if one.name == "LeaseLeases"), user, b"")
    finally:
        log_in("root")
        call("AuthDisable", a.AuthDisableRequest())
        member.metadata = []
    assert_no_faults(member)


@pytest.mark.slow
def test_decoding_in_one_step_is_noticed(member: Metered, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(request_gate, "is_light", lambda kind, body: True)
    monkeypatch.setattr(calls, "is_light_json", lambda body: True)
    status = next(method for method in member.methods() if method.name == "Status")
    member.grpc(status, "unknown fields", b"\x78\1" * (REQUEST_BYTES // 2))
    member.http("POST", "/v3/kv/put", b'{"key":[' + b"[1], " * (REQUEST_BYTES // 5))
    assert [" lines in " in fault for fault in member.faults] == [True, True]


@pytest.mark.parametrize("on_loop", [True, False])
@pytest.mark.slow
def test_objects_count_only_for_the_thread_that_builds_or_frees_them(
    member: Metered, on_loop: bool
) -> None:
    trees: list[object] = []
    text = "[" + "100000," * (OBJECTS_MAX + 500) + "1]"  # Python shares small integers

    def callback(work: Callable[[], None]) -> None:
        if on_loop:
            work()
            worker.submit(sum, range(100_000)).result()
        else:
            worker.submit(work).result()

    with ThreadPoolExecutor(1) as worker:
        for work in [lambda: trees.append(json.loads(text)), trees.clear] * 20:
            with member.measuring("JSON"):
                member.on_loop(partial(callback, work))
    assert [" objects in " in fault for fault in member.faults] == [True] * (40 if on_loop else 0)
