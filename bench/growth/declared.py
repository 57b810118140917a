"""The costs that may grow faster than their result, for contributing/member-limits.md."""

from typing import NamedTuple

from bench.growth.cases import CASES


class Declared(NamedTuple):
    """The `cases` may grow with the `dimensions`. `work` names the cases for users."""

    work: str
    cases: tuple[str, ...]
    dimensions: tuple[str, ...]
    reason: str


ROWS = ("keys", "history", "tombstones", "waiters")  # Each waiter has a key and a lease.
WATCHES = ("watchers", "v2-watchers", "connections")  # Each connection has a watch.
DECLARED = (
    Declared(
        "Hash, snapshot, defragmentation, corruption check, scrub",
        ("Hash", "Snapshot", "Defragment", "hash checks, scrub, backup snapshot"),
        (*ROWS, "leases", "users"),
        "Reads the whole database.",
    ),
    Declared(
        "HashKV, `petcd usage`",
        ("HashKV", "Usage", "Usage small prefix"),
        ROWS,
        "Reads every retained revision, also for the usage of one prefix.",
    ),
    Declared(
        "Compaction",
        ("Compact oldest revision", "Compact latest revision"),
        ("keys", "history", "tombstones"),
        "Visits every key that has history. Hashes each row once after a start, and then takes "
        "one step per 64 rows.",
    ),
    Declared(
        "Range that is not sorted by key, or filters by an old or maximum revision",
        tuple(name for name in CASES if name.startswith(("Range sorted by", "Range max_"))),
        ("keys",),
        "May examine every key in the range, because the index is ordered by key.",
    ),
    Declared(
        "Range at an old revision",
        ("Range page, old revision",),
        ("keys", "tombstones"),
        "Counts the range, if the revision precedes the member's start or the last 10,000 "
        "creations and deletions.",
    ),
    Declared(
        "Transaction that compares a range, console search",
        ("Txn compare prefix", "Console Search"),
        ("keys",),
        "Tests each key in the range.",
    ),
    Declared(
        "Deleting a role",
        ("RoleDelete",),
        ("users",),
        "Reads every user, because etcd's format stores role grants with the users.",
    ),
    Declared(
        "Granting a permission",
        ("RoleGrantPermission",),
        ("permissions",),
        "Rewrites the role, which etcd's format stores as one record.",
    ),
    Declared(
        "Revoking access, enabling authentication",
        ("UserDelete", "UserRevokeRole", "RoleRevokePermission", "AuthDisable, AuthEnable"),
        (*WATCHES, "permissions"),
        "Rechecks every open watch, to cancel those that are no longer permitted.",
    ),
    Declared(
        "`petcd top`",
        ("Top", "Console Top"),
        ("watchers", "connections"),
        "Examines every watch, to list the streams that lag.",
    ),
    Declared(
        "Progress notifications",
        ("progress notifications", "Watch progress request"),
        ("watchers", "connections"),
        "Examines every watch once per interval. A progress request examines its stream's watches.",
    ),
)


def is_declared(case: str, dimension: str) -> bool:
    return any(case in each.cases and dimension in each.dimensions for each in DECLARED)


def table() -> str:
    """Return the declared costs as a Markdown table."""
    rows = [("Work", "Grows with", "Reason"), ("---", "---", "---")]
    rows += [(d.work, ", ".join(d.dimensions).replace("-", " "), d.reason) for d in DECLARED]
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)
