"""The table of all RPCs and their JSON routes.

The interceptors, the proxies, the JSON gateway, the console and the reference page derive from this
table. No column has a default, and a method without a row is not served. Clients use the paths in
`client.methods` instead, because importing every message would slow down the start of commands.

Sources: etcd's rpc.proto, v3lock.proto and v3election.proto. The access levels are those of etcd
3.5.33, except that a transaction without keys also requires a login.
"""

from enum import Enum
from typing import Final

from petcd.base.frozen import Frozen
from petcd.wire import auth as a
from petcd.wire import (
    cluster,
    console,
    doctor,
    election,
    health,
    history,
    kv,
    lease,
    lock,
    take,
    usage,
    watch,
)
from petcd.wire import maintenance as m
from petcd.wire.codec import DecodeError, Message


class Effect(Enum):
    """Whether a call changes anything. Read-only proxies and consoles serve only reads."""

    READ = "read"
    WRITE = "write"
    BY_ACTION = "by action"  # an Alarm request that only lists alarms is a read


class Access(Enum):
    """Who may call the method while authentication is enabled."""

    OPEN = "anyone"
    USER = "user"  # any authenticated user; the handler checks the keys that the call touches
    ROOT = "root"
    BY_KEY = "by key"  # the handler checks, and a write is checked again when it is applied
    IN_CALL = "per request"  # the handler of a stream checks each request
    BY_EFFECT = "user to read, root to write"
    OPEN_3_7 = "root; anyone as 3.7"


class RateLimit(Enum):
    """Whether a call counts towards its user's rate limit."""

    LIMITED = "yes"
    EXEMPT = "no"  # frees or keeps resources, has no user, or is a stream that clients never reopen


class Namespacing(Enum):
    """What a gRPC proxy with `--namespace` does with a call."""

    PREFIXED = "prefixed"
    GLOBAL = "unchanged"  # the messages contain no stored keys or values
    REJECTED = "rejected"


class Audit(Enum):
    """What the audit log records about a call."""

    UNAUDITED = "no"
    AUDITED = "yes"
    CHANGES = "with revisions"  # the response is read to find out what the call changed


class ServedBy(Enum):
    """Whether learners serve the method too."""

    VOTER = "no"
    ANY = "yes"
    IF_SERIALIZABLE = "if serializable"


class Timing(Enum):
    """When a call completes."""

    NORMAL = "normal"
    URGENT = "urgent"  # runs before other client work
    BLOCKS = "blocks"  # waits for another client, possibly forever


UNARY, STREAM, BIDI = 0, 1, 3  # the kinds of `transport.router`
READ, WRITE, BY_ACTION = Effect
OPEN, USER, ROOT, BY_KEY, IN_CALL, BY_EFFECT, OPEN_3_7 = Access
LIMITED, EXEMPT = RateLimit
PREFIXED, GLOBAL, REJECTED = Namespacing
UNAUDITED, AUDITED, CHANGES = Audit
VOTER, ANY, IF_SERIALIZABLE = ServedBy
NORMAL, URGENT, BLOCKS = Timing


class Rpc(Frozen):
    """One row of the table. `routes` are the HTTP paths that accept the request as JSON."""

    path: bytes
    name: str
    request: type[Message]
    response: type[Message]
    kind: int
    effect: Effect
    access: Access
    rate_limit: RateLimit
    namespacing: Namespacing
    audit: Audit
    served_by: ServedBy
    timing: Timing
    routes: list[str]

    def __post_init__(self) -> None:
        # The access gate checks only unary calls, so it would not enforce ROOT on a stream.
        assert self.access is OPEN or (self.access is IN_CALL) == (self.kind != UNARY), self.path

    @property
    def is_urgent(self) -> bool:
        """Whether calls run before other client work."""
        return self.timing is URGENT

    def writes(self, body: bytes) -> bool:
        """Return whether the encoded request may change anything."""
        if self.effect is not BY_ACTION:
            return self.effect is WRITE
        try:
            return m.AlarmRequest.decode(body).action != m.AlarmAction.GET
        except DecodeError:
            return True


_Columns = tuple[
    type[Message], type[Message],
    int, Effect, Access, RateLimit, Namespacing, Audit, ServedBy, Timing, list[str],
]  # fmt: skip
RPCS: Final[dict[bytes, Rpc]] = {}
"""The rows of all services, by path."""


def _service(service: str, **rows: _Columns) -> dict[str, Rpc]:
    """Add a service to `RPCS`, and return its rows by method name."""
    named = {name: Rpc(f"/{service}/{name}".encode(), name, *row) for name, row in rows.items()}
    RPCS.update({rpc.path: rpc for rpc in named.values()})
    return named


def json_routes(prefix: str) -> dict[str, Rpc]:
    """Return the JSON routes that start with `prefix`, each with its row."""
    return {path: rpc for rpc in RPCS.values() for path in rpc.routes if path.startswith(prefix)}


KV: Final = _service(
    "etcdserverpb.KV",
    Range=(kv.RangeRequest, kv.RangeResponse,
        UNARY, READ, BY_KEY, LIMITED, PREFIXED, AUDITED, IF_SERIALIZABLE, NORMAL, ["/v3/kv/range"]),
    Put=(kv.PutRequest, kv.PutResponse,
        UNARY, WRITE, BY_KEY, LIMITED, PREFIXED, CHANGES, VOTER, NORMAL, ["/v3/kv/put"]),
    DeleteRange=(kv.DeleteRangeRequest, kv.DeleteRangeResponse,
        UNARY, WRITE, BY_KEY, EXEMPT, PREFIXED, CHANGES, VOTER, NORMAL, ["/v3/kv/deleterange"]),
    Txn=(kv.TxnRequest, kv.TxnResponse,
        UNARY, WRITE, BY_KEY, LIMITED, PREFIXED, CHANGES, VOTER, NORMAL, ["/v3/kv/txn"]),
    Compact=(kv.CompactionRequest, kv.CompactionResponse,
        UNARY, WRITE, ROOT, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL, ["/v3/kv/compaction"]),
    RangeStream=(kv.RangeRequest, kv.RangeStreamResponse,
        STREAM, READ, IN_CALL, LIMITED, PREFIXED, AUDITED, VOTER, NORMAL, []),
)  # fmt: skip
WATCH: Final = _service(
    "etcdserverpb.Watch",
    Watch=(watch.WatchRequest, watch.WatchResponse,
        BIDI, READ, IN_CALL, EXEMPT, PREFIXED, AUDITED, VOTER, NORMAL, ["/v3/watch"]),
)  # fmt: skip
LEASE: Final = _service(
    "etcdserverpb.Lease",
    LeaseGrant=(lease.LeaseGrantRequest, lease.LeaseGrantResponse,
        UNARY, WRITE, USER, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL, ["/v3/lease/grant"]),
    LeaseKeepAlive=(lease.LeaseKeepAliveRequest, lease.LeaseKeepAliveResponse,
        BIDI, WRITE, IN_CALL, EXEMPT, GLOBAL, AUDITED, VOTER, URGENT, ["/v3/lease/keepalive"]),
    LeaseRevoke=(lease.LeaseRevokeRequest, lease.LeaseRevokeResponse,
        UNARY, WRITE, USER, EXEMPT, GLOBAL, CHANGES, VOTER, NORMAL,
        ["/v3/lease/revoke", "/v3/kv/lease/revoke"]),
    LeaseTimeToLive=(lease.LeaseTimeToLiveRequest, lease.LeaseTimeToLiveResponse,
        UNARY, READ, USER, LIMITED, PREFIXED, AUDITED, VOTER, NORMAL,
        ["/v3/lease/timetolive", "/v3/kv/lease/timetolive"]),
    LeaseLeases=(lease.LeaseLeasesRequest, lease.LeaseLeasesResponse,
        UNARY, READ, USER, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL,
        ["/v3/lease/leases", "/v3/kv/lease/leases"]),
)  # fmt: skip
CLUSTER: Final = _service(
    "etcdserverpb.Cluster",
    MemberAdd=(cluster.MemberAddRequest, cluster.MemberAddResponse,
        UNARY, WRITE, ROOT, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL, ["/v3/cluster/member/add"]),
    MemberRemove=(cluster.MemberRemoveRequest, cluster.MemberRemoveResponse,
        UNARY, WRITE, ROOT, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL, ["/v3/cluster/member/remove"]),
    MemberUpdate=(cluster.MemberUpdateRequest, cluster.MemberUpdateResponse,
        UNARY, WRITE, ROOT, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL, ["/v3/cluster/member/update"]),
    MemberList=(cluster.MemberListRequest, cluster.MemberListResponse,
        UNARY, READ, USER, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL, ["/v3/cluster/member/list"]),
    MemberPromote=(cluster.MemberPromoteRequest, cluster.MemberPromoteResponse,
        UNARY, WRITE, ROOT, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL,
        ["/v3/cluster/member/promote"]),
)  # fmt: skip
MAINTENANCE: Final = _service(
    "etcdserverpb.Maintenance",
    Alarm=(m.AlarmRequest, m.AlarmResponse,
        UNARY, BY_ACTION, BY_EFFECT, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL,
        ["/v3/maintenance/alarm"]),
    Status=(m.StatusRequest, m.StatusResponse,
        UNARY, READ, USER, LIMITED, GLOBAL, AUDITED, ANY, NORMAL, ["/v3/maintenance/status"]),
    Defragment=(m.DefragmentRequest, m.DefragmentResponse,
        UNARY, WRITE, ROOT, LIMITED, GLOBAL, AUDITED, ANY, NORMAL,
        ["/v3/maintenance/defragment"]),
    Hash=(m.HashRequest, m.HashResponse,
        UNARY, READ, ROOT, LIMITED, GLOBAL, AUDITED, ANY, NORMAL, ["/v3/maintenance/hash"]),
    HashKV=(m.HashKVRequest, m.HashKVResponse,
        UNARY, READ, ROOT, LIMITED, GLOBAL, AUDITED, ANY, NORMAL, ["/v3/maintenance/hashkv"]),
    Snapshot=(m.SnapshotRequest, m.SnapshotResponse,
        STREAM, READ, IN_CALL, LIMITED, REJECTED, AUDITED, ANY, NORMAL,
        ["/v3/maintenance/snapshot"]),
    MoveLeader=(m.MoveLeaderRequest, m.MoveLeaderResponse,
        UNARY, WRITE, ROOT, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL,
        ["/v3/maintenance/transfer-leadership"]),
    Downgrade=(m.DowngradeRequest, m.DowngradeResponse,
        UNARY, WRITE, ROOT, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL, ["/v3/maintenance/downgrade"]),
)  # fmt: skip
AUTH: Final = _service(
    "etcdserverpb.Auth",
    AuthEnable=(a.AuthEnableRequest, a.AuthEnableResponse,
        UNARY, WRITE, ROOT, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL, ["/v3/auth/enable"]),
    AuthDisable=(a.AuthDisableRequest, a.AuthDisableResponse,
        UNARY, WRITE, ROOT, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL, ["/v3/auth/disable"]),
    AuthStatus=(a.AuthStatusRequest, a.AuthStatusResponse,
        UNARY, READ, OPEN_3_7, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL, ["/v3/auth/status"]),
    Authenticate=(a.AuthenticateRequest, a.AuthenticateResponse,
        UNARY, READ, OPEN, EXEMPT, GLOBAL, AUDITED, ANY, NORMAL, ["/v3/auth/authenticate"]),
    UserAdd=(a.AuthUserAddRequest, a.AuthUserAddResponse,
        UNARY, WRITE, ROOT, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL, ["/v3/auth/user/add"]),
    UserGet=(a.AuthUserGetRequest, a.AuthUserGetResponse,
        UNARY, READ, USER, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL, ["/v3/auth/user/get"]),
    UserList=(a.AuthUserListRequest, a.AuthUserListResponse,
        UNARY, READ, ROOT, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL, ["/v3/auth/user/list"]),
    UserDelete=(a.AuthUserDeleteRequest, a.AuthUserDeleteResponse,
        UNARY, WRITE, ROOT, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL, ["/v3/auth/user/delete"]),
    UserChangePassword=(a.AuthUserChangePasswordRequest, a.AuthUserChangePasswordResponse,
        UNARY, WRITE, ROOT, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL, ["/v3/auth/user/changepw"]),
    UserGrantRole=(a.AuthUserGrantRoleRequest, a.AuthUserGrantRoleResponse,
        UNARY, WRITE, ROOT, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL, ["/v3/auth/user/grant"]),
    UserRevokeRole=(a.AuthUserRevokeRoleRequest, a.AuthUserRevokeRoleResponse,
        UNARY, WRITE, ROOT, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL, ["/v3/auth/user/revoke"]),
    RoleAdd=(a.AuthRoleAddRequest, a.AuthRoleAddResponse,
        UNARY, WRITE, ROOT, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL, ["/v3/auth/role/add"]),
    RoleGet=(a.AuthRoleGetRequest, a.AuthRoleGetResponse,
        UNARY, READ, USER, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL, ["/v3/auth/role/get"]),
    RoleList=(a.AuthRoleListRequest, a.AuthRoleListResponse,
        UNARY, READ, ROOT, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL, ["/v3/auth/role/list"]),
    RoleDelete=(a.AuthRoleDeleteRequest, a.AuthRoleDeleteResponse,
        UNARY, WRITE, ROOT, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL, ["/v3/auth/role/delete"]),
    RoleGrantPermission=(a.AuthRoleGrantPermissionRequest, a.AuthRoleGrantPermissionResponse,
        UNARY, WRITE, ROOT, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL, ["/v3/auth/role/grant"]),
    RoleRevokePermission=(a.AuthRoleRevokePermissionRequest, a.AuthRoleRevokePermissionResponse,
        UNARY, WRITE, ROOT, LIMITED, GLOBAL, AUDITED, VOTER, NORMAL, ["/v3/auth/role/revoke"]),
)  # fmt: skip
LOCK: Final = _service(
    "v3lockpb.Lock",
    Lock=(lock.LockRequest, lock.LockResponse,
        UNARY, WRITE, USER, LIMITED, PREFIXED, AUDITED, VOTER, BLOCKS, ["/v3/lock/lock"]),
    Unlock=(lock.UnlockRequest, lock.UnlockResponse,
        UNARY, WRITE, USER, EXEMPT, PREFIXED, AUDITED, VOTER, NORMAL, ["/v3/lock/unlock"]),
)  # fmt: skip
ELECTION: Final = _service(
    "v3electionpb.Election",
    Campaign=(election.CampaignRequest, election.CampaignResponse,
        UNARY, WRITE, USER, LIMITED, PREFIXED, AUDITED, VOTER, BLOCKS, ["/v3/election/campaign"]),
    Proclaim=(election.ProclaimRequest, election.ProclaimResponse,
        UNARY, WRITE, USER, LIMITED, PREFIXED, AUDITED, VOTER, NORMAL, ["/v3/election/proclaim"]),
    Leader=(election.LeaderRequest, election.LeaderResponse,
        UNARY, READ, USER, LIMITED, PREFIXED, AUDITED, VOTER, NORMAL, ["/v3/election/leader"]),
    Observe=(election.LeaderRequest, election.LeaderResponse,
        STREAM, READ, IN_CALL, EXEMPT, PREFIXED, AUDITED, VOTER, NORMAL, ["/v3/election/observe"]),
    Resign=(election.ResignRequest, election.ResignResponse,
        UNARY, WRITE, USER, EXEMPT, PREFIXED, AUDITED, VOTER, NORMAL, ["/v3/election/resign"]),
)  # fmt: skip
CLAIMS: Final = _service(
    "petcd.Claims",
    Take=(take.TakeRequest, take.TakeResponse,
        UNARY, WRITE, BY_KEY, LIMITED, PREFIXED, CHANGES, VOTER, BLOCKS, []),
    Now=(take.NowRequest, take.NowResponse,
        UNARY, READ, USER, LIMITED, GLOBAL, UNAUDITED, VOTER, NORMAL, []),
)  # fmt: skip
HISTORY: Final = _service(
    "petcd.History",
    Changes=(history.ChangesRequest, history.ChangesResponse,
        UNARY, READ, BY_KEY, LIMITED, PREFIXED, AUDITED, VOTER, NORMAL, ["/console/api/changes"]),
)  # fmt: skip
HEALTH: Final = _service(
    "grpc.health.v1.Health",
    Check=(health.HealthCheckRequest, health.HealthCheckResponse,
        UNARY, READ, OPEN, EXEMPT, GLOBAL, UNAUDITED, ANY, URGENT, []),
    List=(health.HealthListRequest, health.HealthListResponse,
        UNARY, READ, OPEN, EXEMPT, GLOBAL, UNAUDITED, ANY, NORMAL, []),
    Watch=(health.HealthCheckRequest, health.HealthCheckResponse,
        STREAM, READ, OPEN, EXEMPT, GLOBAL, UNAUDITED, ANY, NORMAL, []),
)  # fmt: skip
USAGE: Final = _service(
    "petcd.Usage",
    Usage=(usage.UsageRequest, usage.UsageResponse,
        UNARY, READ, USER, LIMITED, REJECTED, AUDITED, ANY, NORMAL, ["/console/api/usage"]),
    Top=(usage.TopRequest, usage.TopResponse,
        UNARY, READ, USER, LIMITED, REJECTED, AUDITED, VOTER, NORMAL, []),
)  # fmt: skip
# gRPC clients can call only Logout and `CONSOLE_OVER_GRPC`. Open consoles poll the unaudited
# methods. The methods on recipes send KV requests as the caller, which are checked and audited.
# MoveLeader also works on a follower. Only `petcd console` serves Defragment, because a member
# cannot call another member on behalf of a user.
CONSOLE: Final = _service(
    "petcd.Console",
    Children=(console.ChildrenRequest, console.ChildrenResponse,
        UNARY, READ, BY_KEY, LIMITED, REJECTED, AUDITED, ANY, NORMAL, ["/console/api/children"]),
    Search=(console.SearchRequest, console.SearchResponse,
        UNARY, READ, BY_KEY, LIMITED, REJECTED, AUDITED, ANY, NORMAL, ["/console/api/search"]),
    Members=(console.MembersRequest, console.MembersResponse,
        UNARY, READ, USER, LIMITED, REJECTED, AUDITED, ANY, NORMAL, ["/console/api/members"]),
    MoveLeader=(m.MoveLeaderRequest, m.MoveLeaderResponse,
        UNARY, WRITE, ROOT, LIMITED, REJECTED, AUDITED, ANY, NORMAL, ["/console/api/move-leader"]),
    Samples=(console.SamplesRequest, console.SamplesResponse,
        UNARY, READ, USER, LIMITED, REJECTED, UNAUDITED, ANY, NORMAL, ["/console/api/samples"]),
    Defragment=(console.DefragmentMemberRequest, m.DefragmentResponse,
        UNARY, WRITE, ROOT, LIMITED, REJECTED, AUDITED, ANY, NORMAL, ["/console/api/defragment"]),
    Doctor=(doctor.DoctorRequest, doctor.DoctorResponse,
        UNARY, READ, USER, LIMITED, REJECTED, UNAUDITED, ANY, NORMAL, ["/console/api/doctor"]),
    Top=(usage.TopRequest, usage.TopResponse,
        UNARY, READ, USER, LIMITED, REJECTED, UNAUDITED, ANY, NORMAL, ["/console/api/top"]),
    CheckYaml=(console.CheckYamlRequest, console.CheckYamlResponse,
        UNARY, READ, USER, LIMITED, REJECTED, UNAUDITED, ANY, NORMAL, ["/console/api/check-yaml"]),
    AuditLog=(console.AuditLogRequest, console.AuditLogResponse,
        UNARY, READ, ROOT, LIMITED, REJECTED, AUDITED, ANY, NORMAL, ["/console/api/audit-log"]),
    Logout=(console.LogoutRequest, console.LogoutResponse,
        UNARY, READ, USER, EXEMPT, REJECTED, AUDITED, ANY, NORMAL, ["/console/api/logout"]),
    FindRecipes=(console.FindRecipesRequest, console.FindRecipesResponse,
        UNARY, READ, USER, LIMITED, REJECTED, UNAUDITED, VOTER, NORMAL, ["/console/api/recipes"]),
    ShowRecipe=(console.Recipe, console.RecipeState,
        UNARY, READ, USER, LIMITED, REJECTED, UNAUDITED, VOTER, NORMAL, ["/console/api/recipe"]),
    Jobs=(console.JobsRequest, console.JobsResponse,
        UNARY, READ, USER, LIMITED, REJECTED, UNAUDITED, VOTER, NORMAL, ["/console/api/jobs"]),
    ChangeJob=(console.ChangeJobRequest, console.ChangeJobResponse,
        UNARY, WRITE, USER, LIMITED, REJECTED, AUDITED, VOTER, NORMAL, ["/console/api/change-job"]),
)  # fmt: skip
CONSOLE_OVER_GRPC: Final = (CONSOLE["Samples"].path, CONSOLE["AuditLog"].path)
"""`petcd console` calls these, because a certificate identifies no user on a JSON route."""
