"""/v2/auth/users: the v2 interface to the v3 users."""

import base64
from collections.abc import Generator, Iterable, Sequence
from typing import NamedTuple

from petcd.api.v2 import auth_roles
from petcd.api.v2.auth_exchange import Exchange, Reply, text_of, texts_json, texts_of
from petcd.api.v2.errors import Failure
from petcd.api.v2.patterns import Change
from petcd.base.go_text.json_strings import quote_json
from petcd.base.steps import StepBudget
from petcd.core.auth.errors import PasswordTooLong
from petcd.core.auth.listings import names_steps, user_steps
from petcd.core.auth.store import ROOT, USERS, AuthStore, has_password
from petcd.core.member import user_requests as log_fields
from petcd.wire import auth as a
from petcd.wire.walking import text_bytes

# The cost of reading and encoding a user, apart from the user's roles, in `StepBudget` items.
_USER_ITEMS = 32


class Wanted(NamedTuple):
    """The body of a PUT request for a user. `roles` is None if the body omits it."""

    name: str
    password: str
    roles: list[str] | None
    grant: list[str]
    revoke: list[str]


async def list_all(exchange: Exchange) -> Reply:
    """GET /v2/auth/users"""

    def build() -> Generator[None, None, bytes]:
        shown, budget = bytearray(), StepBudget()
        for name in (yield from names_steps(exchange.users, USERS)):
            user = yield from _shown_steps(exchange.users, name, budget)
            shown += user and b"," + user
        return b'{"users":%b}' % (b"[%b]" % bytes(shown[1:]) if shown else b"null")

    return await exchange.reply_in_steps(build)


async def get(exchange: Exchange, name: str) -> Reply:
    """GET /v2/auth/users/NAME"""

    def build() -> Generator[None, None, bytes]:
        found = yield from _shown_steps(exchange.users, name, StepBudget())
        if not found:
            raise _missing(name)
        return found

    return await exchange.reply_in_steps(build)


def _shown_steps(users: AuthStore, name: str, budget: StepBudget) -> Generator[None, None, bytes]:
    """Return a user as JSON with the full definition of each role, or b"" for an unknown user."""
    if budget.spend(_USER_ITEMS):
        yield
    user = yield from user_steps(users, name)
    if user is None:
        return b""
    roles = bytearray()
    for role_name in user.roles:
        role = yield from auth_roles.shown_steps(users, role_name, budget)
        roles += role and b"," + role
    shown = b',"roles":[%b]' % bytes(roles[1:]) if roles else b""
    return b'{"user":%b%b}' % (quote_json(text_bytes(name)), shown)


async def delete(exchange: Exchange, name: str) -> Reply:
    """DELETE /v2/auth/users/NAME"""
    if name == ROOT and exchange.users.enabled:
        raise Failure(403, "auth: Cannot delete root user while auth is enabled.")
    if exchange.users.user(name) is None:
        raise Failure(404, f"auth: User {name} does not exist")
    request = a.AuthUserDeleteRequest(name=name)
    await exchange.carry_out([(log_fields.USER_DELETE, request)])
    return Reply(200)


async def put(exchange: Exchange, name: str) -> Reply:
    """PUT /v2/auth/users/NAME. Creates a user, or changes a user's password or roles."""
    wanted = _read(exchange)
    if wanted.name != name:
        raise Failure(400, "User JSON name does not match the name in the URL")
    changes = wanted.grant or wanted.revoke
    if changes and wanted.roles:
        raise Failure(400, "User JSON contains both roles and grant/revoke")
    if wanted.roles or not (changes or exchange.users.user(name)):
        return await _create(exchange, wanted)
    return await _update(exchange, wanted)


def _read(exchange: Exchange) -> Wanted:
    document = exchange.document()
    try:
        return Wanted(
            text_of(document.get("user")),
            text_of(document.get("password")),
            texts_of(document.get("roles")),
            texts_of(document.get("grant")) or [],
            texts_of(document.get("revoke")) or [],
        )
    except ValueError:
        raise Failure(400, "Invalid JSON in request body.") from None


async def _create(exchange: Exchange, wanted: Wanted) -> Reply:
    name, roles = wanted.name, wanted.roles
    if not wanted.password:
        raise Failure(400, f"auth: Cannot create user {name} with an empty password")
    if exchange.users.user(name) is not None:
        raise Failure(409, f"auth: User {name} already exists.")
    if name == ROOT and ROOT not in (roles or ()):
        roles = [*(roles or ()), ROOT]
    _check_roles(exchange.users, roles or ())
    user = a.AuthUserAddRequest(name=name, hashedPassword=await _hash(exchange, wanted.password))
    await exchange.carry_out([(log_fields.USER_ADD, user), *_grants(name, roles or ())])
    return Reply(200 if wanted.roles else 201, _user_json(name, roles))


async def _update(exchange: Exchange, wanted: Wanted) -> Reply:
    name, password = wanted.name, wanted.password
    user = _user(exchange, name)
    roles = _roles_after(set(user.roles), wanted)
    if roles == sorted(user.roles) and not password:
        text = "User not updated. Use grant/revoke/password to update the user."
        raise Failure(400, f"auth: {text}")
    if password and not has_password(user):
        text = f"User {name} was created without a password. To set one, recreate the user."
        raise Failure(409, f"auth: {text}")
    _check_roles(exchange.users, wanted.grant)
    if name == ROOT and ROOT not in roles and exchange.users.enabled:
        raise Failure(403, "auth: Cannot revoke role root of root user while auth is enabled.")
    made = [
        *_grants(name, sorted(set(roles) - set(user.roles))),
        *_revocations(name, sorted(set(user.roles) - set(roles))),
    ]
    if password:
        hashed = await _hash(exchange, password)
        request = a.AuthUserChangePasswordRequest(name=name, hashedPassword=hashed)
        made.insert(0, (log_fields.USER_CHANGE_PASSWORD, request))
    await exchange.carry_out(made)
    return Reply(200, _user_json(name, roles))


def _roles_after(roles: set[str], wanted: Wanted) -> list[str]:
    """Return the user's roles after applying the grants and revocations, sorted."""
    for role in wanted.grant:
        if role in roles:
            raise Failure(409, f"auth: Granting duplicate role {role} for user {wanted.name}")
        roles.add(role)
    for role in wanted.revoke:
        if role not in roles:
            raise Failure(409, f"auth: Revoking ungranted role {role} for user {wanted.name}")
        roles.remove(role)
    return sorted(roles)


def _user(exchange: Exchange, name: str) -> a.User:
    user = exchange.users.user(name)
    if user is None:
        raise _missing(name)
    return user


def _missing(name: str) -> Failure:
    return Failure(404, f"auth: User {name} does not exist.")


def _check_roles(users: AuthStore, roles: Iterable[str]) -> None:
    for role in roles:
        if role != ROOT and users.role(role) is None:
            raise auth_roles.missing(role)


def grant(user: str, role: str) -> Change:
    """Return the Raft entry that grants a role to a user."""
    return log_fields.USER_GRANT_ROLE, a.AuthUserGrantRoleRequest(user=user, role=role)


def _grants(user: str, roles: Iterable[str]) -> list[Change]:
    return [grant(user, role) for role in roles]


def _revocations(user: str, roles: Iterable[str]) -> list[Change]:
    requests = [a.AuthUserRevokeRoleRequest(name=user, role=role) for role in roles]
    return [(log_fields.USER_REVOKE_ROLE, request) for request in requests]


def _user_json(name: str, roles: Sequence[str] | None) -> bytes:
    return b'{"user":%b,"roles":%b}' % (quote_json(text_bytes(name)), texts_json(roles))


async def _hash(exchange: Exchange, password: str) -> str:
    """Return the hash of a password. Only the hash enters the Raft log."""
    try:
        return base64.b64encode(await exchange.host.hash_password(password)).decode()
    except PasswordTooLong as error:
        raise Failure(400, str(error)) from None
