"""Linearizable reads with ReadIndex, batched into rounds that share one leadership confirmation.

A round is a group of reads that share one read index. Reads that arrive during a round wait for the
next round, because the current round's index may be older than a write that they must see. Each
ReadIndex request, including each retry, has its own ID, so that a late response cannot confirm a
later round. When the leader changes, the request is resent to the new leader immediately, and
clients see no error.

Source: Raft dissertation, section 6.4. The batching into rounds follows etcd.
"""

from collections.abc import Callable
from typing import Any

from petcd.member import Member
from petcd.member.errors import TimedOut
from petcd.server.slow_requests import SlowRequests

RETRY_S = 0.5
# While reads wait for entries to be applied, the leader reconfirms its leadership at this interval,
# so that the time of the last confirmation (`LinearReads.led_s`) stays recent.
CONFIRM_AGAIN_S = 0.1

Serve = Callable[[Any, object], None]


class LinearReads:
    """The reads on one member that are waiting for a read index."""

    def __init__(
        self,
        member: Member,
        next_id: Callable[[], int],
        request_timeout_s: float,
        slow_requests: SlowRequests,
    ) -> None:
        self.failed_total = 0  # rounds that timed out without a read index
        # The number of read rounds that timed out, plus the number of ReadIndex responses that
        # arrived after their round had ended.
        self.slow_total = 0
        # Send time of the latest confirmed ReadIndex request. The member that confirmed the request
        # was the leader at this time or later.
        self.led_s = 0.0
        self._member = member
        self._next_id = next_id
        self._timeout_s = request_timeout_s
        self._slow_requests = slow_requests
        self._waiting: list[tuple[Serve, Any]] = []
        self._round: list[tuple[Serve, Any]] = []
        # The ID and send time of each ReadIndex request that was sent for the current round of
        # reads.
        self._round_ids: dict[bytes, float] = {}
        self._round_started_s = 0.0
        self._asked_s = 0.0
        self._asked_id = 0
        self._leader_id = 0
        self._index: int | None = None

    def add(self, serve: Serve, context: Any) -> None:
        """Queue a read for the next round, which `pump` starts."""
        self._waiting.append((serve, context))

    @property
    def is_idle(self) -> bool:
        """Whether no read is waiting."""
        return not self._waiting and not self._round

    def pump(self, now_s: float) -> None:
        """Serve, retry or time out the current round, and start the next round if possible."""
        if self._round:
            self._continue_round(now_s)
        if not self._round and self._waiting:
            self._round, self._waiting = self._waiting, []
            self._round_started_s = now_s
            self._leader_id = self._member.leader_id
            self._index = None
            self._ask(now_s)

    def confirmed(self, context: bytes, index: int) -> None:
        """Record a read index that Raft confirmed. Responses to earlier rounds are ignored."""
        asked_s = self._round_ids.get(context)
        if asked_s is not None:
            if self._index is None:  # keep the first read index that this round receives
                self._index = index
            self.led_s = max(self.led_s, asked_s)
        elif self._round:
            self.slow_total += 1

    def refuse_all(self) -> None:
        """Fail all reads because the disk has hung past the request timeout.

        The clients can then fail over to another member.
        """
        waiting, self._waiting = self._waiting, []
        refusal = TimedOut()
        self._end(refusal)
        for serve, context in waiting:
            serve(context, refusal)

    def _ask(self, now_s: float) -> None:
        request_id = self._next_id()
        request = request_id.to_bytes(8, "big")
        self._round_ids[request] = now_s
        self._asked_s = now_s
        self._asked_id = request_id
        self._member.node.read_index(request)

    def _continue_round(self, now_s: float) -> None:
        member = self._member
        took_s = now_s - self._round_started_s
        if self._index is not None and member.applied_index >= self._index:
            if took_s > self._slow_requests.apply_s:
                self._report_slow_round(took_s, None)
            self._end(None)
        elif took_s > self._timeout_s:
            if self._index is None:
                self.failed_total += 1
                self.slow_total += 1
                self._slow_requests.read_index_failed(self._timeout_s)
            refusal = TimedOut()
            self._report_slow_round(took_s, refusal)
            self._end(refusal)
        elif self._index is not None:
            # The current round of reads has its read index, but the entries up to that index are
            # not applied yet. On a slow disk that takes a while. Meanwhile the leader keeps sending
            # ReadIndex requests, so that its last leadership confirmation (`led_s`) stays recent.
            if member.is_leader and now_s - self._asked_s >= CONFIRM_AGAIN_S:
                self._ask(now_s)
        elif now_s - self._asked_s >= RETRY_S or self._has_new_leader():
            if now_s - self._asked_s >= RETRY_S:
                self._slow_requests.read_index_retried(self._asked_id, RETRY_S)
            self._leader_id = member.leader_id
            self._ask(now_s)

    def _report_slow_round(self, took_s: float, refusal: Exception | None) -> None:
        self._slow_requests.read_index_late(
            took_s, [context for _, context in self._round], refusal
        )

    def _has_new_leader(self) -> bool:
        """Whether the leader has changed since the ReadIndex request was sent.

        Raft drops the request when the leader changes, so the caller must send it again.
        """
        return self._member.leader_id not in (0, self._leader_id)

    def _end(self, refusal: Exception | None) -> None:
        served, self._round = self._round, []
        self._round_ids.clear()
        self._index = None
        for serve, context in served:
            serve(context, refusal)
