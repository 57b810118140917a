"""The observers tell similar situations apart, and do not change a run."""

from unittest.mock import MagicMock

import pytest

from petcd.core.raft.log import Log
from petcd.core.raft.types import (
    ConfState,
    Entry,
    HardState,
    Message,
    MessageType,
    Snapshot,
    SnapshotMetadata,
)
from sim.campaign import Run, execute
from sim.check.durable import Durable
from sim.options import Options
from sim.situations.raft import RaftObserver
from sim.situations.table import take_counts
from tests.support.raft.nodes import restarted_node

VOTERS = ConfState([1, 2, 3])


def situations_of(message: Message) -> set[str]:
    """Shows a message to a follower in term 4 with the log 1 1 | 2 2 4, committed up to the bar."""
    log, durable = Log(1, 1), Durable()
    entries = [Entry(0, term, index) for index, term in enumerate((1, 2, 2, 4), 2)]
    log.load(entries, 2, 1)
    durable.snapshot(1, 1)
    durable.saved(None, entries)
    durable.synced()
    take_counts()
    RaftObserver(restarted_node(1, log, HardState(4, 2, 2), VOTERS), durable).received(message)
    return set(take_counts())


@pytest.mark.parametrize(
    ("index", "term", "expected"),
    [
        (2, 1, {"SNAPSHOT_STALE"}),
        (4, 2, {"SNAPSHOT_MATCHES"}),
        (4, 3, {"SNAPSHOT_CONFLICTS"}),
        (6, 5, set()),
    ],
)
def test_a_snapshot_is_classified_by_the_entry_that_it_meets(index, term, expected):
    snapshot = Snapshot(b"", SnapshotMetadata(VOTERS, index, term))
    assert situations_of(Message(MessageType.SNAP, 1, 3, 5, snapshot=snapshot)) == expected


@pytest.mark.parametrize(
    ("index", "log_term", "entry_term", "expected"),
    [
        (1, 1, 1, {"APPEND_BELOW_COMMIT"}),
        (3, 2, 2, {"UNVERIFIED_TAIL"}),
        (3, 2, 3, {"APPEND_CONFLICTS"}),
        (5, 4, 5, set()),
        (7, 3, 5, {"FOLLOWER_SKIPS_TERM"}),
        (7, 5, 5, set()),
    ],
)
def test_an_append_is_classified_by_the_log_that_it_meets(index, log_term, entry_term, expected):
    entries = [Entry(0, entry_term, index + 1)]
    assert situations_of(Message(MessageType.APP, 1, 3, 5, log_term, index, entries, 9)) == expected


def test_a_run_has_the_same_events_without_the_observers(monkeypatch):
    options = Options(
        members=3,
        duration_s=6.0,
        operations_per_s=10.0,
        interval_s=1.0,
        kinds="disturbed-elections,disturbed-snapshots",
        features="checkpoints,shared-leases,v2",
    )
    observed = execute(Run("cluster", options))
    monkeypatch.setattr("sim.check.member.MemberObserver", MagicMock())
    monkeypatch.setattr("sim.check.lease_rules.LeaseObserver", MagicMock())
    unobserved = execute(Run("cluster", options))
    assert (observed.failure, unobserved.failure) == ("", "")
    assert len(observed.situations) > len(unobserved.situations) + 10
    assert observed.digest == unobserved.digest
