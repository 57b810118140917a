"""A lease, which lives as long as the program calls `refresh`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Protocol

from petcd.wire.lease import LeaseKeepAliveResponse, LeaseTimeToLiveResponse


class LeaseClient(Protocol):
    """The methods of `Etcd3Client` that a `Lease` calls."""

    def revoke_lease(self, lease_id: int) -> None: ...

    def refresh_lease(self, lease_id: int) -> Iterator[LeaseKeepAliveResponse]: ...

    def get_lease_info(self, lease_id: int) -> LeaseTimeToLiveResponse: ...


class Lease:
    """`id` is its number, `ttl` the seconds that it lives after a `refresh`."""

    def __init__(self, lease_id: int, ttl: int, etcd_client: LeaseClient) -> None:
        self.id = lease_id
        self.ttl = ttl
        self.etcd_client = etcd_client

    def revoke(self) -> None:
        """End it; its keys go."""
        self.etcd_client.revoke_lease(self.id)

    def refresh(self) -> list[LeaseKeepAliveResponse]:
        """Start its time afresh."""
        return list(self.etcd_client.refresh_lease(self.id))

    @property
    def remaining_ttl(self) -> int:
        """Seconds that are left, -1 when it has ended."""
        return self.etcd_client.get_lease_info(self.id).TTL

    @property
    def granted_ttl(self) -> int:
        """Seconds that it was granted."""
        return self.etcd_client.get_lease_info(self.id).grantedTTL

    @property
    def keys(self) -> list[bytes]:
        """The keys that go with it."""
        return self.etcd_client.get_lease_info(self.id).keys
