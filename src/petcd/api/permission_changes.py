"""Rechecks open streams when users or roles change, and closes streams that lost permission.

The check runs in short steps, between which the event loop serves other requests.
"""

from collections.abc import Callable, Generator

from petcd.api.service_host import Host


class PermissionChanges:
    """Runs `steps` after each change to users or roles, but only while authentication is enabled.

    `steps` is a function that returns a generator. The generator rechecks the permissions of every
    open stream once, and yields periodically so that the event loop can serve other requests.
    """

    def __init__(self, host: Host, steps: Callable[[], Generator[None, None, None]]) -> None:
        self._host = host
        self._users = host.member.applier.users
        self._steps = steps
        self._revision, self._enabled = self._users.revision, self._users.enabled
        self._is_checking = False

    def refresh(self) -> None:
        """Start a check of the open streams if users or roles have changed.

        Call this after every Raft cycle (one batch of messages, proposals and reads).
        """
        users = self._users
        is_known = users.revision == self._revision and users.enabled == self._enabled
        if is_known or self._is_checking:
            return
        self._revision, self._enabled = users.revision, users.enabled
        if users.enabled:
            self._is_checking = True
            self._host.scheduler.run(self._steps(), self._checked, None, name="permission check")

    def _checked(self, context: None, outcome: object) -> None:
        assert not isinstance(outcome, Exception), outcome
        self._is_checking = False
        self.refresh()
