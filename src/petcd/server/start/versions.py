"""Compatibility rules for member and cluster versions.

The cluster version is major.minor.0 of the member with the lowest version. A member can run in a
cluster whose version is between `CLUSTER_VERSION_MIN` and the member's own version. Source: etcd
3.5.

Starting with 3.6, etcd records a storage version in its database once all members run that version.
petcd follows etcd 3.5 and does not know the later storage formats, so it rejects a database that
has a storage version.
"""

import re

from petcd.buckets import Lookup
from petcd.member.meta import META
from petcd.version import CLUSTER_VERSION

CLUSTER_VERSION_MIN = "3.0.0"
MEMBER_VERSION_MIN = (3, 5)
"""A new petcd member can join a cluster only if all etcd members have at least this version."""
_STORAGE_VERSION = b"storageVersion"
_VERSION = re.compile(r"(\d{1,9})\.(\d{1,9})\.\d{1,9}(?:[-+].{0,64})?")


def major_minor(version: str) -> tuple[int, int] | None:
    """Return (major, minor), or None if `version` is not a valid version."""
    match = _VERSION.fullmatch(version)
    return (int(match[1]), int(match[2])) if match else None


def is_joinable(cluster_version: str) -> bool:
    """Return whether this member can run in a cluster of the given version."""
    found = major_minor(cluster_version)
    lowest, highest = major_minor(CLUSTER_VERSION_MIN), major_minor(CLUSTER_VERSION)
    assert lowest is not None and highest is not None
    return found is not None and lowest <= found <= highest


def has_older_members(cluster_version: str | None) -> bool:
    """Return whether the cluster may have members older than 3.5.

    A cluster whose members have not all connected yet reports `CLUSTER_VERSION_MIN` regardless of
    their versions, so this function returns False for that version.
    """
    found, lowest = major_minor(cluster_version or ""), major_minor(CLUSTER_VERSION_MIN)
    assert lowest is not None
    return found is not None and lowest < found < MEMBER_VERSION_MIN


def newer_storage_version(database: Lookup) -> str:
    """Return the storage version written by etcd 3.6 or later, or "" if petcd can read the data."""
    return (database.get(META, _STORAGE_VERSION) or b"").decode(errors="replace")
