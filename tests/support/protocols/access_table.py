"""The permitted callers with auth enabled, for every RPC and every HTTP path of the client port.

    reader       reads the key `a`
    writer       writes the keys that begin with `w/`
    certificate  reads and writes those; has no password but a certificate with this name
    root         has the role root

Each row names the permitted callers. Other users are denied for lack of permission, and other
clients for a missing, forged or expired token. Lease 5 holds `a`, lease 6 holds `w/2`.
In the v2 API, the same users have the same permissions for `/a` and `/w/*`.
"""

from typing import Any, NamedTuple

from petcd.api.json_gateway.routes import PREFIX
from petcd.wire import auth as a
from petcd.wire import cluster as c
from petcd.wire import election as e
from petcd.wire import maintenance as m
from petcd.wire.codec import Message
from petcd.wire.console import (
    AuditLogRequest,
    ChangeJobRequest,
    CheckYamlRequest,
    ChildrenRequest,
    FindRecipesRequest,
    JobsRequest,
    LogoutRequest,
    MembersRequest,
    Recipe,
    SamplesRequest,
    SearchRequest,
)
from petcd.wire.doctor import DoctorRequest
from petcd.wire.health import HealthCheckRequest, HealthListRequest
from petcd.wire.history import ChangesRequest
from petcd.wire.kv import (
    CompactionRequest,
    Compare,
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from petcd.wire.lease import (
    LeaseGrantRequest,
    LeaseKeepAliveRequest,
    LeaseLeasesRequest,
    LeaseRevokeRequest,
    LeaseTimeToLiveRequest,
)
from petcd.wire.lock import LockRequest, UnlockRequest
from petcd.wire.rpcs import json_routes
from petcd.wire.take import NowRequest, Signal, TakeRequest
from petcd.wire.usage import TopRequest, UsageRequest
from petcd.wire.watch import WatchCreateRequest, WatchRequest

NOBODY, FORGED, EXPIRED = "no token", "bad token", "expired token"
READER, WRITER, CERTIFICATE, ROOT = "reader", "writer", "certificate", "root"
STRANGERS = (NOBODY, FORGED, EXPIRED)
USERS = (READER, WRITER, CERTIFICATE, ROOT)
EVERYBODY = (*STRANGERS, *USERS)
WRITERS = (WRITER, CERTIFICATE, ROOT)
READERS = (CERTIFICATE, ROOT)  # of what begins with `w/`
ONLY_ROOT = (ROOT,)


class Row(NamedTuple):
    """A request. `answer` is the error that permitted callers get, if any."""

    method: str
    request: Message
    who: tuple[str, ...]
    answer: str = ""

    def __str__(self) -> str:
        return f"{self.method} {self.request!r}"


def watch(key: bytes, end: bytes = b"") -> WatchRequest:
    return WatchRequest(create_request=WatchCreateRequest(key=key, range_end=end, prev_kv=True))


def take(**fields: Any) -> TakeRequest:
    """A request for which the key `w/1` is free."""
    return TakeRequest(**{"source_prefix": b"w/1", "claim_prefix": b"w/claim", "lease": 6} | fields)


ALL_KEYS, BEHIND = b"\0", b"\0"
KEYS = (
    Row("KV/Range", RangeRequest(key=b"a"), (READER, ROOT)),
    Row("KV/Range", RangeRequest(key=b"a", serializable=True), (READER, ROOT)),
    Row("KV/Range", RangeRequest(key=b"a", limit=1, keys_only=True), (READER, ROOT)),
    Row("KV/Range", RangeRequest(key=b"a", range_end=b"a\0"), (READER, ROOT)),
    Row("KV/Range", RangeRequest(key=b"a", range_end=b"a\0\0"), ONLY_ROOT),
    Row("KV/Range", RangeRequest(key=b"a", range_end=b"b"), ONLY_ROOT),
    Row("KV/Range", RangeRequest(key=b"a", range_end=BEHIND), ONLY_ROOT),
    Row("KV/Range", RangeRequest(key=ALL_KEYS, range_end=BEHIND, count_only=True), ONLY_ROOT),
    Row("KV/Range", RangeRequest(key=b"w/1"), READERS),
    Row("KV/Range", RangeRequest(key=b"w/", range_end=b"w0"), READERS),
    Row("KV/Range", RangeRequest(key=b"w/", range_end=b"w1", keys_only=True), ONLY_ROOT),
    Row("KV/Range", RangeRequest(key=b"w/", range_end=BEHIND, serializable=True), ONLY_ROOT),
    Row("KV/Put", PutRequest(key=b"a"), ONLY_ROOT),
    Row("KV/Put", PutRequest(key=b"w/1"), WRITERS),
    Row("KV/Put", PutRequest(key=b"w0"), ONLY_ROOT),
    Row("KV/Put", PutRequest(key=b"w/1", ignore_value=True), WRITERS),
    Row("KV/Put", PutRequest(key=b"w/1", prev_kv=True), READERS),
    Row("KV/Put", PutRequest(key=b"w/1", lease=6), WRITERS),
    Row("KV/Put", PutRequest(key=b"w/1", lease=5), ONLY_ROOT),
    Row("KV/DeleteRange", DeleteRangeRequest(key=b"a"), ONLY_ROOT),
    Row("KV/DeleteRange", DeleteRangeRequest(key=b"w/1"), WRITERS),
    Row("KV/DeleteRange", DeleteRangeRequest(key=b"w/1", prev_kv=True), READERS),
    Row("KV/DeleteRange", DeleteRangeRequest(key=b"w/", range_end=b"w0"), WRITERS),
    Row("KV/DeleteRange", DeleteRangeRequest(key=b"w/", range_end=b"w0", prev_kv=True), READERS),
    Row("KV/DeleteRange", DeleteRangeRequest(key=b"w/1", range_end=BEHIND), ONLY_ROOT),
)
COMPARISONS = (
    Row("KV/Txn", TxnRequest(), USERS),
    Row("KV/Txn", TxnRequest(compare=[Compare(key=b"a", target=3)]), (READER, ROOT)),
    Row("KV/Txn", TxnRequest(compare=[Compare(key=b"w/1")]), READERS),
    Row("KV/Txn", TxnRequest(compare=[Compare(key=b"w/", range_end=b"w0")]), READERS),
    Row("KV/Txn", TxnRequest(compare=[Compare(key=b"w/", range_end=BEHIND)]), ONLY_ROOT),
)


def operation(request: Message) -> RequestOp:
    """A request as part of a transaction."""
    match request:
        case RangeRequest():
            return RequestOp(request_range=request)
        case PutRequest():
            return RequestOp(request_put=request)
        case DeleteRangeRequest():
            return RequestOp(request_delete_range=request)
    assert isinstance(request, TxnRequest), request
    return RequestOp(request_txn=request)


def in_transactions(row: Row) -> list[Row]:
    """The row's request inside transactions: in either branch, and nested."""
    done = operation(row.request)
    never = Compare(key=b"a", target=1, create_revision=-1)
    nested = operation(TxnRequest(failure=[done]))
    forms = [
        TxnRequest(success=[done]),
        TxnRequest(failure=[done]),
        TxnRequest(success=[nested]),
        TxnRequest(failure=[operation(TxnRequest(success=[nested]))]),
    ]
    if row.who == (READER, ROOT):  # they may compare `a`, and so choose the branch
        forms.append(TxnRequest(compare=[never], failure=[done]))
    return [Row("KV/Txn", form, row.who) for form in forms]


_NOT_NOW = e.LeaderKey(key=b"w/1", rev=1, lease=6)  # its create revision is another
OTHERS = (
    Row("Usage/Usage", UsageRequest(), USERS),
    Row("Usage/Top", TopRequest(), USERS),
    Row("KV/RangeStream", RangeRequest(key=b"a"), (READER, ROOT)),
    Row("KV/RangeStream", RangeRequest(key=b"a", range_end=b"b", serializable=True), ONLY_ROOT),
    Row("KV/RangeStream", RangeRequest(key=b"a", range_end=BEHIND, count_only=True), ONLY_ROOT),
    Row("KV/RangeStream", RangeRequest(key=b"w/", range_end=b"w0", keys_only=True), READERS),
    Row("KV/Compact", CompactionRequest(revision=1 << 40), ONLY_ROOT, "future revision"),
    Row("Watch/Watch", watch(b"a"), (READER, ROOT)),
    Row("Watch/Watch", watch(b"a", b"b"), ONLY_ROOT),
    Row("Watch/Watch", watch(b"a", BEHIND), ONLY_ROOT),
    Row("Watch/Watch", watch(b"", BEHIND), ONLY_ROOT),
    Row("Watch/Watch", watch(b"w/", b"w0"), READERS),
    Row("Lease/LeaseGrant", LeaseGrantRequest(TTL=600), USERS),
    Row("Lease/LeaseRevoke", LeaseRevokeRequest(ID=5), ONLY_ROOT),
    Row("Lease/LeaseRevoke", LeaseRevokeRequest(ID=6), WRITERS),
    Row("Lease/LeaseKeepAlive", LeaseKeepAliveRequest(ID=5), ONLY_ROOT),
    Row("Lease/LeaseKeepAlive", LeaseKeepAliveRequest(ID=6), WRITERS),
    Row("Lease/LeaseTimeToLive", LeaseTimeToLiveRequest(ID=5), USERS),
    Row("Lease/LeaseTimeToLive", LeaseTimeToLiveRequest(ID=5, keys=True), (READER, ROOT)),
    Row("Lease/LeaseTimeToLive", LeaseTimeToLiveRequest(ID=6, keys=True), READERS),
    Row("Lease/LeaseLeases", LeaseLeasesRequest(), ONLY_ROOT),
    Row("Cluster/MemberList", c.MemberListRequest(linearizable=True), USERS),
    Row("Cluster/MemberAdd", c.MemberAddRequest(), ONLY_ROOT, "URLs are invalid"),
    Row("Cluster/MemberRemove", c.MemberRemoveRequest(ID=1), ONLY_ROOT, "member not found"),
    Row("Cluster/MemberUpdate", c.MemberUpdateRequest(ID=1), ONLY_ROOT, "URLs are invalid"),
    Row("Cluster/MemberPromote", c.MemberPromoteRequest(ID=1), ONLY_ROOT, "member not found"),
    Row("Maintenance/Status", m.StatusRequest(), USERS),
    Row("Maintenance/Alarm", m.AlarmRequest(), USERS),
    Row("Maintenance/Alarm", m.AlarmRequest(action=m.AlarmAction.DEACTIVATE), ONLY_ROOT),
    Row("Maintenance/Alarm", m.AlarmRequest(action=m.AlarmAction.ACTIVATE), ONLY_ROOT),
    Row("Maintenance/Hash", m.HashRequest(), ONLY_ROOT),
    Row("Maintenance/HashKV", m.HashKVRequest(), ONLY_ROOT),
    Row("Maintenance/Defragment", m.DefragmentRequest(), ONLY_ROOT),
    Row("Maintenance/MoveLeader", m.MoveLeaderRequest(targetID=1), ONLY_ROOT, "bad leader"),
    Row(
        *("Maintenance/Downgrade", m.DowngradeRequest(version="3.4")),
        *(ONLY_ROOT, "invalid downgrade target version"),
    ),
    Row("Maintenance/Snapshot", m.SnapshotRequest(), ONLY_ROOT),
    Row("History/Changes", ChangesRequest(key=b"w/", range_end=b"w0"), READERS),
    Row("History/Changes", ChangesRequest(key=b"w/", range_end=BEHIND), ONLY_ROOT),
    Row("Claims/Now", NowRequest(), USERS),
    Row("Claims/Take", take(), READERS),
    Row("Claims/Take", take(lease=5), ONLY_ROOT),
    Row("Claims/Take", take(source_prefix=b"none/"), ONLY_ROOT),
    Row("Claims/Take", take(source_prefix=b"w/none", claim_prefix=b"none/"), ONLY_ROOT),
    Row("Claims/Take", take(signals=[Signal(key=b"w/", range_end=BEHIND)]), ONLY_ROOT),
    Row("Claims/Take", take(compare=[Compare(key=b"a")]), ONLY_ROOT),
    Row("Claims/Take", take(success=[operation(PutRequest(key=b"b"))]), ONLY_ROOT),
    Row(
        "Claims/Take",
        take(source_prefix=b"w/none", failure=[operation(RangeRequest(key=b"a"))]),
        ONLY_ROOT,
    ),
    Row("Lock/Lock", LockRequest(name=b"w/lock", lease=6), READERS),
    Row("Lock/Lock", LockRequest(name=b"a"), ONLY_ROOT),
    Row("Lock/Unlock", UnlockRequest(key=b"w/1"), WRITERS),
    Row("Election/Campaign", e.CampaignRequest(name=b"w/lead", lease=6), READERS),
    Row("Election/Campaign", e.CampaignRequest(name=b"w/first", lease=5), ONLY_ROOT),
    Row("Election/Proclaim", e.ProclaimRequest(leader=_NOT_NOW), READERS, "not leader"),
    Row("Election/Leader", e.LeaderRequest(name=b"w"), READERS),
    Row("Election/Observe", e.LeaderRequest(name=b"w"), READERS),
    Row("Election/Resign", e.ResignRequest(leader=_NOT_NOW), READERS),
    Row("health/Check", HealthCheckRequest(), EVERYBODY),
    Row("health/List", HealthListRequest(), EVERYBODY),
    Row("health/Watch", HealthCheckRequest(), EVERYBODY),
)
_PERMISSION = a.Permission(key=b"a")
AUTH = (
    Row("Auth/Authenticate", a.AuthenticateRequest(name=READER, password="p"), EVERYBODY),
    Row("Auth/AuthStatus", a.AuthStatusRequest(), ONLY_ROOT),
    Row("Auth/AuthEnable", a.AuthEnableRequest(), ONLY_ROOT),
    Row("Auth/AuthDisable", a.AuthDisableRequest(), ONLY_ROOT),
    Row("Auth/UserAdd", a.AuthUserAddRequest(name="new", password="p"), ONLY_ROOT),
    Row("Auth/UserGet", a.AuthUserGetRequest(name=READER), (READER, ROOT)),
    Row("Auth/UserGet", a.AuthUserGetRequest(name=ROOT), ONLY_ROOT),
    Row("Auth/UserList", a.AuthUserListRequest(), ONLY_ROOT),
    Row("Auth/UserDelete", a.AuthUserDeleteRequest(name="?"), ONLY_ROOT, "user name not found"),
    Row(
        *("Auth/UserChangePassword", a.AuthUserChangePasswordRequest(name="?", password="p")),
        *(ONLY_ROOT, "user name not found"),
    ),
    Row(
        *("Auth/UserGrantRole", a.AuthUserGrantRoleRequest(user=READER, role="?")),
        *(ONLY_ROOT, "role name not found"),
    ),
    Row(
        *("Auth/UserRevokeRole", a.AuthUserRevokeRoleRequest(name=READER, role="?")),
        *(ONLY_ROOT, "role is not granted"),
    ),
    Row("Auth/RoleAdd", a.AuthRoleAddRequest(name="new"), ONLY_ROOT),
    Row("Auth/RoleGet", a.AuthRoleGetRequest(role=READER), (READER, ROOT)),
    Row("Auth/RoleList", a.AuthRoleListRequest(), ONLY_ROOT),
    Row("Auth/RoleDelete", a.AuthRoleDeleteRequest(role="?"), ONLY_ROOT, "role name not found"),
    Row(
        *("Auth/RoleGrantPermission", a.AuthRoleGrantPermissionRequest(name="?", perm=_PERMISSION)),
        *(ONLY_ROOT, "role name not found"),
    ),
    Row(
        *("Auth/RoleRevokePermission", a.AuthRoleRevokePermissionRequest(role=READER, key=b"?")),
        *(ONLY_ROOT, "permission is not granted"),
    ),
)
CONSOLE_OVER_GRPC = (
    Row("Console/AuditLog", AuditLogRequest(), ONLY_ROOT),
    Row("Console/Samples", SamplesRequest(), USERS),
    Row("Console/Logout", LogoutRequest(), USERS),
)
RPCS = (*KEYS, *COMPARISONS, *OTHERS, *AUTH, *CONSOLE_OVER_GRPC)
# Those of the console, which have a path and nothing else.
CONSOLE = (
    *(
        Row(f"Console/{name}", kind(key=b"w/", range_end=b"w0"), READERS)
        for name, kind in (("Children", ChildrenRequest), ("Search", SearchRequest))
    ),
    Row("Console/Children", ChildrenRequest(range_end=BEHIND, prefix=b"w/"), ONLY_ROOT),
    Row("Console/Search", SearchRequest(range_end=BEHIND), ONLY_ROOT),
    Row("Console/Search", SearchRequest(key=b"a", in_values=True), (READER, ROOT)),
    Row("Console/FindRecipes", FindRecipesRequest(key=b"w/", range_end=b"w0"), READERS),
    Row("Console/FindRecipes", FindRecipesRequest(key=b"a"), (READER, ROOT)),
    *(
        Row("Console/ShowRecipe", Recipe(kind=kind, name=b"w/name"), READERS)
        for kind in ("lock", "read-write lock", "queue", "service")
    ),
    Row("Console/Jobs", JobsRequest(queue=b"w/queue"), READERS),
    Row("Console/ChangeJob", ChangeJobRequest(queue=b"w/queue", id=b"job"), READERS),
    Row("Console/CheckYaml", CheckYamlRequest(value=b"a: 1"), USERS),
    Row("Console/Doctor", DoctorRequest(), USERS),
    Row("Console/Members", MembersRequest(), USERS),
    Row("Console/MoveLeader", m.MoveLeaderRequest(targetID=1), ONLY_ROOT, "bad leader"),
)
# By path of the JSON gateway: the rows of a method hold for its paths, too.
JSON_PATHS = {"/console/api/usage": "Usage/Usage", "/console/api/top": "Usage/Top"}
JSON_PATHS["/console/api/changes"] = "History/Changes"
JSON_PATHS |= {
    path: rpc.path.decode().rpartition(".")[2] for path, rpc in json_routes(PREFIX).items()
} | {
    f"/console/api/{path}": f"Console/{name}"
    for path, name in (
        *(("children", "Children"), ("search", "Search")),
        *(("doctor", "Doctor"), ("check-yaml", "CheckYaml")),
        *(("audit-log", "AuditLog"), ("members", "Members")),
        *(("samples", "Samples"), ("move-leader", "MoveLeader")),
        *(("recipes", "FindRecipes"), ("recipe", "ShowRecipe"), ("logout", "Logout")),
        *(("jobs", "Jobs"), ("change-job", "ChangeJob")),
    )
}


class HttpRow(NamedTuple):
    """An HTTP request with basic authentication, a token or a certificate.

    Unlisted callers get status 401, except that the v3 API returns 403 to users without permission.
    `answer` is the error that permitted callers get, if any.
    """

    method: str
    target: str
    who: tuple[str, ...]
    body: bytes = b""
    answer: int = 0


HTTP = (
    *(HttpRow("GET", path, EVERYBODY) for path in ("/health", "/version", "/metrics")),
    HttpRow("GET", "/petcd/state", EVERYBODY),
    *(HttpRow("GET", path, EVERYBODY) for path in ("/livez", "/livez/serializable_read")),
    *(HttpRow("GET", path, EVERYBODY) for path in ("/readyz", "/readyz/data_corruption")),
    HttpRow("GET", "/readyz/serializable_read", EVERYBODY),
    HttpRow("GET", "/readyz/linearizable_read", EVERYBODY),
    HttpRow("GET", "/readyz/non_learner", EVERYBODY),
    HttpRow("GET", "/console/", EVERYBODY),
    HttpRow("GET", "/v2/keys/", ONLY_ROOT),
    HttpRow("GET", "/v2/keys/a", (READER, ROOT)),
    HttpRow("GET", "/v2/keys/a?quorum=true", (READER, ROOT)),
    HttpRow("HEAD", "/v2/keys/a", (READER, ROOT)),
    HttpRow("GET", "/v2/keys/a?wait=true", (READER, ROOT)),
    HttpRow("GET", "/v2/keys/w?recursive=true", READERS),
    HttpRow("GET", "/v2/keys/w?wait=true&recursive=true", READERS),
    HttpRow("PUT", "/v2/keys/a", ONLY_ROOT, b"value=1"),
    HttpRow("PUT", "/v2/keys/w/1", WRITERS, b"value=1"),
    HttpRow("PUT", "/v2/keys/w/1?prevExist=true", WRITERS, b"value=1"),
    HttpRow("PUT", "/v2/keys/w/1?prevValue=1", READERS, b"value=1"),
    HttpRow("POST", "/v2/keys/w", WRITERS, b"value=1"),
    HttpRow("DELETE", "/v2/keys/w/1", WRITERS),
    HttpRow("DELETE", "/v2/keys/w?recursive=true", WRITERS),
    HttpRow("DELETE", "/v2/keys/a", ONLY_ROOT),
    HttpRow("GET", "/v2/members", USERS),
    HttpRow("POST", "/v2/members", ONLY_ROOT, b"{}", 415),
    HttpRow("PUT", "/v2/members/1", ONLY_ROOT, b"{}", 415),
    HttpRow("DELETE", "/v2/members/1", ONLY_ROOT, answer=404),
    HttpRow("GET", "/v2/machines", USERS),
    HttpRow("GET", "/v2/stats/self", USERS),
    HttpRow("GET", "/v2/stats/leader", USERS),
    HttpRow("GET", "/v2/stats/store", USERS),
    HttpRow("GET", "/v2/auth/enable", EVERYBODY),
    HttpRow("PUT", "/v2/auth/enable", ONLY_ROOT, answer=409),
    HttpRow("DELETE", "/v2/auth/enable", ONLY_ROOT),
    HttpRow("GET", "/v2/auth/users", ONLY_ROOT),
    HttpRow("GET", "/v2/auth/users/reader", ONLY_ROOT),
    HttpRow("PUT", "/v2/auth/users/reader", ONLY_ROOT, b'{"user":"reader"}', 400),
    HttpRow("DELETE", "/v2/auth/users/none", ONLY_ROOT, answer=404),
    HttpRow("GET", "/v2/auth/roles", ONLY_ROOT),
    HttpRow("GET", "/v2/auth/roles/reader", ONLY_ROOT),
    HttpRow("PUT", "/v2/auth/roles/other", ONLY_ROOT, b'{"role":"other"}'),
    HttpRow("DELETE", "/v2/auth/roles/none", ONLY_ROOT, answer=404),
    HttpRow("GET", "/openapi.json", EVERYBODY),
    HttpRow("GET", "/v3/keys/a", (READER, ROOT)),
    HttpRow("HEAD", "/v3/keys?key=a&plain", (READER, ROOT)),
    HttpRow("GET", "/v3/keys/a?prefix", ONLY_ROOT),
    HttpRow("GET", "/v3/keys/w/?prefix&keys_only", ONLY_ROOT),
    HttpRow("GET", "/v3/keys/a?watch", (READER, ROOT)),
    HttpRow("GET", "/v3/keys/w/?prefix&watch", ONLY_ROOT),
    HttpRow("PUT", "/v3/keys/a", ONLY_ROOT, b"1"),
    HttpRow("PUT", "/v3/keys/w/1", (WRITER, ROOT), b"1"),
    HttpRow("PUT", "/v3/keys/w/1?ttl=600", (WRITER, ROOT), b"1"),
    HttpRow("PUT", "/v3/keys/w/1?lease=5", ONLY_ROOT, b"1"),
    HttpRow("DELETE", "/v3/keys/a", ONLY_ROOT),
    HttpRow("DELETE", "/v3/keys/w/?prefix", (WRITER, ROOT)),
)
