"""Notices that a member's directories or files are no longer at their paths.

The member's writes stay in the directories that it has locked (`storage.anchors`), but its next
start would not find them. The member must therefore stop acknowledging writes. A file system can
hang, so the checks run on their own thread, and a check that hangs reports nothing.
"""

import asyncio
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress

from petcd.storage.anchors import Held
from petcd.storage.errors import DirectoryLost

CHECK_S = 1.0
# A loss counts only if it lasts this long. A volume that is moved into place with two renames is
# then found as a replacement, not as a missing directory.
CONFIRM_S = 0.25


def find_loss(held: Callable[[], Sequence[Held | None]]) -> DirectoryLost | None:
    """Return the error for the first of `held()` that is not at its path. Blocks.

    petcd drops an entry from `held()` before it closes, renames or deletes that file. An entry that
    is still listed after its check was therefore changed by another process.
    """
    for each in filter(None, held()):
        if (why := each.why_lost()) and any(each is current for current in held()):
            return DirectoryLost(each.path, why)
    return None


class DirectoryWatch:
    """Calls `lost` once, on the running event loop, if `find_loss` keeps finding a loss."""

    def __init__(
        self, held: Callable[[], Sequence[Held | None]], lost: Callable[[DirectoryLost], None]
    ) -> None:
        self._held, self._lost = held, lost
        self._loop = asyncio.get_running_loop()
        self._closed = threading.Event()
        self._thread = threading.Thread(target=self._run, name="directory", daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Stop the thread, and wait briefly for that. `lost` is not called afterwards."""
        self._closed.set()
        self._thread.join(0.2)

    def _run(self) -> None:
        error = None
        while not self._closed.wait(CHECK_S if error is None else CONFIRM_S):
            earlier, error = error, find_loss(self._held)
            if earlier is not None and error is not None:
                with suppress(RuntimeError):  # The application has closed its event loop.
                    self._loop.call_soon_threadsafe(self._report, error)
                return

    def _report(self, error: DirectoryLost) -> None:
        if not self._closed.is_set():
            self._lost(error)
