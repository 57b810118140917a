"""etcdserverpb.Auth/Authenticate: a password for a token.

    confirmed read -> password compared (`Logins.check`) -> entry in the log -> token

The entry holds the name and the token's random letters, never the password. Users may change while
a password is compared: the entry is applied with the revision that counts, and if that is another
one, the password is compared again, as in etcd. Clients that are given a name and a password log in
before anything else, and take the refusal while authentication is off for leave to go on without.
"""

from typing import Any, Final

from petcd.api.errors import status_of
from petcd.api.service_host import Host
from petcd.api.v3.proposing import propose_body
from petcd.auth.errors import AuthRefused, NotEnabled
from petcd.auth.store import Login
from petcd.member.user_requests import AUTHENTICATE
from petcd.transport.http2.call import Call
from petcd.transport.router import UNARY, Method, Router
from petcd.wire.auth import AuthenticateRequest, AuthenticateResponse
from petcd.wire.codec import DecodeError
from petcd.wire.hot import header_bytes, uvarint
from petcd.wire.internal import InternalAuthenticateRequest

_PATH: Final = b"/etcdserverpb.Auth/Authenticate"
_HEADER_TAG: Final = b"\x0a"  # of an AuthenticateResponse


class LoginService:
    """Handler of the method."""

    def __init__(self, host: Host) -> None:
        self._host = host

    def register(self, router: Router) -> None:
        """Add the method to the router."""
        router.add(Method(_PATH, UNARY, self.authenticate))

    def authenticate(self, call: Call, body: bytes) -> None:
        """Authenticate."""
        try:
            request = AuthenticateRequest.decode(body)
        except DecodeError as error:
            call.fail(*status_of(error))
            return
        self._host.read(_begin, _Attempt(self._host, call, request))


class _Attempt:
    """One call on its way; see `petcd.api.service_host.PasswordLogin`."""

    __slots__ = ("_call", "_host", "_revision", "name", "password")

    def __init__(self, host: Host, call: Call, request: AuthenticateRequest) -> None:
        self._host = host
        self._call = call
        self._revision = 0
        self.name = request.name
        self.password = request.password

    @property
    def address(self) -> str:
        """The client's."""
        return self._call.peer

    @property
    def has_ended(self) -> bool:
        """Whether nobody waits for the outcome any more."""
        return self._call.has_ended

    def begin(self) -> None:
        """Have the password compared."""
        if self._host.member.applier.users.enabled:
            self._host.logins.check(self)
        else:
            self.refuse(NotEnabled())

    def checked(self, refusal: Exception | None, revision: int) -> None:
        """See `petcd.api.service_host.PasswordLogin`."""
        if refusal is not None:
            self.refuse(refusal)
            return
        self._revision = revision
        logins = self._host.logins
        entry = InternalAuthenticateRequest(name=self.name, simple_token=logins.letters()).encode()
        logins.gather(lambda: self._propose(entry))

    def _propose(self, entry: bytes) -> None:
        if not self.has_ended:
            context = self._call, self  # the call comes first, for warnings of slow ones
            propose_body(self._host, self._call, AUTHENTICATE, entry, _applied, context)

    def applied(self, outcome: object) -> None:
        """The entry is applied, or refused."""
        if not isinstance(outcome, Login):
            assert isinstance(outcome, Exception), outcome
            self.refuse(outcome)
        elif outcome.revision != self._revision:
            if not self.has_ended:
                self.begin()
        else:
            self._host.logins.spread(lambda: self._answer(outcome))

    def _answer(self, login: Login) -> None:
        try:
            token = self._host.logins.issue(self.name, login)
        except AuthRefused as refusal:
            self.refuse(refusal)
            return
        host = self._host
        header = header_bytes(host.header_prefix, host.member.store.revision, host.member.term)
        rest = AuthenticateResponse(token=token).encode()
        self._call.reply(b"".join((_HEADER_TAG, uvarint(len(header)), header, rest)))

    def refuse(self, refusal: Exception) -> None:
        """Answer with the reason."""
        self._call.fail(*status_of(refusal))


def _begin(attempt: Any, refusal: object) -> None:
    if isinstance(refusal, Exception):
        attempt.refuse(refusal)
    else:
        attempt.begin()


def _applied(context: tuple[Call, _Attempt], outcome: object) -> None:
    context[1].applied(outcome)
