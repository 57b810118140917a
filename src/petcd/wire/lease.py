"""Messages of the Lease service, and lease checkpoints, which appear only in the Raft log.

TTLs are in seconds. The stored form of a lease is ``internal.StoredLease``.

Source: etcd's rpc.proto.
"""

from petcd.wire.codec import BOOL, BYTES, INT64, REPEATED, STRING, Message, field
from petcd.wire.header import ResponseHeader


class LeaseGrantRequest(Message):
    """Grant a lease. If ``ID`` is 0, the server chooses the ID."""

    TTL: int = field(1, INT64)
    ID: int = field(2, INT64)


class LeaseGrantResponse(Message):
    """The ID and TTL of the granted lease."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    ID: int = field(2, INT64)
    TTL: int = field(3, INT64)
    error: str = field(4, STRING)


class LeaseRevokeRequest(Message):
    """Revoke a lease and delete its keys."""

    ID: int = field(1, INT64)


class LeaseRevokeResponse(Message):
    """Confirms that the lease was revoked."""

    header: ResponseHeader | None = field(1, ResponseHeader)


class LeaseCheckpoint(Message):
    """A lease's remaining TTL, recorded so that a new leader does not reset it to the full TTL."""

    ID: int = field(1, INT64)
    remaining_TTL: int = field(2, INT64)


class LeaseCheckpointRequest(Message):
    """Log entry with checkpoints of several leases."""

    checkpoints: list[LeaseCheckpoint] = field(1, LeaseCheckpoint, REPEATED)


class LeaseCheckpointResponse(Message):
    """The internal response to a checkpoint request."""

    header: ResponseHeader | None = field(1, ResponseHeader)


class LeaseKeepAliveRequest(Message):
    """Renew a lease."""

    ID: int = field(1, INT64)


class LeaseKeepAliveResponse(Message):
    """The renewed lease's TTL, which is 0 if the lease does not exist."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    ID: int = field(2, INT64)
    TTL: int = field(3, INT64)


class LeaseTimeToLiveRequest(Message):
    """Get a lease's remaining TTL and, optionally, its keys."""

    ID: int = field(1, INT64)
    keys: bool = field(2, BOOL)


class LeaseTimeToLiveResponse(Message):
    """A lease's remaining and granted TTL. ``TTL`` is -1 if the lease does not exist."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    ID: int = field(2, INT64)
    TTL: int = field(3, INT64)
    grantedTTL: int = field(4, INT64)
    keys: list[bytes] = field(5, BYTES, REPEATED)


class LeaseLeasesRequest(Message):
    """List the leases."""


class LeaseStatus(Message):
    """One lease in a LeaseLeasesResponse."""

    ID: int = field(1, INT64)


class LeaseLeasesResponse(Message):
    """All leases."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    leases: list[LeaseStatus] = field(2, LeaseStatus, REPEATED)
