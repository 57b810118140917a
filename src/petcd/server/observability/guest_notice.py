"""Logs a warning when the v2 API serves anonymous clients although authentication is enabled.

In the v2 API, the role `guest` grants its permissions to clients without credentials. In the v3 API
the name `guest` has no special meaning, so an operator who knows only v3 may have created such a
role without intending to allow anonymous access.
"""

from petcd.core.auth import AuthStore
from petcd.core.auth.store import GUEST
from petcd.server.observability.log import LogLines


class GuestNotice:
    """Watches the `guest` role. Call `check` after every Raft cycle."""

    def __init__(self, users: AuthStore, log: LogLines) -> None:
        self._users = users
        self._log = log
        self._known = (False, 0)
        self._is_open = False

    def check(self) -> None:
        """Log the warning each time that anonymous access goes from denied to allowed."""
        users = self._users
        state = users.enabled, users.revision
        if state == self._known:
            return
        self._known = state
        role = users.role(GUEST) if users.enabled else None
        was_open, self._is_open = self._is_open, role is not None and bool(role.keyPermission)
        if self._is_open and not was_open:
            self._log.warn(
                "the v2 API gives clients without credentials the permissions of the role guest; "
                "to deny them access, delete that role or start with --enable-v2=false"
            )
