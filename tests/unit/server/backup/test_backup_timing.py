"""Which time a backup records for entries that the member applies on time or late."""

import pytest

from petcd.core.raft.types import Entry
from petcd.server.backup.batches import Base, Moment
from petcd.server.backup.shared_view import SharedView
from petcd.server.backup.timing import base_mark, gap_mark, next_mark
from petcd.storage.backup.records import Mark
from petcd.wire.fast.hot import internal_request

T = 1_700_000_000_000
HOUR = 3_600_000
PREVIOUS = Mark(5, 5, T, T - 200)


@pytest.mark.parametrize(
    ("applied", "current", "proposed", "earliest", "time"),
    [
        pytest.param(T + 9_300, T + 9_000, T - HOUR, T + 9_000, T + 9_300, id="up to date"),
        pytest.param(T + HOUR, T, T + 9_000, T + 8_750, T + 9_050, id="catching up"),
        pytest.param(T + HOUR, 0, T + 9_000, T + 8_750, T + 9_050, id="replay"),
        pytest.param(T + HOUR, T, 0, T, T + HOUR, id="no proposal time"),
        pytest.param(T + 9_000, T, T + HOUR, T, T + 9_000, id="proposer's clock ahead"),
        pytest.param(T + 9_000, T, T - HOUR, T, T + 9_000, id="proposer's clock behind"),
        pytest.param(T - HOUR, T - HOUR, 0, T - HOUR, T, id="own clock set back"),
    ],
)
def test_a_mark_has_the_right_time_or_a_wide_interval(applied, current, proposed, earliest, time):
    mark = next_mark(PREVIOUS, Moment(6, 7, applied, current, proposed))
    assert mark == Mark(6, 7, time, earliest)


def base(*proposed_ms):
    """A restarted member, whose entries from index 5 on were proposed at these times."""
    entries = [
        Entry(index=index, term=1, data=internal_request((ms << 8) % (1 << 48), 4, b"\n\1k"))
        for index, ms in enumerate(proposed_ms, 5)
    ]
    return Base(1, Moment(7, 7, T + 2 * HOUR, 0, 0), -1, SharedView(), entries, 0)


def test_a_gap_gets_the_times_of_its_entries_and_not_of_the_restart():
    restarted = base(T, T + HOUR, T + HOUR + 500)
    assert gap_mark(PREVIOUS, restarted) == Mark(7, 7, T + HOUR + 550, T + HOUR)
    assert base_mark(restarted).time_ms == T + HOUR + 550


def test_a_gap_without_entries_is_uncertain_and_so_are_the_older_entries_after_it():
    assert gap_mark(PREVIOUS, base()) == Mark(7, 7, T + 2 * HOUR, T)
    mark = next_mark(base_mark(base()), Moment(8, 8, T + 2 * HOUR + 10, 0, T + HOUR))
    assert (mark.earliest_ms, mark.time_ms) == (T + HOUR - 250, T + 2 * HOUR)
