"""etcdserverpb.Cluster: lists members and changes the membership."""

from petcd.api.errors import INVALID_ARGUMENT, CallError
from petcd.api.peer_urls import BadPeerUrls, read_peer_urls
from petcd.api.service_host import Host, read_barrier
from petcd.api.v3.credentials import token_of
from petcd.api.v3.header import header_message
from petcd.api.v3.unary import (
    serve_unary,
    unary_handler,
)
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
from petcd.wire.header import ResponseHeader
from petcd.wire.join_request import JoinRequest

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
        tasks = self._host.tasks
        serve_unary(router, tasks, rpcs.CLUSTER, MemberList=self.member_list)
        # A JoinRequest is a MemberAddRequest with more fields.
        router.serve(
            rpcs.CLUSTER, MemberAdd=unary_handler(tasks, JoinRequest.decode, self.member_add)
        )
        serve_unary(
            router,
            tasks,
            rpcs.CLUSTER,
            MemberRemove=self.member_remove,
            MemberUpdate=self.member_update,
            MemberPromote=self.member_promote,
        )

    async def member_list(self, call: Call, request: MemberListRequest) -> MemberListResponse:
        """Handle MemberList. The read is linearizable only if the request sets `linearizable`."""
        if request.linearizable:
            await read_barrier(self._host)
        members = self._host.member.membership.members()
        return MemberListResponse(header=self._header(), members=_messages(members))

    async def member_add(self, call: Call, request: JoinRequest) -> MemberAddResponse:
        """Handle MemberAdd.

        The response contains the new member, which has not started yet, and the full member list.
        """
        host = self._host
        request.peerURLs = _checked_urls(request.peerURLs)
        if request.name:
            adding = host.admission.join(request)
        else:
            adding = host.conf_changes.add(request.peerURLs, request.isLearner)
        added, members = await host.tasks.spawn(adding)
        return MemberAddResponse(
            header=self._header(), member=member_message(added), members=_messages(members)
        )

    async def member_remove(self, call: Call, request: MemberRemoveRequest) -> MemberRemoveResponse:
        """Handle MemberRemove. A removed member ID can never rejoin."""
        host = self._host
        members = await host.tasks.spawn(host.conf_changes.remove(request.ID))
        return MemberRemoveResponse(header=self._header(), members=_messages(members))

    async def member_update(self, call: Call, request: MemberUpdateRequest) -> MemberUpdateResponse:
        """Handle MemberUpdate, which changes a member's peer URLs.

        petcd validates the URLs before it proposes the change. etcd does not, and the other members
        of an etcd cluster then exit when they apply a change with invalid URLs.
        """
        host = self._host
        _checked_urls(request.peerURLs)
        members = await host.tasks.spawn(host.conf_changes.update(request.ID, request.peerURLs))
        return MemberUpdateResponse(header=self._header(), members=_messages(members))

    async def member_promote(
        self, call: Call, request: MemberPromoteRequest
    ) -> MemberPromoteResponse:
        """Handle MemberPromote, which turns a learner that has caught up into a voter."""
        host = self._host
        members = await host.tasks.spawn(host.promotions.promote(request.ID, token_of(call) or b""))
        return MemberPromoteResponse(header=self._header(), members=_messages(members))

    def _header(self) -> ResponseHeader:
        # As in etcd, response headers of the Cluster service have revision 0.
        return header_message(self._host, 0)


def _messages(members: list[MemberInfo]) -> list[Member]:
    return [member_message(member) for member in members]


def _checked_urls(urls: list[str]) -> list[str]:
    try:
        return read_peer_urls(urls)
    except BadPeerUrls:
        raise CallError(INVALID_ARGUMENT, _BAD_URLS) from None
