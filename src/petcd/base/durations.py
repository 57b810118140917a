"""Limits on durations, which the operating system's ways of waiting cannot all represent.

A user writes a very long duration to mean "never". Flags therefore count as at most
`DURATION_S_MAX`, which a sleep or a lock accepts. A wait for a socket is split into waits of at
most `SOCKET_WAIT_S_MAX`, or ends with a timeout after that time.
"""

DURATION_S_MAX = 100 * 365 * 86_400.0
"""A hundred years. Python adds a duration to the clock in 64-bit nanoseconds, which hold 292."""
SOCKET_WAIT_S_MAX = 24 * 86_400.0
"""`poll` and socket timeouts count 32-bit milliseconds, which hold 24.8 days."""
SIGNAL_WAIT_S_MAX = 1.0
"""The longest blocking call of a command that runs until a signal arrives. Python delays the
handler of a signal that arrives just before such a call, until the call returns."""


def seconds_of(nanoseconds: int) -> float:
    """Convert a flag's duration to seconds, limited to `DURATION_S_MAX` in both directions."""
    return max(-DURATION_S_MAX, min(nanoseconds / 1e9, DURATION_S_MAX))
