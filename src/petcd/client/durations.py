"""The durations that the public API accepts."""

from datetime import timedelta
from typing import overload

Duration = float | timedelta
"""A number of seconds, or a `timedelta`."""


@overload
def to_seconds(duration: Duration) -> float: ...


@overload
def to_seconds(duration: None) -> None: ...


def to_seconds(duration: Duration | None) -> float | None:
    """Convert a `timedelta` to seconds, and return any other value unchanged."""
    return duration.total_seconds() if isinstance(duration, timedelta) else duration
