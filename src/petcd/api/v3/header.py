"""Builds the response header: cluster ID, member ID, revision and Raft term."""

from petcd.api.service_host import Host
from petcd.wire.header import ResponseHeader


def header_message(host: Host, revision: int) -> ResponseHeader:
    """Return the response header as a message object.

    Performance-critical handlers do not call this function; they encode the header directly.
    """
    member = host.member
    return ResponseHeader(
        cluster_id=member.membership.cluster_id,
        member_id=member.id,
        revision=revision,
        raft_term=member.term,
    )
