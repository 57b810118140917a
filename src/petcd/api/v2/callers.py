"""Authenticates and authorizes v2 requests while authentication is enabled.

    Authorization: Basic ...            the named user; the password is checked on every request,
                                        which is cheap once a valid password is cached
    no header, with --client-cert-auth  the user named by the CN of the client's certificate
    no header                           denied, or with --v2-guest-access, the role `guest`

A client certificate identifies only the process that opened the connection. The certificate is
therefore ignored if a header shows that a proxy forwarded the request. It is also ignored on
cross-origin browser requests, because a browser presents the user's certificate automatically, even
for a request made by a malicious page.

A lagging member may not know the latest users and permissions. Before denying a request, the member
therefore waits for a linearizable read and checks again. If there is no leader, the member denies
the request immediately.
"""

import binascii
from collections.abc import Callable, Sequence

from petcd.api.errors import status_of
from petcd.api.proxied import BY_PROXIES
from petcd.api.service_host import Host
from petcd.api.v2.errors import NO_CREDENTIALS
from petcd.api.v2.responses import send_message
from petcd.base.tracebacks import without_frames
from petcd.core.auth import AuthError, Identity
from petcd.core.auth.errors import LoginFailed, NotEnabled, OldRevision, UserNameEmpty
from petcd.core.auth.identity import NOBODY
from petcd.transport.http import Header, HttpRequest, HttpResponder

# A permission check. It returns normally if the user is allowed, and raises AuthError otherwise.
Check = Callable[[Identity], None]


class V2Callers:
    """Authenticates and authorizes v2 requests.

    `with_certificates` is the value of --client-cert-auth: if true, the CN of a client certificate
    identifies the user.
    """

    def __init__(self, host: Host, with_certificates: bool) -> None:
        self.host = host
        self.users = host.member.applier.users
        self._with_certificates = with_certificates

    def admit(
        self,
        request: HttpRequest,
        respond: HttpResponder,
        check: Check,
        proceed: Callable[[Identity], None],
        reject: Callable[[Exception], None],
    ) -> None:
        """Call `proceed` if the request's user passes `check`, and `reject` otherwise.

        The callback may run before or after this method returns. While authentication is disabled,
        nothing is checked, and `proceed` receives the empty identity `NOBODY`.
        """
        if self.users.enabled:
            access_check = _AccessCheck(
                self, request, respond, check=check, proceed=proceed, reject=reject
            )
            access_check.begin()
        else:
            proceed(NOBODY)

    def admit_user(
        self,
        request: HttpRequest,
        respond: HttpResponder,
        more: Sequence[Header],
        proceed: Callable[[Identity], None],
        *,
        needs_root: bool,
    ) -> None:
        """Call `proceed` for any user, or only for the root role. Send an error to the others."""

        def reject(rejection: Exception) -> None:
            if isinstance(rejection, AuthError):
                send_message(respond, 401, NO_CREDENTIALS, more)
            else:
                send_message(respond, 500, status_of(rejection)[1], more)

        def check(who: Identity) -> None:
            if needs_root:
                self.users.check_root(who.user)
            elif not who.user:
                raise UserNameEmpty

        self.admit(request, respond, check, proceed, reject)

    def without_password(self, request: HttpRequest) -> Identity:
        """Return the identity of a request that has no Authorization header."""
        name = request.common_name if self._with_certificates else ""
        if name and (not self.users.has_user(name) or _is_relayed(request)):
            name = ""
        return Identity(name, self.users.revision)


class _AccessCheck:
    """The access check of one request. Implements `api.service_host.PasswordLogin`."""

    __slots__ = (
        *("_callers", "_check", "_proceed", "_has_caught_up", "_rejection", "_reject", "_request"),
        *("_respond", "_revision", "name", "password"),
    )

    def __init__(
        self,
        callers: V2Callers,
        request: HttpRequest,
        respond: HttpResponder,
        *,
        check: Check,
        proceed: Callable[[Identity], None],
        reject: Callable[[Exception], None],
    ) -> None:
        self._callers = callers
        self._request = request
        self._respond = respond
        self._check = check
        self._proceed = proceed
        self._reject = reject
        # Before denying access, a lagging member catches up with a linearizable read and checks
        # again. This flag records that the read has already been requested.
        self._has_caught_up = False
        self._revision = 0
        self._rejection: Exception | None = None
        self.name = self.password = ""

    @property
    def address(self) -> str:
        """The client's `host:port`."""
        return self._request.peer

    @property
    def has_ended(self) -> bool:
        """Whether the client has stopped waiting for the response."""
        return self._respond.closed

    def begin(self) -> None:
        """Identify the user, then check permissions."""
        callers = self._callers
        self._revision = callers.users.revision
        if not callers.users.enabled:
            self._proceed(NOBODY)
            return
        given = self._request.header(b"authorization")
        if not given:
            self._decide(callers.without_password(self._request))
            return
        found = basic_credentials(given)
        if found is None:
            self._reject(LoginFailed())
            return
        self.name, self.password = found
        callers.host.logins.check(self)

    def checked(self, rejection: Exception | None, revision: int) -> None:
        """Continue with the result of the password check."""
        if rejection is None:
            self._decide(Identity(self.name, revision))
        elif isinstance(rejection, NotEnabled):
            self.begin()
        else:
            self._reject_or_recheck(rejection)

    def _decide(self, who: Identity) -> None:
        self._request.identity = who
        try:
            self._check(who)
        except OldRevision:  # users or roles changed during the password check
            self.begin()
        except AuthError as rejection:
            self._reject_or_recheck(rejection)
        else:
            self._proceed(who)

    def _reject_or_recheck(self, rejection: Exception) -> None:
        """Reject the request, unless this member's users and roles may be stale.

        In that case, wait for a linearizable read, at most once per request, and then call
        `recheck`.
        """
        host = self._callers.host
        can_catch_up = host.member.leader_id or host.expects_leader
        if self._has_caught_up or not can_catch_up or not isinstance(rejection, AuthError):
            self._reject(rejection)
            return
        self._has_caught_up = True
        self._rejection = without_frames(rejection)
        host.read(_AccessCheck.recheck, self)

    def recheck(self, failure: Exception | None) -> None:
        """Continue with a denied request after the linearizable read has finished.

        If the read succeeded and users or roles have changed since the denial, repeat the access
        check. Otherwise reject the request with the original error.
        """
        assert self._rejection is not None
        if failure is None and self._callers.users.revision != self._revision:
            self.begin()
        else:
            self._reject(self._rejection)


def _is_relayed(request: HttpRequest) -> bool:
    """Return whether the request was forwarded by a proxy or sent by a cross-origin page."""
    if any(map(request.header, BY_PROXIES)):
        return True
    origin = request.header(b"origin")
    return origin is not None and origin.partition(b"://")[2] != request.header(b"host")


def basic_credentials(given: bytes) -> tuple[str, str] | None:
    """Parse a Basic Authorization header. Returns (name, password), or None if it is malformed.

    As in Go, the word "Basic" is case-insensitive and the base64 text must be padded.
    """
    if given[:6].lower() != b"basic " or len(given) % 4 != 2:
        return None
    try:
        name, colon, password = binascii.a2b_base64(given[6:], strict_mode=True).partition(b":")
    except binascii.Error:
        return None
    # Invalid UTF-8 is not an error here: a name with invalid bytes simply matches no user.
    return (name.decode("utf-8", "replace"), password.decode("utf-8", "replace")) if colon else None
