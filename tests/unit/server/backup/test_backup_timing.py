"""Which time a backup records for entries that the member applies on time or late."""

import pytest

from petcd.core.raft.types import Entry
from petcd.server.backup.batches import Base, Moment
from petcd.server.backup.shared_view import SharedView
from petcd.server.backup.timing import base_mark, gap_mark, next_mark
from petcd.storage.backup.records import Mark
from petcd.wire.fast.hot import internal_request
from petcd.wire.stamp import encode_stamp

T = 1_700_000_000_000
HOUR = 3_600_000
PREVIOUS = Mark(5, 5, T, T - 200)


@pytest.mark.parametrize(
    ("applied", "current", "proposed", "earliest", "time"),
    [
        pytest.param(T + 9_300, T + 9_000, T - HOUR, T + 9_000, T + 9_300, id="up to date"),
        pytest.param(T + HOUR, T, T + 9_000, T + 9_000, T + 9_000, id="catching up"),
        pytest.param(T + HOUR, 0, T + 9_000, T + 9_000, T + 9_000, id="replay"),
        pytest.param(T + HOUR, T, 0, T, T + HOUR, id="no proposal time"),
        pytest.param(T + 9_000, T, T + HOUR, T, T + 9_000, id="proposer's clock ahead"),
        pytest.param(T + 9_000, T, T - HOUR, T, T + 9_000, id="proposer's clock behind"),
        pytest.param(T + HOUR, 0, T - 3_000, T - 3_000, T + HOUR, id="times go back"),
        pytest.param(T - HOUR, T - HOUR, 0, T - HOUR, T, id="own clock set back"),
    ],
)
def test_a_mark_has_the_right_time_or_a_wide_interval(applied, current, proposed, earliest, time):
    mark = next_mark(PREVIOUS, Moment(6, 7, applied, current, proposed))
    assert mark == Mark(6, 7, time, earliest)


def test_times_that_go_back_within_a_batch_make_the_rest_of_the_catch_up_uncertain():
    mark = next_mark(PREVIOUS, Moment(6, 7, T + HOUR, 0, T + 30_000, spread_ms=25_000))
    assert (mark.earliest_ms, mark.time_ms) == (T - 200, T + HOUR)
    mark = next_mark(mark, Moment(7, 8, T + HOUR, 0, T + 40_000))
    assert (mark.earliest_ms, mark.time_ms) == (T - 200, T + HOUR)


def base(*proposed_ms):
    """A restarted member, whose entries from index 5 on have these times, or with 0 no stamp."""
    request = internal_request(1, 4, b"\n\1k")
    entries = [
        Entry(index=index, term=1, data=request + (encode_stamp(bytes(16), ms) if ms else b""))
        for index, ms in enumerate(proposed_ms, 5)
    ]
    return Base(1, Moment(7, 7, T + 2 * HOUR, 0, 0), -1, SharedView(), entries, 0)


def test_a_gap_gets_the_times_of_its_entries_and_not_of_the_restart():
    restarted = base(T, T + HOUR, T + HOUR + 500)
    assert gap_mark(PREVIOUS, restarted) == Mark(7, 7, T + HOUR + 500, T + HOUR)
    assert base_mark(restarted).time_ms == T + HOUR + 500


@pytest.mark.parametrize(
    ("times", "earliest", "time"),
    [
        pytest.param((T + HOUR, T + 9_000), T + 9_000, T + 2 * HOUR, id="first clock ahead"),
        pytest.param((T + 9_000, T + 3 * HOUR), T + 9_000, T + 2 * HOUR, id="last clock ahead"),
        pytest.param((0, T + HOUR), T, T + HOUR, id="first entry without a stamp"),
        pytest.param((T + HOUR, 0), T, T + 2 * HOUR, id="last entry without a stamp"),
    ],
)
def test_a_gap_with_doubtful_times_gets_a_wide_interval(times, earliest, time):
    assert gap_mark(PREVIOUS, base(T, *times)) == Mark(7, 7, time, earliest)


def test_a_gap_without_entries_is_uncertain_and_so_are_the_older_entries_after_it():
    assert gap_mark(PREVIOUS, base()) == Mark(7, 7, T + 2 * HOUR, T)
    mark = next_mark(base_mark(base()), Moment(8, 8, T + 2 * HOUR + 10, 0, T + HOUR))
    assert (mark.earliest_ms, mark.time_ms) == (1, T + 2 * HOUR + 10)
