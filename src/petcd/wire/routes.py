"""The table of all HTTP routes of a member, and the lookup of a request's row.

`api.http`, `api.v2.endpoints`, the peer port's `port_handler` and the reference page derive from
this table. No column has a default, and a route without a row is not served. `wire.rpcs` is the
table of the RPCs, which also governs their JSON routes.

Sources: etcd's etcdhttp, v2http and rafthttp packages.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum, Flag, auto
from typing import Final


class Port(Flag):
    """The listeners that serve a route."""

    CLIENT = auto()
    GRPC = auto()  # a port of --listen-client-urls, if --listen-client-http-urls is set
    METRICS = auto()
    PEER = auto()


class Access(Enum):
    """Who may call a route, among the callers that the port's TLS settings accept."""

    OPEN = "anyone"
    IF_NO_AUTH = "anyone while authentication is disabled"  # otherwise the route does not exist
    USER = "any user"  # with --v2-guest-access, anyone
    ROOT = "root"
    BY_KEY = "by key"  # the handler checks, and a write is checked again when it is applied
    BY_RPC = "by RPC"  # the handler only calls RPCs, which pass the interceptors
    ANY_PEER = "peer"  # must not name another cluster; etcd members omit the cluster ID
    OWN_PEER = "peer with cluster ID"  # must name this cluster and have a compatible version


class RateLimit(Enum):
    """Whether a request counts towards its user's rate limit."""

    LIMITED = "yes"
    EXEMPT = "no"  # frees resources, has no user, or only root may call the route
    RPC_LIMIT = "by RPC"


class Audit(Enum):
    """Whether the audit log records a request."""

    UNAUDITED = "no"
    AUDITED = "yes"
    RPC_AUDIT = "by RPC"


class Startup(Enum):
    """Whether a member serves a route before the member is ready."""

    EARLY = "yes"
    LATE = "no"  # a request waits on a client port, and gets status 503 on the metrics port


CLIENT, GRPC, METRICS, PEER = Port
OPEN, IF_NO_AUTH, USER, ROOT, BY_KEY, BY_RPC, ANY_PEER, OWN_PEER = Access
LIMITED, EXEMPT, RPC_LIMIT = RateLimit
UNAUDITED, AUDITED, RPC_AUDIT = Audit
EARLY, LATE = Startup
ANY_METHOD: Final = "*"


@dataclass(frozen=True, slots=True, eq=False)
class Route:
    """One row of the table. A path that ends with `*` matches every path with that prefix."""

    paths: Sequence[str]
    methods: Sequence[str]
    ports: Port
    access: Access
    rate_limit: RateLimit
    audit: Audit
    startup: Startup

    def __post_init__(self) -> None:
        # A row must not promise a rule that the dispatcher of its paths does not enforce.
        access, is_v2 = self.access, all(path.startswith("/v2/") for path in self.paths)
        assert (access in (ANY_PEER, OWN_PEER)) == (PEER in self.ports), self
        checks_user = is_v2 or list(self.paths) == ["/petcd/exit"]
        assert access not in (ROOT, BY_KEY) or (checks_user and self.ports is CLIENT), self
        assert access is not USER or is_v2, self
        assert access is not IF_NO_AUTH or self.ports is METRICS, self
        assert self.rate_limit is not LIMITED or access is BY_KEY, self
        assert (access is BY_RPC) == (self.rate_limit is RPC_LIMIT) == (self.audit is RPC_AUDIT)
        assert self.audit is not AUDITED or self.ports is PEER or self.startup is LATE, self


class RouteTable:
    """Finds the rows of a path among the rows of one port."""

    def __init__(self, port: Port, routes: Iterable[Route]) -> None:
        self._rows: dict[str, list[Route]] = {}
        for route in routes:
            for path in route.paths if port in route.ports else ():
                self._rows.setdefault(path, []).append(route)
        prefixes = sorted((path[:-1] for path in self._rows if path[-1] == "*"), reverse=True)
        self._longest_prefix = re.compile("|".join(map(re.escape, prefixes)) or "(?!)").match

    def rows(self, path: str) -> Sequence[Route]:
        """Return the rows of `path`, which differ in their methods. The longest match applies."""
        rows = self._rows.get(path)
        if rows is not None:
            return rows
        prefix = self._longest_prefix(path)
        return () if prefix is None else self._rows[prefix[0] + "*"]


def row_for(method: str, rows: Sequence[Route]) -> Route | None:
    """Return the row that serves the HTTP method `method`, if any."""
    for route in rows:
        if route.methods is _ANY or method in route.methods:
            return route
    return None


def allowed_methods(rows: Sequence[Route]) -> str:
    """Return the Allow header of a 405 response. The rows list their methods in etcd's order."""
    return ",".join(method for route in rows for method in route.methods)


LIVEZ: Final = ("serializable_read",)
READYZ: Final = ("data_corruption", "serializable_read", "linearizable_read", "non_learner")
CHECKS: Final = {
    "/livez": LIVEZ,
    "/readyz": READYZ,
    **{f"/livez/{name}": (name,) for name in LIVEZ},
    **{f"/readyz/{name}": (name,) for name in READYZ},
}
"""The health checks that each path runs."""

_ANY: Final = (ANY_METHOD,)
_GET: Final = ("GET",)
_POST: Final = ("POST",)
_KEYS: Final = ("/v2/keys", "/v2/keys/*")
_MEMBERS: Final = ("/v2/members", "/v2/members/*")

MONITORING: Final = (
    Route(["/health", *CHECKS], _GET, CLIENT | METRICS, OPEN, EXEMPT, UNAUDITED, EARLY),
    Route(["/metrics"], _ANY, CLIENT | METRICS, OPEN, EXEMPT, UNAUDITED, EARLY),
    Route(["/version"], _GET, CLIENT | METRICS, OPEN, EXEMPT, UNAUDITED, LATE),
    # A gRPC-only port may be the --join URL of another member.
    Route(["/petcd/state"], _GET, CLIENT | GRPC | METRICS, OPEN, EXEMPT, UNAUDITED, EARLY),
    Route(["/members"], _ANY, METRICS, IF_NO_AUTH, EXEMPT, UNAUDITED, LATE),
)
V2_KEYS: Final = (
    Route(_KEYS, ["HEAD", "GET", "PUT", "POST"], CLIENT, BY_KEY, LIMITED, AUDITED, LATE),
    Route(_KEYS, ["DELETE"], CLIENT, BY_KEY, EXEMPT, AUDITED, LATE),
)
V2: Final = (
    *V2_KEYS,
    Route(_MEMBERS, _GET, CLIENT, USER, EXEMPT, AUDITED, LATE),
    Route(_MEMBERS, ["POST", "DELETE", "PUT"], CLIENT, ROOT, EXEMPT, AUDITED, LATE),
    Route(["/v2/machines"], ["GET", "HEAD"], CLIENT, USER, EXEMPT, AUDITED, LATE),
    Route(["/v2/stats/self", "/v2/stats/leader", "/v2/stats/store"],
        _GET, CLIENT, USER, EXEMPT, AUDITED, LATE),
    Route(["/v2/auth/enable"], _GET, CLIENT, OPEN, EXEMPT, AUDITED, LATE),
    Route(["/v2/auth/enable"], ["PUT", "DELETE"], CLIENT, ROOT, EXEMPT, AUDITED, LATE),
    Route(["/v2/auth/users", "/v2/auth/users/", "/v2/auth/roles", "/v2/auth/roles/"],
        _GET, CLIENT, ROOT, EXEMPT, AUDITED, LATE),
    Route(["/v2/auth/users/*", "/v2/auth/roles/*"],
        ["GET", "PUT", "DELETE"], CLIENT, ROOT, EXEMPT, AUDITED, LATE),
)  # fmt: skip
# The v2 API decodes such a path and looks it up in `V2`, or redirects to the cleaned path.
V2_OTHER: Final = (Route(["/v2/*"], _ANY, CLIENT, OPEN, EXEMPT, AUDITED, LATE),)
# The gateway and the console reject a wrong method themselves, in their own error formats.
GATEWAY: Final = (
    Route(["/v3/*", "/v3beta/*"], _ANY, CLIENT, BY_RPC, RPC_LIMIT, RPC_AUDIT, LATE),
    Route(["/openapi.json"], _ANY, CLIENT, OPEN, EXEMPT, UNAUDITED, LATE),
)
# A starting member rejects these calls, because waiting calls would use up a browser's connections.
CONSOLE_API: Final = Route(["/console/api/*"], _ANY, CLIENT, BY_RPC, RPC_LIMIT, RPC_AUDIT, LATE)
CONSOLE: Final = (
    Route(["/console", "/console/*"], _ANY, CLIENT, OPEN, EXEMPT, UNAUDITED, EARLY),
    Route(["/console/health"], _GET, CLIENT, OPEN, EXEMPT, UNAUDITED, EARLY),
    CONSOLE_API,
)
HOME: Final = (Route(["/"], _ANY, CLIENT, OPEN, EXEMPT, UNAUDITED, EARLY),)
# For a member whose peer certificate is unusable. Only the user root, not the role, may call.
EXIT_NOTICE: Final = Route(["/petcd/exit"], _POST, CLIENT, ROOT, EXEMPT, UNAUDITED, EARLY)
# Each peer route has one path, under which `PortHandler.routes` holds the handler. The audit log
# records the routes that change the membership or transfer the store outside of Raft.
PEERS: Final = (
    Route(["/raft"], _POST, PEER, OWN_PEER, EXEMPT, UNAUDITED, EARLY),
    Route(["/raft/stream/*"], _GET, PEER, OWN_PEER, EXEMPT, UNAUDITED, EARLY),
    Route(["/raft/snapshot"], _POST, PEER, OWN_PEER, EXEMPT, UNAUDITED, EARLY),
    Route(["/raft/probing"], _ANY, PEER, ANY_PEER, EXEMPT, UNAUDITED, EARLY),
    Route(["/version"], _GET, PEER, ANY_PEER, EXEMPT, UNAUDITED, EARLY),
    Route(["/readyz"], _GET, PEER, ANY_PEER, EXEMPT, UNAUDITED, EARLY),
    Route(["/downgrade/enabled"], _GET, PEER, ANY_PEER, EXEMPT, UNAUDITED, EARLY),
    Route(["/leases"], _POST, PEER, ANY_PEER, EXEMPT, UNAUDITED, EARLY),
    Route(["/leases/internal"], _POST, PEER, ANY_PEER, EXEMPT, UNAUDITED, EARLY),
    Route(["/members"], _GET, PEER, ANY_PEER, EXEMPT, UNAUDITED, EARLY),
    Route(["/members/hashkv"], _GET, PEER, ANY_PEER, EXEMPT, UNAUDITED, EARLY),
    Route(["/members/promote/*"], _POST, PEER, ANY_PEER, EXEMPT, AUDITED, EARLY),
    Route(["/members/state"], _GET, PEER, OWN_PEER, EXEMPT, AUDITED, EARLY),
    Route(["/petcd/confirm"], _POST, PEER, ANY_PEER, EXEMPT, UNAUDITED, EARLY),
    Route(["/petcd/exit"], _POST, PEER, ANY_PEER, EXEMPT, UNAUDITED, EARLY),
    Route(["/petcd/history"], _POST, PEER, ANY_PEER, EXEMPT, UNAUDITED, EARLY),
    Route(["/petcd/links"], _POST, PEER, ANY_PEER, EXEMPT, UNAUDITED, EARLY),
    Route(["/petcd/stopping"], _POST, PEER, ANY_PEER, EXEMPT, UNAUDITED, EARLY),
    Route(["/petcd/replace"], _POST, PEER, ANY_PEER, EXEMPT, AUDITED, EARLY),
    Route(["/petcd/state"], _GET, PEER, ANY_PEER, EXEMPT, UNAUDITED, EARLY),
    Route(["/petcd/top"], _POST, PEER, ANY_PEER, EXEMPT, UNAUDITED, EARLY),
)
ROUTES: Final = (*MONITORING, *V2, *V2_OTHER, *GATEWAY, *CONSOLE, *HOME, EXIT_NOTICE, *PEERS)
