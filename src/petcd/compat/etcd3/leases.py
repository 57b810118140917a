"""The lease class of the python-etcd3 API. The application must renew these leases itself."""

from collections.abc import Iterator
from typing import Protocol, cast

from petcd.compat.etcd3.etcdrpc import LeaseKeepAliveResponse, LeaseTimeToLiveResponse


class LeaseClient(Protocol):
    """The methods of `Etcd3Client` that a `Lease` calls."""

    def revoke_lease(self, lease_id: int) -> None: ...

    def refresh_lease(self, lease_id: int) -> Iterator[LeaseKeepAliveResponse]: ...

    def get_lease_info(self, lease_id: int) -> LeaseTimeToLiveResponse: ...


class Lease:
    """A lease returned by `Etcd3Client.lease`. It expires unless you call `refresh` regularly.

    Attributes:
        id (int): The lease ID.
        ttl (int): The granted time to live, in seconds.
    """

    def __init__(self, lease_id: int, ttl: int, etcd_client: LeaseClient | None = None) -> None:
        self.id = lease_id
        self.ttl = ttl
        self.etcd_client = cast(LeaseClient, etcd_client)

    def revoke(self) -> None:
        """Revoke the lease and delete the keys attached to it."""
        self.etcd_client.revoke_lease(self.id)

    def refresh(self) -> list[LeaseKeepAliveResponse]:
        """Renew the lease once, resetting its TTL.

        Returns:
            A list with one `LeaseKeepAliveResponse`. Its `TTL` is 0 if the lease has expired.
        """
        return list(self.etcd_client.refresh_lease(self.id))

    @property
    def remaining_ttl(self) -> int:
        """Seconds until the lease expires, or -1 if it has expired. Each access makes a request."""
        return self.etcd_client.get_lease_info(self.id).TTL

    @property
    def granted_ttl(self) -> int:
        """The time to live that the server granted, in seconds. Each access makes a request."""
        return self.etcd_client.get_lease_info(self.id).grantedTTL

    @property
    def keys(self) -> list[bytes]:
        """The keys attached to the lease. Each access makes a request."""
        return self.etcd_client.get_lease_info(self.id).keys
