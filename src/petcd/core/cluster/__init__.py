"""Cluster membership: the current members, the removed members and the cluster version.

Like the key-value store, membership is a replicated state machine that changes only when a log
entry is applied. Membership is stored in the backend database, so that it is saved in the same
transaction as the applied index. The server runs the strict reconfiguration check (`quorum_check`)
before it proposes a membership change. This package opens no network connections.
"""

from petcd.core.cluster.ids import cluster_id, format_id, member_id, parse_id
from petcd.core.cluster.membership import (
    ChangeRejected,
    LastVoter,
    MemberExists,
    MemberInfo,
    MemberNotFound,
    Membership,
    NotALearner,
    PeerUrlExists,
    TooManyLearners,
    is_promotion,
    promotion,
)

__all__ = [
    "ChangeRejected",
    "LastVoter",
    "MemberExists",
    "MemberInfo",
    "MemberNotFound",
    "Membership",
    "NotALearner",
    "PeerUrlExists",
    "TooManyLearners",
    "cluster_id",
    "format_id",
    "is_promotion",
    "member_id",
    "parse_id",
    "promotion",
]
