"""The lessor's errors.

Each exception carries only data, such as the lease ID. The API layer turns it into the error
message that clients see.
"""

from petcd.base.data_faults import Fault


class LeaseError(Exception):
    """Base class of lease errors.

    Every member raises the same error for the same request. The exception is NotPrimary, which
    depends on whether the member is the leader.
    """


class LeaseNotFound(LeaseError):
    """No lease has this ID."""

    def __init__(self, lease_id: int) -> None:
        super().__init__(f"lease {lease_id:x} not found")
        self.lease_id = lease_id


class LeaseExists(LeaseError):
    """A lease with this ID already exists."""

    def __init__(self, lease_id: int) -> None:
        super().__init__(f"lease {lease_id:x} already exists")
        self.lease_id = lease_id


class TtlTooLarge(LeaseError):
    """The requested TTL exceeds TTL_S_MAX."""

    def __init__(self, ttl_s: int, ttl_s_max: int) -> None:
        super().__init__(f"lease TTL of {ttl_s} s exceeds the maximum of {ttl_s_max} s")
        self.ttl_s = ttl_s
        self.ttl_s_max = ttl_s_max


class NotPrimary(LeaseError):
    """This member is not the leader, so it cannot renew a lease or report its remaining TTL."""


class LeaseRecordCorrupt(Exception):
    """A row of the lease bucket is corrupt. The member must not start with such data."""

    fault = Fault.CORRUPT

    def __init__(self, key: bytes, reason: str) -> None:
        super().__init__(f"lease record {key.hex()} is corrupt: {reason}")
        self.key = key
        self.reason = reason
