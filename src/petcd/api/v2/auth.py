"""/v2/auth: v2 access control, backed by the users and roles of the v3 API.

    /v2/auth/enable                        enables or disables authentication
    /v2/auth/users, /v2/auth/users/NAME    handled by the `auth_users` module
    /v2/auth/roles, /v2/auth/roles/NAME    handled by the `auth_roles` module

Every request waits for a linearizable read before its caller is checked.
"""

from collections.abc import Callable, Sequence

from petcd.api.service_host import Host
from petcd.api.v2 import auth_roles, auth_users
from petcd.api.v2.auth_exchange import Exchange, Reply
from petcd.api.v2.errors import Failure
from petcd.api.v2.responses import send_message
from petcd.core.auth import Identity
from petcd.core.auth.store import GUEST, NAME_BYTES_MAX, ROOT
from petcd.core.member import user_requests as log_fields
from petcd.transport.http import Header, HttpRequest, HttpResponder
from petcd.wire import auth as a
from petcd.wire.walking import text_bytes

PREFIX = "/v2/auth"
_USERS = {"GET": auth_users.get, "PUT": auth_users.put, "DELETE": auth_users.delete}
_ROLES = {"GET": auth_roles.get, "PUT": auth_roles.put, "DELETE": auth_roles.delete}


class AuthHandler:
    """Handles requests under /v2/auth. `allows_guests` is the value of --v2-guest-access."""

    def __init__(self, host: Host, allows_guests: bool) -> None:
        self._host = host
        self._allows_guests = allows_guests

    def handle(
        self,
        rest: str,
        request: HttpRequest,
        respond: HttpResponder,
        more: Sequence[Header],
        admit: Callable[[Callable[[Identity], None]], None],
    ) -> None:
        """Handle a request. `rest` is the part of the path after /v2/auth.

        `admit` calls its argument if the caller may use the route, and responds otherwise.
        """
        what, *names = rest.strip("/").split("/")
        if len(names) > 1:
            send_message(respond, 400, "Invalid path", more)
            return

        def admitted(who: Identity) -> None:
            exchange = Exchange(self._host, request, respond, more, who=who)
            self._host.tasks.handle(self._serve(exchange, what, names), Exchange.send, exchange)

        def read(context: None, failure: Exception | None) -> None:
            if failure is None:
                admit(admitted)
            else:
                Exchange(self._host, request, respond, more).send(failure)

        self._host.read(read, None)

    async def _serve(self, exchange: Exchange, what: str, names: Sequence[str]) -> Reply:
        if what == "enable":
            return await self._switch(exchange)
        if not names:
            list_all = auth_users.list_all if what == "users" else auth_roles.list_all
            return await list_all(exchange)
        (name,) = names
        if len(text_bytes(name)) > NAME_BYTES_MAX:
            raise Failure(400, f"auth: Name must not exceed {NAME_BYTES_MAX} bytes")
        handlers = _USERS if what == "users" else _ROLES
        return await handlers[exchange.method](exchange, name)

    # -- enable and disable -------------------------------------------------------------------

    async def _switch(self, exchange: Exchange) -> Reply:
        enabled = exchange.users.enabled
        if exchange.method == "GET":
            return Reply(200, b'{"enabled":%b}' % (b"true" if enabled else b"false"))
        if exchange.method == "PUT":
            if enabled:
                raise Failure(409, "auth: already enabled")
            if exchange.users.user(ROOT) is None:
                raise Failure(409, "auth: No root user available, please create one")
            await self._enable(exchange)
        elif enabled:
            await exchange.carry_out([(log_fields.AUTH_DISABLE, a.AuthDisableRequest())])
        else:
            raise Failure(409, "auth: already disabled")
        return Reply(200)

    async def _enable(self, exchange: Exchange) -> None:
        """Enable authentication, unless a member's version is too old to support it.

        As in etcd's v2 API, this method first grants the root role to the root user. With
        --v2-guest-access, it also creates a missing guest role with full access, so that clients
        without credentials keep their access until an administrator changes that role.
        """
        try:
            await self._host.tasks.spawn(self._host.old_members.require_none())
        except Exception as error:
            raise Failure(409, str(error)) from None
        users, changes = exchange.users, []
        root = users.user(ROOT)
        if root is not None and ROOT not in root.roles:
            changes.append(auth_users.grant(ROOT, ROOT))
        if self._allows_guests and users.role(GUEST) is None:
            changes += auth_roles.guest_with_full_access()
        changes.append((log_fields.AUTH_ENABLE, a.AuthEnableRequest()))
        await exchange.carry_out(changes)
