"""The log, the flow control and joint configurations at their boundaries."""

import itertools

import pytest

from petcd.core.raft import (
    ConfChangeType,
    ConfState,
    Entry,
    MemoryStorage,
    Message,
    MessageType,
    SilentLogger,
    Snapshot,
    SnapshotMetadata,
)
from petcd.core.raft.changer import Changer
from petcd.core.raft.errors import Compacted, Unavailable
from petcd.core.raft.kinds import NO_LIMIT
from petcd.core.raft.log import RaftLog
from petcd.core.raft.sizes import entry_size
from petcd.core.raft.tracking.progress import Progress, ProgressState
from petcd.core.raft.tracking.tracker import Tracker
from petcd.core.raft.types import ConfChangeSingle

ENTRIES = [Entry(0, 1, index, b"data") for index in range(1, 5)]
SIZE = entry_size(ENTRIES[0])


def half_stable_log(applying_bytes=NO_LIMIT):
    storage = MemoryStorage()
    storage.append(ENTRIES[:2])
    log = RaftLog(storage, SilentLogger(), applying_bytes)
    log.append(ENTRIES[2:])
    return log


def test_a_slice_has_exactly_the_entries_that_fit():
    for limit in range(5 * SIZE):
        assert half_stable_log().slice(1, 5, limit) == ENTRIES[: max(1, limit // SIZE)]


@pytest.mark.parametrize("compacted", range(4))
def test_the_conflict_search_agrees_with_a_linear_search(compacted):
    for terms in itertools.combinations_with_replacement((1, 3, 4), 6):
        storage = MemoryStorage()
        storage.append([Entry(term=term, index=at) for at, term in enumerate(terms, 1)])
        if compacted:
            storage.compact(compacted)
        log = RaftLog(storage, half_stable_log().logger)
        for index, term in itertools.product(range(9), range(6)):
            last = max(at for at in range(index + 1) if log.maybe_term(at) <= term)
            assert log.find_conflict_by_term(index, term) == (last, log.term_or_zero(last))


@pytest.mark.parametrize(("spare_bytes", "is_paused"), [(0, True), (1, False)])
def test_applying_pauses_exactly_when_its_budget_is_used(spare_bytes, is_paused):
    log = half_stable_log(2 * SIZE + spare_bytes)
    log.commit_to(2)
    log.accept_applying(2, 2 * SIZE, True)
    assert log.applying_paused == is_paused
    log.accept_applying(2, SIZE, True)
    log.applied_to(1, SIZE)
    assert log.applying_paused == is_paused


def test_an_unstable_snapshot_hides_the_stored_entries():
    log = half_stable_log()
    log.restore(Snapshot(b"", SnapshotMetadata(ConfState(), 1, 2)))
    assert log.first_index() == log.unstable.offset_in_progress == 2
    with pytest.raises(Unavailable):
        log.term(2)
    for read in (lambda: log.term(0), lambda: log.slice(1, 2, NO_LIMIT)):
        with pytest.raises(Compacted):
            read()


def test_an_append_that_ends_at_the_compacted_index_changes_nothing():
    storage = half_stable_log().storage
    storage.compact(1)
    storage.append(ENTRIES[:1])
    assert storage.last_index() == 2


def test_an_append_of_known_entries_does_not_write_them_again(make_member, app):
    member = make_member()
    for written in (1, 0):
        member.raw.step(app(1, 2, 1, 2, 1, 1))
        member.carry_out()
        assert len(member.history[-1].entries) == written


def test_a_late_acknowledgement_is_ignored_and_a_rejection_starts_probing(make_group):
    leader = make_group().elect(1)
    leader.raw.propose(b"x")
    leader.raw.step(Message(MessageType.APP_RESP, 1, 2, 1, index=4, reject=True, reject_hint=3))
    leader.raw.step(Message(MessageType.APP_RESP, 1, 2, 1, index=2))
    assert leader.raft.tracker.progress[2].state == ProgressState.PROBE


def test_each_change_of_the_progress_resets_the_window_and_the_sent_commit_index():
    progress = Progress(3, 4, Tracker(9, 100).new_inflights())
    for fall_back in (progress.become_probe, lambda: progress.reject(5, 3)):
        progress.become_replicate()
        assert (progress.flow_paused, progress.inflights.size_bytes) == (False, 0)
        progress.sent_entries(2, 100)
        assert progress.flow_paused
        progress.sent_commit = 5
        fall_back()
        assert progress.sent_commit == 3
    progress.become_snapshot(8)
    progress.inflights.free_to(9)
    assert (progress.sent_commit, progress.copy().pending_snapshot) == (8, 8)
    assert progress.inflights.count == 0


@pytest.mark.parametrize(
    ("kinds", "voters", "learners"),
    [
        ([], [1], [2]),
        ([ConfChangeType.ADD_NODE], [1, 2], []),
        ([ConfChangeType.REMOVE_NODE], [1], []),
    ],
)
def test_the_last_change_of_a_node_wins_and_a_joint_state_can_be_restored(kinds, voters, learners):
    def restored(state):
        changer = Changer(Tracker(9, 100), 1)
        changer.tracker.install(*changer.restore(state))
        return changer

    changes = [ConfChangeSingle(kind, 2) for kind in (ConfChangeType.ADD_LEARNER_NODE, *kinds)]
    joint, _ = restored(ConfState([1, 2])).enter_joint(False, changes)
    for config, _ in (
        restored(joint.conf_state()).leave_joint(),
        restored(ConfState([1, 2])).simple(changes),
    ):
        assert config.conf_state() == ConfState(voters, learners)
