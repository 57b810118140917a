"""Rejects calls that a learner or a leaderless member cannot serve.

    learner      only Status, serializable Range and Snapshot are served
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
from petcd.core.member.errors import NoLeader, NotServedByLearner
from petcd.transport.http2.call import Call
from petcd.transport.router import UNARY, Method, Router
from petcd.wire.codec import DecodeError
from petcd.wire.kv import RangeRequest

# Once the member has had no leader for this many election timeouts, it closes every stream that was
# opened with the gRPC metadata `hasleader: true`.
ELECTIONS_WITHOUT_LEADER = 3
_STATUS = "Status"
_RANGE = "Range"
_SNAPSHOT = "Snapshot"


class Gate:
    """Guards a router's methods according to the member's role, leader and authentication state.

    Call `refresh` after every Raft cycle (one batch of messages, proposals and reads).
    """

    def __init__(self, host: Host, router: Router, election_timeout_s: float) -> None:
        self._host = host
        self._access = AccessGate(host)
        self._leaderless_timeout_s = ELECTIONS_WITHOUT_LEADER * election_timeout_s
        self._unary = [(m, m.handler) for m in router.methods() if m.kind == UNARY]
        self._streams: deque[Call] = deque()  # the streams that require a leader
        self._is_restricted = self._checks_auth = False
        self._without_leader_s: float | None = None
        for method in router.methods():
            if method.kind != UNARY:
                method.handler = self._stream_guard(method, method.handler)
        self.refresh()

    def refresh(self) -> None:
        """Add or remove the checks around the unary handlers to match the member's state.

        Also close the streams that require a leader if there has been no leader for too long.
        """
        member = self._host.member
        is_leaderless = not member.leader_id
        is_restricted = is_leaderless or member.node.raft.is_learner
        checks_auth = self._access.checks_auth
        if is_restricted != self._is_restricted or checks_auth != self._checks_auth:
            self._is_restricted, self._checks_auth = is_restricted, checks_auth
            for method, handler in self._unary:
                served = self._access.guard(method, handler) if checks_auth else handler
                method.handler = self._unary_guard(method, served) if is_restricted else served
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
            rejection = self._rejection(call, self._is_for_learners(method, body))
            if rejection is None:
                handler(call, body)
            else:
                call.fail(*rejection)

        return guarded

    def _stream_guard(self, method: Method, handler: Callable[..., Any]) -> Callable[[Call], None]:
        def guarded(call: Call) -> None:
            rejection = self._rejection(call, method.name == _SNAPSHOT)
            if rejection is not None:
                call.finish(*rejection)
                return
            if needs_leader(call):
                self._forget_ended_streams()
                self._streams.append(call)
            handler(call)

        return guarded

    def _rejection(self, call: Call, is_for_learners: bool) -> tuple[int, str] | None:
        """Return the gRPC status with which to reject the call, or None to serve the call."""
        member = self._host.member
        if member.node.raft.is_learner and not is_for_learners:
            code, text = status_of(NotServedByLearner())
            return FAILED_PRECONDITION if member.membership.etcd_version >= (3, 6) else code, text
        if not member.leader_id and needs_leader(call) and not self._host.expects_leader:
            return status_of(NoLeader())
        return None

    @staticmethod
    def _is_for_learners(method: Method, body: bytes) -> bool:
        if method.name != _RANGE:
            return method.name == _STATUS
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
