"""The exact times at which linearizable reads start, repeat and fail."""

from unittest.mock import Mock

import pytest

from petcd.base.scheduler import STEP_S
from petcd.base.steps import STEP_REQUESTS
from petcd.core.member.errors import Stopped, TimedOut
from petcd.server.cycle.linear_reads import RETRY_S, SPACING_S, LinearReads
from petcd.server.cycle.read_serving import Read, ReadServing
from tests.support.harness.isolated import isolated


@pytest.fixture
def rig():
    serving = ReadServing(Mock(is_entry_unfinished=False), Mock(stopwatch_s=lambda: 0), pytest.fail)
    reads, rig = isolated(LinearReads, request_timeout_s=7, serving=serving)
    rig.reads, rig.errors = reads, []
    rig.serve = lambda context, error: rig.errors.append(error and type(error))
    rig.trigger.is_stopped = rig.member.read_is_confirmed.return_value = False
    rig.member.applied_index, rig.slow_requests.apply_s = 0, 8
    return rig


def start_read(rig, now_s=0):
    rig.reads.read(rig.serve, None)
    rig.reads.advance(now_s)


def test_a_sole_voter_confirms_at_once_and_a_stopped_member_fails_at_once(rig):
    rig.reads.confirm(rig.serve, None)
    rig.trigger.is_stopped = True
    rig.reads.read(rig.serve, None)
    rig.reads.confirm(rig.serve, None)
    assert rig.errors == [None, Stopped, Stopped]


def test_one_timer_starts_each_overlapping_round(rig):
    start_read(rig)
    for count in (1, 2):
        for _ in range(2):
            start_read(rig, (count - 1) * SPACING_S)
        assert rig.loop.call_later.call_count == rig.trigger.request.call_count / 2 == count
        rig.loop.call_later.call_args.args[1]()
        rig.reads.advance(count * SPACING_S)
        assert rig.member.node.read_index.call_count == count + 1


def test_a_retry_is_reported_with_the_id_of_the_unanswered_request(rig):
    start_read(rig)
    rig.reads.advance(RETRY_S)
    rig.slow_requests.read_index_retried.assert_called_once_with(rig.ids.take(), RETRY_S)


def test_a_round_keeps_its_first_read_index(rig):
    start_read(rig)
    assert not rig.reads.has_work
    for index in (0, 5):
        rig.reads.confirmed(rig.ids.read_context(), index)
    assert rig.reads.has_work
    rig.reads.advance(0)
    assert (rig.errors, rig.reads.slow_total, rig.reads.has_work) == ([None], 0, False)


@pytest.mark.parametrize("is_confirmed", [False, True])
def test_a_read_fails_only_after_the_timeout(rig, is_confirmed):
    start_read(rig, 100)
    if is_confirmed:
        rig.reads.confirmed(rig.ids.read_context(), 5)
    for now_s, errors in ((107, []), (108, [TimedOut])):
        rig.reads.advance(now_s)
        assert rig.errors == errors
    assert not rig.slow_requests.read_index_late.called


def test_a_write_that_hangs_for_longer_than_the_timeout_fails_even_new_reads(rig):
    for busy_s, errors in ((7, []), (8, [TimedOut, TimedOut])):
        rig.reads.read(rig.serve, None)
        rig.reads.fail_if_disk_hangs(busy_s, 0)
        rig.reads.advance(0)
        assert rig.errors == errors


def test_serving_is_limited_in_count_and_time_and_its_errors_are_fatal():
    serving, mocks = isolated(ReadServing)
    reads = [Read(mocks.serve, None, caller=None)] * (3 * STEP_REQUESTS)
    mocks.scheduler.is_step_over.return_value = mocks.member.is_entry_unfinished = False
    mocks.scheduler.stopwatch_s = lambda: mocks.serve.call_count * STEP_S
    serving.queue_between_entries(reads, None)
    serving.serve_between_entries()
    assert mocks.serve.call_count == 2
    serving.schedule({1: reads}, None, 0)
    steps, ended, _ = mocks.scheduler.run.call_args.args
    assert len(list(steps)) == 2
    ended(None, ValueError())
    assert mocks.die.called
