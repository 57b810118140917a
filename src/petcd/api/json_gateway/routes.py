"""Maps each gateway path to its gRPC method and message types.

A path is served only if the path's gRPC method is registered with the router. Source: the gateway
paths in etcd's rpc.proto, v3lock.proto and v3election.proto.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from petcd.api.json_gateway.shapes import Shape, shape_of
from petcd.transport.router import Method, Router
from petcd.wire import auth as a
from petcd.wire import cluster as c
from petcd.wire import election as e
from petcd.wire import kv
from petcd.wire import lease as le
from petcd.wire import lock as lo
from petcd.wire import maintenance as m
from petcd.wire.codec import Message
from petcd.wire.watch import WatchRequest, WatchResponse

PREFIX: Final = "/v3/"
# The prefix that etcd 3.3 used instead of /v3/.
OLD_PREFIX: Final = "/v3beta/"

# Method name, request type, response type.
Entry = tuple[str, type[Message], type[Message]]

# etcd serves each of these methods under both lease/ and kv/lease/.
_LEASES: Final[dict[str, Entry]] = {
    "revoke": ("LeaseRevoke", le.LeaseRevokeRequest, le.LeaseRevokeResponse),
    "timetolive": ("LeaseTimeToLive", le.LeaseTimeToLiveRequest, le.LeaseTimeToLiveResponse),
    "leases": ("LeaseLeases", le.LeaseLeasesRequest, le.LeaseLeasesResponse),
}
# Keyed by gRPC service, then by path relative to /v3/.
TABLE: Final[dict[str, dict[str, Entry]]] = {
    "etcdserverpb.KV": {
        "kv/range": ("Range", kv.RangeRequest, kv.RangeResponse),
        "kv/put": ("Put", kv.PutRequest, kv.PutResponse),
        "kv/deleterange": ("DeleteRange", kv.DeleteRangeRequest, kv.DeleteRangeResponse),
        "kv/txn": ("Txn", kv.TxnRequest, kv.TxnResponse),
        "kv/compaction": ("Compact", kv.CompactionRequest, kv.CompactionResponse),
    },
    "etcdserverpb.Watch": {"watch": ("Watch", WatchRequest, WatchResponse)},
    "etcdserverpb.Lease": {
        "lease/grant": ("LeaseGrant", le.LeaseGrantRequest, le.LeaseGrantResponse),
        "lease/keepalive": ("LeaseKeepAlive", le.LeaseKeepAliveRequest, le.LeaseKeepAliveResponse),
        **{"lease/" + path: entry for path, entry in _LEASES.items()},
        **{"kv/lease/" + path: entry for path, entry in _LEASES.items()},
    },
    "etcdserverpb.Cluster": {
        "cluster/member/add": ("MemberAdd", c.MemberAddRequest, c.MemberAddResponse),
        "cluster/member/remove": ("MemberRemove", c.MemberRemoveRequest, c.MemberRemoveResponse),
        "cluster/member/update": ("MemberUpdate", c.MemberUpdateRequest, c.MemberUpdateResponse),
        "cluster/member/list": ("MemberList", c.MemberListRequest, c.MemberListResponse),
        "cluster/member/promote": (
            "MemberPromote",
            c.MemberPromoteRequest,
            c.MemberPromoteResponse,
        ),
    },
    "etcdserverpb.Maintenance": {
        "maintenance/alarm": ("Alarm", m.AlarmRequest, m.AlarmResponse),
        "maintenance/status": ("Status", m.StatusRequest, m.StatusResponse),
        "maintenance/defragment": ("Defragment", m.DefragmentRequest, m.DefragmentResponse),
        "maintenance/hash": ("Hash", m.HashRequest, m.HashResponse),
        "maintenance/hashkv": ("HashKV", m.HashKVRequest, m.HashKVResponse),
        "maintenance/snapshot": ("Snapshot", m.SnapshotRequest, m.SnapshotResponse),
        "maintenance/transfer-leadership": (
            "MoveLeader",
            m.MoveLeaderRequest,
            m.MoveLeaderResponse,
        ),
        "maintenance/downgrade": ("Downgrade", m.DowngradeRequest, m.DowngradeResponse),
    },
    "etcdserverpb.Auth": {
        "auth/enable": ("AuthEnable", a.AuthEnableRequest, a.AuthEnableResponse),
        "auth/disable": ("AuthDisable", a.AuthDisableRequest, a.AuthDisableResponse),
        "auth/status": ("AuthStatus", a.AuthStatusRequest, a.AuthStatusResponse),
        "auth/authenticate": ("Authenticate", a.AuthenticateRequest, a.AuthenticateResponse),
        "auth/user/add": ("UserAdd", a.AuthUserAddRequest, a.AuthUserAddResponse),
        "auth/user/get": ("UserGet", a.AuthUserGetRequest, a.AuthUserGetResponse),
        "auth/user/list": ("UserList", a.AuthUserListRequest, a.AuthUserListResponse),
        "auth/user/delete": ("UserDelete", a.AuthUserDeleteRequest, a.AuthUserDeleteResponse),
        "auth/user/changepw": (
            "UserChangePassword",
            a.AuthUserChangePasswordRequest,
            a.AuthUserChangePasswordResponse,
        ),
        "auth/user/grant": (
            "UserGrantRole",
            a.AuthUserGrantRoleRequest,
            a.AuthUserGrantRoleResponse,
        ),
        "auth/user/revoke": (
            "UserRevokeRole",
            a.AuthUserRevokeRoleRequest,
            a.AuthUserRevokeRoleResponse,
        ),
        "auth/role/add": ("RoleAdd", a.AuthRoleAddRequest, a.AuthRoleAddResponse),
        "auth/role/get": ("RoleGet", a.AuthRoleGetRequest, a.AuthRoleGetResponse),
        "auth/role/list": ("RoleList", a.AuthRoleListRequest, a.AuthRoleListResponse),
        "auth/role/delete": ("RoleDelete", a.AuthRoleDeleteRequest, a.AuthRoleDeleteResponse),
        "auth/role/grant": (
            "RoleGrantPermission",
            a.AuthRoleGrantPermissionRequest,
            a.AuthRoleGrantPermissionResponse,
        ),
        "auth/role/revoke": (
            "RoleRevokePermission",
            a.AuthRoleRevokePermissionRequest,
            a.AuthRoleRevokePermissionResponse,
        ),
    },
    "v3lockpb.Lock": {
        "lock/lock": ("Lock", lo.LockRequest, lo.LockResponse),
        "lock/unlock": ("Unlock", lo.UnlockRequest, lo.UnlockResponse),
    },
    "v3electionpb.Election": {
        "election/campaign": ("Campaign", e.CampaignRequest, e.CampaignResponse),
        "election/proclaim": ("Proclaim", e.ProclaimRequest, e.ProclaimResponse),
        "election/leader": ("Leader", e.LeaderRequest, e.LeaderResponse),
        "election/observe": ("Observe", e.LeaderRequest, e.LeaderResponse),
        "election/resign": ("Resign", e.ResignRequest, e.ResignResponse),
    },
}

# These paths block until the caller acquires the lock or wins the election, possibly forever.
BLOCKING_PATHS: Final = frozenset((PREFIX + "lock/lock", PREFIX + "election/campaign"))


def never() -> bool:
    """The default for `Route.has_short_errors`."""
    return False


class Route(NamedTuple):
    """Describes one gateway URL path: the gRPC method that serves it, and the JSON form of that
    method's request and response."""

    method: Method
    request: Shape
    response: Shape
    has_short_errors: Callable[[], bool] = never
    """Returns whether errors currently have the format of etcd 3.6 and later."""


def routes_to(
    router: Router, is_plain: bool, has_short_errors: Callable[[], bool] = never
) -> dict[str, Route]:
    """Return the routes for a router's methods, by path. If `is_plain` is true, the routes
    represent keys and values as text instead of base64."""
    routes: dict[str, Route] = {}
    for service, paths in TABLE.items():
        for path, (name, request, response) in paths.items():
            method = router.find(f"/{service}/{name}".encode())
            if method is not None:
                shapes = shape_of(request, is_plain), shape_of(response, is_plain)
                routes[PREFIX + path] = Route(method, *shapes, has_short_errors)
    return routes
