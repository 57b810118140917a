"""Member IDs and cluster IDs, computed in the same way as in etcd.

Both are the first eight bytes, big endian, of a SHA-1 hash. All members of a cluster must compute
the same IDs from the same `--initial-cluster`, so the algorithm is part of the protocol.

The IDs of a static bootstrap therefore repeat whenever its flags do. They are unique within their
cluster, because the initial members have distinct peer URLs, and the timeline ID tells two such
clusters apart (`core.member.timeline`). `--bootstrap-expect` and `--bootstrap-only` draw a token of
at least 128 random bits instead. `join_rules.new_member_id` chooses the ID of an added member.
"""

import hashlib
from collections.abc import Iterable


def _first_eight_bytes(data: bytes) -> int:
    return int.from_bytes(hashlib.sha1(data, usedforsecurity=False).digest()[:8], "big")


def member_id(peer_urls: Iterable[str], token: str, salt: int | None = None) -> int:
    """Compute a member's ID from its peer URLs and the cluster token.

    `salt` is None for an initial member. For a member that is added later, etcd uses the time.
    """
    text = "".join(sorted(peer_urls)) + token
    if salt is not None:
        text += str(salt)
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
