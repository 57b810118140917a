"""The etcd version that a petcd member acts as, and the record of a downgrade.

    cluster version     version in effect     `storageVersion` in the `meta` bucket
    none, or up to 3.5  3.5                   absent
    3.6                 3.6                   3.6.0
    3.7                 3.7                   3.7.0

etcd 3.5, 3.6 and 3.7 store keys, leases and users in the same format, so the storage version is
only a marker. The marker is written in the same transaction as the cluster version.

Source: etcd's etcdserver/version and storage/schema packages.
"""

import json
import re

from petcd.base.buckets import Buckets, Lookup
from petcd.base.frozen import Frozen
from petcd.version import ETCD_VERSION

Minor = tuple[int, int]
"""A version without its patch number: (major, minor)."""

RELEASES: dict[Minor, str] = {(3, 5): ETCD_VERSION, (3, 6): "3.6.18", (3, 7): "3.7.5"}
"""The etcd release that petcd reports for each minor version that petcd can act as."""
OLDEST, NEWEST = min(RELEASES), max(RELEASES)

STORAGE_VERSION_KEY = b"storageVersion"
_META = b"meta"
_VERSION = re.compile(r"(\d{1,9})\.(\d{1,9})\.\d{1,9}(?:[-+].{0,64})?", re.ASCII)


def major_minor(version: str | None) -> Minor | None:
    """Return (major, minor), or None if `version` is not a valid version."""
    match = _VERSION.fullmatch(version or "")
    return (int(match[1]), int(match[2])) if match else None


def version_text(version: Minor) -> str:
    """Format a version as etcd formats cluster and storage versions, such as "3.6.0"."""
    return f"{version[0]}.{version[1]}.0"


def version_in_effect(cluster_version: str | None) -> Minor:
    """Return the etcd version that a petcd member acts as in a cluster of the given version."""
    found = major_minor(cluster_version) or OLDEST
    return found if found in RELEASES else OLDEST if found < OLDEST else NEWEST


def load_storage_version(database: Lookup) -> str:
    """Return a database's storage version, or "" for the format of etcd 3.5 and earlier."""
    return (database.get(_META, STORAGE_VERSION_KEY) or b"").decode(errors="replace")


def save_storage_version(backend: Buckets, cluster_version: str) -> None:
    """Write or delete the storage version, so that it matches the cluster version."""
    version = version_in_effect(cluster_version)
    if version > OLDEST:
        backend.put(_META, STORAGE_VERSION_KEY, version_text(version).encode())
    elif backend.get(_META, STORAGE_VERSION_KEY) is not None:
        backend.delete(_META, STORAGE_VERSION_KEY)


class Downgrade(Frozen):
    """Whether a downgrade is in progress, and its target version, such as "3.6.0"."""

    enabled: bool = False
    target: str = ""

    def to_json(self) -> bytes:
        """Encode as etcd's JSON."""
        fields = {"target-version": self.target, "enabled": self.enabled}
        return json.dumps(fields, separators=(",", ":")).encode()

    @classmethod
    def from_json(cls, data: bytes) -> Downgrade:
        """Decode etcd's JSON. Raises ValueError unless `data` is a JSON object."""
        fields = json.loads(data)
        if not isinstance(fields, dict):
            raise ValueError("downgrade record is not a JSON object")
        return cls(bool(fields.get("enabled")), str(fields.get("target-version") or ""))
