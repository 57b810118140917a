"""Warns while --v2-guest-access gives anonymous clients access to keys.

In the v2 API, the role `guest` grants its permissions to clients without credentials. In the v3 API
the name `guest` has no special meaning, so an operator may create such a role without intending to
allow anonymous access. etcd never opens v3 keys in this way, not even with --enable-v2.
"""

from petcd.core.auth.store import GUEST, AuthStore
from petcd.server.observability.conditions import end_condition
from petcd.server.observability.log import LogLines

_OPEN = (
    "the v2 API gives clients without credentials the permissions of the role guest; "
    "to deny them access, delete that role or start with --v2-guest-access=false"
)


class GuestWarning:
    """Follows the role `guest` on a member with --v2-guest-access."""

    def __init__(self, users: AuthStore, log: LogLines) -> None:
        self._users = users
        self._log = log
        self._known = (False, 0)
        self._has_role = False

    def log_change(self) -> None:
        """Log what the role means, whenever it gains permissions. Call after applying entries."""
        users = self._users
        state = users.enabled, users.revision
        if state == self._known:
            return
        self._known = state
        role = users.role(GUEST) if users.enabled else None
        had_role, self._has_role = self._has_role, role is not None and bool(role.keyPermission)
        if had_role and not self._has_role:
            end_condition(self._log, _OPEN)
        elif self._has_role and not had_role:
            self._log.warn(_OPEN)
