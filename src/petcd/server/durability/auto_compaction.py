"""The policy of automatic compaction: pure functions that choose the revision to compact to.

`regular_revision` applies a retention that is a duration or a number, as etcd's compactor does.
Such a retention is never shortened.

`early_revision` applies the retention `auto`, which keeps all history until the database nears its
quota. A small disk counts as a smaller quota, and so does a lack of memory (`memory_quota`).
Nobody knows in advance how many bytes a compaction frees, so each early compaction discards a share
of the revisions, and the next one sees the result:

    use of the quota    discards             keeps
    from 75%            a quarter            5 minutes, and what any backup still needs
    from 90%            half, repeatedly     4 minutes, and what a running backup still needs

If 5 minutes of writes fit, the remaining minute covers the gap between samples, the interval of
the checks, an election, and the time in which a compaction deletes its rows.

In a cluster that was migrated from etcd, v3 writes never cause an early compaction: etcd would have
kept their history and stopped at the quota. etcd keeps no history of v2 keys, though. Such a
cluster therefore compacts, without a minimum age, only while its v2 history exceeds the free space.
A compaction cannot spare the v3 revisions in between.

`petcd.server.retention` supplies the facts, and proposes the compactions.
"""

from collections.abc import Callable, Sequence
from math import inf
from typing import Final, NamedTuple

from petcd.core.member.quota import CLEAR_SHARE

REVISION_INTERVAL_S: Final = 300.0
PERIODIC_INTERVAL_S_MAX: Final = 3600.0
EARLY_SHARE: Final = 0.75  # below the share at which `petcd doctor` warns
URGENT_SHARE: Final = CLEAR_SHARE  # Compaction continues until a NOSPACE alarm can clear.
FLOOR_S: Final = 300.0
URGENT_FLOOR_S: Final = 240.0
# Less v2 history than this share of the quota is no reason to discard v3 history, because the
# overhead of etcd's pages takes more.
V2_SHARE_MIN: Final = 0.01
# Less free memory counts as this much, so that a shortage never discards a history that is too
# small to have caused it.
FREE_MEMORY_BYTES_MIN: Final = 16 << 20

# Returns the highest revision that is at least the given number of seconds old, or 0.
Reached = Callable[[float], int]


class Hold(NamedTuple):
    """A backup needs the history from `revision` on. Unless it `is_running`, it may lose it."""

    revision: int
    is_running: bool


class Usage(NamedTuple):
    """The input of `early_revision`.

    Attributes:
        compact_revision: The revision of the last compaction, whose rows are deleted, or 0.
        settled_bytes: The lowest `used_bytes` since that compaction.
        quota_bytes: The smallest quota of all members.
        v2_bytes: The size of the v2 history if the cluster was migrated, and otherwise None.
        has_alarm: Whether a NOSPACE alarm is active, so that no free space is usable.
    """

    revision: int
    compact_revision: int
    used_bytes: int
    settled_bytes: int
    quota_bytes: int
    v2_bytes: int | None = None
    holds: Sequence[Hold] = ()
    has_alarm: bool = False


def regular_revision(
    mode: str, kept: float, reached: Reached, *, revision: int, compact_revision: int, idle_s: float
) -> int:
    """Return the revision to which the retention `kept` compacts now, or 0 if nothing is due.

    `idle_s` is the time since this process last compacted by the retention, and may be infinite.
    """
    if mode == "revision":
        is_due = reached(REVISION_INTERVAL_S) - kept > compact_revision
        return revision - int(kept) if is_due else 0
    due = reached(kept)
    return due if due > compact_revision and idle_s >= min(kept, PERIODIC_INTERVAL_S_MAX) else 0


def memory_quota(used_bytes: int, *, history_memory_bytes: int, free_memory_bytes: int) -> float:
    """Return the quota that makes `early_revision` keep the history within the member's memory.

    `used_bytes` is `EARLY_SHARE` of the result when the history takes as much memory as is free.
    The free memory then still holds the second copy of that history which installing a snapshot
    needs. A process rarely returns freed memory, so the history's own size must show the relief.
    """
    if not history_memory_bytes:
        return inf
    free_bytes = max(free_memory_bytes, FREE_MEMORY_BYTES_MIN)
    return used_bytes * (1 + (1 / EARLY_SHARE - 1) * free_bytes / history_memory_bytes)


def early_revision(usage: Usage, reached: Reached) -> int:
    """Return the revision to compact to in order to stay below the quota, or 0 for none."""
    if not _needs_space(usage):
        return 0
    is_urgent = usage.used_bytes >= URGENT_SHARE * usage.quota_bytes
    oldest = usage.compact_revision
    kept = (usage.revision - oldest) * (2 if is_urgent else 3) // 4
    limits = [usage.revision - kept]
    if usage.v2_bytes is None:
        limits.append(reached(URGENT_FLOOR_S if is_urgent else FLOOR_S))
    for hold in usage.holds:
        if hold.revision >= oldest and (hold.is_running or not is_urgent):
            limits.append(hold.revision)
    # Otherwise, a nearly full database with few writes would be compacted at every check.
    is_worthwhile = min(limits) == limits[0] or usage.has_alarm or _has_grown(usage, 1 / 16)
    return min(limits) if min(limits) > oldest and is_worthwhile else 0


def _needs_space(usage: Usage) -> bool:
    used, quota = usage.used_bytes, usage.quota_bytes
    free = 0 if usage.has_alarm else quota - used
    if usage.v2_bytes is not None and usage.v2_bytes < max(free, V2_SHARE_MIN * quota):
        return False
    # A database whose current keys are large, but which does not grow, keeps its history.
    has_grown = _has_grown(usage, 1 / 4)
    return used >= URGENT_SHARE * quota or (used >= EARLY_SHARE * quota and has_grown)


def _has_grown(usage: Usage, share: float) -> bool:
    """Return whether writes have taken `share` of the space that the last compaction left free."""
    settled = usage.settled_bytes
    return usage.used_bytes - settled >= (usage.quota_bytes - settled) * share
