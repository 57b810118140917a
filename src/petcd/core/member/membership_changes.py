"""Applies the Raft entries that update the cluster's membership data.

These entries are configuration changes, and updates of member attributes, the cluster version and
the downgrade record.
"""

from petcd.core.cluster import MemberInfo, Membership, is_promotion
from petcd.core.cluster.membership import AUTOMATIC, LEARNERS_MAX, RETIRES, annotation
from petcd.core.cluster.versions import Downgrade
from petcd.core.member.publishing import PublishRequest
from petcd.core.raft.types import ConfChange, ConfChangeType
from petcd.wire.membership import ClusterVersionSetRequest, DowngradeInfoSetRequest


def change_membership(membership: Membership, change: ConfChange) -> None:
    """Add, promote, update or remove the member that the change names. Raises ChangeRejected."""
    if change.type == ConfChangeType.REMOVE_NODE:
        membership.check_remove(change.node_id)
        causes = (bool(annotation(change.context, name)) for name in (AUTOMATIC, RETIRES))
        membership.remove(change.node_id, *causes)
        return
    member = MemberInfo.from_json(change.context)
    if change.type == ConfChangeType.UPDATE_NODE:
        membership.check_update(member.id, member.peer_urls)
        membership.update_peer_urls(member.id, member.peer_urls)
    elif is_promotion(change.context):
        membership.check_promote(member.id)
        membership.promote(member.id)
    else:
        membership.check_add(member, annotation(change.context, LEARNERS_MAX))
        membership.add(member)


def publish_member(membership: Membership, body: bytes) -> PublishRequest:
    """Apply a member's attributes from an encoded ClusterMemberAttrSetRequest.

    Returns the decoded request. Raises DecodeError.
    """
    request = PublishRequest.decode(body)
    attributes = request.member_attributes
    if attributes is not None:
        membership.publish(
            request.member_ID, attributes.name, attributes.client_urls, request.petcd_version
        )
    if request.wants_others and request.member_ID != membership.local_id:
        membership.publication_requests += 1
    return request


def set_cluster_version(membership: Membership, body: bytes) -> None:
    """Apply an encoded ClusterVersionSetRequest. Raises DecodeError."""
    membership.set_version(ClusterVersionSetRequest.decode(body).ver)


def set_downgrade(membership: Membership, body: bytes) -> None:
    """Apply an encoded DowngradeInfoSetRequest. Raises DecodeError."""
    request = DowngradeInfoSetRequest.decode(body)
    membership.set_downgrade(Downgrade(True, request.ver) if request.enabled else Downgrade())
