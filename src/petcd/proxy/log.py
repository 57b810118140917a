"""The logging interface of the proxies. The server's `Logger` implements it."""

from typing import Protocol


class Log(Protocol):
    """A structured logger."""

    def info(self, message: str, **fields: object) -> None:
        """Log a normal event."""

    def warn(self, message: str, **fields: object) -> None:
        """Log an event that may need an operator's attention."""
