"""Lease renewal and time-to-live requests. Any member accepts them, and the leader serves them.

    client -> any member -> leader (peer port: /leases, /leases/internal) -> response

Only the leader knows when a lease expires, and it must confirm its leadership before it extends a
lease. A member that is not the leader, or cannot confirm its leadership, forwards the request to
the leader it knows of, and retries until the request times out.

A successor can be elected at any moment after a confirmation (see `fast_failover`), and the old
leader may not notice. Two rules keep a renewal by the old leader safe:

* Each renewal has its own confirmation: a ReadIndex request that was sent after the renewal
  arrived. No confirmation is reused, so the renewal precedes everything that a successor does.
* The leader responds less than an election timeout after it sent that ReadIndex request. A
  successor restarts every TTL and adds an election timeout (`Lessor.promote`), so the lease lives
  for its TTL even if the client counts from the response.

A renewal waits for committed entries to be applied only if those entries may grant or revoke the
renewed lease (see `Member.is_lease_current`).

Source: etcd 3.5's lease server. Forwarded requests and their responses use etcd's wire format.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from typing import Any, Generic, NamedTuple, TypeAlias

from petcd.api.service_host import Applied, ContextT, Done, LeaseStatus, ResultT
from petcd.base.scheduler import URGENT, Scheduler
from petcd.base.steps import STEP_ITEMS, STEP_REQUESTS
from petcd.base.steps import finish as finish_steps
from petcd.core.lease import LeaseError, LeaseNotFound, NotPrimary, TimeToLive
from petcd.core.member import Member
from petcd.core.member.apply import LEASE_CHECKPOINT, LEASE_REVOKE, Outcome
from petcd.core.member.errors import NoLeader, Stopped, TimedOut, TimedOutByLeaderFailure
from petcd.core.raft.kinds import NONE
from petcd.server.cycle.linear_reads import LinearReads
from petcd.server.cycle.proposals import Proposals
from petcd.server.peers.network import PeerCalls
from petcd.server.process.loop_and_clocks import Loop
from petcd.wire.codec import DecodeError
from petcd.wire.fast.hot import internal_request
from petcd.wire.header import ResponseHeader
from petcd.wire.internal import LeaseInternalRequest, LeaseInternalResponse
from petcd.wire.lease import (
    LeaseCheckpoint,
    LeaseCheckpointRequest,
    LeaseKeepAliveRequest,
    LeaseKeepAliveResponse,
    LeaseRevokeRequest,
    LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
)
from petcd.wire.stepwise import decode_steps, encode_steps, is_light

RENEW_PATH = "/leases"
TIME_TO_LIVE_PATH = "/leases/internal"
# Delay between retries while the leader does not respond. etcd's value.
RETRY_S = 0.05
# How long after a leadership confirmation the leader may respond, as a fraction of the election
# timeout that a successor adds to every TTL. The rest is a margin for clock drift.
CONFIRMED_FOR = 0.8
NOT_FOUND = b"lease not found\n"
"""The body of the leader's 404 response for a lease that does not exist."""

# A function that sends one request to the leader. Its arguments are the leader's ID, a timeout, and
# a callback that receives the HTTP status and body of the response.
Ask = Callable[[int, float, Callable[[int, bytes], None]], None]
# The leader's parsed response: the outcome, or None to retry. A large response is parsed in steps.
Parsed: TypeAlias = Generator[None, None, ResultT | None] | ResultT | Exception | None


class _LeaderRequest(NamedTuple, Generic[ResultT]):
    """A lease request that only the leader can serve, with the functions that handle it.

    If this member is the leader, the `here` function serves the request locally. Otherwise the
    `ask` function forwards it to the leader, and the `read` function parses the leader's response.
    If `read` returns None, the request is retried until the deadline `until_s`. The outcome is
    passed to the `finish` callback.
    """

    here: Callable[[Done[None, ResultT]], None]
    ask: Ask
    read: Callable[[int, bytes], Parsed[ResultT]]
    until_s: float
    finish: Done[Any, ResultT]
    context: Any


class _Renewal(NamedTuple):
    """A renewal in progress on the leader.

    `led_s` is the latest time at which this member is known to have been the leader.
    """

    lease_id: int
    finish: Done[Any, int]
    context: Any
    led_s: float


class Leases:
    """Serves lease renewals and TTL queries. Implements `petcd.api.service_host.Leases`."""

    def __init__(
        self,
        *,
        member: Member,
        proposals: Proposals,
        reads: LinearReads,
        scheduler: Scheduler,
        loop: Loop,
        calls: PeerCalls,
        request_timeout_s: float,
        election_timeout_s: float,
    ) -> None:
        self._member = member
        self._lessor = member.lessor
        self._proposals = proposals
        self._reads = reads
        self._scheduler = scheduler
        self._loop = loop
        self._calls = calls
        self._timeout_s = request_timeout_s
        self._confirmed_for_s = CONFIRMED_FOR * election_timeout_s
        self._unanswered: list[_LeaderRequest[Any]] = []  # waiting for a retry

    # -- renewal ------------------------------------------------------------------------------

    def renew(
        self, lease_id: int, finish: Done[ContextT, int], context: ContextT, caller: object = None
    ) -> None:
        """Renew a lease. The outcome is its TTL in seconds, or 0 if the lease does not exist."""

        def here(done: Done[None, int]) -> None:
            self.renew_as_leader(lease_id, done, None, caller)

        def ask(leader_id: int, timeout_s: float, answered: Callable[[int, bytes], None]) -> None:
            body = LeaseKeepAliveRequest(ID=lease_id).encode()
            self._calls.ask(leader_id, RENEW_PATH, body, timeout_s, answered)

        until_s = self._loop.time() + self._timeout_s
        self._dispatch(_LeaderRequest(here, ask, parse_renewal, until_s, finish, context))

    def renew_as_leader(
        self, lease_id: int, finish: Done[ContextT, int], context: ContextT, caller: object = None
    ) -> None:
        """Renew a lease without forwarding. The outcome is NotPrimary on a follower."""
        self._reads.confirm(self._confirmed, (lease_id, finish, context), caller)

    def _confirmed(self, asked: tuple[int, Done[Any, int], Any], error: Exception | None) -> None:
        """Continue a renewal once leadership is confirmed. Waits for entries only if necessary."""
        if error is None and not self._member.is_lease_current(asked[0]):
            self._reads.read(self._caught_up, asked)
        else:
            self._caught_up(asked, error)

    @property
    def _led_s(self) -> float:
        """The latest loop time at which the leader is known to have still been the leader.

        This is the send time of the last confirmed ReadIndex request, or the current time on a sole
        voter. A linearizable read is correct however old this time is. A lease renewal needs a
        recent time, because the leader may have been deposed since then without knowing it.
        """
        member = self._member
        return self._loop.time() if member.is_leader and member.is_sole_voter else self._reads.led_s

    def _caught_up(self, asked: tuple[int, Done[Any, int], Any], refusal: Exception | None) -> None:
        """Continue a renewal once leadership is confirmed and the lease state is up to date."""
        lease_id, finish, context = asked
        if isinstance(refusal, Exception):
            finish(context, refusal)
        else:
            self._renew(_Renewal(lease_id, finish, context, self._led_s))

    def _renew(self, renewal: _Renewal) -> None:
        """Renew the lease, or revoke it if it has already expired.

        If the lease has a checkpoint (a replicated remaining TTL), the checkpoint is cleared first.
        """
        lessor, lease_id = self._lessor, renewal.lease_id
        try:
            if lessor.expiring(lease_id, self._loop.time()):
                # Revoke the lease before responding. Otherwise the client could be told that the
                # lease has expired and still read its keys.
                body = LeaseRevokeRequest(ID=lease_id).encode()
                self._propose(LEASE_REVOKE, body, self._expired, renewal)
            elif lessor.is_checkpointed(lease_id):
                self._clear_checkpoint(self._checkpoint_cleared, renewal)
            else:
                self._extend(renewal)
        except LeaseError as error:
            renewal.finish(renewal.context, error)

    def _extend(self, renewal: _Renewal) -> None:
        """Restart the lease's TTL and respond."""
        now_s = self._now_s_of_leader(renewal.led_s)
        renewal.finish(renewal.context, self._lessor.renew(renewal.lease_id, now_s))

    def _now_s_of_leader(self, led_s: float) -> float:
        """Return the current time on the clock that measures lease TTLs.

        `led_s` is the last time at which this member is known to have been the leader. Raises
        NotPrimary if that time is too long ago, or if this member is giving up its leadership.
        """
        now_s = self._loop.time()
        member = self._member
        is_leading = member.is_primary and member.node.raft.lead_transferee == NONE
        if not is_leading or now_s - led_s > self._confirmed_for_s:
            raise NotPrimary
        return now_s

    def _propose(
        self, field_number: int, body: bytes, applied: Applied[_Renewal], renewal: _Renewal
    ) -> None:
        """Propose a lease entry to this member's own Raft log, never forwarding it.

        The entry is based on this leader's lease expiry times, which another leader does not share.
        """
        request_id = self._proposals.ids.take()
        who = self._member.applier.users.as_root()
        data = internal_request(request_id, field_number, body, *who)
        self._proposals.decide_as_leader(request_id, data, applied, renewal)

    def _clear_checkpoint(self, applied: Applied[_Renewal], renewal: _Renewal) -> None:
        """Propose clearing the lease's checkpoint.

        Otherwise the next leader would use the checkpoint and expire the renewed lease too early.
        """
        checkpoints = [LeaseCheckpoint(ID=renewal.lease_id, remaining_TTL=0)]
        body = LeaseCheckpointRequest(checkpoints=checkpoints).encode()
        # If this member is still the leader when the checkpoint entry is applied, it must also have
        # been the leader when it proposed the entry. Record the proposal time as `led_s`.
        self._propose(LEASE_CHECKPOINT, body, applied, renewal._replace(led_s=self._loop.time()))

    def _expired(self, renewal: _Renewal, outcome: Outcome) -> None:
        if isinstance(outcome, Exception) and not isinstance(outcome, LeaseNotFound):
            renewal.finish(renewal.context, _not_primary_if_deposed(outcome))
        else:
            renewal.finish(renewal.context, 0)

    def _checkpoint_cleared(self, renewal: _Renewal, outcome: Outcome) -> None:
        """Clear the checkpoint a second time if necessary, then renew.

        The leader may have proposed a new checkpoint, with the old remaining TTL, while the first
        proposal to clear it was in flight. A third attempt is not needed, because a checkpoint that
        is computed from now on treats the lease as renewed.
        """
        is_refused = isinstance(outcome, Exception)
        if not is_refused and self._lessor.is_checkpointed(renewal.lease_id):
            self._clear_checkpoint(self._extend_unless_failed, renewal)
        else:
            self._extend_unless_failed(renewal, outcome)

    def _extend_unless_failed(self, renewal: _Renewal, outcome: Outcome) -> None:
        if isinstance(outcome, Exception):
            renewal.finish(renewal.context, _not_primary_if_deposed(outcome))
            return
        try:
            self._extend(renewal)
        except LeaseError as error:
            renewal.finish(renewal.context, error)

    # -- time to live ------------------------------------------------------------------------------

    def time_to_live(
        self, lease_id: int, keys: bool, finish: Done[ContextT, LeaseStatus], context: ContextT
    ) -> None:
        """Query a lease. The outcome is (TimeToLive, attached keys) or LeaseNotFound."""

        def here(done: Done[None, LeaseStatus]) -> None:
            self.time_to_live_as_leader(lease_id, keys, done, None)

        def ask(leader_id: int, timeout_s: float, answered: Callable[[int, bytes], None]) -> None:
            request = LeaseTimeToLiveRequest(ID=lease_id, keys=keys)
            body = LeaseInternalRequest(LeaseTimeToLiveRequest=request).encode()
            self._calls.ask(leader_id, TIME_TO_LIVE_PATH, body, timeout_s, answered)

        def read(status: int, body: bytes) -> Parsed[LeaseStatus]:
            return parse_time_to_live(lease_id, status, body)

        until_s = self._loop.time() + self._timeout_s
        self._dispatch(_LeaderRequest(here, ask, read, until_s, finish, context))

    def time_to_live_as_leader(
        self, lease_id: int, keys: bool, finish: Done[ContextT, LeaseStatus], context: ContextT
    ) -> None:
        """Query a lease without forwarding. The outcome is NotPrimary on a follower."""

        def confirmed(context: ContextT, refusal: Exception | None) -> None:
            if isinstance(refusal, Exception):
                finish(context, refusal)
                return
            try:
                now_s = self._now_s_of_leader(self._led_s)
                left = self._lessor.time_to_live(lease_id, now_s)
            except LeaseError as error:
                finish(context, error)
            else:
                if keys:
                    steps = self._with_keys_steps(left, self._lessor.keys(lease_id))
                    self._scheduler.run(steps, finish, context, name="lease keys")
                else:
                    finish(context, (left, []))

        self._reads.read(confirmed, context)

    def answer_time_to_live(
        self, lease_id: int, keys: bool, respond: Callable[[int, bytes], None]
    ) -> None:
        """Serve a TTL query that a follower forwarded. `respond` gets the HTTP status and body."""

        def found(_: None, outcome: LeaseStatus | Exception) -> None:
            steps = time_to_live_response_steps(lease_id, outcome)
            self._scheduler.run(steps, encoded, None, name="lease keys")

        def encoded(_: None, outcome: tuple[int, bytes] | Exception) -> None:
            assert isinstance(outcome, tuple), outcome
            respond(*outcome)

        self.time_to_live_as_leader(lease_id, keys, found, None)

    def _with_keys_steps(
        self, left: TimeToLive, keys: list[bytes]
    ) -> Generator[None, None, LeaseStatus]:
        """Return the outcome of a TTL query, without the keys that v3 clients do not see."""
        shown: list[bytes] = []
        for start in range(0, len(keys), STEP_ITEMS):
            if start:
                yield
            hides = self._member.store.hides
            shown += [key for key in keys[start : start + STEP_ITEMS] if not hides(key)]
        return left, shown

    # -- forwarding to the leader ------------------------------------------------------------------

    def _dispatch(self, pending: _LeaderRequest[ResultT]) -> None:
        """Serve locally on the leader, or forward to the leader. Retries until the deadline."""

        def answered(status: int, body: bytes) -> None:
            outcome = pending.read(status, body)
            if isinstance(outcome, Generator):
                self._scheduler.run(outcome, done, None, name="lease keys")
            else:
                done(None, outcome)

        def done(_: None, outcome: ResultT | Exception | None) -> None:
            if outcome is None or isinstance(outcome, NotPrimary):
                self._retry_later(pending)
            else:
                pending.finish(pending.context, outcome)

        left_s = pending.until_s - self._loop.time()
        leader_id = self._member.leader_id
        if self._proposals.is_stopped:
            pending.finish(pending.context, Stopped())
        elif left_s <= 0:
            pending.finish(pending.context, TimedOut() if leader_id else NoLeader())
        elif self._member.is_leader:
            pending.here(done)
        elif leader_id:
            pending.ask(leader_id, left_s, answered)
        else:
            self._retry_later(pending)

    def _retry_later(self, pending: _LeaderRequest[ResultT]) -> None:
        self._unanswered.append(pending)
        if len(self._unanswered) == 1:
            self._loop.call_later(RETRY_S, self._retry_all)

    def _retry_all(self) -> None:
        """Retry all waiting requests if there is a leader.

        Without a leader, many requests can accumulate and none can succeed. In that case this
        method only fails the requests that have timed out, and keeps the others waiting.
        """
        retries, self._unanswered = self._unanswered, []
        if not self._member.leader_id and not self._proposals.is_stopped:
            now_s = self._loop.time()
            self._unanswered = [each for each in retries if each.until_s > now_s]
            retries = [each for each in retries if each.until_s <= now_s]
            if self._unanswered:
                self._loop.call_later(RETRY_S, self._retry_all)
        self._scheduler.run(
            self._retry_steps(retries), _raise_error, None, name="lease retries", priority=URGENT
        )

    def _retry_steps(self, retries: list[_LeaderRequest[Any]]) -> Generator[None, None, None]:
        for number, pending in enumerate(retries, 1):
            self._dispatch(pending)
            if number % STEP_REQUESTS == 0 or self._scheduler.is_step_over():
                yield


def _raise_error(context: None, outcome: Exception | None) -> None:
    if isinstance(outcome, Exception):
        raise outcome


def _not_primary_if_deposed(refusal: Exception) -> Exception:
    """Convert a proposal error caused by lost leadership to NotPrimary, which triggers a retry."""
    is_deposed = isinstance(refusal, (NoLeader, TimedOutByLeaderFailure))
    return NotPrimary() if is_deposed else refusal


# -- responses on the peer port --------------------------------------------------------------------


def parse_renewal(status: int, body: bytes) -> int | None:
    """Parse the leader's renewal response: the TTL, 0 for an unknown lease, or None to retry."""
    if (status, body) == (404, NOT_FOUND):  # check the body: a proxy may also respond with 404
        return 0
    try:
        return LeaseKeepAliveResponse.decode(body).TTL if status == 200 else None
    except DecodeError:
        return None


def renewal_response(lease_id: int, outcome: int | Exception) -> tuple[int, bytes]:
    """Return the HTTP status and body of the response to a forwarded renewal."""
    if outcome == 0:
        return 404, NOT_FOUND
    if isinstance(outcome, Exception):
        return _error_response(outcome)
    return 200, LeaseKeepAliveResponse(ID=lease_id, TTL=outcome).encode()


def parse_time_to_live(lease_id: int, status: int, body: bytes) -> Parsed[LeaseStatus]:
    """Parse the leader's TTL response: (TimeToLive, keys), LeaseNotFound, or None to retry.

    For a response with many keys, returns a generator of steps whose return value is that result.
    """
    if (status, body) == (404, NOT_FOUND):
        return LeaseNotFound(lease_id)
    if status != 200:
        return None
    steps = _time_to_live_steps(body)
    return finish_steps(steps) if is_light(LeaseInternalResponse, body) else steps


def _time_to_live_steps(body: bytes) -> Generator[None, None, LeaseStatus | None]:
    try:
        answer = (yield from decode_steps(LeaseInternalResponse, body)).LeaseTimeToLiveResponse
    except DecodeError:
        return None
    return None if answer is None else (TimeToLive(answer.TTL, answer.grantedTTL), answer.keys)


def time_to_live_response_steps(
    lease_id: int, outcome: LeaseStatus | Exception
) -> Generator[None, None, tuple[int, bytes]]:
    """Return the HTTP status and body of the response to a forwarded TTL query."""
    if isinstance(outcome, LeaseNotFound):
        return 404, NOT_FOUND
    if isinstance(outcome, Exception):
        return _error_response(outcome)
    left, keys = outcome
    answer = LeaseTimeToLiveResponse(
        header=ResponseHeader(),
        ID=lease_id,
        TTL=left.remaining_s,
        grantedTTL=left.granted_s,
        keys=keys,
    )
    return 200, (yield from encode_steps(LeaseInternalResponse(LeaseTimeToLiveResponse=answer)))


def _error_response(refusal: Exception) -> tuple[int, bytes]:
    if isinstance(refusal, NotPrimary):
        return 400, b"not a primary lessor\n"
    if isinstance(refusal, TimedOut):
        return 408, b"waiting for node to catch up its applied index has timed out\n"
    return 500, b"Internal Server Error\n"
