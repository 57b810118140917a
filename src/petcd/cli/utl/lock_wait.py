"""`etcdutl --timeout`: waits for a member that is shutting down to unlock its data directory."""

import time
from collections.abc import Callable

from petcd.cli.ctl.session import Session
from petcd.storage.errors import DataDirLocked

PAUSE_S = 0.05


def when_unlocked[T](session: Session, action: Callable[[], T]) -> T:
    """Call `action`, and retry for up to `--timeout` while it raises DataDirLocked.

    A timeout of 0 retries indefinitely. etcdctl has no `--timeout`, and does not retry.
    """
    if "timeout" not in session.flags.flags:
        return action()
    timeout_s, started_s = session.flags.seconds("timeout"), time.monotonic()
    is_reported = False
    while True:
        try:
            return action()
        except DataDirLocked as error:
            if timeout_s and time.monotonic() - started_s >= timeout_s:
                raise
            if not is_reported:
                is_reported = True
                session.console.error_line(f"waiting for the lock (see --timeout): {error}")
        time.sleep(PAUSE_S)
