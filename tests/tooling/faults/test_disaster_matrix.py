"""The generator, the disk scan and the verdict of the disaster matrix."""

from collections import Counter
from pathlib import Path

import pytest

from faults.disasters.generator import HOSTS_MAX, draw_sequence
from faults.disasters.hosts import stored_values
from faults.disasters.steps import FIXED, Action, Sequence, decode_sequence, parse_steps
from faults.disasters.verdict import ETCD, Outcome, Verdict, decode_outcome, judge

DRAWN = [draw_sequence(seed) for seed in range(1, 151)]
OLD = "0.4.0"
UP = Outcome(acknowledged=frozenset(range(9)), serving=("m1",))
DOWN, SPLIT = UP._replace(serving=()), UP._replace(is_split=True)


def losing(*steps: int) -> Outcome:
    return UP._replace(lost=frozenset(steps))


def verdict_of(outcome: Outcome, etcd: list[Outcome], old: list[Outcome]) -> Verdict:
    """Each list has the runs of a reference. A run beyond a list raises IndexError."""
    runs = {ETCD: etcd, OLD: old}
    return judge(outcome, list(runs), lambda name, index: runs[name][index])


def test_a_write_that_one_of_two_clusters_serves_is_kept_only_if_the_reference_splits_too() -> None:
    outcome = SPLIT._replace(lost=frozenset({4}), elsewhere=frozenset({4}))
    assert not verdict_of(outcome, [SPLIT] * 3, [outcome]).failures
    assert verdict_of(outcome._replace(elsewhere=frozenset()), [SPLIT] * 3, [outcome]).failures
    assert verdict_of(outcome, [UP] * 3, [outcome]).failures


def test_an_outage_after_lost_disks_is_accepted_only_if_the_last_release_is_down_too() -> None:
    verdict = judge(DOWN, [ETCD], lambda name, _: UP if name == ETCD else DOWN, has_wiped_half=True)
    assert verdict.notes and not verdict.failures
    assert judge(DOWN, [ETCD], lambda name, _: UP, has_wiped_half=True).failures


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        ("wipe 12", True),
        ("wipe 1", False),
        ("wipe 12, force 3", False),
        ("recover 1, wipe 23", False),
        ("recover 1, add 4 1, wipe 4", True),
        ("recover 1, add 4 1, add 5 14, wipe 4", False),
    ],
)
def test_only_voters_since_the_last_recovery_count_as_the_wiped_half(steps, expected) -> None:
    assert Sequence(3, False, parse_steps(steps)).wipes_half() == expected


def test_a_seed_always_draws_the_same_sequence() -> None:
    assert [draw_sequence(seed) for seed in range(1, 151)] == DRAWN
    assert len(set(DRAWN)) > 145


def test_the_sequences_have_every_action_size_and_kind_of_flags() -> None:
    counts = Counter(action for each in DRAWN for action in {step.action for step in each.steps})
    assert min(counts[action] for action in set(Action) - {Action.RENAME}) >= 3, counts
    assert {(each.size, each.joins) for each in DRAWN} == {
        (size, joins) for size in (2, 3, 5) for joins in (False, True)
    }


def check_steps(sequence: Sequence) -> None:
    powered: set[int] = set()
    imaged: set[int] = set()
    unmounted: set[int] = set()
    for step in sequence.steps:
        hosts = set(step.hosts)
        assert hosts and max(hosts) <= HOSTS_MAX
        match step.action:
            case Action.BOOT | Action.BOOT_UNUSED | Action.ADD | Action.ADD_LEARNER:
                assert not hosts & powered
                powered |= hosts
            case Action.RECOVER | Action.FORCE:
                powered |= hosts
            case Action.CUT | Action.SILENCE:
                powered -= hosts
            case Action.IMAGE:
                imaged |= hosts
            case Action.ROLL_BACK:
                assert hosts <= imaged - powered
            case Action.UNMOUNT:
                assert not hosts & (powered | unmounted)
                unmounted |= hosts
            case Action.MOUNT:
                assert hosts <= unmounted
                unmounted -= hosts
            case Action.WIPE | Action.REINSTALL | Action.RESTORE | Action.RESTORE_SAME_TOKEN:
                assert not hosts & powered
    assert powered and not unmounted


def test_every_step_is_possible_when_it_is_due() -> None:
    for sequence in (*map(draw_sequence, range(2000)), *FIXED.values()):
        try:
            check_steps(sequence)
        except AssertionError:
            pytest.fail(str(sequence))


def test_sequences_and_outcomes_survive_their_encoding() -> None:
    assert [decode_sequence(each.encode()) for each in DRAWN] == DRAWN
    assert decode_outcome(losing(3, 4).encode()) == losing(3, 4)


def test_the_scan_finds_values_in_hidden_directories_and_after_holes(tmp_path: Path) -> None:
    (tmp_path / ".aside").mkdir()
    with (tmp_path / ".aside/wal").open("wb") as file:
        file.write(b"\x01value-1-end\x02value-2")
        file.seek(1 << 20)
        file.write(b"value-30-end")
        file.truncate(1 << 22)
    assert stored_values(tmp_path) == {"value-1-end", "value-30-end"}


def test_a_good_outcome_needs_no_reference() -> None:
    assert verdict_of(UP, [], []) == ([], [])


def test_a_loss_that_every_reference_shares_needs_one_run_of_each() -> None:
    assert verdict_of(losing(3), [losing(3)], [losing(3, 4)]) == ([], [])


def test_a_loss_fails_if_one_reference_keeps_the_write() -> None:
    verdict = verdict_of(losing(3, 4), [losing(3)] * 3, [losing(3, 4)])
    assert verdict.failures == [f"loses writes of step 4, unlike {ETCD}"]


def test_losses_are_compared_by_step_and_not_by_count() -> None:
    assert len(verdict_of(losing(3), [losing(4, 5)] * 3, [losing(4, 5)] * 3).failures) == 2


def test_matching_one_of_two_conflicting_references_is_accepted_and_listed() -> None:
    failures, (note,) = verdict_of(losing(3), [losing(4)] * 3, [losing(3)])
    assert not failures and "conflict" in note


def test_writes_below_a_late_volume_may_be_lost_only_to_keep_other_writes() -> None:
    covered = losing(5)._replace(covered=frozenset({5}))
    failures, notes = verdict_of(covered, [losing(1)] * 3, [losing(1)] * 3)
    assert not failures and len(notes) == 2
    assert verdict_of(covered, [UP] * 3, [losing(5)]).failures


def test_a_reference_that_is_better_only_in_some_runs_is_listed() -> None:
    failures, (note,) = verdict_of(losing(3), [UP, UP, losing(3)], [losing(3)])
    assert not failures and "varies" in note


def test_a_loss_fails_even_if_the_reference_refused_the_write() -> None:
    refusing = [UP._replace(acknowledged=frozenset({0}))] * 3
    assert verdict_of(losing(3), refusing, [losing(3)]).failures
    erased = losing(3)._replace(given_up=frozenset({3}))
    assert not verdict_of(erased, refusing, [losing(3)]).failures
    assert verdict_of(erased, [UP] * 3, [losing(3)]).failures


def test_two_clusters_fail_unless_every_reference_has_two() -> None:
    assert not verdict_of(SPLIT, [SPLIT], [SPLIT]).failures
    assert verdict_of(SPLIT, [DOWN] * 3, [SPLIT]).failures == [f"runs two clusters, unlike {ETCD}"]


@pytest.mark.parametrize("bad", [UP._replace(destroyed=frozenset({3})), UP._replace(crashes=2)])
def test_a_destroyed_copy_and_a_crash_loop_fail_whatever_the_references_do(bad: Outcome) -> None:
    assert verdict_of(bad, [bad], [bad]).failures


def test_being_down_fails_only_if_etcd_serves_without_further_harm() -> None:
    assert verdict_of(DOWN, [UP] * 3, []).failures
    assert verdict_of(DOWN, [DOWN], []) == ([], [])
    for harmful in (losing(3), SPLIT):
        failures, notes = verdict_of(DOWN, [harmful] * 3, [])
        assert not failures and notes
