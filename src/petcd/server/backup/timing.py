"""Decides which wall-clock time the backup records for a state.

    the member was up to date            the time at which the member applied the entries
    it was not, for example at restart   the proposal times in the entries' stamps
    those are missing or contradictory   the whole interval in which the entries may have committed

Entries commit in log order, so proposal times that go back show that a member's clock was wrong,
though not which one. The interval then also covers the earlier time, and ends at the present.

A restore to a time inside a long interval fails. The functions are pure.
"""

from petcd.core.raft.types import Entry
from petcd.server.backup.batches import Base, Moment
from petcd.server.backup.recorder import SPAN_MS
from petcd.storage.backup.records import Mark
from petcd.wire.stamp import proposal_ms

# A member is up to date if it has confirmed that within this time.
CURRENT_MS = 700
# Two clocks may differ by this much without contradicting each other. The value includes the time
# that a proposal takes to reach the leader.
SKEW_MS_MAX = 1_000
_UNKNOWN_MS = 1  # as `Mark.earliest_ms`, where 0 means "shortly before"


def next_mark(previous: Mark, moment: Moment) -> Mark:
    """Return the mark for the batch that follows `previous` and ends at `moment`."""
    # A confirmation from before the clock was set back proves nothing.
    current_ms = moment.current_ms if moment.current_ms <= moment.applied_ms else 0
    earliest_ms, time_ms = previous.earliest_ms, moment.applied_ms
    if moment.proposed_ms and not _is_current(moment):
        first_ms, last_ms = moment.proposed_ms - moment.spread_ms, moment.proposed_ms
        is_ordered = first_ms >= max(previous.time_ms, current_ms, last_ms - SPAN_MS) - SKEW_MS_MAX
        if is_ordered and last_ms <= time_ms + SKEW_MS_MAX:
            earliest_ms = max(earliest_ms, first_ms)
            time_ms = min(time_ms, max(last_ms, earliest_ms, current_ms))
        else:
            earliest_ms = min(earliest_ms, first_ms)
    earliest_ms = min(max(earliest_ms, current_ms, _UNKNOWN_MS), time_ms)
    return Mark(moment.index, moment.revision, max(time_ms, previous.time_ms), earliest_ms)


def base_mark(base: Base) -> Mark:
    """Return the mark for the state at which a stream begins."""
    moment = base.moment
    if _is_current(moment):
        return Mark(moment.index, moment.revision, moment.applied_ms, moment.current_ms)
    time_ms = _last_change_ms(base)
    if time_ms is None:
        return Mark(moment.index, moment.revision, moment.applied_ms, _UNKNOWN_MS)
    return Mark(moment.index, moment.revision, time_ms, time_ms - SPAN_MS)


def gap_mark(end: Mark, base: Base) -> Mark:
    """Return the mark for a segment that fills the gap between `end` and `base`."""
    if end.time_ms > base.moment.applied_ms:  # The two times come from different clocks.
        return base_mark(base)._replace(earliest_ms=_UNKNOWN_MS)
    time_ms = max(_last_change_ms(base) or base.moment.applied_ms, end.time_ms)
    earliest_ms = end.time_ms
    if base.entries and base.entries[0].index <= end.index + 1:
        after = base.entries[end.index + 1 - base.entries[0].index :]
        earliest_ms = min(_proposal_times_ms(after), default=time_ms) or end.time_ms
    return Mark(base.moment.index, base.moment.revision, time_ms, min(earliest_ms, time_ms))


def _is_current(moment: Moment) -> bool:
    return 0 <= moment.applied_ms - moment.current_ms <= CURRENT_MS


def _last_change_ms(base: Base) -> int | None:
    """Return when the last entry was proposed, or None if that is unknown or contradicted."""
    times_ms, now_ms = _proposal_times_ms(base.entries), base.moment.applied_ms
    if not times_ms or not times_ms[-1] or max(times_ms) > min(times_ms[-1], now_ms) + SKEW_MS_MAX:
        return None
    return min(max(times_ms), now_ms)


def _proposal_times_ms(entries: list[Entry]) -> list[int]:
    """Return the proposal time of each entry that holds a request, or 0 if it has no stamp."""
    return [proposal_ms(entry.data) for entry in entries if entry.data]
