"""Whether a cluster has all writes of a member's data."""

from dataclasses import replace

import pytest

from petcd.tools.apply.lineage import missing_writes, recovery_from
from petcd.tools.recover.copies import Backup, Log

LOG = Log(
    timeline="a",
    cluster_id=1,
    member_id=1,
    voters=(1, 2, 3),
    term=5,
    index=100,
    commit=100,
    revision=80,
    is_running=False,
)
A_TO_B = recovery_from(LOG) | {"child": "b"}
B_TO_C = recovery_from(Backup(timeline="b", index=9, revision=7, time_ms=0)) | {"child": "c"}


@pytest.mark.parametrize("timeline", ["b", "c"])
@pytest.mark.parametrize(
    ("term", "index", "revision", "text"),
    [
        (5, 100, 80, ""),
        (4, 120, 99, ""),  # A deposed leader's later entries were never committed.
        (5, 101, 81, "has 1 later write "),
        (6, 99, 80, "later log entries"),  # The recovered copy was a deposed leader's.
    ],
)
def test_the_log_position_decides_in_every_descendant(
    timeline: str, term: int, index: int, revision: int, text: str
) -> None:
    log = replace(LOG, term=term, index=index, revision=revision)
    found = missing_writes(log, timeline, [A_TO_B, B_TO_C])
    assert text in found and bool(found) == bool(text)


def test_a_recovery_says_nothing_about_a_cluster_that_it_has_not_made() -> None:
    assert "unknown number" in missing_writes(LOG, "d", [A_TO_B, B_TO_C])
    assert "unknown number" in missing_writes(replace(LOG, timeline="b"), "a", [A_TO_B])
