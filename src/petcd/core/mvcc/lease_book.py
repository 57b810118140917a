"""The part of the lessor's interface that the store uses."""

from typing import Protocol


class LeaseBook(Protocol):
    """Knows which leases exist and records which keys are attached to each lease."""

    def exists(self, lease_id: int) -> bool:
        """Whether the lease is granted and not revoked."""
        ...

    def attach(self, lease_id: int, key: bytes) -> None:
        """Attach the key to the lease, which must exist."""
        ...

    def detach(self, lease_id: int, key: bytes) -> None:
        """Detach the key from the lease, which must exist."""
        ...

    def keys_from(self, lease_id: int, start: bytes, limit: int) -> list[bytes]:
        """Return the lease's first ``limit`` keys from ``start`` on, in ascending order."""
        ...
