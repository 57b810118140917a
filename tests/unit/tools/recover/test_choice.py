"""Which copy of a lost cluster's data is the most recent."""

from dataclasses import replace

import pytest

from petcd.tools.recover.checks import RecoveryRejected
from petcd.tools.recover.choice import choose, intact_quorum
from petcd.tools.recover.copies import Backup, Copies, Log

LOG = Log(
    timeline="a",
    cluster_id=1,
    member_id=1,
    voters=(1, 2, 3, 4, 5),
    term=3,
    index=100,
    commit=100,
    revision=50,
    is_running=False,
)
BACKUP = Backup(timeline="a", index=100, revision=50, time_ms=9)
CHILD = Backup(timeline="b", index=4, revision=10**9, time_ms=1, parent="a", parent_revision=50)


def chosen(*copies: Log | Backup, timeline: str = "") -> int:
    hosts = {
        str(number): Copies(log=copy) if isinstance(copy, Log) else Copies(backups=(copy,))
        for number, copy in enumerate(copies)
    }
    return int(choose(hosts, timeline).member)


def test_the_later_term_wins_over_the_longer_log() -> None:
    assert chosen(replace(LOG, term=2, index=200, revision=150), LOG, replace(LOG, index=99)) == 1


def test_a_backup_wins_only_if_it_is_ahead_of_the_best_log() -> None:
    assert chosen(BACKUP, LOG) == 1
    assert chosen(replace(BACKUP, index=101), LOG) == 0
    assert chosen(replace(BACKUP, revision=51), LOG) == 0
    assert chosen(replace(BACKUP, revision=51), replace(LOG, is_running=True)) == 1


def test_entries_that_may_be_uncommitted_never_beat_a_backup() -> None:
    deposed = replace(LOG, index=130, commit=90, revision=80)
    with pytest.raises(RecoveryRejected, match="does not know whether its last entries"):
        chosen(deposed, BACKUP)
    assert chosen(deposed, replace(BACKUP, index=90)) == 0
    assert chosen(deposed, BACKUP, replace(BACKUP, index=130)) == 2
    assert chosen(deposed, BACKUP, replace(BACKUP, writer="1")) == 0
    with pytest.raises(RecoveryRejected, match="does not know whether its last entries"):
        chosen(deposed, BACKUP, replace(BACKUP, index=99, writer="1"))


def test_a_descendant_wins_over_its_unchanged_parent_whatever_the_clocks_say() -> None:
    assert chosen(LOG, BACKUP, CHILD) == 2
    assert chosen(LOG, CHILD, replace(LOG, timeline="b", index=5, revision=10**9)) == 2


@pytest.mark.parametrize("rival", [replace(LOG, revision=51), replace(BACKUP, timeline="c")])
def test_the_operator_chooses_between_unrelated_or_diverged_timelines(rival: Log | Backup) -> None:
    with pytest.raises(RecoveryRejected, match="several histories"):
        chosen(CHILD, rival)
    assert chosen(CHILD, rival, timeline=rival.timeline) == 1
    with pytest.raises(RecoveryRejected, match="no host has the timeline x"):
        chosen(CHILD, rival, timeline="x")


def test_an_older_copy_never_stands_in_for_one_that_is_unusable() -> None:
    damaged = replace(BACKUP, index=101, is_restorable=False)
    with pytest.raises(RecoveryRejected, match="lacks files"):
        chosen(LOG, BACKUP, damaged)
    assert chosen(damaged, replace(damaged, is_restorable=True)) == 1
    for unknown in Copies(log_problem="why"), Copies(backup_problem="why"):
        with pytest.raises(RecoveryRejected, match="cannot be read: why"):
            choose({"m1": Copies(log=LOG), "m2": unknown})


def test_only_voters_of_one_cluster_count_for_an_intact_quorum() -> None:
    hosts = {"m1": Copies(log=LOG), "m2": Copies(log=replace(LOG, member_id=2))}
    third = replace(LOG, member_id=3)
    assert intact_quorum({**hosts, "m3": Copies(log=third)}) == ["m1", "m2", "m3"]
    for other in replace(third, member_id=9), replace(third, cluster_id=2):
        assert not intact_quorum({**hosts, "m3": Copies(log=other)})


def test_members_that_cannot_elect_a_leader_are_no_intact_quorum() -> None:
    first = replace(LOG, voters=(1, 2, 3))
    second = replace(first, member_id=2)

    def is_quorum(*logs: Log) -> bool:
        return bool(intact_quorum({str(log.member_id): Copies(log=log) for log in logs}))

    assert is_quorum(first, replace(second, index=101, can_donate=False))
    assert not is_quorum(replace(first, can_donate=False), replace(second, can_donate=False))
    assert not is_quorum(first, replace(second, can_vote=False))
    assert not is_quorum(first, replace(second, index=101, voters=LOG.voters))
