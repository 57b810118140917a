"""Scenarios of the `disks` suite that have found a bug."""

from dataclasses import replace

import pytest

from petcd.client import methods
from petcd.client.errors import ResourceExhausted
from petcd.core.cluster import MemberInfo
from petcd.wire.cluster import MemberAddRequest, MemberAddResponse
from sim import disks as suite
from sim.disks import Disks


@pytest.mark.parametrize("seed", [0, 1, 5])
@pytest.mark.parametrize("restarts_full", [False, True])
def test_a_restart_clears_no_alarm_while_the_third_member_is_partitioned(
    seed: int, restarts_full: bool, monkeypatch
) -> None:
    monkeypatch.setattr(suite, "_CONFIG", replace(suite._CONFIG, election_ms=7000))
    monkeypatch.setattr(suite, "STEP_S", 1)
    disks = Disks(seed)
    disks.schedule.run(disks.schedule.now_s + 30)
    full, roomy, disks._down = disks.slots
    disks.set_disk(full, suite.SHORT)
    disks.partition({disks._down.info.name})
    assert isinstance([disks._write() for _ in range(70)][-1], ResourceExhausted)
    restarting = full if restarts_full else roomy
    restarting.end(power_lost=True)
    disks.schedule.run(disks.schedule.now_s + 35 + seed)
    restarting.start()
    outcomes = {type(disks._write()) for _ in range(60)}
    assert ResourceExhausted in outcomes and bytes not in outcomes


def test_a_voter_that_never_started_has_no_room_to_replace_a_full_member() -> None:
    disks = Disks(0)
    full, _, disks._down = disks.slots
    disks._down.end(power_lost=True)
    disks.schedule.run(disks.schedule.now_s + 30)
    assert isinstance(disks._write(), bytes)
    disks.set_disk(full, suite.SHORT)
    assert isinstance([disks._write() for _ in range(14)][-1], ResourceExhausted)


@pytest.mark.parametrize("seed", [0, 1, 5])
def test_a_full_learner_raises_no_alarm_after_a_partition_with_one_voter(seed: int) -> None:
    disks = Disks(seed)
    disks.schedule.run(disks.schedule.now_s + 30)
    urls, responses = ("http://m4:2380",), []
    adding = MemberAddRequest(peerURLs=list(urls), isLearner=True)
    disks.call(disks.slots[0].run, methods.MEMBER_ADD, adding.encode(), responses.append)
    disks.schedule.run(disks.schedule.now_s + 5)
    info = MemberInfo(MemberAddResponse.decode(responses[0]).member.ID, urls, "m4", is_learner=True)
    config = replace(suite._CONFIG, name="m4", initial_advertise_peer_urls=urls)
    disks._down = learner = disks.create(config, info, 1, ())
    learner.hosts = tuple(each.info for each in disks.slots)
    learner.start()
    disks.schedule.run(disks.schedule.now_s + 30)
    assert learner.run.ready
    disks.set_disk(learner, suite.SHORT)
    for isolated in (set(), {"m4", "m1"}, set()):
        disks.partition(isolated)
        assert ResourceExhausted not in {type(disks._write()) for _ in range(14)}
