"""/v2/auth: v2 access control, backed by the users and roles of the v3 API.

    /v2/auth/enable                        enables or disables authentication
    /v2/auth/users, /v2/auth/users/NAME    handled by the `auth_users` module
    /v2/auth/roles, /v2/auth/roles/NAME    handled by the `auth_roles` module

Every request waits for a linearizable read before its caller is checked.
"""

from collections.abc import Callable, Sequence
from functools import partial

from petcd.api.service_host import Host
from petcd.api.v2 import auth_roles, auth_users
from petcd.api.v2.auth_exchange import Exchange, Failure
from petcd.api.v2.responses import send_message
from petcd.core.auth import Identity
from petcd.core.auth.store import GUEST, NAME_BYTES_MAX, ROOT
from petcd.core.member import user_requests as log_fields
from petcd.transport.http import Header, HttpRequest, HttpResponder
from petcd.wire import auth as a
from petcd.wire.walking import text_bytes

PREFIX = "/v2/auth"


class AuthHandler:
    """Handles requests under /v2/auth."""

    def __init__(self, host: Host) -> None:
        self._host = host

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
            self._respond(Exchange(self._host, request, respond, more, who=who), what, names)

        def read(context: None, failure: object) -> None:
            if isinstance(failure, Exception):
                Exchange(self._host, request, respond, more).fail(failure)
            else:
                admit(admitted)

        self._host.read(read, None)

    def _respond(self, exchange: Exchange, what: str, names: Sequence[str]) -> None:
        try:
            if what == "enable":
                self._switch(exchange)
                return
            kind = auth_users if what == "users" else auth_roles
            if not names:
                kind.list_all(exchange)
                return
            (name,) = names
            if len(text_bytes(name)) > NAME_BYTES_MAX:
                raise Failure(400, f"auth: Name must not exceed {NAME_BYTES_MAX} bytes")
            {"GET": kind.get, "PUT": kind.put, "DELETE": kind.delete}[exchange.method](
                exchange, name
            )
        except Failure as failure:
            exchange.fail(failure)

    # -- enable and disable -------------------------------------------------------------------

    def _switch(self, exchange: Exchange) -> None:
        enabled = exchange.users.enabled
        if exchange.method == "GET":
            exchange.reply(200, b'{"enabled":%b}' % (b"true" if enabled else b"false"))
        elif exchange.method == "PUT":
            if enabled:
                raise Failure(409, "auth: already enabled")
            if exchange.users.user(ROOT) is None:
                raise Failure(409, "auth: No root user available, please create one")
            self._host.old_members.find(partial(self._enable, exchange), None)
        elif enabled:
            off = log_fields.AUTH_DISABLE, a.AuthDisableRequest()
            exchange.carry_out([off], lambda: exchange.reply(200))
        else:
            raise Failure(409, "auth: already disabled")

    @staticmethod
    def _enable(exchange: Exchange, context: None, old_member: object) -> None:
        """Enable authentication, unless a member's version is too old to support it.

        `old_member` is the result of the version check: an exception if a member is too old, in
        which case the request fails.

        To match v2 semantics, this method first grants the root role to the root user, and creates
        a guest role with full access if there is no guest role. Clients without credentials have
        the guest role's permissions, so they keep full access until an administrator changes that
        role.
        """
        if isinstance(old_member, Exception):
            exchange.fail(Failure(409, str(old_member)))
            return
        users, changes = exchange.users, []
        root = users.user(ROOT)
        if root is not None and ROOT not in root.roles:
            changes.append(auth_users.grant(ROOT, ROOT))
        if users.role(GUEST) is None:
            changes += auth_roles.guest_with_full_access()
        changes.append((log_fields.AUTH_ENABLE, a.AuthEnableRequest()))
        exchange.carry_out(changes, lambda: exchange.reply(200))
