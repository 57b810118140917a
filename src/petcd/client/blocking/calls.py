# Generated from petcd/client/aio/calls.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Sends requests, given as the `Call` objects that `petcd.client.requests` builds. If a request
fails, the error is annotated with the operation that failed.
"""

from collections.abc import Callable
from functools import partial
from math import inf
from typing import Any

from petcd.client import errors as e
from petcd.client import methods
from petcd.client.backoff import Backoff
from petcd.client.blocking.channel import Channel
from petcd.client.durations import Duration, to_seconds
from petcd.client.requests.call import Call
from petcd.client.settings import endpoint_of
from petcd.wire.codec import DecodeError
lazy from petcd.client.failures import is_response_lost

_LOST = (e.Unavailable, e.DeadlineExceeded, e.Cancelled, e.Internal)
"""Errors after which the client cannot know whether the server applied a request that was sent."""
ATTEMPT_MIN_S = 0.1
"""A request is not retried with less than this time left."""


class Calls:
    """A channel together with the default timeout for its requests."""

    __slots__ = ("channel", "timeout_s")

    def __init__(self, channel: Channel, timeout_s: float) -> None:
        self.channel = channel
        self.timeout_s = timeout_s

    def send[T](
        self, call: Call[T], timeout: Duration | None = None, idempotent: bool = False
    ) -> T:
        """Send a request and decode the response. Raises ClientError.

        `timeout` is in seconds. `None` uses the default, and `math.inf` waits forever.
        `idempotent` marks a write that the caller retries after OutcomeUnknown. That caller also
        determines the outcome of a ResourceExhausted that is not `unprocessed`.
        """
        timeout_s = self.timeout_s if timeout is None else to_seconds(timeout)
        try:
            response = self.channel.unary(
                call.path,
                call.request,
                None if timeout_s == inf else timeout_s,
                () if call.leaderless else methods.REQUIRE_LEADER,
                call.reads,
                call.poll or ((idempotent or call.reads) and not call.leaderless),
            )
            return call.decode(response)
        except e.ClientError as error:
            annotated = self.annotated(error, call)
            if not idempotent and _is_doubtful(annotated):
                raise _unknown(annotated) from annotated
            if annotated is error:
                raise
            raise annotated from error
        except DecodeError as error:
            raise self.annotated(e.Internal(f"malformed response: {error}"), call) from None

    def deadline(self, timeout: Duration | None) -> float:
        """Return the time on the `Io` clock at which an operation of several requests must end.

        `timeout` is in seconds. `None` uses the default, and `math.inf` means no deadline.
        """
        return self.channel.io.now() + (self.timeout_s if timeout is None else to_seconds(timeout))

    def prepare(self, call: Call[Any], until: float) -> None:
        """Connect and log in, so that `call` can be sent immediately. Raises ClientError."""
        try:
            self.channel.prepare(None if until == inf else until)
        except e.ClientError as error:
            raise self.annotated(error, call) from error.__cause__

    def attempt[T](self, call: Call[T], until: float) -> T:
        """Send an idempotent request that the caller is going to retry. Raises ClientError."""
        return self.send(call, until - self.channel.io.now(), True)

    def retry[T](self, call: Call[T], until: float) -> T:
        """Send an idempotent request, and `repeat` it until the deadline."""
        return self.repeat(partial(self.attempt, call), until)

    def pause(self, backoff: Backoff, until: float) -> None:
        """Pause before a retry, but leave time for one more attempt before the deadline."""
        resume_at = self.channel.io.now() + backoff.pause_s(until)
        self.channel.sleep_until(min(resume_at, until - ATTEMPT_MIN_S / 2))

    def repeat[T](self, attempt: Callable[[float], T], until: float) -> T:
        """Call `attempt` with the deadline until it no longer raises a transient error.

        Raises any other ClientError at once. At the deadline or at a limit, raises OutcomeUnknown
        if any attempt may have been applied, and otherwise the last error.
        """
        io, backoff = self.channel.io, Backoff(self.channel.io)
        unknown: e.OutcomeUnknown | None = None
        while True:
            try:
                return attempt(until)
            except e.ResourceExhausted as error:
                if _is_doubtful(error):
                    raise _unknown(error) from error
                if not isinstance(error, e.Overloaded) or io.now() + ATTEMPT_MIN_S >= until:
                    if unknown is None:
                        raise
                    raise unknown from error
            except e.TRANSIENT as error:
                unknown = error if isinstance(error, e.OutcomeUnknown) else unknown
                if not e.is_transient(error) or io.now() + ATTEMPT_MIN_S >= until:
                    if unknown is None or unknown is error:
                        raise
                    raise unknown from error
            self.pause(backoff, until)

    def annotated(self, error: e.ClientError, call: Call[Any]) -> e.ClientError:
        """Return `error` with the operation and the endpoint added, so that its message tells the
        application which request failed.

        If the request is a write that may have been applied, the error is also converted to
        OutcomeUnknown.
        """
        error = e.classified(error)
        is_lost = isinstance(error, _LOST) or is_response_lost(error.message)
        if is_lost and not call.reads and not error.unprocessed:
            error = _unknown(error)
        elif error.message == e.NO_SPACE and (call.reads or call.path == methods.LEASE_GRANT):
            error.unprocessed = True  # At worst, a lease without keys expires.
        return error.during(call.shown(), ", ".join(each.text for each in self.channel.endpoints))

    def send_to[T](self, endpoint: str | None, call: Call[T], timeout: Duration | None = None) -> T:
        """Send a request to one endpoint, or to any member if `endpoint` is None."""
        if endpoint is None:
            return self.send(call, timeout)
        dedicated = self.dedicated(endpoint)
        try:
            return dedicated.send(call, timeout)
        finally:
            dedicated.channel.close()

    def dedicated(self, endpoint: str | None) -> Calls:
        """Return a `Calls` with its own connections to `endpoint`, or to any member if it is None.

        The caller must close the result's channel. Raises InvalidArgument or ClientClosed.
        """
        channel = self.channel
        if endpoint is None:
            return Calls(channel.child(channel.endpoints), self.timeout_s)
        known = [each for each in channel.endpoints if each.text == endpoint]
        only = known[0] if known else endpoint_of(endpoint, channel.endpoints[0].tls)
        if (only.tls or only.network == "srv") and not channel.io.has_tls:
            raise e.invalid(f"endpoint {only.text!r}: this client has no TLS; create a new client")
        if not only.tls and all(each.tls for each in channel.endpoints):
            raise e.invalid(f"endpoint {only.text!r} is plaintext, but this client uses only TLS")
        return Calls(channel.child([only]), self.timeout_s)


def _is_doubtful(error: e.ClientError) -> bool:
    """Return whether a write at the storage quota may have been applied despite its error."""
    is_at_quota = isinstance(error, e.ResourceExhausted) and error.message == e.NO_SPACE
    return is_at_quota and not error.unprocessed


def _unknown(error: e.ClientError) -> e.OutcomeUnknown:
    return e.OutcomeUnknown(error.explain(), error.code).during(error.call, error.endpoint)
