"""Identifies the user of each call and checks permissions while authentication is enabled.

A handler checks permissions immediately before it returns data or acts, after any wait such as for
a linearizable read. The permissions that it checks are therefore as current as the data in the
response. The user's identity is cached on the call, and is looked up again if users or roles have
changed.

A lagging member may not know the latest users and permissions. Before denying a request, the member
therefore waits for a linearizable read and checks again. If there is no leader, the member denies
the request immediately.
"""

from collections.abc import Callable
from typing import Any

from petcd.api.service_host import Host
from petcd.base.tracebacks import without_frames
from petcd.core.auth import AuthError, Identity
from petcd.core.auth.errors import OldRevision, UserNameEmpty
from petcd.core.member.apply import Outcome
from petcd.transport.http2.call import UnaryCall

# Returns the user of a call, or None if the call has no credentials. Raises InvalidToken.
Identify = Callable[[Any], Identity | None]
# A permission check. It returns normally if the user is allowed, and raises AuthError otherwise.
Check = Callable[[Identity], None]


class Callers:
    """Authenticates and authorizes gRPC calls. Use it only while `are_checked` is true."""

    def __init__(self, host: Host, identify: Identify) -> None:
        self._identify = identify
        self._host = host
        self._users = host.member.applier.users

    @property
    def are_checked(self) -> bool:
        """Whether authentication is enabled."""
        return self._users.enabled

    def who(self, call: UnaryCall) -> Identity:
        """Return a call's user, and cache it on the call. Raises UserNameEmpty or InvalidToken."""
        known: Identity | None = call.identity
        if known is None or known.revision != self._users.revision:
            known = call.identity = self._identify(call)
            if known is None:
                raise UserNameEmpty
        return known

    def denial(self, call: UnaryCall, check: Callable[..., None], *what: Any) -> Exception | None:
        """Run the permission check `check(user, *what)`, where `user` is the user who made `call`.

        Returns the AuthError if the user is denied, and None if the user is allowed.
        """
        try:
            check(self.who(call), *what)
        except AuthError as rejection:
            return without_frames(rejection)
        return None

    def should_retry(self, call: UnaryCall, outcome: Outcome) -> bool:
        """Return whether a write that failed on apply should be proposed again.

        This is the case if the write failed only because authentication was enabled, or users or
        roles changed, after it was proposed. The failed write had no effect.
        """
        if not isinstance(outcome, (UserNameEmpty, OldRevision)) or not self._users.enabled:
            return False
        known: Identity | None = call.identity
        return known is None or known.revision != self._users.revision

    def admit(
        self,
        call: UnaryCall,
        check: Check,
        proceed: Callable[[], None],
        reject: Callable[[Exception], None],
    ) -> None:
        """Call `proceed` if the call's user passes `check`, and `reject` otherwise.

        If `check` fails and there is a leader, this member first waits for a linearizable read and
        runs `check` again, because its copy of the users and roles may have been stale.
        """
        rejection = self.denial(call, check)
        if rejection is None:
            proceed()
        elif self._host.member.leader_id or self._host.expects_leader:
            self._host.read(self._admit_again, (call, check, proceed, reject, rejection))
        else:
            reject(rejection)

    def _admit_again(self, context: Any, failure: Exception | None) -> None:
        call, check, proceed, reject, rejection = context
        # The linearizable read succeeded, so repeat the permission check, unless authentication was
        # disabled while the read was pending.
        if failure is None:
            rejection = self.denial(call, check) if self._users.enabled else None
        if rejection is None:
            proceed()
        else:
            reject(rejection)


def allow_all(who: Identity) -> None:
    """Allow every authenticated user."""
