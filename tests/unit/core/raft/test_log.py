"""The log's entries and positions."""

from itertools import combinations_with_replacement, product

import pytest

from petcd.core.raft.errors import InvariantBroken
from petcd.core.raft.log import ENTRY_OVERHEAD_BYTES, Log
from petcd.core.raft.types import Entry
from tests.unit.core.raft.harness import ADD, change_entry, entries, snapshot, terms_of


def stored(*terms, committed=0, compacted=0):
    log = Log()
    log.load(entries(*terms), max(committed, compacted), compacted)
    log.compact(compacted, b"")
    return log


def test_a_loaded_log_is_durable_and_its_commit_index_is_synced():
    log = Log(4, 2)
    log.load(entries(2, 3, 3, after=4), committed=6, applied=5)
    assert (log.compacted, log.applied, log.committed, log.synced_commit) == (4, 5, 6, 6)
    assert (log.durable, log.writing, log.last, log.last_term) == (7, 7, 7, 3)


def test_compaction_keeps_the_later_entries_and_the_term_before_them():
    log = stored(1, 2, 4, 4, compacted=2)
    assert log.between(0, 9) == entries(4, 4, after=2)
    assert log.between(0, 1) == []
    assert log.has(2, 2) and log.has(4, 4)
    assert not any([log.has(1, 1), log.has(2, 1), log.has(5, 4)])


@pytest.mark.parametrize(
    ("misuse", "text"),
    [
        (lambda log: log.entry(1), "outside the log"),
        (lambda log: log.term(5), "outside the log"),
        (lambda log: log.append(entries(2, after=5)), "does not follow"),
        (lambda log: log.append(entries(2, after=3)), "does not follow"),
        (lambda log: log.merge(entries(3, after=2)), "would be replaced"),
        (lambda log: log.commit_to(5), "the log ends at 4"),
        (lambda log: log.applied_to(0), "applied index 0"),
        (lambda log: log.applied_to(4), "applied index 4"),
        (lambda log: log.compact(2, b""), "only 1 is applied"),
        (lambda log: Log().load(entries(1), 2, 0), "the log ends at 1"),
    ],
)
def test_an_impossible_operation_breaks_an_invariant(misuse, text):
    with pytest.raises(InvariantBroken, match=text):
        misuse(stored(1, 1, 2, 2, committed=3, compacted=1))


def test_the_commit_index_never_decreases():
    log = stored(1, 1, committed=2)
    log.commit_to(1)
    assert log.committed == 2


def test_merging_known_entries_neither_shortens_nor_rewrites_the_log():
    log = stored(1, 2, 2)
    log.merge(entries(1, 2))
    assert (terms_of(log), log.durable, log.writing) == ([1, 2, 2], 3, 3)
    log.merge(entries(2, 2, 5, after=1))
    assert (terms_of(log), log.durable, log.writing) == ([1, 2, 2, 5], 3, 3)


def test_merging_replaces_everything_from_the_first_conflict_on():
    log = stored(1, 2, 2, 2, committed=2)
    handed_out = log.between(0, 4)
    log.merge(entries(2, 5, after=1))
    assert (terms_of(log), log.durable, log.writing) == ([1, 2, 5], 2, 2)
    assert handed_out == entries(1, 2, 2, 2)


def test_membership_changes_are_tracked_until_they_are_applied_or_replaced():
    log = Log()
    log.load([change_entry(ADD, 7, index=index, term=1) for index in (1, 2, 3, 4)], 2, 1)
    assert list(log.changes) == [2, 3, 4] and log.has_committed_change
    log.merge(entries(2, after=3))
    log.applied_to(2)
    assert list(log.changes) == [3] and not log.has_committed_change


@pytest.mark.parametrize(("spare_bytes", "count"), [(-999, 1), (-1, 1), (0, 2), (999, 3)])
def test_a_batch_has_the_entries_that_fit_but_at_least_one(spare_bytes, count):
    log = Log()
    log.append([Entry(term=1, index=index, data=bytes(10)) for index in range(1, 6)])
    two_entries = 2 * (10 + ENTRY_OVERHEAD_BYTES)
    assert log.batch(1, 4, two_entries + spare_bytes) == log.between(1, 1 + count)
    assert log.batch(4, 4, two_entries) == []


def test_the_last_possible_match_agrees_with_a_linear_search():
    for terms, compacted in product(combinations_with_replacement((1, 3, 4), 4), range(5)):
        log, all_terms = stored(*terms, compacted=compacted), (0, *terms)
        for index, term in product(range(7), range(6)):
            expected = max(i for i, own in enumerate(all_terms) if i <= index and own <= term)
            found = log.last_possible_match(index, term)
            assert found == expected or expected <= found < compacted, (terms, index, term)


def test_nothing_is_appliable_between_accepting_and_installing_a_snapshot():
    log = stored(1, 1, committed=2)
    log.replace_with(snapshot(8, 3), b"")
    log.append(entries(3, after=8))
    log.commit_to(9)
    assert (log.applied, log.appliable, log.term(8), terms_of(log)) == (0, 0, 3, [3])
    log.snapshot_installed()
    assert (log.applied, log.appliable, log.snapshot) == (8, 8, None)
