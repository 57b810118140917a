"""Compatibility rules for member and cluster versions.

A petcd member can run in a cluster whose version is between `CLUSTER_VERSION_MIN` and the newest
etcd version that petcd implements, and can read the databases of those versions.
`petcd.core.cluster.versions` describes which version the member then acts as.
"""

from petcd.base.buckets import Lookup
from petcd.core.cluster.versions import NEWEST, load_storage_version, major_minor, version_text
from petcd.server.config.flag_texts import ConfigError
from petcd.server.peers.rafthttp.remote_requests import Versions
from petcd.version import FULL_STOP_ADVICE, is_too_old

_LOWEST = (3, 0)
CLUSTER_VERSION_MIN = version_text(_LOWEST)
MEMBER_VERSION_MIN = (3, 5)
"""A new petcd member can join a cluster only if all etcd members have at least this version."""
NEWEST_TEXT = f"{NEWEST[0]}.{NEWEST[1]}"
"""The newest etcd version that petcd implements, as `etcdctl downgrade` takes it."""


def is_joinable(cluster_version: str) -> bool:
    """Return whether this member can run in a cluster of the given version."""
    found = major_minor(cluster_version)
    return found is not None and _LOWEST <= found <= NEWEST


def has_older_members(cluster_version: str | None) -> bool:
    """Return whether the cluster may have members older than 3.5.

    A cluster whose members have not all connected yet reports `CLUSTER_VERSION_MIN` regardless of
    their versions, so this function returns False for that version.
    """
    found = major_minor(cluster_version or "")
    return found is not None and _LOWEST < found < MEMBER_VERSION_MIN


def newer_storage_version(database: Lookup) -> str:
    """Return the database's storage version if petcd cannot read that version, or else ""."""
    version = load_storage_version(database)
    return "" if not version or is_joinable(version) else version


def downgrade_advice(version: str) -> str:
    """Return the steps that bring a cluster of a newer etcd version within petcd's range.

    etcd accepts only a downgrade to the previous minor version.
    """
    found = major_minor(version)
    if found is None or found[0] != NEWEST[0] or found <= NEWEST:
        return f"use a petcd release that supports etcd {version}"
    steps = f"run `etcdctl downgrade enable {found[0]}.{found[1] - 1}` on the etcd cluster"
    if found[1] - 1 > NEWEST[1]:
        steps += f", replace the etcd binaries, repeat down to {NEWEST_TEXT},"
    return f"{steps} and wait until every member reports storage version {NEWEST_TEXT}"


def check_versions(found: dict[int, Versions | None]) -> None:
    """Raise ConfigError if the peers report an incompatible version, or none reports a version."""
    known = [versions for versions in found.values() if versions is not None]
    if older := [versions.petcd for versions in known if is_too_old(versions.petcd)]:
        raise ConfigError(f"cannot join a cluster that runs petcd {older[0]}; {FULL_STOP_ADVICE}")
    decided = [versions.cluster for versions in known if versions.cluster != "not_decided"]
    if not decided:
        raise ConfigError(
            "incompatible with current running cluster (no member reported a cluster version); "
            "check that the other members are running and have a leader, then retry"
        )
    for version in decided:
        if not is_joinable(version):
            is_newer = (major_minor(version) or NEWEST) > NEWEST
            advice = downgrade_advice(version) if is_newer else "upgrade the cluster to etcd 3.5"
            raise ConfigError(
                f"incompatible with current running cluster (the cluster version is {version}; "
                f"this member supports {CLUSTER_VERSION_MIN} to {NEWEST_TEXT}); {advice}, "
                "then retry"
            )
    minor, oldest = min((major_minor(v.server) or MEMBER_VERSION_MIN, v.server) for v in known)
    if minor < MEMBER_VERSION_MIN:
        raise ConfigError(
            f"cannot join the cluster: it has etcd {oldest} members, which would crash when "
            "a petcd member joins; upgrade them to 3.5 first"
        )
