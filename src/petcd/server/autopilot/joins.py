"""Serves the MemberAdd requests of members that were started with `--join`.

    JoinRequest -> the leader removes the old ID, if the request names one -> add a learner

Any voter serves the request. It forwards the request to the leader's peer port if an old ID must be
removed, or if the cluster has other learners: the leader responds with the learner limit. Nothing
is retried here: the joining member repeats its request (see `server.start.joining`).
"""

from collections.abc import Callable

from petcd.api.errors import status_of
from petcd.api.service_host import ContextT, Done, Members
from petcd.core.cluster import MemberInfo, TooManyLearners, format_id
from petcd.core.cluster.kinds import RECONCILER_LEVEL
from petcd.core.cluster.reconciling import OFF
from petcd.core.member import Member
from petcd.core.member.errors import NoLeader, RequestError, TimedOut
from petcd.server.autopilot.actions import Actions
from petcd.server.autopilot.gate import Gate
from petcd.server.autopilot.reconciler import Reconciler
from petcd.server.config.settings import ServerConfig
from petcd.server.membership.member_changes import MemberChanges
from petcd.server.peers.network import PeerCalls
from petcd.wire.codec import DecodeError
from petcd.wire.joining import JoinRequest

REPLACE_PATH = "/petcd/replace"
_REJECTED = 409


class Joins:
    """Adds joining members as learners. Implements `petcd.api.service_host.Joins`."""

    def __init__(
        self,
        *,
        member: Member,
        changes: MemberChanges,
        reconciler: Reconciler,
        gate: Gate,
        actions: Actions,
        calls: PeerCalls,
        config: ServerConfig,
    ) -> None:
        self.reconciler = reconciler
        self._member = member
        self._changes = changes
        self._gate = gate
        self._added = actions.declare("add-learner", "added a joining member as a learner")
        self._calls = calls
        self._timeout_s = config.request_timeout_s

    def join(
        self,
        request: JoinRequest,
        finish: Done[ContextT, tuple[MemberInfo, Members]],
        context: ContextT,
    ) -> None:
        """Add a learner, after removing its old ID. The outcome is (new member, all members)."""

        def added(context: ContextT, outcome: tuple[MemberInfo, Members] | Exception) -> None:
            if not isinstance(outcome, Exception):
                self._added.record(
                    "the member was started with --join",
                    member_id=format_id(outcome[0].id),
                    member_name=request.name,
                    peer_urls=request.peerURLs,
                )
            finish(context, outcome)

        membership, marked = self._member.membership, request.wants_vote

        def learners() -> list[int]:
            return [m.id for m in membership.members() if m.is_learner and m.id != request.replaces]

        def add(limit: int | Exception) -> None:
            if isinstance(limit, Exception):
                finish(context, limit)
            elif (others := learners()) and len(others) >= limit:
                # Rejecting here keeps the joining member's retries out of the log.
                finish(context, TooManyLearners(others[0], "must be promoted or removed first"))
            else:
                urls = request.peerURLs
                self._changes.add(urls, True, added, context, is_marked=marked, learners_max=limit)

        may_exceed_limit = marked and learners() and membership.supports(RECONCILER_LEVEL)
        if not request.replaces and not may_exceed_limit:
            add(membership.learners_max)
        elif set(self._gate.blockers) - {request.replaces}:
            add(RequestError(OFF))
        elif self._member.is_leader:
            self.reconciler.admit(request, add)
        else:
            self._ask_leader(request, add)

    def _ask_leader(self, request: JoinRequest, done: Callable[[int | Exception], None]) -> None:
        def responded(status: int, body: bytes) -> None:
            if status == _REJECTED:
                done(RequestError(body.decode("utf-8", "replace").strip()))
            elif status != 200:
                done(TimedOut())
            else:  # petcd 0.2.0 responds without a limit
                has_limit = body.isdigit() and len(body) < 10
                done(int(body) if has_limit else self._member.membership.learners_max)

        leader_id = self._member.leader_id
        if not leader_id or leader_id == request.replaces:
            done(NoLeader())
        else:
            self._calls.ask(leader_id, REPLACE_PATH, request.encode(), self._timeout_s, responded)

    def serve_replacement(self, body: bytes, respond: Callable[[int, bytes], None]) -> None:
        """Handle a request that another member has forwarded to `REPLACE_PATH`."""
        try:
            request = JoinRequest.decode(body)
        except DecodeError:
            respond(400, b"error unmarshalling request\n")
            return

        def done(limit: int | Exception) -> None:
            if isinstance(limit, Exception):
                respond(_REJECTED, f"{status_of(limit)[1]}\n".encode())
            else:
                respond(200, b"%d" % limit)

        self.reconciler.admit(request, done)
