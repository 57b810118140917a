"""Simulated time: event order, process clocks, pauses, exits and worker threads."""

from random import Random

import pytest

from sim.loop import Executor, Process, ProcessKilled, Schedule

pytestmark = pytest.mark.slow


@pytest.fixture
def schedule() -> Schedule:
    return Schedule()


def test_events_run_in_order_at_their_due_times(schedule: Schedule) -> None:
    process = Process(schedule, 1)
    seen: list[tuple[str, float]] = []
    process.call_later(2.0, lambda: seen.append(("late", schedule.now_s)))
    process.call_later(1.0, lambda: seen.append(("early", schedule.now_s)))
    process.call_soon(lambda: seen.append(("now", schedule.now_s)))
    schedule.run(3.0)
    assert seen == [("now", 0.0), ("early", 1.0), ("late", 2.0)]
    assert schedule.now_s == 3.0


def test_simultaneous_timers_run_before_the_events_that_they_schedule(
    schedule: Schedule,
) -> None:
    process = Process(schedule, 1)
    seen: list[str] = []
    process.call_later(1.0, lambda: process.call_soon(seen.append, "follows"))
    process.call_later(1.0, seen.append, "second")
    schedule.run(2.0)
    assert seen == ["second", "follows"]


def test_a_cancelled_event_does_not_happen(schedule: Schedule) -> None:
    process = Process(schedule, 1)
    seen: list[str] = []
    handle = process.call_later(1.0, seen.append, "never")
    handle.cancel()
    handle.cancel()
    schedule.run(2.0)
    assert seen == [] and handle.cancelled()


def test_a_fast_clock_runs_ahead_and_its_timers_fire_early(schedule: Schedule) -> None:
    process = Process(schedule, 1, rate=2.0, started_s=100.0)
    seen: list[float] = []
    process.call_later(4.0, lambda: seen.append(schedule.now_s))
    process.call_at(106.0, lambda: seen.append(schedule.now_s))
    schedule.run(10.0)
    assert seen == [2.0, 3.0]
    assert process.time() == 120.0


def test_a_paused_process_catches_up_afterwards_in_order(schedule: Schedule) -> None:
    process = Process(schedule, 1)
    seen: list[tuple[int, float]] = []
    for number in (1, 2, 3):
        process.call_later(number, lambda n=number: seen.append((n, schedule.now_s)))
    process.pause(2.5)
    schedule.run(10.0)
    assert seen == [(1, 2.5), (2, 2.5), (3, 3.0)]


def test_an_extended_pause_defers_events_until_its_end(schedule: Schedule) -> None:
    process, other = Process(schedule, 1), Process(schedule, 2)
    seen: list[float] = []
    process.call_later(1.0, lambda: seen.append(schedule.now_s))
    process.pause(2.0)
    other.call_later(1.5, process.pause, 5.0)
    schedule.run(10.0)
    assert seen == [6.5]


def test_a_paused_process_can_be_resumed_early(schedule: Schedule) -> None:
    process, other = Process(schedule, 1), Process(schedule, 2)
    seen: list[float] = []
    process.call_later(1.0, lambda: seen.append(schedule.now_s))
    process.pause(100.0)
    other.call_later(3.0, process.resume)
    schedule.run(10.0)
    assert seen == [3.0]


def test_a_stall_delays_later_events(schedule: Schedule) -> None:
    process = Process(schedule, 1)
    seen: list[float] = []

    def slow() -> None:
        process.stall(0.5)
        seen.append(process.time())

    process.call_soon(slow)
    process.call_soon(lambda: seen.append(schedule.now_s))
    schedule.run(1.0)
    assert seen == [0.5, 0.5]


def test_an_exited_process_runs_no_more_events(schedule: Schedule) -> None:
    process = Process(schedule, 1)
    seen: list[str] = []
    killed: list[Process] = []
    schedule.killed = killed.append

    def die() -> None:
        process.end()
        raise ProcessKilled

    process.call_soon(die)
    process.call_soon(seen.append, "ghost")
    process.call_later(1.0, seen.append, "ghost")
    schedule.run(2.0)
    assert seen == [] and killed == [process]


def test_a_worker_completes_jobs_in_order_after_their_durations(schedule: Schedule) -> None:
    process = Process(schedule, 1)
    worker = Executor(process, Random(1), 1, lambda: 1.0)
    seen: list[tuple[str, float]] = []
    for name in ("a", "b"):
        future = worker.submit(lambda: schedule.now_s)
        future.add_done_callback(lambda done, name=name: seen.append((name, done.result())))
    assert worker.is_busy
    schedule.run(3.0)
    assert seen == [("a", 1.0), ("b", 2.0)]
    assert not worker.is_busy


def test_a_failed_job_sets_the_exception_of_its_future(schedule: Schedule) -> None:
    process = Process(schedule, 1)
    worker = Executor(process, Random(1), 2, lambda: 0.1)

    def fail() -> None:
        raise OSError("full")

    future = worker.submit(fail)
    schedule.run(1.0)
    assert isinstance(future.exception(), OSError)


def test_a_crash_completes_or_drops_a_pending_job(schedule: Schedule) -> None:
    fates = set()
    for seed in range(20):
        process = Process(schedule, 1)
        done: list[int] = []
        worker = Executor(process, Random(seed), 1, lambda: 1.0)
        worker.submit(done.append, 1)
        process.end()
        worker.crash()
        schedule.run(schedule.now_s + 2.0)
        fates.add(len(done))
    assert fates == {0, 1}


def test_a_busy_loop_is_detected(schedule: Schedule) -> None:
    process = Process(schedule, 1)

    def again() -> None:
        process.call_soon(again)

    again()
    with pytest.raises(AssertionError, match="simulated time is stuck"):
        schedule.run(1.0)
