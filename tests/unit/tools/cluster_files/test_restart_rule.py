"""When `petcd install` may restart its member, for members with given facts."""

from petcd.doctor.survey import Probe, Survey, Surveyed
from petcd.tools.cluster_files.restart_rule import obstacle
from petcd.wire.doctor import ConnectedPeers
from tests.support.tools.doctor_surveys import down, reporting, up


def for_first(*members: Surveyed) -> str:
    return obstacle(Survey(list(members)), members[0])


def connected(member: Surveyed, *peers: int) -> Surveyed:
    member.facts.connected = ConnectedPeers(IDs=list(peers))
    return member


def failing(member: Surveyed, failure: str) -> Surveyed:
    member.probe = Probe(True, failure)
    return member


def test_only_a_member_that_the_others_need_as_their_link_is_kept_running() -> None:
    one, two, three = connected(up(1), 2, 3), connected(up(2), 1), connected(up(3), 1)
    assert for_first(one, two, three) == "the link between m2 and m3 is broken"
    assert not for_first(two, one, three)


def test_the_obstacle_names_the_unhealthy_member() -> None:
    assert not for_first(up(1), up(2), up(3))
    assert for_first(up(1), up(2), down(3)) == "m3 is not serving (connection refused)"
    assert for_first(up(1), failing(up(2), "disk"), up(3)) == "m2 fails its health check (disk)"
    looping = reporting(up(2), "member_restarting", 3)
    assert for_first(up(1), looping, up(3)) == "m3 has restarted repeatedly"
    assert not for_first(up(1), up(2), up(3), up(4), down(5))


def test_a_fault_that_all_members_share_does_not_block_its_repair() -> None:
    one, two, three = (failing(up(n), "almost out of memory") for n in (1, 2, 3))
    assert not for_first(one, two, three)
    assert not for_first(two, up(1), three)
    assert "m3 is not serving" in for_first(one, two, down(3))


def test_a_small_cluster_pauses_unless_its_other_member_is_away() -> None:
    assert not for_first(up(1))
    assert not for_first(up(1), up(2))
    assert "m2 is not serving" in for_first(up(1), down(2))


def test_a_learner_may_restart_but_is_no_substitute_for_a_voter() -> None:
    learner = up(4)
    learner.member.isLearner = True
    assert not for_first(learner, up(1), up(2), down(3))
    assert for_first(up(1), up(2), down(3), learner)


def test_a_member_that_the_quorum_already_lacks_may_restart() -> None:
    members = [up(3, leader=0), up(1), failing(up(2), "disk")]
    assert not obstacle(Survey(members, is_quorum_confirmed=True), members[0])


def test_an_unknown_cluster_is_an_obstacle() -> None:
    assert obstacle(Survey([], is_listed=False), None)
