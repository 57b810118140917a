"""The logger interface that the caller provides to Raft.

Every call site checks `logger.level` first, so a disabled log line costs one comparison and is
never formatted. The messages match etcd's raft library word for word, because the tests compare
them with etcd's interaction traces and operators already know them.
"""

from __future__ import annotations

from typing import Final, Protocol

DEBUG: Final = 0
INFO: Final = 1
WARNING: Final = 2
ERROR: Final = 3
SILENT: Final = 5


class Logger(Protocol):
    """Receives formatted log lines. `level` is the lowest enabled level (0 = all, 5 = none)."""

    level: int

    def debug(self, text: str) -> None: ...

    def info(self, text: str) -> None: ...

    def warning(self, text: str) -> None: ...

    def error(self, text: str) -> None: ...


class SilentLogger:
    """The default logger, which discards everything."""

    def __init__(self) -> None:
        self.level: int = SILENT

    def debug(self, text: str) -> None:
        """Drop the line."""

    def info(self, text: str) -> None:
        """Drop the line."""

    def warning(self, text: str) -> None:
        """Drop the line."""

    def error(self, text: str) -> None:
        """Drop the line."""
