"""Who calls while authentication is on, and whether they may have what they ask for.

A handler asks right before it shows or does something, after all waiting: then the rights are those
of the moment to which its answer belongs. Who a client is was found out when it called, and is
found out again when users or roles have changed since.

Members that lag behind do not know the latest users and rights. So nobody is refused without a look
at what the cluster has agreed on, unless there is no leader to ask.
"""

from collections.abc import Callable
from typing import Any

from petcd.api.service_host import Host
from petcd.auth import AuthRefused, Identity
from petcd.auth.errors import OldRevision, UserNameEmpty
from petcd.transport.http2.call import UnaryCall

# Who a call comes from; None: the client gave no sign of a user. Raises InvalidToken.
Identify = Callable[[Any], Identity | None]
# Returns when this user may, else raises an AuthRefused.
Check = Callable[[Identity], None]


class Callers:
    """Asks on behalf of the services. Only to be used while `are_checked`."""

    def __init__(self, host: Host, identify: Identify) -> None:
        self._identify = identify
        self._host = host
        self._users = host.member.applier.users

    @property
    def are_checked(self) -> bool:
        """Whether authentication is on."""
        return self._users.enabled

    def who(self, call: UnaryCall) -> Identity:
        """The user behind a call, which keeps the answer. Raises UserNameEmpty, InvalidToken."""
        known: Identity | None = call.identity
        if known is None or known.revision != self._users.revision:
            known = call.identity = self._identify(call)
            if known is None:
                raise UserNameEmpty
        return known

    def why_not(self, call: UnaryCall, check: Callable[..., None], *what: Any) -> Exception | None:
        """The refusal of `check(user, *what)`, None when it is allowed."""
        try:
            check(self.who(call), *what)
        except AuthRefused as refusal:
            return refusal
        return None

    def were_others(self, call: UnaryCall, outcome: object) -> bool:
        """Whether a write was refused when it was applied only because users were turned on, or
        changed, since it went into the log: it has done nothing, and is to be asked for anew."""
        if not isinstance(outcome, (UserNameEmpty, OldRevision)) or not self._users.enabled:
            return False
        known: Identity | None = call.identity
        return known is None or known.revision != self._users.revision

    def admit(
        self,
        call: UnaryCall,
        check: Check,
        go_on: Callable[[], None],
        refuse: Callable[[Exception], None],
    ) -> None:
        """Call one of the two; later, when this member may not know the latest."""
        refusal = self.why_not(call, check)
        if refusal is None:
            go_on()
        elif self._host.member.leader_id:
            self._host.read(self._admit_again, (call, check, go_on, refuse, refusal))
        else:
            refuse(refusal)

    def _admit_again(self, context: Any, failure: object) -> None:
        call, check, go_on, refuse, refusal = context
        if failure is None:  # authentication may be off by now
            refusal = self.why_not(call, check) if self._users.enabled else None
        if refusal is None:
            go_on()
        else:
            refuse(refusal)


def anybody(who: Identity) -> None:
    """The check for what every user may do."""
