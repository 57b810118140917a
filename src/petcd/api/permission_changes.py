"""Rechecks open streams when access is revoked, and closes streams that lost permission.

The check runs in short steps, between which the event loop serves other requests.
"""

from collections.abc import Callable, Generator

from petcd.api.service_host import Host


class PermissionChanges:
    """Runs `steps` after each change that may remove access, while authentication is enabled.

    `steps` is a function that returns a generator. The generator rechecks the permissions of every
    open stream once, and yields periodically so that the event loop can serve other requests.
    """

    def __init__(self, host: Host, steps: Callable[[], Generator[None]]) -> None:
        self._host = host
        self._users = host.member.applier.users
        self._steps = steps
        self._revocations = self._users.revocations
        self._is_checking = False

    def refresh(self) -> None:
        """Start a check of the open streams if a user may have lost a permission.

        Call this after applying entries.
        """
        users = self._users
        if users.revocations == self._revocations or self._is_checking:
            return
        self._revocations = users.revocations
        if users.enabled:
            self._is_checking = True
            self._host.scheduler.run(self._steps(), self._checked, None, name="permission check")

    def _checked(self, context: None, error: Exception | None) -> None:
        assert error is None, error
        self._is_checking = False
        self.refresh()
