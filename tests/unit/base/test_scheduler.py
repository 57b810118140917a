"""The scheduler, on a loop and a stopwatch that advance only when the test says so."""

from collections.abc import Callable
from typing import Any

import pytest

from petcd.base.scheduler import (
    BACKGROUND,
    BUDGETS_S,
    CLIENT,
    INTERLEAVED_TASKS_MAX,
    RAFT,
    URGENT,
    CallerGone,
    Job,
    Scheduler,
    Steps,
    Task,
    Wakeup,
)
from petcd.base.task_start import run_for

MS = 0.001


class Connection:
    """A caller with a share of its own."""

    def __init__(self, scheduler: Scheduler) -> None:
        self.share = scheduler.new_share()
        self.share.io = Job(self.share, "input", lambda: False)
        self.cancelled = False


class Bench:
    def __init__(self) -> None:
        self.now_s = 0.0
        self.due: list[Callable[[], object]] = []
        self.long_steps: list[tuple[str, float]] = []
        self.scheduler = Scheduler(
            self, lambda: self.now_s, lambda name, _, took_s: self.long_steps.append((name, took_s))
        )
        self.ran: list[str] = []
        self.outcomes: dict[str, object] = {}

    def call_later(self, delay_s: float, callback: Callable[[], object]) -> None:
        self.due.append(callback)

    def iterate(self, count: int = 1) -> None:
        for _ in range(count):
            due, self.due = self.due, []
            for callback in due:
                callback()

    def steps(self, name: str, count: int, step_s: float) -> Steps:
        for index in range(count):
            if index:
                yield
            self.now_s += step_s
            self.ran.append(name)
        return name

    def run(self, name: str, count: int = 10**9, step_s: float = MS, **options: Any) -> Task:
        return self.start(name, self.steps(name, count, step_s), **options)

    def start(self, name: str, steps: Steps, **options: Any) -> Task:
        return self.scheduler.run(steps, self.outcomes.__setitem__, name, name=name, **options)

    def connection(self) -> Connection:
        return Connection(self.scheduler)


@pytest.fixture
def bench() -> Bench:
    return Bench()


def test_a_small_request_runs_inline_and_schedules_nothing(bench: Bench) -> None:
    bench.run("get", 1, 0.00002)
    assert bench.outcomes == {"get": "get"} and not bench.due


def test_an_exception_becomes_the_outcome(bench: Bench) -> None:
    def failing() -> Steps:
        yield
        raise KeyError("k")

    bench.start("x", failing())
    bench.iterate()
    assert isinstance(bench.outcomes["x"], KeyError)


def test_an_iteration_does_bounded_work_however_many_requests_arrive(bench: Bench) -> None:
    for number in range(1000):
        bench.run(str(number), 1, caller=bench.connection())
    assert bench.now_s <= BUDGETS_S[CLIENT] + MS
    while bench.due:
        before_s = bench.now_s
        bench.iterate()
        assert bench.now_s - before_s < BUDGETS_S[CLIENT] + 1.1 * MS
    assert len(bench.outcomes) == 1000


def test_priorities_run_in_order(bench: Bench) -> None:
    for name, priority in (("b", BACKGROUND), ("c", CLIENT), ("u", URGENT), ("r", RAFT)):
        bench.run(name, 2, priority=priority)
    bench.ran.clear()
    bench.iterate()
    assert bench.ran == ["r", "u", "c", "b"]


def test_no_priority_starves_and_background_work_yields_to_clients(bench: Bench) -> None:
    for name, priority in (("b", BACKGROUND), ("c", CLIENT), ("r", RAFT)):
        bench.run(name, priority=priority)
    bench.iterate(400)
    assert bench.ran.count("c") >= 400
    assert 0.15 < bench.ran.count("b") / bench.ran.count("c") < 0.25


def test_connections_get_equal_time_whatever_their_number_of_requests(bench: Bench) -> None:
    many, few = bench.connection(), bench.connection()
    for _ in range(100):
        bench.run("many", step_s=2 * MS, caller=many)
    bench.run("few", step_s=MS / 2, caller=few)
    bench.iterate(500)
    assert 3.8 < bench.ran.count("few") / bench.ran.count("many") < 4.2


def test_a_quiet_connection_goes_before_200_busy_connections(bench: Bench) -> None:
    quiet = bench.connection()
    for _ in range(200):
        bench.run("busy", caller=bench.connection())
    bench.iterate(500)
    for number in range(50):
        for _ in range(3):
            bench.run("new", 1, caller=bench.connection())  # these use the inline budget
        bench.run(str(number), 1, 0.00005, caller=quiet)
        bench.iterate(4)  # an iteration has time for only one step of a busy connection
        assert str(number) in bench.outcomes
        bench.iterate(10)


def test_small_requests_overtake_busy_connections_even_beyond_their_fair_share(
    bench: Bench,
) -> None:
    """The client uses 2 % of the time, where 0.5 % is fair. Some steps are interrupted."""
    client = bench.connection()
    for _ in range(50):
        client.share.input_arrived(100)
        bench.run("warm-up", 1, 0.00005, caller=client)
        bench.iterate()
    for busy in [bench.connection() for _ in range(200)]:
        bench.run("busy", caller=busy)
    for number in range(2000):
        client.share.lane.inline_s = 1.0  # no inline budget is left
        client.share.input_arrived(100)
        is_hit = number % 100 == 99
        bench.run(str(number), 1 + is_hit, 0.02 if is_hit else 0.00005, caller=client)
        bench.iterate(8 if is_hit else 2)
        assert str(number) in bench.outcomes
    assert bench.ran.count("busy") >= 3000


def test_a_burst_of_new_connections_does_not_overtake_a_cheap_connection(bench: Bench) -> None:
    client = bench.connection()
    for _ in range(50):
        client.share.input_arrived(100)
        bench.run("warm-up", 1, 0.0002, caller=client)
        bench.iterate()
    for new in [bench.connection() for _ in range(200)]:
        bench.run("list", 1, caller=new)
    client.share.input_arrived(100)
    bench.run("get", 1, 0.0002, caller=client)
    bench.iterate(3)
    assert "get" in bench.outcomes


@pytest.mark.parametrize(("count", "cost_s"), [(10, MS), (40, MS / 2), (200, MS / 10)])
def test_similar_connections_wait_similarly_long(bench: Bench, count: int, cost_s: float) -> None:
    """Each client sends its next request as soon as it has a response. Costs differ by 10 %."""
    clients = [bench.connection() for _ in range(count)]
    idle, latencies_s = list(range(count)), []

    def done(sent: tuple[int, float], outcome: object) -> None:
        idle.append(sent[0])
        latencies_s.append(bench.now_s - sent[1])

    while len(latencies_s) < 100 * count:
        for number in [idle.pop(0) for _ in range(len(idle))]:
            client, steps = clients[number], bench.steps("", 1, cost_s * (1 + number / count / 10))
            client.share.input_arrived(100)
            bench.scheduler.run(steps, done, (number, bench.now_s), name="get", caller=client)
        bench.iterate()
    assert max(latencies_s[50 * count :]) < 1.5 * count * cost_s


def test_a_series_of_new_connections_does_not_starve_an_old_connection(bench: Bench) -> None:
    bench.run("old", caller=bench.connection())
    lane = bench.scheduler.common_share(CLIENT).lane
    for _ in range(1200):
        while lane.queued < 50:
            bench.run("new", 1, caller=bench.connection())
        bench.iterate()
    # The fair queue has 50 shares. It gets at least a quarter of the time: the rest is for inline
    # steps and the express queue.
    assert bench.ran[-2000:].count("old") >= 2000 // 50 // 4


def test_a_connection_advances_a_bounded_number_of_tasks_concurrently(bench: Bench) -> None:
    connection = bench.connection()
    for number in range(100):
        bench.run(str(number), 5, caller=connection)
    while bench.due:
        bench.iterate()
        assert len(set(bench.ran)) - len(bench.outcomes) <= INTERLEAVED_TASKS_MAX + 3
    assert len(bench.outcomes) == 100


def test_a_connections_input_does_not_wait_for_its_queued_requests(bench: Bench) -> None:
    connection = bench.connection()
    for _ in range(100):
        bench.run("range", caller=connection)
    connection.share.io = Job(connection.share, "input", lambda: bool(bench.ran.append("input")))
    bench.ran.clear()
    connection.share.io.start()
    bench.iterate()
    assert bench.ran[0] == "input"


@pytest.mark.parametrize("waits", [False, True])
def test_a_task_is_closed_when_its_caller_has_gone(bench: Bench, waits: bool) -> None:
    def endless() -> Steps:
        try:
            while True:
                yield Wakeup() if waits else None
        finally:
            bench.ran.append("closed")

    connection = bench.connection()
    bench.start("x", endless(), caller=connection)
    bench.iterate(3)
    connection.cancelled = True
    connection.share.caller_left()
    bench.iterate(3)
    assert bench.ran == ["closed"] and isinstance(bench.outcomes["x"], CallerGone)
    assert not bench.due and not connection.share.waiting


def test_a_cleanup_finishes_after_its_caller_has_gone(bench: Bench) -> None:
    connection = bench.connection()
    bench.run("x", 10, caller=connection, cancellable=False)
    connection.cancelled = True
    bench.iterate(10)
    assert bench.outcomes == {"x": "x"}


def test_a_waiting_task_uses_no_iteration_and_misses_no_wakeup(bench: Bench) -> None:
    wakeup = Wakeup()

    def waiting() -> Steps:
        yield wakeup
        wakeup.set()
        yield wakeup
        bench.ran.append("second")
        yield wakeup

    bench.start("x", waiting())
    assert not bench.due
    wakeup.set()
    bench.iterate(5)
    assert bench.ran == ["second"] and not bench.due and not bench.outcomes
    wakeup.set()
    bench.iterate()
    assert bench.outcomes == {"x": None}


def test_steps_interleave_with_the_loop_when_the_stopwatch_stands_still(bench: Bench) -> None:
    bench.run("x", 5, 0.0)
    bench.iterate(2)
    assert len(bench.ran) == 3


def test_a_job_that_is_started_twice_runs_once_and_can_restart_after_an_error(bench: Bench) -> None:
    results = [True, None, False]

    def step() -> bool:
        result = results.pop(0)
        if result is None:
            raise KeyError("k")
        return result

    job = bench.scheduler.job("job", step)
    job.start()
    job.start()
    bench.iterate()
    with pytest.raises(KeyError):
        bench.iterate()
    assert results == [False] and not bench.due
    job.start()
    bench.iterate(3)
    assert not results and not bench.due


def test_a_long_step_is_reported_by_name(bench: Bench) -> None:
    bench.run("quick", 2, 0.099)
    bench.run("slow", 2, 0.2, priority=BACKGROUND)
    bench.iterate(5)
    assert [name for name, _ in bench.long_steps] == ["slow", "slow"]


def test_a_caller_without_a_connection_gets_its_result_immediately(bench: Bench) -> None:
    run_for(None, bench.steps("x", 5, MS), bench.outcomes.__setitem__, "x", name="x")
    assert bench.outcomes == {"x": "x"}
