"""/v2/auth/roles: the v2 interface to the v3 roles.

A v3 role has permissions on key ranges. The `patterns` module converts these ranges to and from v2
path patterns such as `/foo/*`.
"""

from collections.abc import Callable, Generator

from petcd.api.v2.auth_exchange import (
    Exchange,
    Reply,
    patterns_of,
    role_access_json,
    role_json,
    role_lists_json,
    text_of,
)
from petcd.api.v2.errors import Failure
from petcd.api.v2.patterns import (
    READ,
    WRITE,
    AlreadyGranted,
    BadPattern,
    Change,
    Patterns,
    RoleAccess,
    access_of,
    changes,
)
from petcd.base.go_text.json_strings import quote_json
from petcd.base.steps import ITEM_BYTES, StepBudget, sort_steps
from petcd.core.auth.listings import names_steps, role_steps
from petcd.core.auth.store import GUEST, ROLES, ROOT, AuthStore
from petcd.core.member import user_requests as log_fields
from petcd.wire import auth as a
from petcd.wire.walking import text_bytes

# The patterns shown for the root role, regardless of what was granted to it.
_EVERYTHING = ["/*"]
# The cost of reading and encoding a role, apart from its permissions, in `StepBudget` items.
_ROLE_ITEMS = 32
_NO_ACCESS = RoleAccess({})


def shown_steps(users: AuthStore, name: str, budget: StepBudget) -> Generator[None, None, bytes]:
    """Return a role as JSON, or b"" if it does not exist."""
    if budget.spend(_ROLE_ITEMS):
        yield
    if name == ROOT:
        return role_json(name, _EVERYTHING, _EVERYTHING)
    role = yield from role_steps(users, name)
    if role is None:
        return b""
    if not role.keyPermission:
        return role_json(name, None, None)
    lists: list[bytes] = []
    for kind in (READ, WRITE):
        patterns: set[str] = set()
        for permission in role.keyPermission:
            patterns.update(access_of([permission]).patterns(kind))
            if budget.spend(8 + len(permission.key) // ITEM_BYTES):
                yield
        texts = bytearray()
        for pattern in (yield from sort_steps(list(patterns))):
            texts += b"," + quote_json(text_bytes(pattern))
            if budget.spend(2 + len(pattern) // ITEM_BYTES):
                yield
        lists.append(b"[%b]" % bytes(texts[1:]))
    return role_lists_json(name, *lists)


async def list_all(exchange: Exchange) -> Reply:
    """GET /v2/auth/roles"""

    def build() -> Generator[None, None, bytes]:
        names, roles, budget = (
            (yield from names_steps(exchange.users, ROLES)),
            bytearray(),
            StepBudget(),
        )
        if ROOT not in names:
            names.append(ROOT)
        for name in (yield from sort_steps(names)):
            role = yield from shown_steps(exchange.users, name, budget)
            roles += role and b"," + role
        return b'{"roles":[%b]}' % bytes(roles[1:])

    return await exchange.reply_in_steps(build)


async def get(exchange: Exchange, name: str) -> Reply:
    """GET /v2/auth/roles/NAME"""

    def build() -> Generator[None, None, bytes]:
        found = yield from shown_steps(exchange.users, name, StepBudget())
        if not found:
            raise missing(name)
        return found

    return await exchange.reply_in_steps(build)


async def delete(exchange: Exchange, name: str) -> Reply:
    """DELETE /v2/auth/roles/NAME. The role is also revoked from all users."""
    _check_not_root(name)
    if exchange.users.role(name) is None:
        raise Failure(404, f"auth: Role {name} doesn't exist.")
    request = a.AuthRoleDeleteRequest(role=name)
    await exchange.carry_out([(log_fields.ROLE_DELETE, request)])
    return Reply(200)


async def put(exchange: Exchange, name: str) -> Reply:
    """PUT /v2/auth/roles/NAME. Creates a role, or updates it if `grant` or `revoke` is given."""
    document = exchange.document()
    try:
        named = text_of(document.get("role"))
        given = patterns_of(document.get("permissions"))
        grant, revoke = patterns_of(document.get("grant")), patterns_of(document.get("revoke"))
    except ValueError:
        raise Failure(400, "Invalid JSON in request body.") from None
    if named != name:
        raise Failure(400, "Role JSON name does not match the name in the URL")
    if not (_has_patterns(grant) or _has_patterns(revoke)):
        return await _create(exchange, name, given)
    if _has_patterns(given):
        raise Failure(400, "Role JSON contains both permissions and grant/revoke")
    return await _update(exchange, name, grant, revoke)


async def _create(exchange: Exchange, name: str, given: Patterns) -> Reply:
    _check_not_root(name)
    if exchange.users.role(name) is not None:
        raise Failure(409, f"auth: Role {name} already exists.")
    made = [
        (log_fields.ROLE_ADD, a.AuthRoleAddRequest(name=name)),
        *changes(name, [], _checked(lambda: _NO_ACCESS.granted(given))),
    ]
    body = role_json(name, given[READ], given[WRITE])
    await exchange.carry_out(made)
    return Reply(201, body)


async def _update(exchange: Exchange, name: str, grant: Patterns, revoke: Patterns) -> Reply:
    _check_not_root(name)
    role = exchange.users.role(name)
    if role is None:
        raise missing(name)
    before = access_of(role.keyPermission)
    after = _checked(lambda: before.granted(grant).revoked(revoke))
    if after == before:
        raise Failure(400, "auth: Role not updated. Use grant/revoke to update the role.")
    body = role_access_json(name, after)
    made = changes(name, role.keyPermission, after)
    await exchange.carry_out(made)
    return Reply(200, body)


def guest_with_full_access() -> list[Change]:
    """Return the Raft entries that create a guest role with full access.

    etcd creates this role when v2 authentication is enabled.
    """
    everything = _NO_ACCESS.granted({READ: _EVERYTHING, WRITE: _EVERYTHING})
    made = log_fields.ROLE_ADD, a.AuthRoleAddRequest(name=GUEST)
    return [made, *changes(GUEST, [], everything)]


def missing(name: str) -> Failure:
    """Return the error for a role that does not exist."""
    return Failure(404, f"auth: Role {name} does not exist.")


def _check_not_root(name: str) -> None:
    if name == ROOT:
        raise Failure(403, f"auth: Cannot modify role {name}: is root role.")


def _checked(change: Callable[[], RoleAccess]) -> RoleAccess:
    try:
        return change()
    except AlreadyGranted as error:
        raise Failure(409, f"auth: {error}") from None
    except BadPattern as error:
        raise Failure(400, f"auth: {error}") from None


def _has_patterns(patterns: Patterns) -> bool:
    return bool(patterns[READ] or patterns[WRITE])
