"""Member IDs and cluster IDs, computed in the same way as in etcd.

Both are the first eight bytes, big endian, of a SHA-1 hash. All members of a cluster must compute
the same IDs from the same `--initial-cluster`, so the algorithm is part of the protocol.
"""

import hashlib
from collections.abc import Iterable


def _first_eight_bytes(data: bytes) -> int:
    return int.from_bytes(hashlib.sha1(data, usedforsecurity=False).digest()[:8], "big")


def member_id(peer_urls: Iterable[str], token: str, added_unix_s: int | None = None) -> int:
    """Compute a member's ID from its peer URLs and the cluster token.

    `added_unix_s` is the time at which the member is added to a running cluster, and None for an
    initial member. The time is part of the hash, so that a member that is removed and re-added with
    the same URLs gets a new ID.
    """
    text = "".join(sorted(peer_urls)) + token
    if added_unix_s is not None:
        text += str(added_unix_s)
    return _first_eight_bytes(text.encode())


def cluster_id(member_ids: Iterable[int]) -> int:
    """Compute a new cluster's ID from the IDs of its initial members."""
    return _first_eight_bytes(b"".join(i.to_bytes(8, "big") for i in sorted(member_ids)))


def format_id(number: int) -> str:
    """Format an ID as etcd does: lowercase hexadecimal without padding."""
    return f"{number:x}"


def parse_id(text: str) -> int:
    """Parse a hexadecimal ID. Raises ValueError unless it is an unsigned 64-bit number."""
    number = int(text, 16)
    if not 0 <= number < 1 << 64:
        raise ValueError(f"ID is not an unsigned 64-bit number: {text}")
    return number
