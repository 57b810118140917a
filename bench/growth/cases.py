"""The rows of the matrix: each kind of request, and each background task.

A case can run alone and repeatedly. It hardly changes the dimensions, except for the last
cases of `REQUESTS`. A test fails if an RPC or a route of the client port has no case.
"""

import asyncio
import base64
import itertools
import json
from collections.abc import Awaitable, Callable
from contextlib import ExitStack
from functools import cache, partial
from typing import Any, NamedTuple

from bench.growth.client import BY_NAME, Stream, for_each, prefix, put_op, range_op
from bench.growth.dimensions import (
    APP,
    HOT_KEY,
    KEY,
    LEASE,
    LOCK,
    OLD_REVISION,
    QUIET,
    SHARED_LEASE,
    TTL_S,
    Member,
    add_user,
    connect,
    permission,
)
from petcd.wire.kv import Compare, CompareResult, CompareTarget, SortOrder, SortTarget
from petcd.wire.rpcs import ROOT
from petcd.wire.watch import WatchProgressRequest
from testkit.connection import GrpcError
from testkit.ports import free_port

Run = Callable[[Member], Awaitable[object]]
NEW_KEY = b"/app/keys/0000100-new"
NEW_USERS = (f"new{number}" for number in itertools.count())
PAGE = {**prefix(APP), "limit": 10}
OLDEST = {"sort_target": SortTarget.CREATE, "sort_order": SortOrder.ASCEND, "limit": 1}
NEWEST = {**OLDEST, "sort_order": SortOrder.DESCEND}
EXISTS: dict[str, Any] = {
    "target": CompareTarget.MOD, "result": CompareResult.GREATER, "mod_revision": 0
}  # fmt: skip


class Case(NamedTuple):
    """One row. Cases with equal `flags` share a member. A background task runs only once."""

    run: Run
    is_background: bool = False
    flags: tuple[str, ...] = ("--auth-token-ttl=2",)


def rpc(method: str, /, **fields: Any) -> Run:
    """Call an RPC, as root only if the RPC requires it."""
    return lambda m: (m.root if BY_NAME[method].access is ROOT else m.app).call(method, **fields)


def http(method: str, path: str, body: str = "", *, error: int = 0) -> Run:
    is_for_root = path.startswith(("/v2/auth", "/v2/members", "/console"))
    return lambda m: (m.root if is_for_root else m.app).http(method, path, body, error=error)


def as_json(method: str, /, **fields: Any) -> Run:
    body = json.dumps(fields, default=lambda key: base64.b64encode(key).decode())
    return http("POST", BY_NAME[method].routes[0], body)


def in_order(*steps: Run) -> Run:
    async def run(m: Member) -> None:
        for step in steps:
            await step(m)

    return run


def wait(seconds: float) -> Run:
    return lambda _: asyncio.sleep(seconds)


async def rejected(call: Awaitable[object], reason: str) -> None:
    try:
        await call
    except GrpcError as error:
        if reason not in error.message:
            raise


async def changed_since(name: str, m: Member) -> None:
    await m.app.call("KV/Range", **prefix(APP), **{name: await m.app.put(KEY)})


async def page_at_recent_revision(m: Member) -> None:
    await m.app.call("KV/Range", revision=await m.app.put(KEY) - 1, **PAGE)


async def watch_put(m: Member, **fields: Any) -> None:
    watch_id = await m.watches.watch(**fields)
    await m.app.put(HOT_KEY)
    await m.watches.finish_watch(watch_id)


async def resume_old(m: Member, **fields: Any) -> None:
    await m.watches.finish_watch(await m.watches.watch(start_revision=OLD_REVISION, **fields))


async def resume_recent(m: Member) -> None:
    revision = await m.app.put(KEY)
    await m.watches.finish_watch(await m.watches.watch(start_revision=revision, **prefix(APP)))


async def request_progress(m: Member) -> None:
    m.watches.send(progress_request=WatchProgressRequest())
    await m.watches.receive(-1)


async def reconnect(m: Member) -> None:
    with ExitStack() as cleanup:
        client = await connect(m.server, m.app.traffic, cleanup)
        await client.stay_logged_in("app")


async def log_out(m: Member) -> None:
    with ExitStack() as cleanup:
        client = await connect(m.server, m.app.traffic, cleanup)
        await client.log_in("app")
        await client.http("POST", BY_NAME["Console/Logout"].routes[0], "{}")


async def pass_lock(m: Member) -> None:
    """Release the contended lock, and make its holder the last waiter."""
    holder = (await m.app.call("KV/Range", **prefix(LOCK + b"/"), **OLDEST)).kvs[0]
    await m.app.call("Lock/Unlock", key=holder.key)
    Stream(m.app, "Lock/Lock").send(is_last=True, name=LOCK, lease=holder.lease)


async def lead(m: Member) -> None:
    leader = (await m.app.call("Election/Campaign", name=b"/election", lease=LEASE)).leader
    await m.app.call("Election/Proclaim", leader=leader, value=b"value")
    await m.app.call("Election/Resign", leader=leader)


@cache
def unused_url() -> str:
    return f"http://127.0.0.1:{free_port()}"


async def change_members(m: Member) -> None:
    added = await m.root.call("Cluster/MemberAdd", peerURLs=[unused_url()], isLearner=True)
    await m.root.call("Cluster/MemberUpdate", ID=added.member.ID, peerURLs=[unused_url()])
    await rejected(m.root.call("Cluster/MemberPromote", ID=added.member.ID), "in sync with leader")
    await m.root.call("Cluster/MemberRemove", ID=added.member.ID)


async def move_leader_to_itself(m: Member) -> None:
    leader = (await m.root.call("Maintenance/Status")).leader
    await m.root.call("Maintenance/MoveLeader", targetID=leader)
    await as_json("Console/MoveLeader", targetID=str(leader))(m)


async def validate_downgrade(m: Member) -> None:
    await rejected(m.root.call("Maintenance/Downgrade", version="3.0"), "invalid downgrade target")


async def compact_oldest(m: Member) -> None:
    m.compacted += 1
    await m.root.call("KV/Compact", revision=m.compacted, physical=True)


async def compact_latest(m: Member) -> None:
    await m.root.call("KV/Compact", revision=await m.app.put(KEY), physical=True)


async def toggle_authentication(m: Member) -> None:
    await m.root.call("Auth/AuthDisable")
    await m.root.call("Auth/AuthEnable")
    await m.root.stay_logged_in("root")


async def expire_leases(m: Member) -> None:
    async def expire(number: int) -> None:
        key = b"/app/expiring/%d" % number
        revision = await m.app.put(key, (await m.app.call("Lease/LeaseGrant", TTL=1)).ID)
        await m.watches.finish_watch(await m.watches.watch(key=key, start_revision=revision + 1))

    await for_each(range(10), expire)


async def notify_progress(m: Member) -> None:
    watch_id = await m.watches.watch(key=QUIET, progress_notify=True)
    for _ in range(5):
        await m.watches.receive(watch_id)


get = partial(rpc, "KV/Range")
put = rpc("KV/Put", key=HOT_KEY, value=b"value", prev_kv=True)
log_in = rpc("Auth/Authenticate", name="app", password="app")
WITHOUT_ARGUMENTS = (
    *("Lease/LeaseLeases", "Cluster/MemberList", "Maintenance/Alarm", "Maintenance/Status"),
    *("Maintenance/Hash", "Maintenance/HashKV", "Maintenance/Defragment", "Auth/UserList"),
    *("Auth/RoleList", "Health/Check", "Health/List", "Usage/Usage", "Usage/Top", "Claims/Now"),
)
CONSOLE_PAGES = ("Members", "Samples", "Doctor", "Top")
PATHS = (
    *("/health", "/livez", "/readyz", "/metrics", "/version", "/petcd/state", "/openapi.json"),
    *("/console/", "/console/health", "/v3/keys//app/z", "/v3/keys//app/?prefix&limit=10"),
    *("/v2/keys/app/z", "/v2/members", "/v2/machines", "/v2/stats/self", "/v2/stats/leader"),
    *("/v2/stats/store", "/v2/auth/enable", "/v2/auth/users", "/v2/auth/roles"),
    "/v2/auth/users/app",
)
REQUESTS: dict[str, Run] = {
    "Range key": get(key=HOT_KEY),
    "Range key, serializable": get(key=HOT_KEY, serializable=True),
    "Range key, old revision": get(key=HOT_KEY, revision=OLD_REVISION + 2),
    "Range small prefix": get(**prefix(QUIET)),
    "Range all": get(**prefix(APP), keys_only=True),
    "Range count": get(**prefix(APP), count_only=True),
    "Range page": get(**PAGE),
    "Range page, descending": get(**PAGE, sort_order=SortOrder.DESCEND),
    "Range page, recent revision": page_at_recent_revision,
    "Range page, old revision": get(**PAGE, revision=OLD_REVISION),
    **{
        f"Range sorted by {name.lower()}": get(
            **PAGE, sort_target=getattr(SortTarget, name), sort_order=SortOrder.ASCEND
        )
        for name in ("CREATE", "MOD", "VERSION", "VALUE")
    },
    "Range min_mod_revision": partial(changed_since, "min_mod_revision"),
    "Range min_create_revision": partial(changed_since, "min_create_revision"),
    "Range max_mod_revision": get(**PAGE, max_mod_revision=OLD_REVISION),
    "Range max_create_revision": get(**PAGE, max_create_revision=OLD_REVISION),
    "Range last waiter": get(**prefix(LOCK + b"/"), **NEWEST, max_create_revision=1 << 40),
    "RangeStream page": rpc("KV/RangeStream", **PAGE),
    "Put": put,
    "Put, shared lease": rpc("KV/Put", key=b"/leased", lease=SHARED_LEASE),
    "Put, Range, DeleteRange": in_order(
        rpc("KV/Put", key=NEW_KEY), get(**prefix(NEW_KEY)), rpc("KV/DeleteRange", key=NEW_KEY)
    ),
    "DeleteRange empty prefix": rpc("KV/DeleteRange", **prefix(b"/app/deleted/"), prev_kv=True),
    "Txn swap": rpc("KV/Txn", compare=[Compare(key=KEY, **EXISTS)], success=[put_op(KEY)]),
    "Txn compare prefix": rpc("KV/Txn", compare=[Compare(**prefix(APP), **EXISTS)]),
    "Txn page": rpc("KV/Txn", success=[range_op(**PAGE)]),
    "Txn put and page": rpc("KV/Txn", success=[put_op(KEY), range_op(**PAGE)]),
    "Take": in_order(
        rpc("Claims/Take", source_prefix=APP, claim_prefix=b"/claims/", lease=SHARED_LEASE),
        rpc("KV/DeleteRange", **prefix(b"/claims/")),
    ),
    "Watch key": partial(watch_put, key=HOT_KEY, prev_kv=True),
    "Watch prefix": partial(watch_put, **prefix(APP)),
    "Watch resume, quiet key": partial(resume_old, key=QUIET + b"key"),
    "Watch resume, quiet prefix": partial(resume_old, **prefix(QUIET)),
    "Watch resume, wide prefix": resume_recent,
    "Watch progress request": request_progress,
    "Watch on a new connection": reconnect,
    "LeaseGrant, LeaseRevoke": in_order(
        rpc("Lease/LeaseGrant", ID=3, TTL=TTL_S),
        rpc("KV/Put", key=NEW_KEY, lease=3),
        rpc("Lease/LeaseRevoke", ID=3),
    ),
    "LeaseKeepAlive": rpc("Lease/LeaseKeepAlive", ID=SHARED_LEASE),
    "LeaseTimeToLive": rpc("Lease/LeaseTimeToLive", ID=SHARED_LEASE),
    "LeaseTimeToLive, keys": rpc("Lease/LeaseTimeToLive", ID=SHARED_LEASE, keys=True),
    "Lock, Unlock": pass_lock,
    "Campaign, Proclaim, Resign": lead,
    "Leader": rpc("Election/Leader", name=LOCK),
    "Observe": lambda m: m.app.first_response("Election/Observe", name=LOCK),
    "Health Watch": lambda m: m.app.first_response("Health/Watch"),
    **{BY_NAME[method].name: rpc(method) for method in WITHOUT_ARGUMENTS},
    "Usage small prefix": rpc("Usage/Usage", prefix=QUIET),
    "Changes small prefix": rpc("History/Changes", **prefix(QUIET), limit=1),
    "Snapshot": lambda m: m.root.call("Maintenance/Snapshot"),
    "MoveLeader": move_leader_to_itself,
    "Downgrade": validate_downgrade,
    "AuthStatus": lambda m: m.root.call("Auth/AuthStatus"),
    "Authenticate": log_in,
    "UserGet": rpc("Auth/UserGet", name="app"),
    "RoleGet": rpc("Auth/RoleGet", role="app"),
    "UserAdd, RoleAdd, UserGrantRole": lambda m: add_user(m.root, next(NEW_USERS)),
    "UserDelete": in_order(
        rpc("Auth/UserAdd", name="new", password="new"), rpc("Auth/UserDelete", name="new")
    ),
    "UserChangePassword": rpc("Auth/UserChangePassword", name="other", password="other"),
    "UserRevokeRole": in_order(
        rpc("Auth/UserRevokeRole", name="other", role="other"),
        rpc("Auth/UserGrantRole", user="other", role="other"),
    ),
    "RoleDelete": in_order(rpc("Auth/RoleAdd", name="new"), rpc("Auth/RoleDelete", role="new")),
    "RoleGrantPermission": rpc("Auth/RoleGrantPermission", name="app", perm=permission(b"/")),
    "RoleRevokePermission": in_order(
        rpc("Auth/RoleGrantPermission", name="app", perm=permission(b"new")),
        rpc("Auth/RoleRevokePermission", role="app", **prefix(b"new")),
    ),
    **{f"Console {name}": as_json(f"Console/{name}") for name in CONSOLE_PAGES},
    "Console AuditLog": as_json("Console/AuditLog", limit=10),
    "Console CheckYaml": as_json("Console/CheckYaml", value=b"a: 1"),
    "Console Children": as_json("Console/Children", **PAGE, prefix=APP, separator=b"/"),
    "Console Search": as_json("Console/Search", **PAGE, text=b"quiet"),
    "Console Logout": log_out,
    "Console FindRecipes": as_json("Console/FindRecipes", **prefix(QUIET)),
    "Console ShowRecipe": as_json("Console/ShowRecipe", kind="queue", name=b"/queue"),
    "Console Jobs": as_json("Console/Jobs", queue=b"/queue"),
    "Console ChangeJob": as_json("Console/ChangeJob", queue=b"/queue", id=b"job"),
    "JSON page": as_json("KV/Range", **PAGE),
    **{f"GET {path}": http("GET", path) for path in PATHS},
    "v2 set, delete": in_order(
        http("PUT", "/v2/keys/app/keys/new?value=1&ttl=600"),
        http("DELETE", "/v2/keys/app/keys/new"),
    ),
    "v2 append, delete directory": in_order(
        http("POST", "/v2/keys/app/queue?value=1"),
        http("DELETE", "/v2/keys/app/queue?recursive=true"),
    ),
    "v2 list": in_order(put, http("GET", "/v2/keys/app")),
    "v2 list, recursive": in_order(put, http("GET", "/v2/keys/app?recursive=true")),
    "v2 watch resume": http(
        "GET", f"/v2/keys/app/quiet?wait=true&recursive=true&waitIndex={OLD_REVISION}"
    ),
    "Rejected HTTP requests": in_order(
        http("GET", "/", error=404),
        http("POST", "/petcd/exit", error=401),
        http("GET", "/v2/unknown", error=404),
        http("DELETE", "/v2/members/1", error=404),
        http("PUT", "/v2/auth/enable", error=409),
    ),
    "MemberAdd, Update, Promote, Remove": change_members,
    "Compact oldest revision": compact_oldest,  # Automatic compaction proposes this request.
    "Compact latest revision": compact_latest,
    "AuthDisable, AuthEnable": toggle_authentication,
}

# These flags make rare tasks frequent, which would disturb the other cases.
PROGRESS = ("--watch-progress-notify-interval=100ms",)
SCANS = (
    *("--corrupt-check-time=1s", "--compact-hash-check-enabled", "--compact-hash-check-time=1s"),
    *("--scrub-interval=1s", "--backup-snapshot-interval=1s"),
)
background = partial(Case, is_background=True)
CASES = {
    "idle timers": background(wait(1)),
    "commit, backup": background(in_order(*[put, wait(0.1)] * 9)),
    "lease expiry": background(expire_leases),
    "v2 expiry": background(in_order(http("PUT", "/v2/keys/app/ttl?value=1&ttl=1"), wait(1.6))),
    "token expiry": background(in_order(log_in, wait(2), log_in)),
    "progress notifications": background(notify_progress, flags=PROGRESS),
    "hash checks, scrub, backup snapshot": background(in_order(put, wait(2)), flags=SCANS),
    **{name: Case(run) for name, run in REQUESTS.items()},
}
