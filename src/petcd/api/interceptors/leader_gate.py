"""Rejects calls that a learner or a leaderless member cannot serve.

    learner      only the methods that `wire.rpcs` allows on learners are served
    no leader    calls with the metadata `hasleader: true` are rejected, except during a leadership
                 transfer or a fast failover; open streams with that metadata are closed after three
                 election timeouts

A unary call that is not rejected here then goes through the permission checks of the `access_gate`
module.

These checks are implemented as wrappers around the handlers. Unary handlers are wrapped only while
the member is a learner or has no leader, so the checks add no cost to unary calls at other times.
Streaming handlers are always wrapped, so every new stream is checked.

Source: etcd 3.5's interceptors.
"""

from collections import deque
from collections.abc import Callable
from typing import Any

from petcd.api.errors import FAILED_PRECONDITION, status_of
from petcd.api.interceptors.access_gate import AccessGate
from petcd.api.service_host import Host
from petcd.api.v3.client_version import client_version
from petcd.core.cluster.versions import OLDEST
from petcd.core.member.errors import NoLeader, NotServedByLearner
from petcd.transport.http2.call import Call
from petcd.transport.http2.server import Http2ServerEngine
from petcd.transport.router import UNARY, Method
from petcd.wire.codec import DecodeError
from petcd.wire.kv import RangeRequest
from petcd.wire.rpcs import ANY, IF_SERIALIZABLE, RPCS

# Once the member has had no leader for this many election timeouts, it closes every stream that was
# opened with the gRPC metadata `hasleader: true`.
ELECTIONS_WITHOUT_LEADER = 3
WARNING_INTERVAL_S = 10.0


class Gate:
    """Guards methods according to the member's role, leader and authentication state.

    Call `refresh` after every Raft cycle (one batch of messages, proposals and reads).
    """

    def __init__(self, host: Host, election_timeout_s: float, warn: Callable[..., None]) -> None:
        self._host = host
        self._warn = warn
        self._next_warning_s = 0.0
        self._access = AccessGate(host)
        self._leaderless_timeout_s = ELECTIONS_WITHOUT_LEADER * election_timeout_s
        self._unary: list[tuple[Method, Method]] = []  # (guarded method, inner method)
        self._streams: deque[Call] = deque()  # the streams that require a leader
        self._is_restricted = self._checks_auth = False
        self._without_leader_s: float | None = None
        self.refresh()

    def intercept(self, method: Method) -> Method:
        """Return a method that runs the checks before it calls `method`."""
        if method.kind != UNARY:
            return method.with_handler(self._stream_guard(method, method.handler))
        front = method.with_handler(self._unary_handler(method))
        self._unary.append((front, method))
        return front

    def _unary_handler(self, method: Method) -> Callable[..., Any]:
        served = self._access.guard(method, method.handler) if self._checks_auth else method.handler
        return self._unary_guard(method, served) if self._is_restricted else served

    def refresh(self) -> None:
        """Add or remove the checks around the unary handlers to match the member's state.

        Also close the streams that require a leader if there has been no leader for too long.
        """
        member = self._host.member
        is_leaderless = not member.leader_id
        is_restricted = is_leaderless or member.is_learner
        checks_auth = self._access.checks_auth
        if is_restricted != self._is_restricted or checks_auth != self._checks_auth:
            self._is_restricted, self._checks_auth = is_restricted, checks_auth
            for front, method in self._unary:
                front.handler = self._unary_handler(method)
        if self._streams:
            self._forget_ended_streams()
        if is_leaderless:
            self._wait_for_leader()
        else:
            self._without_leader_s = None

    def _wait_for_leader(self) -> None:
        now_s = self._host.monotonic_s()
        if self._without_leader_s is None:
            self._without_leader_s = now_s
        elif self._streams and now_s - self._without_leader_s >= self._leaderless_timeout_s:
            streams, self._streams = self._streams, deque()
            for call in streams:
                call.end(*status_of(NoLeader()))

    # -- guards -------------------------------------------------------------------------------

    def _unary_guard(
        self, method: Method, handler: Callable[..., Any]
    ) -> Callable[[Call, bytes], None]:
        def guarded(call: Call, body: bytes) -> None:
            rejection = self._rejection(method, call, self._is_for_learners(method, body))
            if rejection is None:
                handler(call, body)
            else:
                call.fail(*rejection)

        return guarded

    def _stream_guard(self, method: Method, handler: Callable[..., Any]) -> Callable[[Call], None]:
        def guarded(call: Call) -> None:
            rejection = self._rejection(method, call, RPCS[method.path].served_by is ANY)
            if rejection is not None:
                call.finish(*rejection)
                if self._host.member.is_learner:
                    self._reconnect_go_client(call)
                return
            if needs_leader(call):
                self._forget_ended_streams()
                self._streams.append(call)
            handler(call)

        return guarded

    def _reconnect_go_client(self, call: Call) -> None:
        """Send GOAWAY to a Go client whose stream this learner has rejected. Open calls finish.

        etcd's Go client retries watch and keep-alive streams silently, and logs in before every
        attempt. It uses its endpoints in turn, so with two endpoints every login can reach the
        voter and every stream the learner. After a GOAWAY, grpc-go continues at a random endpoint.
        A status that stops the retries would also end the watches of clients that do move on.
        """
        if b"grpc-go/" not in (call.head.first(b"user-agent") or b""):
            return
        if isinstance(call.engine, Http2ServerEngine):  # not a call of the JSON gateway
            call.engine.drain("the member closed the connection")
        now_s = self._host.monotonic_s()
        if now_s >= self._next_warning_s:
            self._next_warning_s = now_s + WARNING_INTERVAL_S
            self._warn(
                "rejected a stream on a learner",
                remote_addr=call.peer,
                advice="the client may wait without an error unless it can reach a voting member",
            )

    def _rejection(
        self, method: Method, call: Call, is_for_learners: bool
    ) -> tuple[int, str] | None:
        """Return the gRPC status with which to reject the call, or None to serve the call."""
        member = self._host.member
        if member.is_learner and not is_for_learners:
            code, text = status_of(NotServedByLearner())
            # etcd 3.6 changed the code. The Go client retries a write on another endpoint only if
            # the code is that of its own version. That rule does not apply to streams.
            declared = client_version(call) if method.kind == UNARY else None
            version = max(member.membership.etcd_version, declared or OLDEST)
            return FAILED_PRECONDITION if version >= (3, 6) else code, text
        if not member.leader_id and needs_leader(call) and not self._host.expects_leader:
            return status_of(NoLeader())
        return None

    @staticmethod
    def _is_for_learners(method: Method, body: bytes) -> bool:
        served_by = RPCS[method.path].served_by
        if served_by is not IF_SERIALIZABLE:
            return served_by is ANY
        try:
            return RangeRequest.decode(body).serializable
        except DecodeError:
            # Let the malformed request through, so that the Range handler reports the error.
            return True

    def _forget_ended_streams(self) -> None:
        """Check the next two streams in turn, which is faster than streams are added."""
        for _ in range(min(2, len(self._streams))):
            call = self._streams.popleft()
            if not call.has_ended:
                self._streams.append(call)


def needs_leader(call: Call) -> bool:
    """Return whether the client asked for the call to fail when the member has no leader."""
    return call.metadata().get(b"hasleader") == b"true"
