"""etcdserverpb.Auth/Authenticate: exchanges a password for a token.

    linearizable read -> password check (`Logins.check`) -> Raft entry -> token

The Raft entry contains the user name and the random part of the token, never the password. A user
may be deleted or get a new password while the password is being checked. As in etcd, the server
therefore checks the password again if the auth revision changed after the password check but before
the Raft entry was applied.

Clients configured with a name and password always log in first. If authentication is disabled, they
receive the error "authentication is not enabled" and continue without a token.
"""

from typing import Final

from petcd.api.errors import status_of
from petcd.api.service_host import Host
from petcd.api.v3.account_names import crashes_etcd
from petcd.api.v3.proposing import propose_body
from petcd.core.auth.errors import AuthError, InvalidManagement, NotEnabled
from petcd.core.auth.store import Login
from petcd.core.member.apply import Outcome
from petcd.core.member.user_requests import AUTHENTICATE
from petcd.transport.http2.call import Call
from petcd.transport.router import Router
from petcd.wire import rpcs
from petcd.wire.auth import AuthenticateRequest, AuthenticateResponse
from petcd.wire.codec import DecodeError
from petcd.wire.fast.hot import header_bytes, uvarint
from petcd.wire.internal import InternalAuthenticateRequest

_HEADER_TAG: Final = b"\x0a"  # tag of the header field of an AuthenticateResponse


class LoginService:
    """Handler of the Authenticate method."""

    def __init__(self, host: Host) -> None:
        self._host = host

    def register(self, router: Router) -> None:
        """Add the method to the router."""
        router.serve(rpcs.AUTH, Authenticate=self.authenticate)

    def authenticate(self, call: Call, body: bytes) -> None:
        """Handle Authenticate."""
        try:
            request = AuthenticateRequest.decode(body)
        except DecodeError as error:
            call.fail(*status_of(error))
            return
        self._host.read(_begin, _Attempt(self._host, call, request))


class _Attempt:
    """One Authenticate call in progress. Implements `api.service_host.PasswordLogin`."""

    __slots__ = ("_call", "_host", "_revision", "name", "password")

    def __init__(self, host: Host, call: Call, request: AuthenticateRequest) -> None:
        self._host = host
        self._call = call
        self._revision = 0
        self.name = request.name
        self.password = request.password

    @property
    def address(self) -> str:
        """The client's `host:port`."""
        return self._call.peer

    @property
    def has_ended(self) -> bool:
        """Whether the client has stopped waiting for the result."""
        return self._call.has_ended

    def begin(self) -> None:
        """Start the password check, or fail if authentication is disabled."""
        if self._host.member.applier.users.enabled:
            self._host.logins.check(self)
        else:
            self.reject(NotEnabled())

    def checked(self, rejection: Exception | None, revision: int) -> None:
        """Propose the login if the password is valid, and fail the call otherwise."""
        if rejection is not None:
            self.reject(rejection)
            return
        if crashes_etcd(self._host, self.name):
            self.reject(InvalidManagement())
            return
        self._revision = revision
        logins = self._host.logins
        entry = InternalAuthenticateRequest(
            name=self.name, simple_token=logins.random_part()
        ).encode()
        logins.batch_proposal(lambda: self._propose(entry))

    def _propose(self, entry: bytes) -> None:
        if not self.has_ended:
            # The code that logs slow requests expects the gRPC call as the first item of this
            # tuple.
            context = self._call, self
            propose_body(self._host, self._call, AUTHENTICATE, entry, _applied, context)

    def applied(self, outcome: Outcome) -> None:
        """Respond with a token now that the login's Raft entry is applied.

        If the auth revision changed after the password check, check the password again instead.
        """
        if not isinstance(outcome, Login):
            assert isinstance(outcome, Exception), outcome
            self.reject(outcome)
        elif outcome.revision != self._revision:
            if not self.has_ended:
                self.begin()
        else:
            self._host.logins.pace_response(lambda: self._respond(outcome))

    def _respond(self, login: Login) -> None:
        try:
            token = self._host.logins.issue(self.name, login)
        except AuthError as rejection:
            self.reject(rejection)
            return
        host = self._host
        header = header_bytes(host.header_prefix, host.member.store.revision, host.member.term)
        rest = AuthenticateResponse(token=token).encode()
        self._call.reply(b"".join((_HEADER_TAG, uvarint(len(header)), header, rest)))

    def reject(self, rejection: Exception) -> None:
        """Fail the call with an error."""
        self._call.fail(*status_of(rejection))


def _begin(attempt: _Attempt, rejection: Exception | None) -> None:
    if isinstance(rejection, Exception):
        attempt.reject(rejection)
    else:
        attempt.begin()


def _applied(context: tuple[Call, _Attempt], outcome: Outcome) -> None:
    context[1].applied(outcome)
