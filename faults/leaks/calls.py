"""The table of calls, and the data that they read. Repeating the calls adds no keys or leases."""

from dataclasses import dataclass, replace
from enum import Enum, auto

from faults.leaks.cluster import PASSWORD, Member
from petcd.api.json_gateway.shapes import shape_of
from petcd.api.json_gateway.writing import write_message
from petcd.wire import auth, cluster, election, kv, lease, lock, maintenance, watch
from petcd.wire.codec import Message
from petcd.wire.rpcs import json_routes

HOLDER_LEASE, WAITER_LEASE, MISSING_LEASE = 1, 2, 3
LARGE_VALUE_BYTES = 700_000
SMALL_KEYS = 1200  # enough for a range that is read in several steps


class Response(Enum):
    """What a valid call by root receives."""

    SUCCESS = auto()
    ERROR = auto()
    ENDLESS = auto()  # a stream that stays open
    NONE = auto()  # the call blocks


class Port(Enum):
    CLIENT = auto()
    PEER = auto()
    METRICS = auto()


@dataclass(frozen=True, kw_only=True)
class Call:
    """A request in its HTTP form, its gRPC form, or both. A form without a path does not exist."""

    response: Response = Response.SUCCESS
    port: Port = Port.CLIENT
    method: str = "POST"
    path: str = ""
    body: bytes = b""
    grpc_path: str = ""
    message: bytes = b""


def v3(path: str, request: Message, response: Response = Response.SUCCESS) -> Call:
    """Returns a call of the gRPC method that the JSON gateway serves at /v3/`path`."""
    return Call(
        response=response,
        path=f"/v3/{path}",
        body=write_message(shape_of(type(request)), request.encode()),
        grpc_path=json_routes("/v3/")[f"/v3/{path}"].path.decode(),
        message=request.encode(),
    )


def http(line: str, response: Response = Response.SUCCESS, *, body: bytes = b"") -> Call:
    """Returns the call for a request line such as `GET /health`."""
    method, path = line.split()
    return Call(response=response, method=method, path=path, body=body)


def store_data(member: Member) -> None:
    """Creates the keys, leases, lock and election that CALLS refer to."""
    for number in range(2):
        member.post("kv/put", key=f"large/{number}", value="x" * LARGE_VALUE_BYTES)
    for first in range(0, SMALL_KEYS, 100):
        puts = [{"request_put": {"key": f"small/{first + n}"}} for n in range(100)]
        member.post("kv/txn", success=puts)
    for lease_id in (HOLDER_LEASE, WAITER_LEASE):
        member.post("lease/grant", ID=lease_id, TTL=30 * 86400)
    member.post("lock/lock", name="lock", lease=HOLDER_LEASE)
    member.post("election/campaign", name="election", lease=HOLDER_LEASE)


ERROR, ENDLESS, NONE = Response.ERROR, Response.ENDLESS, Response.NONE
_LARGE = kv.RangeRequest(key=b"large/", range_end=b"large0")
_FUTURE = kv.RangeRequest(key=b"small/", range_end=b"small0", revision=1 << 40)
_PUTS = [kv.RequestOp(request_put=kv.PutRequest(key=b"small/%d" % n)) for n in range(60)]
_READ_LARGE, _READ_FUTURE = kv.RequestOp(request_range=_LARGE), kv.RequestOp(request_range=_FUTURE)
_WATCH = watch.WatchCreateRequest(key=b"key", progress_notify=True)
_HISTORY = watch.WatchCreateRequest(key=b"large/", range_end=b"large0", start_revision=1)
_RANGE_STREAM = "/etcdserverpb.KV/RangeStream"
_ALL_KEYS = b'{"key": "AA==", "range_end": "AA==", "separator": "Lw==", "text": "eQ=="}'

CALLS = {
    "put": v3("kv/put", kv.PutRequest(key=b"key", value=b"value")),
    "large put": v3("kv/put", kv.PutRequest(key=b"upload", value=b"x" * 40_000)),
    "failed put": v3("kv/put", kv.PutRequest(key=b"key", lease=MISSING_LEASE), ERROR),
    "invalid put": v3("kv/put", kv.PutRequest(), ERROR),
    "get": v3("kv/range", kv.RangeRequest(key=b"key")),
    "large value": v3("kv/range", kv.RangeRequest(key=b"large/0")),
    "large range": v3("kv/range", _LARGE),
    "many keys": v3("kv/range", kv.RangeRequest(key=b"small/", range_end=b"small0")),
    "failed range": v3("kv/range", _FUTURE, ERROR),
    "range stream": Call(grpc_path=_RANGE_STREAM, message=_LARGE.encode()),
    "failed range stream": Call(grpc_path=_RANGE_STREAM, message=_FUTURE.encode(), response=ERROR),
    "delete": v3("kv/deleterange", kv.DeleteRangeRequest(key=b"key", prev_kv=True)),
    "read txn": v3("kv/txn", kv.TxnRequest(success=[_READ_LARGE])),
    "write txn": v3("kv/txn", kv.TxnRequest(success=[*_PUTS, _READ_LARGE])),
    "failed read txn": v3("kv/txn", kv.TxnRequest(success=[_READ_FUTURE]), ERROR),
    "failed write txn": v3("kv/txn", kv.TxnRequest(success=[*_PUTS, _READ_FUTURE]), ERROR),
    "invalid txn": v3("kv/txn", kv.TxnRequest(success=_PUTS * 2), ERROR),
    "failed compaction": v3("kv/compaction", kv.CompactionRequest(revision=1 << 40), ERROR),
    "watch": v3("watch", watch.WatchRequest(create_request=_WATCH), ENDLESS),
    "watch of history": v3("watch", watch.WatchRequest(create_request=_HISTORY), ENDLESS),
    "expiring lease": v3("lease/grant", lease.LeaseGrantRequest(TTL=1)),
    "keep-alive": v3("lease/keepalive", lease.LeaseKeepAliveRequest(ID=HOLDER_LEASE), ENDLESS),
    "late keep-alive": v3(
        "lease/keepalive", lease.LeaseKeepAliveRequest(ID=MISSING_LEASE), ENDLESS
    ),
    "lease ttl": v3("lease/timetolive", lease.LeaseTimeToLiveRequest(ID=HOLDER_LEASE, keys=True)),
    "failed revoke": v3("lease/revoke", lease.LeaseRevokeRequest(ID=MISSING_LEASE), ERROR),
    "blocked lock": v3("lock/lock", lock.LockRequest(name=b"lock", lease=WAITER_LEASE), NONE),
    "lock": v3("lock/lock", lock.LockRequest(name=b"free", lease=HOLDER_LEASE)),
    "failed lock": v3("lock/lock", lock.LockRequest(name=b"lock", lease=MISSING_LEASE), ERROR),
    "blocked campaign": v3(
        "election/campaign", election.CampaignRequest(name=b"election", lease=WAITER_LEASE), NONE
    ),
    "observe": v3("election/observe", election.LeaderRequest(name=b"election"), ENDLESS),
    "failed leader query": v3("election/leader", election.LeaderRequest(name=b"none"), ERROR),
    "snapshot": v3("maintenance/snapshot", maintenance.SnapshotRequest()),
    "status": v3("maintenance/status", maintenance.StatusRequest()),
    "hash": v3("maintenance/hashkv", maintenance.HashKVRequest()),
    "failed hash": v3("maintenance/hashkv", maintenance.HashKVRequest(revision=1 << 40), ERROR),
    "member list": v3("cluster/member/list", cluster.MemberListRequest()),
    "failed removal": v3("cluster/member/remove", cluster.MemberRemoveRequest(ID=1), ERROR),
    "failed promotion": v3("cluster/member/promote", cluster.MemberPromoteRequest(ID=1), ERROR),
    "login": v3("auth/authenticate", auth.AuthenticateRequest(name="app", password=PASSWORD)),
    "failed login": v3("auth/authenticate", auth.AuthenticateRequest(name="app"), ERROR),
    "failed user query": v3("auth/user/get", auth.AuthUserGetRequest(name="none"), ERROR),
    "health watch": Call(grpc_path="/grpc.health.v1.Health/Watch", response=ENDLESS),
    "unknown path": Call(grpc_path="/none/None", path="/none", response=ERROR),
    "keys put": http("PUT /v3/keys/key?ttl=1", body=b"value"),
    "keys listing": http("GET /v3/keys/large/?prefix"),
    "failed keys get": http("GET /v3/keys/none", ERROR),
    "event stream": http("GET /v3/keys/key?watch", ENDLESS),
    "v2 put": http("PUT /v2/keys/directory/key", body=b"value=1"),
    "failed v2 put": http("PUT /v2/keys/none?prevExist=true", ERROR, body=b"value=1"),
    "v2 listing": http("GET /v2/keys/?recursive=true&quorum=true"),
    "failed v2 get": http("GET /v2/keys/none", ERROR),
    "v2 watch": http("GET /v2/keys/none?wait=true", NONE),
    "v2 watch stream": http("GET /v2/keys/none?wait=true&stream=true", NONE),
    "v2 members": http("GET /v2/members"),
    "v2 users": http("GET /v2/auth/users"),
    "console page": http("GET /console/"),
    **{
        f"console {name}": http(f"POST /console/api/{name}", body=_ALL_KEYS)
        for name in ("children", "search", "members", "samples", "doctor", "usage", "top")
    },
    "console audit log": http("POST /console/api/audit-log", body=b"{}"),
    "health": http("GET /health"),
    "readiness": http("GET /readyz"),
    "metrics": http("GET /metrics"),
    "metrics port": replace(http("GET /metrics"), port=Port.METRICS),
    "peer members": replace(http("GET /members"), port=Port.PEER),
    "failed peer message": replace(http("POST /raft", ERROR, body=b"x" * 999), port=Port.PEER),
    "failed peer snapshot": replace(
        http("POST /raft/snapshot", ERROR, body=b"x" * 999), port=Port.PEER
    ),
}
