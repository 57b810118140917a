"""Leases: keys attached to a lease are deleted when the client stops renewing the lease.

Like the store, the lessor is a replicated state machine: the set of leases, their TTLs and their
keys change only when a log entry is applied. Only the leader tracks expiry times, and it proposes a
revocation when a lease expires.
"""

from petcd.core.lease.errors import (
    LeaseError,
    LeaseExists,
    LeaseNotFound,
    LeaseRecordCorrupt,
    NotPrimary,
    TtlTooLarge,
)
from petcd.core.lease.lessor import (
    TTL_S_MAX,
    Lessor,
    TimeToLive,
    ttl_s_min,
)

__all__ = [
    "TTL_S_MAX",
    "LeaseError",
    "LeaseExists",
    "LeaseNotFound",
    "LeaseRecordCorrupt",
    "Lessor",
    "NotPrimary",
    "TimeToLive",
    "TtlTooLarge",
    "ttl_s_min",
]
