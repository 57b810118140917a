"""Lease renewal and time-to-live requests. Any member accepts them, and the leader serves them.

    client -> any member -> leader (peer port: /leases, /leases/internal) -> response

Only the leader knows when a lease expires. Any other member forwards the request to the leader it
knows of, and retries until the request times out. `peers.leader_calls` ends the wait for a leader
that has been replaced.

A lease never expires while its renewals reach the leader. The leader suspends the lease's expiry
when a renewal arrives, and restarts the TTL when the renewal ends, with or without success. A
longer life breaks no promise, so this needs no quorum, and no peer, disk or apply queue delays it.

A renewal that is acknowledged with a TTL keeps the lease for that TTL from the time of its arrival,
under every leader. The acknowledgement is a promise, so it waits for a ReadIndex request that was
sent after the arrival. No confirmation is reused, because `fast_failover` can replace a running
leader at any moment.

* No earlier leader revokes the lease. This leader has applied an entry of its own term, so each
  revocation of an earlier term is either applied or can never be committed.
* This leader has proposed no revocation, because the lease had not expired at the arrival.
* A quorum followed this leader after the arrival, so every successor is elected after the arrival.
  A successor restarts the TTL (`Lessor.promote`), and any checkpoint has been cleared by then.

The argument does not depend on the age of the confirmation. A limit on that age would serve only
clients that count the TTL from the response, and would reject every renewal on a slow network. A
successor adds an election timeout to each TTL, so those clients are still right if the response
reaches them within an election timeout of the request. No server can promise them more, because
the response can also be delayed after it was sent.

A renewal waits for committed entries to be applied only if those entries may grant or revoke the
renewed lease (see `Member.is_lease_current`).

Source: etcd 3.5's lease server. Forwarded requests and their responses use etcd's wire format,
except for the batches of `petcd.server.peers.renewal_batches`.
"""

from collections.abc import Callable, Generator
from typing import Any, NamedTuple

from petcd.api.service_host import Applied, Done, LeaseStatus
from petcd.base import steps
from petcd.base.scheduler import URGENT, Scheduler
from petcd.base.steps import finish as finish_steps
from petcd.core.lease import LeaseError, LeaseNotFound, NotPrimary, TimeToLive
from petcd.core.member import Member
from petcd.core.member.apply import LEASE_CHECKPOINT, LEASE_REVOKE, Outcome
from petcd.core.member.errors import NoLeader, Stopped, TimedOut, TimedOutByLeaderFailure
from petcd.server.cycle.linear_reads import LinearReads
from petcd.server.cycle.proposals import Proposals
from petcd.server.peers.network import PeerCalls
from petcd.server.peers.renewal_batches import RenewalBatches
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

TIME_TO_LIVE_PATH = "/leases/internal"
# Delay between retries while the leader does not respond. etcd's value.
RETRY_S = 0.05
NOT_FOUND = b"lease not found\n"
"""The body of the leader's 404 response for a lease that does not exist."""

# A function that sends one request to the leader. Its arguments are the leader's ID, a timeout, and
# a callback that receives the HTTP status and body of the response.
Ask = Callable[[int, float, Callable[[int, bytes], None]], None]
# The leader's parsed response: the outcome, or None to retry. A large response is parsed in steps.
type Parsed[ResultT] = Generator[None, None, ResultT | None] | ResultT | Exception | None


class _LeaderRequest[ResultT](NamedTuple):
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
    """A renewal in progress on the leader."""

    lease_id: int
    finish: Done[Any, int]
    context: Any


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
    ) -> None:
        self._member = member
        self._lessor = member.lessor
        self._proposals = proposals
        self._reads = reads
        self._scheduler = scheduler
        self._loop = loop
        self._calls = calls
        self._batches = RenewalBatches(member, calls, request_timeout_s)
        self._timeout_s = request_timeout_s
        self._unanswered: list[_LeaderRequest[Any]] = []  # waiting for a retry

    # -- renewal ------------------------------------------------------------------------------

    def renew[ContextT](
        self, lease_id: int, finish: Done[ContextT, int], context: ContextT, caller: object = None
    ) -> None:
        """Renew a lease. The outcome is its TTL in seconds, or 0 if the lease does not exist."""

        def here(done: Done[None, int]) -> None:
            self.renew_as_leader(lease_id, done, None, caller)

        def ask(leader_id: int, timeout_s: float, answered: Callable[[int, bytes], None]) -> None:
            body = LeaseKeepAliveRequest(ID=lease_id).encode()
            self._batches.ask(leader_id, body, timeout_s, answered)

        until_s = self._loop.time() + self._timeout_s
        self._dispatch(_LeaderRequest(here, ask, parse_renewal, until_s, finish, context))

    def renew_as_leader[ContextT](
        self, lease_id: int, finish: Done[ContextT, int], context: ContextT, caller: object = None
    ) -> None:
        """Renew a lease without forwarding. The outcome is NotPrimary on a follower."""
        self._lessor.begin_renewal(lease_id, self._loop.time())
        self._reads.confirm(self._confirmed, _Renewal(lease_id, finish, context), caller)

    def _confirmed(self, renewal: _Renewal, error: Exception | None) -> None:
        """Continue a renewal once leadership is confirmed. Waits for entries only if necessary."""
        if error is None and not self._member.is_lease_current(renewal.lease_id):
            self._reads.read(self._caught_up, renewal)
        else:
            self._caught_up(renewal, error)

    def _caught_up(self, renewal: _Renewal, error: Exception | None) -> None:
        """Renew the lease, now that its state is up to date, or revoke it if it has expired."""
        lessor, lease_id = self._lessor, renewal.lease_id
        if error is not None or not self._is_primary:
            self._end(renewal, error or NotPrimary())
        elif lessor.expiring(lease_id, self._loop.time()):
            self._revoke(renewal)
        elif lessor.is_checkpointed(lease_id):
            # The next leader would use the checkpoint, and expire the renewed lease too early.
            # The lease gets no new checkpoint until the renewal ends.
            checkpoints = [LeaseCheckpoint(ID=lease_id, remaining_TTL=0)]
            body = LeaseCheckpointRequest(checkpoints=checkpoints).encode()
            self._propose(LEASE_CHECKPOINT, body, self._checkpoint_cleared, renewal)
        else:
            self._end(renewal, lessor.renew(lease_id, self._loop.time()))

    @property
    def _is_primary(self) -> bool:
        # The lessor learns of lost leadership only at the end of a Raft cycle's WAL write.
        return self._member.is_primary and self._lessor.primary

    def _end(self, renewal: _Renewal, outcome: int | Exception) -> None:
        """Let the lease expire again, and respond. Every renewal ends here, exactly once."""
        self._lessor.end_renewal(renewal.lease_id, self._loop.time())
        renewal.finish(renewal.context, outcome)

    def _revoke(self, renewal: _Renewal) -> None:
        """Revoke an expired lease before responding, so that the client no longer finds its keys.

        If the log already revokes the lease, the renewal is retried instead: a second revocation
        could follow a new grant of the same ID.
        """
        if self._member.unapplied_leases.may_be_revoked(renewal.lease_id):
            self._end(renewal, NotPrimary())
        else:
            body = LeaseRevokeRequest(ID=renewal.lease_id).encode()
            self._propose(LEASE_REVOKE, body, self._revoked, renewal)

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

    def _revoked(self, renewal: _Renewal, outcome: Outcome) -> None:
        if isinstance(outcome, Exception) and not isinstance(outcome, LeaseNotFound):
            self._end(renewal, _not_primary_if_deposed(outcome))
        else:
            self._end(renewal, 0)

    def _checkpoint_cleared(self, renewal: _Renewal, outcome: Outcome) -> None:
        if isinstance(outcome, Exception):
            self._end(renewal, _not_primary_if_deposed(outcome))
        elif not self._is_primary or self._lessor.remainder(renewal.lease_id):
            self._end(renewal, NotPrimary())  # another leader has led meanwhile
        else:
            self._end(renewal, self._lessor.renew(renewal.lease_id, self._loop.time()))

    # -- time to live ------------------------------------------------------------------------------

    def time_to_live[ContextT](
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

    def time_to_live_as_leader[ContextT](
        self, lease_id: int, keys: bool, finish: Done[ContextT, LeaseStatus], context: ContextT
    ) -> None:
        """Query a lease without forwarding. The outcome is NotPrimary on a follower."""
        asked_s = self._loop.time()

        def confirmed(context: ContextT, refusal: Exception | None) -> None:
            if isinstance(refusal, Exception):
                finish(context, refusal)
                return
            try:
                left = self._left(lease_id, asked_s)
            except LeaseError as error:
                finish(context, error)
            else:
                if keys:
                    steps = self._with_keys_steps(left, self._lessor.keys(lease_id))
                    self._scheduler.run(steps, finish, context, name="lease keys")
                else:
                    finish(context, (left, []))

        self._reads.read(confirmed, context)

    def _left(self, lease_id: int, asked_s: float) -> TimeToLive:
        """Return a lease's TTL, counted from the arrival of the query at `asked_s`.

        The confirmation covers that time and no later time. Counted from now, a leader that was
        paused would report 0 for a lease that is being renewed at its successor.
        """
        if not self._is_primary:
            raise NotPrimary
        then_s = self._lessor.time_to_live(lease_id, asked_s).remaining_s
        now_s, granted_s = self._lessor.time_to_live(lease_id, self._loop.time())
        return TimeToLive(min(then_s, max(now_s, granted_s)), granted_s)  # it may have been renewed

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
        for start in range(0, len(keys), steps.STEP_ITEMS):
            if start:
                yield
            hides = self._member.store.hides
            shown += [key for key in keys[start : start + steps.STEP_ITEMS] if not hides(key)]
        return left, shown

    # -- forwarding to the leader ------------------------------------------------------------------

    def _dispatch[ResultT](self, pending: _LeaderRequest[ResultT]) -> None:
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

    def _retry_later[ResultT](self, pending: _LeaderRequest[ResultT]) -> None:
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

    def _retry_steps(self, retries: list[_LeaderRequest[Any]]) -> Generator[None]:
        for number, pending in enumerate(retries, 1):
            self._dispatch(pending)
            if number % steps.STEP_REQUESTS == 0 or self._scheduler.is_step_over():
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
