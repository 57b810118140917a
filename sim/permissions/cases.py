"""Every kind of request that needs a permission. No need is taken from the server's code."""

from collections.abc import Iterator
from typing import Any, NamedTuple

from petcd.base.steps import STEP_ITEMS
from petcd.wire import auth, console, election, kv, lease, lock, take, watch
from petcd.wire.history import ChangesRequest
from sim.check import history as h
from sim.check.user_model import NEEDS_ROOT, ROOT, Need, needs_of
from sim.check.user_records import READ, WRITE
from sim.v2_requests import Sent

# The user may always read and write this key, so a request can begin with a permitted operation.
OWN = b"!own"
LEASE = 7
# Unknown fields that make a member decode a request in steps.
PADDING = b"\xf8\x7e\x00" * STEP_ITEMS
ROOT_ONLY = {
    "KV": "Compact",
    "Cluster": "MemberAdd MemberRemove MemberUpdate MemberPromote",
    "Maintenance": "Defragment Hash HashKV Snapshot MoveLeader Downgrade",
    "Auth": "AuthEnable AuthDisable AuthStatus UserAdd UserList UserDelete UserChangePassword"
    " UserGrantRole UserRevokeRole RoleAdd RoleList RoleDelete RoleGrantPermission"
    " RoleRevokePermission",
}


class Rpc(NamedTuple):
    """A gRPC call, such as `KV/Range`. `message` is a history record, a message, or None."""

    method: str
    message: Any = None
    padding: bytes = b""


class Case(NamedTuple):
    """A history record, an `Rpc` or a v2 request. Root sends the requests in `setup` first."""

    kind: str
    request: Any
    needs: tuple[Need, ...]
    setup: tuple[Any, ...] = ()


def key_cases(key: bytes) -> Iterator[Case]:
    """Yield the simplest read and write of a key."""
    yield Case("get", h.Range(key), (Need(READ, key),))
    yield Case("put", h.Put(key, b"v"), (Need(WRITE, key),))
    if key.endswith(b"k"):
        request = Sent("GET", f"/v2/keys{key.decode()}")
        yield Case("v2 get", request, (Need(READ, key),), (h.Put(key, b"v"),))


def range_cases(key: bytes, end: bytes) -> Iterator[Case]:
    """Yield the requests for one range, or for one key if `end` is empty."""
    operations: dict[str, Any] = {
        "range": h.Range(key, end),
        "serializable range": h.Range(key, end, serializable=True),
        "count": h.Range(key, end, count_only=True),
        "first key of a revision": h.Range(key, end, revision=1, limit=1, keys_only=True),
        "delete": h.Delete(key, end),
        "delete with prev_kv": h.Delete(key, end, prev_kv=True),
        "comparison": h.Txn((_compare(OWN, b""), _compare(key, end))),
    }
    if not end:
        operations["put"] = h.Put(key, b"v")
        operations["put with prev_kv"] = h.Put(key, b"v", prev_kv=True)
        operations["put with ignore_value"] = h.Put(key, b"", ignore_value=True)
    for kind, operation in operations.items():
        yield from _placed(kind, operation)
    keys: dict[str, Any] = {"key": key, "range_end": end}
    for read in (
        Rpc("Watch/Watch", watch.WatchRequest(create_request=watch.WatchCreateRequest(**keys))),
        Rpc("KV/RangeStream", kv.RangeRequest(**keys)),
        Rpc("History/Changes", ChangesRequest(**keys)),
        Rpc("Console/Children", console.ChildrenRequest(**keys)),
        Rpc("Console/Search", console.SearchRequest(text=b"k", **keys)),
    ):
        yield Case(read.method, read, (Need(READ, key, end),))


def _compare(key: bytes, end: bytes) -> h.Compare:
    return h.Compare(key, "version", "greater", -1, end)


def _placed(kind: str, operation: Any, leased: tuple[bytes, ...] = ()) -> Iterator[Case]:
    """Yield an operation alone, and at each kind of place in a transaction."""
    needs, setup = tuple(needs_of(operation, lambda lease_id: leased)), _attach(leased)
    read, write = h.Range(OWN), h.Put(OWN, b"v")
    places = {"alone": operation, "after a put": h.Txn((), (write, operation))}
    if kind not in ("count", "first key of a revision", "put with ignore_value"):
        places["before a read"] = h.Txn((), (operation, read))
        places["in the other branch"] = h.Txn((), (), (operation,))
        places["nested"] = h.Txn((), (h.Txn((), (), (h.Txn((), (operation,)),)),))
    if kind in ("range", "delete"):
        places["in steps"] = Rpc("KV/Txn", h.Txn((), (operation,)), PADDING)
    for place, request in places.items():
        yield Case(f"{kind} {place}", request, needs, setup)


def _attach(keys: tuple[bytes, ...]) -> tuple[Any, ...]:
    puts = h.Txn((), tuple(h.Put(key, b"v", LEASE) for key in keys))
    return (h.Revoke(LEASE), h.Grant(LEASE, 1000), puts) if keys else ()


def lease_cases(keys: tuple[bytes, ...]) -> Iterator[Case]:
    """Yield the requests for a lease that has these keys."""
    yield from _placed("put with a lease", h.Put(OWN + b"2", b"v", LEASE), keys)
    for kind, request, access in (
        ("revocation", h.Revoke(LEASE), WRITE),
        ("renewal", h.KeepAlive(LEASE), WRITE),
        ("keys of a lease", h.TimeToLive(LEASE, keys=True), READ),
        ("list of leases", Rpc("Lease/LeaseLeases", lease.LeaseLeasesRequest()), READ),
    ):
        yield Case(kind, request, tuple(Need(access, key) for key in keys), _attach(keys))


def queue_cases(name: bytes) -> Iterator[Case]:
    """Yield the requests for a lock, an election or a free key."""
    key, setup = name + b"/%x" % LEASE, (h.Delete(name, name + b"0"), *_attach((OWN,)))
    waiters, own = Need(READ, name + b"/", name + b"0"), (Need(READ, key), Need(WRITE, key))
    leader = election.LeaderKey(name=name, key=key, rev=1, lease=LEASE)
    for method, message, needs in (
        ("Lock/Lock", lock.LockRequest(name=name, lease=LEASE), (waiters, *own)),
        ("Lock/Unlock", lock.UnlockRequest(key=key), own[1:]),
        ("Election/Campaign", election.CampaignRequest(name=name, lease=LEASE), (waiters, *own)),
        ("Election/Proclaim", election.ProclaimRequest(leader=leader), own),
        ("Election/Resign", election.ResignRequest(leader=leader), own),
    ):
        yield Case(method, Rpc(method, message), needs, setup)
    claims = Need(READ, OWN + b"/", OWN + b"0"), Need(WRITE, OWN + b"/%x" % LEASE)
    taking = take.TakeRequest(source_prefix=name + b"/", claim_prefix=OWN + b"/", lease=LEASE)
    to_take = (waiters, *own, *claims)
    yield Case("Claims/Take", Rpc("Claims/Take", taking), to_take, (*setup, h.Put(key, b"v")))
    for method in ("Election/Leader", "Election/Observe"):
        request = Rpc(method, election.LeaderRequest(name=name))
        yield Case(method, request, (waiters,), (h.Put(key, b"v"),))


def v2_cases(directory: bytes) -> Iterator[Case]:
    """Yield the v2 requests for a directory, and for a file in it."""
    file = directory + b"/k"
    setup = (h.Delete(directory, directory + b"0"), h.Put(file, b"v"))
    below = directory + b"/", directory + b"0"
    read, write = Need(READ, file), Need(WRITE, file)
    for method, path, query, *needs in (
        ("GET", file, "", read),
        ("GET", file, "quorum=true", read),
        ("GET", file, "wait=true&stream=true", read),
        ("PUT", file, "value=w", write),
        ("PUT", file, "value=w&prevExist=true", write),
        ("PUT", file, "value=w&prevValue=v", write, read),
        ("PUT", file, "value=w&prevIndex=1", write, read),
        ("PUT", file, "refresh=true&ttl=1000&prevExist=true", write, read),
        ("DELETE", file, "", write),
        ("DELETE", file, "prevValue=v", write, read),
        ("GET", directory, "sorted=true", Need(READ, *below)),
        ("GET", directory, "recursive=true&quorum=true", Need(READ, *below)),
        ("GET", directory, "wait=true&stream=true&recursive=true", Need(READ, *below)),
        ("PUT", directory, "dir=true&ttl=1000&prevExist=true", Need(WRITE, *below)),
        ("DELETE", directory, "recursive=true", Need(WRITE, *below)),
        ("POST", directory, "value=w", Need(WRITE, directory + b"/%020d" % 1)),
    ):
        request = Sent(method, f"/v2/keys{path.decode()}?{query}")
        yield Case(f"v2 {method} {query}", request, tuple(needs), setup)


def keyless_cases() -> Iterator[Case]:
    """Yield the requests that need the root role, or only a user."""
    for service, names in ROOT_ONLY.items():
        for name in names.split():
            yield Case(name, Rpc(f"{service}/{name}"), (NEEDS_ROOT,))
    yield Case("disarm", h.Disarm(1), (NEEDS_ROOT,))
    yield Case("user", Rpc("Auth/UserGet", auth.AuthUserGetRequest(name=ROOT)), (NEEDS_ROOT,))
    yield Case("role", Rpc("Auth/RoleGet", auth.AuthRoleGetRequest(role=ROOT)), (NEEDS_ROOT,))
    for request in (
        h.Alarms(), h.Grant(LEASE, 1000), Rpc("Cluster/MemberList"), Rpc("Maintenance/Status")
    ):  # fmt: skip
        yield Case(str(request), request, ())
