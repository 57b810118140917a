"""When a Raft cycle runs, and the order of its steps."""

from unittest.mock import Mock

import pytest

from petcd.server.cycle.cycle_trigger import CycleTrigger
from petcd.server.cycle.raft_cycles import RaftCycles
from tests.support.harness.isolated import isolated, take_calls


def idle_cycles():
    cycles, mocks = isolated(RaftCycles)
    mocks.member.has_unapplied = mocks.reads.has_work = mocks.proposals.can_flush = False
    mocks.effects.has_work = mocks.mailbox.has_received = mocks.trigger.is_stopped = False
    return cycles, mocks


def test_the_messages_and_reads_that_applying_releases_are_handled_in_the_same_cycle():
    cycles, mocks = idle_cycles()
    cycles.run()
    assert take_calls(mocks) == [
        *("wal_writer.finish", "wal_truncation.maybe_finish", "mailbox.step_received"),
        *("proposals.flush", "reads.advance", "effects.perform"),
        *("applying.step", "effects.perform", "proposals.settle"),
        *("reads.advance", "mailbox.send_held"),
    ]


@pytest.mark.parametrize(
    ("work", "is_wal_free", "repeats"),
    [
        ("reads.has_work", False, True),
        ("effects.has_work", False, True),
        ("proposals.can_flush", False, False),
        ("proposals.can_flush", True, True),
    ],
)
def test_another_cycle_follows_only_if_it_can_make_progress(work, is_wal_free, repeats):
    cycles, mocks = idle_cycles()
    mocks.configure_mock(**{work: True, "wal_writer.is_free": is_wal_free})
    cycles.run()
    assert mocks.trigger.request.called == repeats


def test_an_error_in_a_cycle_or_a_tick_stops_the_member():
    cycles, mocks = isolated(RaftCycles)
    mocks.wal_writer.finish.side_effect = mocks.reads.fail_if_disk_hangs.side_effect = OSError
    cycles.run()
    assert take_calls(mocks)[1:] == ["trigger.stop", "die"]
    cycles.tick()
    assert mocks.proposals.tick.called and mocks.die.called


@pytest.mark.parametrize(("count", "waits"), [(2, False), (3, True), (63, True), (64, False)])
def test_only_a_small_batch_waits_for_more_proposals(count, waits):
    cycles, mocks = idle_cycles()
    mocks.proposals.ready_count = count
    assert cycles.should_gather() == waits


def test_a_cycle_gathers_once_and_an_immediate_cycle_replaces_a_scheduled_one():
    due, run = [], Mock()
    loop = Mock(call_soon=lambda callback, number: due.append(lambda: callback(number)))
    trigger = CycleTrigger(loop, run, should_gather=lambda: True)
    trigger.request()
    for cycles in (0, 1):
        due.pop()()
        assert run.call_count == cycles
    trigger.request()
    trigger.run_now()
    due.pop()()
    trigger.stop()
    trigger.run_now()
    assert run.call_count == 2 and not due
