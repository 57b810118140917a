"""etcdserverpb.Cluster: lists members and changes the membership."""

from petcd.api.errors import INVALID_ARGUMENT, status_of
from petcd.api.peer_urls import BadPeerUrls, read_peer_urls
from petcd.api.service_host import Host
from petcd.api.v3.credentials import token_of
from petcd.api.v3.header import header_message
from petcd.core.cluster import MemberInfo
from petcd.transport.http2.call import Call
from petcd.transport.router import Router
from petcd.wire import rpcs
from petcd.wire.cluster import (
    Member,
    MemberAddResponse,
    MemberListRequest,
    MemberListResponse,
    MemberPromoteRequest,
    MemberPromoteResponse,
    MemberRemoveRequest,
    MemberRemoveResponse,
    MemberUpdateRequest,
    MemberUpdateResponse,
)
from petcd.wire.codec import DecodeError
from petcd.wire.joining import JoinRequest

_ResponseType = type[
    MemberListResponse | MemberPromoteResponse | MemberRemoveResponse | MemberUpdateResponse
]
_BAD_URLS = "etcdserver: given member URLs are invalid"


def member_message(member: MemberInfo) -> Member:
    """Convert a member to its API message."""
    return Member(
        ID=member.id,
        name=member.name,
        peerURLs=list(member.peer_urls),
        clientURLs=list(member.client_urls),
        isLearner=member.is_learner,
    )


class ClusterService:
    """Handlers of the Cluster service."""

    def __init__(self, host: Host) -> None:
        self._host = host

    def register(self, router: Router) -> None:
        """Add the methods to the router."""
        router.serve(
            rpcs.CLUSTER,
            MemberList=self.member_list,
            MemberAdd=self.member_add,
            MemberRemove=self.member_remove,
            MemberUpdate=self.member_update,
            MemberPromote=self.member_promote,
        )

    def member_list(self, call: Call, body: bytes) -> None:
        """Handle MemberList. The read is linearizable only if the request sets `linearizable`."""
        try:
            request = MemberListRequest.decode(body)
        except DecodeError as error:
            call.fail(*status_of(error))
            return
        if request.linearizable:
            self._host.read(self._respond_list, call)
        else:
            self._respond_list(call, None)

    def _respond_list(self, call: Call, rejection: object) -> None:
        outcome = self._host.member.membership.members() if rejection is None else rejection
        self._respond((call, MemberListResponse), outcome)

    def member_add(self, call: Call, body: bytes) -> None:
        """Handle MemberAdd.

        The response contains the new member, which has not started yet, and the full member list.
        """
        try:
            request = JoinRequest.decode(body)
            urls = read_peer_urls(request.peerURLs)
        except DecodeError as error:
            call.fail(*status_of(error))
        except BadPeerUrls:
            call.fail(INVALID_ARGUMENT, _BAD_URLS)
        else:
            if request.name:
                request.peerURLs = urls
                self._host.joins.join(request, self._respond_add, call)
            else:
                self._host.member_changes.add(urls, request.isLearner, self._respond_add, call)

    def _respond_add(self, call: Call, outcome: object) -> None:
        if isinstance(outcome, Exception):
            call.fail(*status_of(outcome))
            return
        assert isinstance(outcome, tuple), outcome
        added, members = outcome
        response = MemberAddResponse(
            header=header_message(self._host, 0),
            member=member_message(added),
            members=[member_message(member) for member in members],
        )
        call.reply(response.encode())

    def member_remove(self, call: Call, body: bytes) -> None:
        """Handle MemberRemove. A removed member ID can never rejoin."""
        try:
            request = MemberRemoveRequest.decode(body)
        except DecodeError as error:
            call.fail(*status_of(error))
            return
        context = (call, MemberRemoveResponse)
        self._host.member_changes.remove(request.ID, self._respond, context)

    def member_update(self, call: Call, body: bytes) -> None:
        """Handle MemberUpdate, which changes a member's peer URLs.

        petcd validates the URLs before it proposes the change. etcd does not, and the other members
        of an etcd cluster then exit when they apply a change with invalid URLs.
        """
        try:
            request = MemberUpdateRequest.decode(body)
            read_peer_urls(request.peerURLs)
        except DecodeError as error:
            call.fail(*status_of(error))
        except BadPeerUrls:
            call.fail(INVALID_ARGUMENT, _BAD_URLS)
        else:
            context = (call, MemberUpdateResponse)
            self._host.member_changes.update(request.ID, request.peerURLs, self._respond, context)

    def member_promote(self, call: Call, body: bytes) -> None:
        """Handle MemberPromote, which turns a learner that has caught up into a voter."""
        try:
            request = MemberPromoteRequest.decode(body)
        except DecodeError as error:
            call.fail(*status_of(error))
            return
        context = (call, MemberPromoteResponse)
        self._host.member_changes.promote(request.ID, self._respond, context, token_of(call) or b"")

    def _respond(self, context: tuple[Call, _ResponseType], outcome: object) -> None:
        """Send a response of the given type with the member list, or fail the call.

        This serves every Cluster method except MemberAdd, because their responses all have just the
        fields `header` and `members`.
        """
        call, kind = context
        if isinstance(outcome, Exception):
            call.fail(*status_of(outcome))
            return
        assert isinstance(outcome, list), outcome
        # As in etcd, response headers of the Cluster service have revision 0.
        members = [member_message(member) for member in outcome]
        call.reply(kind(header=header_message(self._host, 0), members=members).encode())
