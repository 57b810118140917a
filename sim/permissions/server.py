"""One member with all services that check permissions, and a client that waits for each result."""

from base64 import b64encode
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from petcd.api.console.lookups import Lookups
from petcd.api.interceptors import intercepted
from petcd.api.interceptors.leader_gate import Gate
from petcd.api.v3.election import ElectionService
from petcd.api.v3.history import HistoryService
from petcd.api.v3.lock import LockService
from petcd.api.v3.lock_queue import Queues
from petcd.api.v3.observation import Observations
from petcd.api.v3.unary import serve_unary
from petcd.core.auth.errors import PermissionDenied, UserNameEmpty
from petcd.core.cluster import MemberInfo
from petcd.core.member import apply, user_requests
from petcd.server.config.auth_token import AuthConfig
from petcd.server.config.settings import default_config
from petcd.transport.http import HttpRequest, HttpResponder
from petcd.transport.router import Router
from petcd.wire import rpcs
from petcd.wire.fast.hot import internal_request
from sim import requests
from sim.calls import FORM, Connection, HttpClient
from sim.check.invariants import broken
from sim.check.user_record import UsersRecord
from sim.check.user_records import LogIn
from sim.cluster import BCRYPT_COST
from sim.permissions.cases import Rpc
from sim.static_cluster import StaticCluster
from sim.v2_requests import Sent

PASSWORD = "secret"
STEP_S, TIMEOUT_S = 0.002, 10.0
_DENIALS = (b"permission denied", b"user name is empty", b"Insufficient credentials")
_PATHS = {path.decode().rpartition(".")[2]: path for path in rpcs.RPCS}
# The field numbers of the requests that every member checks again when it applies them.
_ENTRY_FIELDS = {
    _PATHS["KV/Put"]: apply.PUT,
    _PATHS["KV/DeleteRange"]: apply.DELETE_RANGE,
    _PATHS["KV/Txn"]: apply.TXN,
    _PATHS["Lease/LeaseRevoke"]: apply.LEASE_REVOKE,
    _PATHS["Auth/AuthDisable"]: user_requests.AUTH_DISABLE,
} | {
    rpc.path: number
    for rpc in rpcs.AUTH.values()
    for number, kind in user_requests.REQUEST_TYPES.items()
    if rpc.request is kind
}


@dataclass
class Reply:
    """The messages and errors that a call has received so far."""

    close: Callable[[], None]
    parts: list[bytes] = field(default_factory=list)
    has_ended: bool = False

    def end(self, code: int = 0, text: str = "") -> None:
        """Record the end of the call."""
        self.parts.append(text.encode())
        self.has_ended = True

    @property
    def is_denied(self) -> bool:
        """Whether the member has denied the request, or has cancelled its watch for that reason."""
        return any(text in part for part in self.parts for text in _DENIALS)


def encoded(request: Any) -> tuple[bytes, bytes]:
    """Return the path and the body of a history record or an `Rpc`."""
    if not isinstance(request, Rpc):
        return requests.encoded(request)
    message, body = request.message, b""
    if message is not None:
        body = requests.encoded(message)[1] if isinstance(message, tuple) else message.encode()
    return _PATHS[request.method], body + request.padding


class Server(StaticCluster):
    """A running cluster of one member."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, 1)
        info = MemberInfo(1, ("http://m1:2380",), "m1")
        config = default_config("/", name="m1", auth=AuthConfig(BCRYPT_COST, 1e6, None))
        slot = self.create(config, info, 1, (info,))
        slot.users = UsersRecord()
        slot.start()
        self._wait(lambda: slot.run and slot.run.ready, "the start")
        assert slot.run is not None and slot.engine is not None
        self._run, self.engine = slot.run, slot.engine
        self._tokens: dict[str, bytes] = {}
        self._other_services = self._serve_other_services()

    def _serve_other_services(self) -> Router:
        engine, host, router = self.engine, self.engine.runtime, Router()
        queues, lookups = Queues(engine.watches.hub, host), Lookups(host)
        observations, gate = Observations(queues), Gate(host, 1.0, engine.context.log.warn)
        HistoryService(host).register(router)
        LockService(queues).register(router)
        ElectionService(queues, observations).register(router)
        serve_unary(
            router, host.tasks, rpcs.CONSOLE, Children=lookups.children, Search=lookups.search
        )
        assert self._run.v2 is not None
        engine.cycles.state_hooks += [observations.refresh, self._run.v2.refresh]
        engine.cycles.hooks.append(gate.refresh)
        return intercepted(router, [gate.intercept])

    def log_in(self, user: str) -> None:
        """Get the token for the user's later requests."""
        request = LogIn(user, PASSWORD)
        response, _ = requests.answer(request, self.send("", request).parts[0])
        self._tokens[user] = response.token.encode()

    def send(self, user: str, request: Any) -> Reply:
        """Send a request as a client does, and wait for the first response."""
        path, body = (b"", b"") if isinstance(request, Sent) else encoded(request)
        router = self._other_services if self._other_services.find(path) else self._run.router

        def sign(_: HttpRequest, respond: HttpResponder) -> None:
            basic = (b"authorization", b"Basic " + b64encode(f"{user}:{PASSWORD}".encode()))
            headers = [*FORM, basic] if user else FORM
            self._run.http(HttpRequest(request.method, request.target, headers, b"", ""), respond)

        connection = Connection(0, 1, self.process, self._run.process, router, sign, self.random)
        connection.token = self._tokens.get(user, b"")
        reply = Reply(connection.close)
        add = reply.parts.append
        if path:
            connection.call(path, body, add, reply.end)
        else:
            client = HttpClient(add, lambda index: add(b""), add, reply.end)
            connection.http_stream(request.target, client)
        self._wait(lambda: reply.parts, request)
        return reply

    def denies_entry(self, user: str, request: Any) -> bool | None:
        """Propose a request without the API's check, as etcd does. Return None for a read."""
        path, body = (b"", b"") if isinstance(request, Sent) else encoded(request)
        if path not in _ENTRY_FIELDS:
            return None
        host, outcomes = self.engine.runtime, list[object]()
        request_id, revision = host.next_request_id(), host.member.applier.users.revision
        data = internal_request(request_id, _ENTRY_FIELDS[path], body, user, revision)
        self._run.process.call_soon(host.propose, request_id, data, list.append, outcomes)
        self._wait(lambda: outcomes, request)
        return isinstance(outcomes[0], PermissionDenied | UserNameEmpty)

    def _wait(self, is_done: Callable[[], object], what: object) -> None:
        deadline_s = self.schedule.now_s + TIMEOUT_S
        while not is_done():
            if self.schedule.now_s > deadline_s:
                broken("no response", f"{what!r:.200}")
            self.schedule.run(self.schedule.now_s + STEP_S)
