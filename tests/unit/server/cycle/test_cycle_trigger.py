"""The trigger of Raft cycles after the member has stopped."""

from petcd.server.cycle.cycle_trigger import CycleTrigger
from tests.support.harness.isolated import isolated


def test_a_trigger_that_is_stopped_twice_schedules_no_cycle():
    trigger, rig = isolated(CycleTrigger)
    trigger.stop()
    trigger.stop()
    trigger.request()
    assert trigger.is_stopped and not rig.loop.call_soon.called
