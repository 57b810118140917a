"""Serves the MemberAdd requests of members that were started with `--join`.

    JoinRequest -> the leader removes the old ID, if the request names one -> add a learner

Any voter serves the request, and forwards the removal to the leader's peer port. Nothing is retried
here: the joining member repeats its request (see `server.start.joining`).
"""

from collections.abc import Callable

from petcd.api.errors import status_of
from petcd.api.service_host import ContextT, Done, Members
from petcd.core.cluster import MemberInfo, TooManyLearners, format_id
from petcd.core.cluster.joining import Applicant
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

        def add(rejection: Exception | None) -> None:
            members, marked = self._member.membership.members(), request.wants_vote
            learners = [m.id for m in members if m.is_learner and m.id != request.replaces]
            if rejection is not None:
                finish(context, rejection)
            elif learners and len(learners) >= self._changes.learner_limit(marked):
                # Rejecting here keeps the joining member's retries out of the log.
                finish(context, TooManyLearners(learners[0], "must be promoted or removed first"))
            else:
                self._changes.add(request.peerURLs, True, added, context, is_marked=marked)

        if not request.replaces:
            add(None)
        elif set(self._gate.blockers) - {request.replaces}:
            add(RequestError(OFF))
        elif self._member.is_leader:
            self._replace(request, add)
        else:
            self._ask_leader(request, add)

    def _replace(self, request: JoinRequest, done: Callable[[Exception | None], None]) -> None:
        applicant = Applicant(request.name, tuple(request.peerURLs))
        self.reconciler.replace(request.replaces, applicant, done)

    def _ask_leader(self, request: JoinRequest, done: Callable[[Exception | None], None]) -> None:
        def responded(status: int, body: bytes) -> None:
            if status == _REJECTED:
                done(RequestError(body.decode("utf-8", "replace").strip()))
            else:
                done(None if status == 200 else TimedOut())

        leader_id = self._member.leader_id
        if not leader_id or leader_id == request.replaces:
            done(NoLeader())
        else:
            self._calls.ask(leader_id, REPLACE_PATH, request.encode(), self._timeout_s, responded)

    def serve_replacement(self, body: bytes, respond: Callable[[int, bytes], None]) -> None:
        """Handle a removal that another member has forwarded to `REPLACE_PATH`."""
        try:
            request = JoinRequest.decode(body)
        except DecodeError:
            respond(400, b"error unmarshalling request\n")
            return

        def done(rejection: Exception | None) -> None:
            if rejection is None:
                respond(200, b"")
            else:
                respond(_REJECTED, f"{status_of(rejection)[1]}\n".encode())

        self._replace(request, done)
