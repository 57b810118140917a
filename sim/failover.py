"""The `failover` suite: while a quorum lives, the clients of a healthy member see no error.

One fault at a time strikes the leader or its links. Meanwhile, each member has a connection that
sends every kind of request without waiting for the responses. Besides Raft's invariants, a run
checks from the clients' side that:

* every request to a member that no fault has struck succeeds;
* a connection's writes take effect once each, and in the order in which they were sent;
* a read sees the writes that were acknowledged before it, and no renewed lease is lost.

A run is invalid unless each kind of request has succeeded on each of the `PATHS`.
"""

import json
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from itertools import count
from typing import Any, NamedTuple

from petcd.client import methods
from petcd.core.cluster import MemberInfo
from petcd.server.config.settings import default_config
from petcd.wire import cluster, kv, lease, maintenance
from petcd.wire.codec import Message
from sim.bounds import WHOLE_LOG_NEEDS, at_production, with_bounds
from sim.calls import Connection
from sim.check.invariants import broken
from sim.check.order import check_revisions
from sim.cluster import Slot, leader_of
from sim.network import HEALTHY, LinkQuality
from sim.options import Options
from sim.outcome import Outcome
from sim.static_cluster import StaticCluster

LEADER_FAULTS = ("kill", "power cut", "freeze", "isolation", "transfer")
LINK_FAULTS = ("reset", "reordering")
PATHS = ("at the leader", "forwarded", "across a leader change", "across a broken link")
FAULT_S, POLL_S, RECOVERY_S = 4.0, 0.1, 30.0
RESET_S = 0.3
VOLLEY_S = 1.0
TTL_S = 5
# A v2 POST after this name needs the leader to choose the next name.
IMPORTED_NAME = "/v2/keys/queue/00000000000000900000"
# A member that installs a snapshot cannot know the outcome of its writes.
NEEDS = WHOLE_LOG_NEEDS + "," + at_production("snapshot_count", "pending_requests.PENDING_MAX")
_WRITES = (methods.PUT, methods.TXN, methods.DELETE_RANGE)
_CONFIG = default_config("/", auto_compaction_retention="0")


class Request(NamedTuple):
    """A gRPC request, or without a `response` type a v2 request. A write adds one revision."""

    kind: str
    path: bytes
    body: bytes
    response: type[Message] | None = None
    is_write: bool = False


_RESPONSES: dict[bytes, type[Message]] = {
    methods.PUT: kv.PutResponse,
    methods.TXN: kv.TxnResponse,
    methods.DELETE_RANGE: kv.DeleteRangeResponse,
    methods.RANGE: kv.RangeResponse,
    methods.LEASE_GRANT: lease.LeaseGrantResponse,
    methods.LEASE_REVOKE: lease.LeaseRevokeResponse,
    methods.LEASE_KEEP_ALIVE: lease.LeaseKeepAliveResponse,
    methods.LEASE_TIME_TO_LIVE: lease.LeaseTimeToLiveResponse,
    methods.ALARM: maintenance.AlarmResponse,
    methods.MEMBER_LIST: cluster.MemberListResponse,
}


def _grpc(path: bytes, request: Message) -> Request:
    kind, is_write = path.decode().rpartition("/")[2], path in _WRITES
    return Request(kind, path, request.encode(), _RESPONSES[path], is_write)


def volley(number: int, lease_id: int) -> list[Request]:
    """Return one request of each kind. `number` makes their keys and leases unique."""
    key, new_lease = b"k%d" % number, 1000 + number
    put = kv.PutRequest(key=key)
    return [
        _grpc(methods.PUT, put),
        _grpc(methods.TXN, kv.TxnRequest(success=[kv.RequestOp(request_put=put)])),
        _grpc(methods.DELETE_RANGE, kv.DeleteRangeRequest(key=key)),
        _grpc(methods.RANGE, kv.RangeRequest(key=key)),
        _grpc(methods.LEASE_GRANT, lease.LeaseGrantRequest(ID=new_lease, TTL=1000)),
        _grpc(methods.LEASE_REVOKE, lease.LeaseRevokeRequest(ID=new_lease)),
        _grpc(methods.LEASE_KEEP_ALIVE, lease.LeaseKeepAliveRequest(ID=lease_id)),
        _grpc(methods.LEASE_TIME_TO_LIVE, lease.LeaseTimeToLiveRequest(ID=lease_id)),
        _grpc(methods.ALARM, maintenance.AlarmRequest()),
        _grpc(methods.MEMBER_LIST, cluster.MemberListRequest(linearizable=True)),
        Request("v2 PUT", b"/v2/keys/%b" % key, b"prevExist=false&value=1", is_write=True),
        Request("v2 POST", b"/v2/keys/queue", b"value=1", is_write=True),
        Request("v2 GET", b"/v2/keys/?quorum=true", b""),
    ]


class Client:
    """One connection to a member that the next fault spares, and a lease that it renews."""

    def __init__(self, run: Failover, slot: Slot, lease_id: int) -> None:
        assert slot.run is not None and slot.engine is not None
        self.open = 0
        self._run, self._member, self._lease_id = run, slot.engine.member, lease_id
        self._connection = Connection(
            lease_id, slot.number, run.process, slot.run.process, slot.run.router, slot.run.http,
            run.random,
        )  # fmt: skip
        self._revisions: list[int] = []  # of the v3 writes, in the order of the requests
        self.send(_grpc(methods.LEASE_GRANT, lease.LeaseGrantRequest(ID=lease_id, TTL=TTL_S)))

    def send_volley(self) -> None:
        for request in volley(next(self._run.numbers), self._lease_id):
            self.send(request)

    def send(self, request: Request) -> None:
        self.open += 1
        run, member, position = self._run, self._member, len(self._revisions)
        path = "at the leader" if member.is_leader else run.link_state
        term, acknowledged = member.term, run.acknowledged

        def succeeded(revision: int) -> None:
            self.open -= 1
            run.counts[f"{request.kind} {path if term == member.term else PATHS[2]}"] += 1
            if request.kind in ("Range", "v2 GET") and revision < acknowledged:
                broken("a stale read", f"revision {revision} after {acknowledged}")
            if request.is_write:
                run.note_write(revision)
            if request.is_write and request.response is not None:
                self._revisions[position] = revision

        if request.response is None:
            method, responded = request.kind.removeprefix("v2 "), partial(self._v2, succeeded)
            self._connection.http(method, request.path.decode(), request.body, responded)
            return
        self._revisions += [0] * request.is_write
        responded = partial(self._v3, request, succeeded)
        self._connection.call(request.path, request.body, responded, partial(self._fail, request))

    def _v3(self, request: Request, succeeded: Callable[[int], None], body: bytes) -> None:
        assert request.response is not None
        response: Any = request.response.decode(body)
        if request.path == methods.LEASE_KEEP_ALIVE and not response.TTL:
            broken("a renewed lease was lost", f"{self._lease_id}: {response}")
        succeeded(response.header.revision)

    def _v2(self, succeeded: Callable[[int], None], whole: bytes) -> None:
        status, index, body = whole.split(b" ", 2)
        if status not in (b"200", b"201"):
            self._fail("a v2 request", int(status), body.decode())
        node = json.loads(body)["node"]
        if node.get("key", "").startswith("/queue/"):
            self._run.names[node["modifiedIndex"]] = int(node["key"].removeprefix("/queue/"))
        succeeded(node.get("modifiedIndex", int(index)))

    def _fail(self, request: object, code: int, text: str) -> None:
        detail = f"{request} at member {self._member.id}: {code} {text}"
        broken("a request failed although a quorum lived", detail)

    def close(self) -> None:
        check_revisions(f"a client of member {self._member.id}", self._revisions)
        self._connection.close()


class Failover(StaticCluster):
    """The run of one seed.

    Attributes:
        link_state: The path of a request that a follower gets now.
        acknowledged: The highest revision that a client has seen in the response to a write.
        names: The in-order name of each v2 POST, by its revision.
    """

    def __init__(self, seed: int) -> None:
        super().__init__(seed, size=(3, 3, 5)[seed % 3])
        self.numbers = count(1)
        self.link_state = "forwarded"
        self.acknowledged = 0
        self.names: dict[int, int] = {}
        self._writes = 0
        numbers = range(1, self.size + 1)
        members = tuple(MemberInfo(n, (f"http://m{n}:2380",), f"m{n}") for n in numbers)
        for each in members:
            config = replace(_CONFIG, name=each.name, initial_advertise_peer_urls=each.peer_urls)
            self.create(config, each, 1, members).start()

    def run(self) -> None:
        """Raises InvariantViolation."""
        first = Client(self, self._settled_leader(), next(self.numbers))
        first.send(Request("v2 PUT", IMPORTED_NAME.encode(), b"value=1", is_write=True))
        self._wait("a request has no response", lambda: not first.open)
        faults = [*LEADER_FAULTS, *LINK_FAULTS]
        for fault in self.random.sample(faults, len(faults)):
            self.counts[fault] += 1
            self._serve_through(fault, self._settled_leader())
        engine = self._settled_leader().engine
        assert engine is not None
        if (revision := engine.member.store.revision) != 1 + self._writes:
            broken("a proposal was applied twice", f"{self._writes} writes, revision {revision}")
        check_revisions("the v2 queue", [name for _, name in sorted(self.names.items())])
        pairs = {f"{request.kind} {path}" for request in volley(0, 0) for path in PATHS}
        if missing := sorted(pairs - self.counts.keys()):
            broken("invalid run: no request took a path", ", ".join(missing))

    def note_write(self, revision: int) -> None:
        """Record an acknowledged write."""
        self.acknowledged = max(self.acknowledged, revision)
        self._writes += 1

    def _serve_through(self, fault: str, leader: Slot) -> None:
        is_spared = fault in (*LINK_FAULTS, "transfer")
        spared = [slot for slot in self.slots if is_spared or slot is not leader]
        clients = [Client(self, slot, next(self.numbers)) for slot in spared]

        def has_responses() -> bool:
            return not any(client.open for client in clients)

        def send_volleys(delay_s: float) -> None:
            for client in clients:
                self.process.call_later(delay_s * self.random.uniform(0.5, 1), client.send_volley)

        self._wait("a request has no response", has_responses)
        # The fault meets requests at each step of their way, and more requests follow at once.
        for delay_s in (0.002, 0.05, 0.1, 0.11, 0.13, 0.3):
            send_volleys(delay_s)
        self.schedule.run(self.schedule.now_s + self.random.uniform(0.04, 0.05))
        self._inject(fault, leader)
        for _ in range(round(FAULT_S / VOLLEY_S)):
            send_volleys(VOLLEY_S)
            self.schedule.run(self.schedule.now_s + VOLLEY_S)
        self._heal(leader)
        self._wait("a request has no response", has_responses)
        for client in clients:
            client.close()

    def _inject(self, fault: str, leader: Slot) -> None:
        assert leader.run is not None and leader.engine is not None
        followers = [slot.id for slot in self.slots if slot is not leader]
        if fault in LINK_FAULTS:
            self.link_state = "across a broken link"
        if fault == "reset":
            self.wires.stalled_streams = {(each, leader.id) for each in followers}
            self.process.call_later(RESET_S, self.wires.stalled_streams.clear)
        elif fault == "reordering":
            self.wires.quality = LinkQuality(jitter_s=0.01, doubled=0.1, reordered=True)
        elif fault == "isolation":
            self.partition({leader.info.name})
        elif fault == "freeze":
            leader.run.process.pause(FAULT_S)
        elif fault == "transfer":
            leader.engine.member.node.transfer_leader(self.random.choice(followers))
        else:
            leader.end(power_lost=fault == "power cut")

    def _heal(self, leader: Slot) -> None:
        self.link_state, self.wires.quality = "forwarded", HEALTHY
        self.partition(set())
        if leader.run is None:
            leader.start()

    def _settled_leader(self) -> Slot:
        def is_settled() -> bool:
            leader = leader_of(self.slots)
            members = [each.engine.member for each in self.slots if each.engine is not None]
            states = {(member.leader_id, member.applied_index) for member in members}
            is_ready = all(slot.run and slot.run.ready for slot in self.slots)
            return is_ready and states == {(leader and leader.id, self.invariants.last_committed)}

        self._wait("the cluster does not settle", is_settled)
        leader = leader_of(self.slots)
        assert leader is not None
        return leader

    def _wait(self, violation: str, is_done: Callable[[], bool]) -> None:
        deadline_s = self.schedule.now_s + RECOVERY_S
        while not is_done():
            if self.schedule.now_s > deadline_s:
                broken(violation, f"after {RECOVERY_S:g} s without a fault")
            self.schedule.run(self.schedule.now_s + POLL_S)


@with_bounds(lambda _: NEEDS)
def run_seed(options: Options, history_path: str = "") -> Outcome:
    """Send requests through each kind of fault."""
    failover = Failover(options.seed)
    failover.run()
    return Outcome(options, simulated_s=failover.schedule.now_s, counts=failover.counts)
