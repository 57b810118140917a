"""The coroutine runner: when a coroutine resumes, where its errors go, and how it ends."""

import gc
from itertools import count
from unittest.mock import Mock

import pytest

from petcd.api.tasks import Promise, Tasks
from petcd.core.member.errors import NoLeader
from petcd.server.process.long_steps import LongSteps


class Timer:
    def __init__(self, callback):
        self.fire = callback
        self.is_cancelled = False

    def cancel(self):
        self.is_cancelled = True


class Runner:
    def __init__(self):
        self.timers, self.fatal, self.outcomes = [], [], []
        self.tasks = Tasks(self, self.fatal.append)

    def call_later(self, delay_s, callback):
        self.timers.append(Timer(callback))
        return self.timers[-1]

    def serve(self, operation):
        self.tasks.serve(operation, list.append, self.outcomes)


@pytest.fixture
def runner():
    return Runner()


async def outcome_of(promise):
    return await promise


async def fail(error):
    raise error


def test_a_coroutine_resumes_inside_the_first_resolve(runner):
    promise = Promise()
    runner.serve(outcome_of(promise))
    assert runner.outcomes == []
    promise.resolve(1)
    assert runner.outcomes == [1]
    promise.resolve(2)
    assert runner.outcomes == [1]


def test_resolved_promises_do_not_grow_the_stack(runner):
    async def add_up():
        total = 0
        for _ in range(5000):
            promise = Promise()
            promise.resolve(1)
            total += await promise
        return total

    runner.serve(add_up())
    assert runner.outcomes == [5000]


def test_awaited_errors_and_request_errors_are_outcomes(runner):
    promise, errors = Promise(), [OSError(), NoLeader()]
    runner.serve(outcome_of(promise))
    promise.resolve(errors[0])
    runner.serve(fail(errors[1]))
    assert (runner.outcomes, runner.fatal) == (errors, [])


def test_programming_errors_and_background_errors_are_fatal_with_a_traceback(runner):
    errors = [KeyError(), NoLeader()]
    runner.serve(fail(errors[0]))
    runner.tasks.start(fail(errors[1]))
    assert (runner.outcomes, runner.fatal) == ([], errors)
    assert all(error.__traceback__ for error in errors)


def test_a_promise_can_be_awaited_after_a_wait_has_timed_out(runner):
    async def wait_twice(promise):
        return [await runner.tasks.wait(promise, 1) for _ in range(2)], await promise

    promise = Promise()
    runner.serve(wait_twice(promise))
    runner.timers[0].fire()
    promise.resolve("late")
    assert runner.outcomes == [([False, True], "late")]
    assert runner.timers[1].is_cancelled


def test_close_runs_cleanup_and_no_further_step(runner):
    steps = []

    async def sleep():
        try:
            await runner.tasks.sleep(1)
            steps.append("woke")
        finally:
            steps.append("cleanup")

    runner.serve(sleep())
    runner.tasks.close()
    runner.timers[0].fire()
    runner.serve(sleep())
    assert (steps, runner.outcomes, len(runner.timers)) == (["cleanup"], [], 1)


@pytest.mark.parametrize("is_caught", [False, True])
def test_a_failed_operation_leaves_no_reference_cycle(runner, is_caught):
    async def catch(promise):
        try:
            await promise
        except OSError:
            return

    gc.collect(0)
    promise = Promise()
    runner.serve(catch(promise) if is_caught else outcome_of(promise))
    promise.resolve(OSError())
    del promise, runner.outcomes[0]
    assert gc.collect(0) == 0


def test_a_long_step_of_a_coroutine_is_reported_under_its_name(runner):
    log = Mock()
    runner.serve(outcome_of(runner.tasks.sleep(1)))
    LongSteps(log, count().__next__).measure(runner.timers[0].fire)
    assert log.warn.call_args.kwargs["step"] == "outcome_of"
