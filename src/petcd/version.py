"""The version numbers that petcd reports.

`PETCD_VERSION` is petcd's own version. `ETCD_VERSION` is the etcd version that a new cluster acts
as. In a cluster of a later version, a member reports that version (see
`petcd.core.cluster.versions`).
"""

PETCD_VERSION = "0.8.0"
ETCD_VERSION = "3.5.37"
CLUSTER_VERSION = "3.5.0"

OLDEST_PEER = "0.7.0"
"""The oldest petcd release that can be in one cluster with this one."""
FULL_STOP_ADVICE = (
    f"petcd {PETCD_VERSION} works only with petcd {OLDEST_PEER} or later; "
    "stop all members, upgrade all of them, and then start them"
)


def is_too_old(release: str) -> bool:
    """Return whether a petcd version precedes `OLDEST_PEER`. Other text, such as "", does not."""
    theirs, oldest = (text.split(".")[:2] for text in (release, OLDEST_PEER))
    is_version = len(theirs) == 2 and all(part.isdecimal() and len(part) < 10 for part in theirs)
    return is_version and [*map(int, theirs)] < [*map(int, oldest)]
