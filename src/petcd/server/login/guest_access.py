"""Decides whether the v2 API serves anonymous clients although authentication is enabled.

In the v2 API, the role `guest` grants its permissions to clients without credentials. In the v3 API
the name `guest` has no special meaning, so an operator who knows only v3 may have created such a
role without intending to allow anonymous access. etcd never opens a v3 role in this way, not even
with --enable-v2, so a migrated cluster needs --v2-guest-access.
"""

from petcd.core.auth.store import GUEST
from petcd.core.member import Applier
from petcd.server.observability.conditions import end_condition
from petcd.server.observability.log import LogLines

_OPEN = (
    "the v2 API gives clients without credentials the permissions of the role guest; "
    "to deny them access, delete that role or start with --v2-guest-access=false"
)


class GuestAccess:
    """Applies --v2-guest-access. `setting` is None if the flag was not given."""

    def __init__(self, applier: Applier, setting: bool | None, log: LogLines) -> None:
        self._users = applier.users
        self._migration = applier.migration
        self._setting = setting
        self._log = log
        self._known = (False, 0)
        self._has_role = False

    def is_allowed(self) -> bool:
        """Return whether clients without credentials get the permissions of the role `guest`."""
        return not self._migration.keeps_etcd_defaults if self._setting is None else self._setting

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
        if had_role or not self._has_role:
            return
        if self.is_allowed():
            self._log.warn(_OPEN)
        elif self._setting is None:
            self._log.info(
                "the role guest does not apply to v2 clients without credentials, because the "
                "cluster was migrated from etcd; to give them access, start with --v2-guest-access"
            )
