"""Seeds and scenarios of the `disks` suite that have found a bug."""

from dataclasses import replace

import pytest

from petcd.client.errors import ResourceExhausted
from sim import disks as suite
from sim.disks import FULL, Disks


def test_a_full_member_raises_no_alarm_when_its_partition_ends() -> None:
    disks = Disks(1798915724)
    disks.run()
    assert disks.counts["writable states"] >= 3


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
    full.disk.store.disk_quota = FULL
    disks.partition({disks._down.info.name})
    assert isinstance([disks._write() for _ in range(70)][-1], ResourceExhausted)
    restarting = full if restarts_full else roomy
    restarting.end(power_lost=True)
    disks.schedule.run(disks.schedule.now_s + 35 + seed)
    restarting.start()
    outcomes = {type(disks._write()) for _ in range(60)}
    assert ResourceExhausted in outcomes and bytes not in outcomes
