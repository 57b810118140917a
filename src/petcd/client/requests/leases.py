"""Builds the unary lease requests. Renewal uses a stream, and is implemented in `aio.renewer`."""

from functools import partial
from math import ceil, inf
from typing import Any

from petcd.client import methods
from petcd.client.codecs import to_text
from petcd.client.durations import Duration, to_seconds
from petcd.client.errors import invalid
from petcd.client.reports import LeaseStatus
from petcd.client.requests.call import Call, done
from petcd.client.requests.view import View
from petcd.wire.lease import (
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseLeasesRequest,
    LeaseLeasesResponse,
    LeaseRevokeRequest,
    LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
)


def whole_seconds(ttl: Duration) -> int:
    """Round a TTL up to whole seconds, which is all that etcd supports. Raises InvalidArgument."""
    ttl = to_seconds(ttl)
    if not 0 < ttl < inf:
        raise invalid(f"ttl={ttl}: must be a finite number of seconds greater than 0")
    return ceil(ttl)


def grant(ttl: Duration, lease_id: int = 0) -> Call[tuple[int, int]]:
    """Grant a lease. The result is its ID and granted TTL; with `lease_id` 0 the server picks the
    ID."""
    ttl = whole_seconds(ttl)
    request = LeaseGrantRequest(TTL=ttl, ID=lease_id).encode()
    return Call(methods.LEASE_GRANT, request, _granted, what=f"grant lease of {ttl} s")


def _granted(response: bytes) -> tuple[int, int]:
    lease = LeaseGrantResponse.decode(response)
    return lease.ID, lease.TTL


def revoke(lease_id: int) -> Call[None]:
    """Revoke a lease, which deletes its keys."""
    request = LeaseRevokeRequest(ID=lease_id).encode()
    return Call(methods.LEASE_REVOKE, request, done, what=f"revoke lease {lease_id}")


def status(view: View[Any], lease_id: int, keys: bool = False) -> Call[LeaseStatus | None]:
    """Get a lease's remaining TTL. The result is None if the lease does not exist."""
    request = LeaseTimeToLiveRequest(ID=lease_id, keys=keys).encode()
    what = f"status of lease {lease_id}"
    return Call(methods.LEASE_TIME_TO_LIVE, request, partial(_status, view), True, what)


def _status(view: View[Any], response: bytes) -> LeaseStatus | None:
    lease = LeaseTimeToLiveResponse.decode(response)
    if lease.TTL < 0:
        return None
    keys = [to_text(view.inner(key)) for key in lease.keys if key.startswith(view.namespace)]
    return LeaseStatus(
        id=lease.ID, ttl=lease.grantedTTL, remaining_s=lease.TTL, keys=tuple(sorted(keys))
    )


def list_all() -> Call[list[int]]:
    """List the IDs of all leases."""
    request = LeaseLeasesRequest().encode()
    return Call(methods.LEASE_LEASES, request, _ids, True, "list of leases")


def _ids(response: bytes) -> list[int]:
    return [lease.ID for lease in LeaseLeasesResponse.decode(response).leases]
