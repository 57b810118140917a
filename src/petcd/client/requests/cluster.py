"""Builds the requests of the membership API."""

from collections.abc import Iterable

from petcd.client import methods
from petcd.client.errors import invalid
from petcd.client.peer_urls import BadPeerUrl, checked_peer_urls
from petcd.client.reports import Member
from petcd.client.requests.call import Call, done
from petcd.wire import cluster as wire


def members(linearizable: bool = True) -> Call[list[Member]]:
    """List the members.

    If `linearizable` is false, the contacted member responds from its local member list, which may
    be stale.
    """
    request = wire.MemberListRequest(linearizable=linearizable).encode()
    return Call(methods.MEMBER_LIST, request, _listed, True, "list of members", not linearizable)


def _listed(response: bytes) -> list[Member]:
    return [member_of(each) for each in wire.MemberListResponse.decode(response).members]


def member_of(message: wire.Member) -> Member:
    """Convert a wire message to the public `Member` type."""
    return Member(
        message.ID,
        message.name,
        tuple(message.peerURLs),
        tuple(message.clientURLs),
        message.isLearner,
    )


def add(peer_urls: str | Iterable[str], learner: bool = False) -> Call[Member]:
    """Add a member or learner to the cluster configuration. This does not start its process."""
    urls = _urls(peer_urls)
    request = wire.MemberAddRequest(peerURLs=urls, isLearner=learner).encode()
    return Call(methods.MEMBER_ADD, request, _added, what=f"add member {', '.join(urls)}")


def _added(response: bytes) -> Member:
    member = wire.MemberAddResponse.decode(response).member
    return member_of(member or wire.Member())


def remove(member_id: int) -> Call[None]:
    """Remove a member."""
    request = wire.MemberRemoveRequest(ID=member_id).encode()
    return Call(methods.MEMBER_REMOVE, request, done, what=f"remove member {member_id:x}")


def update(member_id: int, peer_urls: str | Iterable[str]) -> Call[None]:
    """Replace a member's peer URLs."""
    request = wire.MemberUpdateRequest(ID=member_id, peerURLs=_urls(peer_urls)).encode()
    return Call(methods.MEMBER_UPDATE, request, done, what=f"update member {member_id:x}")


def promote(member_id: int) -> Call[None]:
    """Promote a learner to a voter."""
    request = wire.MemberPromoteRequest(ID=member_id).encode()
    return Call(methods.MEMBER_PROMOTE, request, done, what=f"promote member {member_id:x}")


def _urls(given: str | Iterable[str]) -> list[str]:
    try:
        return checked_peer_urls([given] if isinstance(given, str) else list(given))
    except BadPeerUrl as error:
        raise invalid(str(error)) from None
