"""Keeps the users and the keys of `petcd backup run` at the same moment.

A watch does not report changes of users and roles, and only a snapshot has the password hashes.
AuthStatus, a linearizable read, reveals whether there was a change:

    revisions arrive -> AuthStatus -> same auth version  -> record the revisions
                                      another version    -> download a snapshot, record the
                                                            revisions up to it as uncertain, and
                                                            then record its users

The auth version only grows. If it still has the recorded value after a revision has arrived, that
revision was therefore written while the cluster had the recorded users. Revisions are held back
until then, so the backup ends with an exact state even if the cluster is lost.

etcd 3.4 has no AuthStatus, so all revisions between its snapshots are uncertain.
"""

import time
from typing import Final

from petcd.storage.backup.clock import now_ms
from petcd.tools.backup_agent.events import Revision
from petcd.tools.backup_agent.segments import Recorder
from petcd.tools.backup_agent.source import Source

# etcd appends a Raft entry for each AuthStatus request, so the requests are rare.
BUSY_INTERVAL_S: Final = 0.2
IDLE_INTERVAL_S: Final = 0.5


class UsersChanged(Exception):
    """The cluster has other users than the backup. The revisions that were held back are lost."""


class UserCheck:
    """Passes the revisions of one watch to `recorder` once their users are known.

    The methods raise ClientError and OSError.
    """

    def __init__(self, source: Source, recorder: Recorder) -> None:
        self._source = source
        self._recorder = recorder
        self._held: list[Revision] = []
        self._checked_s = float("-inf")

    @property
    def revision(self) -> int:
        """The last revision that has arrived."""
        return self._held[-1].number if self._held else self._recorder.history.revision

    def add(self, revisions: list[Revision]) -> None:
        """Accept the next revisions of the watch."""
        self._held += self._recorder.append_uncertain(revisions)

    def run_if_due(self, *, is_idle: bool) -> None:
        """Call `run` periodically, but not while the watch is catching up with a download."""
        interval_s = BUSY_INTERVAL_S if self._held else IDLE_INTERVAL_S
        if (self._held or is_idle) and time.monotonic() >= self._checked_s + interval_s:
            self.run()

    def run(self, *, is_last: bool = False) -> None:
        """Record the held revisions, or raise UsersChanged."""
        sent_ms, recorder = now_ms(), self._recorder
        version, revision = self._source.auth_state()
        if version not in (None, recorder.auth_version):
            raise UsersChanged
        self._checked_s = time.monotonic()
        held, self._held = self._held, []
        recorder.append(held, has_exact_users=version is not None)
        if is_last:
            recorder.segments.finish()
        recorder.confirm(revision, sent_ms, is_last=is_last)
