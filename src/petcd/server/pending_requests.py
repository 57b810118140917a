"""Tracks proposals that are waiting for their outcome, and times them out.

Every member applies each request. The member that received the request from the client finds the
callback here by request ID, and responds. A request that is not applied in time fails, but may
still be applied later: after a timeout, the client does not know the outcome.

A request that was sent to a previous leader fails with a timeout error as soon as the new leader's
first entry is applied. If the request has not been applied by then, the new leader did not inherit
it in its log, so it has almost certainly been lost. After a leadership transfer, this member waits
up to one election timeout before it fails the request, because the previous leader may still
forward the request to the new leader (see `LeadershipTransfer`).
"""

from collections.abc import Callable, Iterable
from typing import Any

from petcd.api.service_host import Finish
from petcd.member.errors import Stopped, TimedOutByLeaderFailure


class PendingRequests:
    """The proposals that are waiting for their outcome, in order of arrival.

    `by_id` maps each request ID to (finish, context, arrival time). `finish(context, outcome)` is
    the callback that delivers the request's outcome.
    """

    def __init__(
        self,
        timeout_s: float,
        late: Callable[[float], Exception],
        gave_up: Callable[[float, Any], None],
    ) -> None:
        """`late(arrival time)` returns the error for a request that has timed out.

        `gave_up(current time, context)` is called for each such request.
        """
        self.by_id: dict[int, tuple[Finish, Any, float]] = {}
        self.failed_total = 0
        self._orphans: set[int] = set()
        self._timeout_s = timeout_s
        self._late = late
        self._gave_up = gave_up

    def expire(self, now_s: float) -> list[int]:
        """Fail the requests that have timed out, and return their IDs."""
        limit_s = now_s - self._timeout_s
        late = []
        for request_id, waiter in self.by_id.items():
            if waiter[2] > limit_s:
                break
            late.append(request_id)
        for request_id in late:
            given_up = self.by_id.pop(request_id, None)
            if given_up is None:  # removed by an earlier callback
                continue
            finish, context, asked_s = given_up
            self.failed_total += 1
            self._gave_up(now_s, context)
            finish(context, self._late(asked_s))
        return late

    def forget(self, ids: Iterable[int]) -> None:
        """Drop these requests without calling back. Safe to call from a `finish` callback."""
        for request_id in self.by_id.keys() & set(ids):
            del self.by_id[request_id]

    def leader_changed(self, still_queued: Iterable[int]) -> None:
        """Mark the pending requests as sent to a previous leader.

        The requests in `still_queued` are not marked, because they have not been proposed yet.
        """
        self._orphans |= self.by_id.keys() - set(still_queued)

    def term_applied(self) -> None:
        """Fail the requests that were sent to a previous leader.

        Call this once an entry of the new leader's term is applied.
        """
        orphans, self._orphans = self._orphans, set()
        for request_id in sorted(orphans & self.by_id.keys()):
            waiter = self.by_id.pop(request_id, None)
            if waiter is not None:
                finish, context, _ = waiter
                self.failed_total += 1
                finish(context, TimedOutByLeaderFailure())

    @property
    def has_orphans(self) -> bool:
        """Whether any requests are marked as sent to a previous leader."""
        return bool(self._orphans)

    def stop(self) -> None:
        """Fail all requests with Stopped."""
        waiters = list(self.by_id.values())
        self.by_id.clear()
        for finish, context, _ in waiters:
            finish(context, Stopped())
