"""Decides which wall-clock time the backup records for a state.

    the member was up to date            the time at which the member applied the entries
    it was not, for example at restart   the proposal time in the entries' request IDs
    the proposal time is unavailable     the whole interval in which the entries may have committed

A restore to a time inside a long interval fails. The functions are pure.
"""

from collections.abc import Iterable

from petcd.core.raft.types import Entry, EntryType
from petcd.server.backup.batches import Base, Moment
from petcd.server.backup.recorder import SPAN_MS
from petcd.server.cycle.request_ids import RESOLUTION_MS, proposal_ms
from petcd.storage.backup.records import Mark
from petcd.wire.codec import DecodeError
from petcd.wire.fast.hot import parse_internal

# A member is up to date if it has confirmed that within this time.
CURRENT_MS = 700
# A proposal time is implausible if it is this far in the future, or this far before the time after
# which the entry is known to have committed. The proposing member's clock is then probably wrong.
AHEAD_MS_MAX = 1_000
BEHIND_MS_MAX = 10_000
_UNKNOWN_MS = 1  # as `Mark.earliest_ms`, where 0 means "shortly before"


def next_mark(previous: Mark, moment: Moment) -> Mark:
    """Return the mark for the batch that follows `previous` and ends at `moment`."""
    # A confirmation from before the clock was set back proves nothing.
    current_ms = moment.current_ms if moment.current_ms <= moment.applied_ms else 0
    earliest_ms = max(current_ms, previous.earliest_ms, _UNKNOWN_MS)
    time_ms, proposed_ms = moment.applied_ms, moment.proposed_ms
    is_plausible = earliest_ms - BEHIND_MS_MAX <= proposed_ms <= time_ms + AHEAD_MS_MAX
    if proposed_ms and is_plausible and not _is_current(moment):
        time_ms = min(time_ms, max(proposed_ms + RESOLUTION_MS, earliest_ms))
        earliest_ms = max(earliest_ms, proposed_ms - SPAN_MS)
    earliest_ms = min(earliest_ms, time_ms)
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
        earliest_ms = _first_proposal_ms(after, base.moment.applied_ms) or time_ms
    return Mark(base.moment.index, base.moment.revision, time_ms, min(earliest_ms, time_ms))


def _is_current(moment: Moment) -> bool:
    return 0 <= moment.applied_ms - moment.current_ms <= CURRENT_MS


def _last_change_ms(base: Base) -> int | None:
    now_ms = base.moment.applied_ms
    proposed_ms = _first_proposal_ms(reversed(base.entries), now_ms)
    return None if proposed_ms is None else min(proposed_ms + RESOLUTION_MS, now_ms)


def _first_proposal_ms(entries: Iterable[Entry], now_ms: int) -> int | None:
    """Return the proposal time of the first entry that has one."""
    for entry in entries:
        if entry.type == EntryType.NORMAL and entry.data:
            try:
                request_id = parse_internal(entry.data)[0]
            except DecodeError:
                continue  # A bare v2 request, which changes only the member list.
            if request_id:
                return proposal_ms(request_id, now_ms)
    return None
