"""How a proxy forwards a call's deadline, and which status it returns when a member ends the call.

etcd's Go client retries any call, including a write, that fails with DEADLINE_EXCEEDED or CANCELLED
before the client's own deadline. The first attempt may still be applied, so the write would be
applied twice. A proxy therefore never passes these two codes on before the caller's deadline.

Source: the retry interceptor of go.etcd.io/etcd/client/v3.
"""

from petcd.transport.grpc_status import CANCELLED, DEADLINE_EXCEEDED, UNAVAILABLE

CLOCK_ERROR_S = 0.002
"""The proxy may compute a call's deadline up to this many seconds earlier than the caller's true
deadline, because the event loop's clock may have only millisecond resolution."""
MEMBER_MARGIN_S = 0.02
"""Extra time added to the timeout that is sent to a member, so that the proxy's timer normally ends
the call first. The margin also covers members whose timers fire slightly early."""


def member_timeout_s(deadline: float | None, now: float) -> float | None:
    """Return the `grpc-timeout` to send to a member, or None if the caller set no deadline."""
    return None if deadline is None else max(deadline - now, 0.0) + MEMBER_MARGIN_S


def client_status(code: int, details: str, deadline: float | None, now: float) -> tuple[int, str]:
    """Translate the status with which a member ended a call into the status for the caller.

    DEADLINE_EXCEEDED and CANCELLED become UNAVAILABLE until the caller's deadline has certainly
    passed. Go and Java clients retry UNAVAILABLE only for calls that they consider repeatable.
    """
    if code not in (CANCELLED, DEADLINE_EXCEEDED):
        return code, details
    if deadline is not None and now >= deadline + CLOCK_ERROR_S:
        return DEADLINE_EXCEEDED, "context deadline exceeded"
    return UNAVAILABLE, f"httpproxy: the member aborted the call: {details}"
