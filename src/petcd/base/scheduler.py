"""Runs long operations in short steps, within a time budget per event-loop iteration.

    priority     work                                   runs
    RAFT         peer connections, applying entries     first
    URGENT       lease renewals, health checks          second
    CLIENT       requests                               third, in fair shares by connection
    BACKGROUND   everything that no caller waits for    last, with a guaranteed minimum

Each priority has its own budget, so no priority can starve another. Raft ticks and cycles are plain
callbacks of the event loop. They never queue here, and wait for at most one iteration.

Work starts inline if it is next and its priority has budget left. Queued work is ordered by
virtual time, as in fair queueing (Demers, Keshav and Shenker, 1989): the `Share` that has used the
least time runs next, and a share that was idle has a bounded credit. With hundreds of busy shares,
one round of fair turns is long. Up to half of the time therefore goes to the express queue, which
holds the shares that have just got work, ordered by arrival and by the typical cost of their input.
Among heavy clients, a small request thus waits for a few steps instead of one round.

Invariants:

* A share is queued in its lane exactly when the share has work ready and is not running.
* `done` is called exactly once for each task, unless the event loop stops first.
* The scheduler reads time only from its stopwatch. If the stopwatch does not advance during a step,
  as in the simulator, each priority runs one step per iteration.

`petcd.base.steps` defines how much work one step may do.
"""

from collections import deque
from collections.abc import Callable, Generator
from heapq import heapify, heappop, heappush
from typing import Any, Final, Protocol

RAFT: Final = 0
URGENT: Final = 1
CLIENT: Final = 2
BACKGROUND: Final = 3

BUDGETS_S: Final = [0.004, 0.001, 0.002, 0.0005]  # mypyc cannot load a Final tuple of floats
"""For each priority, the time per loop iteration after which no further queued step starts. Work
that starts inline has a second budget of the same size."""
STEP_S: Final = 0.001
"""The time after which `Scheduler.is_step_over` tells a step to return."""
CREDIT_S: Final = 0.004
"""How far the virtual time of a share may be behind or ahead of its lane's. A new share starts with
half of this credit."""
_NEW_TYPICAL_S: Final = 0.0005
"""The assumed cost of a new share's input. A burst of new connections does not overtake the
connections that are known to be cheaper. On a busy machine, even small requests can cost more, and
then wait for the burst. A higher value instead makes every new connection wait for busy clients."""
_INPUT_BYTE_S: Final = 0.0000002
"""The assumed cost per byte of input in Raft cycles, outside the share's own steps."""
_EXPRESS_STEPS: Final = 3
"""A share stays in the express queue for this many steps after its input arrives. A small request
needs a second step if its first step was interrupted."""
_EXPRESS_WEIGHT: Final = 4.0
"""The weight of a share's typical cost against its arrival time in the express queue. Ordered by
cost alone, the cheapest of many similar shares would get half of the time."""
_OUTLIER_FACTOR: Final = 4.0
"""One input counts toward a share's typical cost with at most this multiple of that cost, because
the operating system or the garbage collector may have interrupted a step."""
BACKGROUND_FRACTION: Final = 0.2
"""While clients are queued, background work gets this fraction of the time that clients get."""
INTERLEAVED_TASKS_MAX: Final = 16
"""How many tasks of one connection advance in turn. Later tasks wait until one of these finishes or
waits, which bounds the memory of partly built responses."""
LONG_STEP_S: Final = 0.1
"""A step that takes longer is reported to `Scheduler.on_long_step`."""
_UNCOUNTED_FRACTION: Final = 0.25
"""The scheduler asks the loop to mark the next iteration only after inline work has used this
fraction of a budget. A lightly loaded member therefore needs no extra callback per request."""

Steps = Generator[object, None, Any]
Done = Callable[[Any, Any], None]


class Timers(Protocol):
    """The part of the event loop that the scheduler uses."""

    def call_later(self, delay_s: float, callback: Callable[[], object], /) -> object:
        """Schedule `callback` to run after `delay_s` seconds."""


class CallerGone(Exception):
    """The outcome of a task that was cancelled because nobody waits for its result."""

    def __init__(self) -> None:
        super().__init__("context canceled")


class Wakeup:
    """Lets a task wait without using time: the task yields a `Wakeup`, and resumes after `set`.

    If `set` was called before the task yields, the task does not wait. A `Wakeup` resets when the
    task resumes, so one task can use it repeatedly.
    """

    __slots__ = ("is_set", "task")

    def __init__(self) -> None:
        self.is_set = False
        self.task: Task | None = None

    def set(self) -> None:
        """Queue the waiting task. The task never runs inside this call."""
        task = self.task
        if task is None:
            self.is_set = True
        else:
            task.stop_waiting()
            task.share.push(task)


class Work:
    """Something that a `Share` runs in steps. `name` and `caller` identify it in the report of a
    long step."""

    __slots__ = ("caller", "name", "share")

    def __init__(self, share: Share, name: str, caller: object) -> None:
        self.share = share
        self.name = name
        self.caller = caller

    def step(self) -> bool:
        """Run one step. Return True if another step is ready to run."""
        raise NotImplementedError


class Task(Work):
    """A generator in progress. `Scheduler.run` creates tasks."""

    __slots__ = ("_context", "_done", "_is_cancelled", "_steps", "_wakeup")

    def __init__(
        self, share: Share, name: str, caller: object, steps: Steps, done: Done, context: Any
    ) -> None:
        super().__init__(share, name, caller)
        self._steps = steps
        self._done = done
        self._context = context
        self._is_cancelled = False
        self._wakeup: Wakeup | None = None

    @property
    def is_abandoned(self) -> bool:
        """Whether the task was cancelled or its caller has gone."""
        return self._is_cancelled or bool(getattr(self.caller, "cancelled", False))

    def cancel(self) -> None:
        """Close the generator instead of running its next step, and pass `CallerGone` to `done`.
        Does nothing if the task has finished."""
        self._is_cancelled = True
        if self._wakeup is not None:
            self._wakeup.set()

    def stop_waiting(self) -> None:
        """Detach the task from the `Wakeup` that it yielded."""
        assert self._wakeup is not None, self.name
        self._wakeup.task = None
        self._wakeup = None
        del self.share.waiting[self]

    def step(self) -> bool:
        outcome: object
        try:
            if not self.is_abandoned:
                yielded = next(self._steps)
                return not isinstance(yielded, Wakeup) or not self._wait(yielded)
            self._steps.close()
            outcome = CallerGone()
        except StopIteration as end:
            outcome = end.value
        except Exception as error:  # the caller receives the error as the outcome
            outcome = error
        self._done(self._context, outcome)
        outcome = None  # An exception's traceback refers to this frame, which would form a cycle.
        return False

    def _wait(self, wakeup: Wakeup) -> bool:
        """Start waiting for `wakeup`. Return False if there is no need to wait."""
        if wakeup.is_set or self.is_abandoned:
            wakeup.is_set = False
            return False
        assert wakeup.task is None, f"{self.name} yields a Wakeup that another task waits for"
        wakeup.task, self._wakeup = self, wakeup
        self.share.waiting[self] = None
        return True


class Job(Work):
    """Recurring work: after `start`, a step function is called until it returns False. An exception
    from the function goes to the event loop, and `start` can then restart the job."""

    __slots__ = ("_is_queued", "_step")

    def __init__(
        self, share: Share, name: str, step: Callable[[], bool], caller: object = None
    ) -> None:
        super().__init__(share, name, caller)
        self._step: Callable[[], bool] | None = step
        self._is_queued = False

    def start(self) -> None:
        """Queue the job, unless it is already queued. The job never runs inside this call."""
        if not self._is_queued:
            self._is_queued = True
            self.share.push(self)

    def close(self) -> None:
        """Never call the step function again, and drop the references to the job's owner."""
        self._step = None
        self.caller = None
        if self.share.io is self:
            self.share.io = None

    def step(self) -> bool:
        self._is_queued = False
        if self._step is None or not self._step() or self._is_queued:
            return False
        self._is_queued = True
        return True


class Share:
    """The work of one connection, and the virtual time that the connection has used.

    `io` is the job that handles the connection's socket. It alternates with the other work, so that
    renewals and cancellations are read however many requests are in progress.
    """

    __slots__ = (
        "_has_abandoned",
        "_io_is_ready",
        "_io_ran_last",
        "_ready",
        "express_steps",
        "io",
        "is_queued",
        "lane",
        "since_input_s",
        "ticket",
        "typical_s",
        "used_s",
        "waiting",
    )

    def __init__(self, lane: Lane) -> None:
        self.lane = lane
        self.used_s = lane.virtual_s - CREDIT_S / 2
        self.typical_s = _NEW_TYPICAL_S  # the moving average of the cost of one input
        self.since_input_s = 0.0  # the time used since the last input arrived
        self.express_steps = 0  # how many more steps may use the express queue after a step
        self.ticket = 0  # identifies the share's valid entries in the lane's queues
        self.is_queued = False  # or running
        self.io: Job | None = None
        self.waiting: dict[Task, None] = {}
        self._ready: deque[Work] = deque()
        self._io_is_ready = self._io_ran_last = self._has_abandoned = False

    @property
    def scheduler(self) -> Scheduler:
        """The scheduler that this share belongs to."""
        return self.lane.scheduler

    @property
    def has_work(self) -> bool:
        """Whether a step is ready to run."""
        return self._io_is_ready or self._has_abandoned or bool(self._ready)

    def is_step_over(self) -> bool:
        """Whether the scheduler's running step has used its time."""
        return self.lane.scheduler.is_step_over()

    def input_arrived(self, size_bytes: int) -> None:
        """Record that the client sent more. All steps since the previous call count as the cost of
        the previous input."""
        cost_s, self.since_input_s = self.since_input_s, size_bytes * _INPUT_BYTE_S
        self.express_steps = _EXPRESS_STEPS
        if cost_s > 0:
            self.typical_s += (min(cost_s, self.typical_s * _OUTLIER_FACTOR) - self.typical_s) / 8

    def push(self, work: Work) -> None:
        """Queue work whose next step is ready to run."""
        if work is self.io:
            self._io_is_ready = True
        else:
            self._ready.append(work)
        self.lane.push(self)

    def caller_left(self) -> None:
        """Report that a caller has gone, so that its tasks are closed even if they are waiting."""
        if self.waiting:
            self._has_abandoned = True
            self.lane.push(self)

    def pop(self) -> Work | None:
        """Remove and return the work that runs next, if any."""
        if self._has_abandoned:
            self._has_abandoned = False
            for task in [task for task in self.waiting if task.is_abandoned]:
                task.cancel()
        self._io_ran_last = self._io_is_ready and not (self._io_ran_last and bool(self._ready))
        if self._io_ran_last:
            self._io_is_ready = False
            return self.io
        return self._ready.popleft() if self._ready else None

    def put_back(self, work: Work) -> None:
        """Queue work that has just run a step and has more steps."""
        if self.io is not None and isinstance(work, Task):
            self._ready.insert(INTERLEAVED_TASKS_MAX - 1, work)
        else:
            self.push(work)


Entry = tuple[float, int, Share]  # sort key, ticket, share


class Lane:
    """The shares of one priority. `queued` of them wait for their turn.

    A waiting share is in the fair queue, and may be in the express queue too. When the share leaves
    one queue, its entry in the other queue becomes invalid and is skipped later.
    """

    __slots__ = (
        "_express",
        "_fair",
        "_tickets",
        "budget_s",
        "express_lead_s",
        "inline_s",
        "queued",
        "scheduler",
        "typical_s",
        "virtual_s",
    )

    def __init__(self, scheduler: Scheduler, budget_s: float) -> None:
        self.scheduler = scheduler
        self.budget_s = budget_s
        self.queued = 0
        self.express_lead_s = 0.0  # how much more time the express queue got than the fair queue
        self.inline_s = 0.0  # time spent on inline work since the scheduler last ran its queues
        self.typical_s = 0.0  # the moving average of the typical costs of the shares that ran
        self.virtual_s = 0.0  # the time that a share has used if it always had work
        self._fair: list[Entry] = []
        self._express: list[Entry] = []
        self._tickets = 0

    def push(self, share: Share, was_idle: bool = True) -> None:
        """Queue a share that has work, unless the share is already queued or running."""
        if share.is_queued:
            return
        share.is_queued = True
        if was_idle and self._fair:  # a share without a backlog waits for one round at most
            share.used_s = min(share.used_s, self._fair[0][0] + self.typical_s)
        share.used_s = max(share.used_s, self.virtual_s - CREDIT_S)
        self.queued += 1
        self._tickets += 1
        share.ticket = self._tickets
        self._add(self._fair, share.used_s, share)
        if was_idle or share.express_steps > 0:
            self._add(self._express, self.virtual_s + _EXPRESS_WEIGHT * share.typical_s, share)
        self.scheduler.wake()

    def _add(self, queue: list[Entry], key: float, share: Share) -> None:
        if len(queue) > 2 * self.queued:
            queue[:] = [entry for entry in queue if entry[1] == entry[2].ticket]
            heapify(queue)
        heappush(queue, (key, share.ticket, share))

    def pop(self, is_express: bool) -> Share | None:
        """Remove and return the first share of the express queue or of the fair queue, if any."""
        queue = self._express if is_express else self._fair
        while queue:
            _, ticket, share = heappop(queue)
            if ticket == share.ticket:
                share.ticket = 0
                self.queued -= 1
                if not self.queued:
                    self._fair.clear()
                    self._express.clear()
                return share
        return None

    def charge(self, share: Share, took_s: float) -> None:
        """Add the duration of a step to the virtual time of `share` and of the lane."""
        used_s = max(share.used_s, self.virtual_s - CREDIT_S) + took_s
        self.virtual_s += took_s / (self.queued + 1)
        share.used_s = min(used_s, self.virtual_s + CREDIT_S)
        share.since_input_s += took_s
        share.express_steps = max(share.express_steps - 1, 0)
        self.typical_s += (share.typical_s - self.typical_s) / 8

    def is_next(self, share: Share) -> bool:
        """Whether no waiting share has used less time than `share`, which does not wait yet."""
        used_s = max(share.used_s, self.virtual_s - CREDIT_S)
        return not self.queued or (not share.is_queued and used_s <= self._fair[0][0])

    def is_light(self, share: Share) -> bool:
        """Whether `share` is idle and its input is much cheaper than the others'. A light share
        may run inline after the others have used up the budget."""
        is_cheap = 2 * share.typical_s < self.typical_s
        return is_cheap and not share.is_queued and self.inline_s < 3 * self.budget_s


def _ignore_long_step(name: str, caller: object, took_s: float) -> None:
    """The default `on_long_step`, which does nothing."""


class Scheduler:
    """Runs the tasks and jobs of one event loop. Not thread-safe.

    `on_long_step(name, caller, took_s)` is called after each step that took longer than
    `LONG_STEP_S`.
    """

    def __init__(
        self,
        loop: Timers,
        stopwatch_s: Callable[[], float],
        on_long_step: Callable[[str, object, float], None] = _ignore_long_step,
    ) -> None:
        self.stopwatch_s = stopwatch_s
        self.on_long_step = on_long_step
        self._loop = loop
        self._lanes = [Lane(self, budget_s) for budget_s in BUDGETS_S]
        self._common = [Share(lane) for lane in self._lanes]  # for work without a connection
        self._is_awake = False
        self.is_in_step = False
        self._step_started_s = 0.0
        self._background_credit_s = 0.0

    def new_share(self, priority: int = CLIENT) -> Share:
        """Return a share for a new connection."""
        return Share(self._lanes[priority])

    def common_share(self, priority: int) -> Share:
        """Return the share of all work of this priority that belongs to no connection."""
        return self._common[priority]

    def run[T](
        self,
        steps: Generator[object, None, T],
        done: Callable[[Any, T | Exception], None],
        context: Any,
        *,
        name: str,
        caller: object = None,
        priority: int = CLIENT,
        cancellable: bool = True,
    ) -> Task:
        """Run a generator, letting other work run between its yields.

        The first step runs inside this call if budget is left, so `done` may be called before this
        call returns. Otherwise even the first step runs later.

        Args:
            steps: The generator. It may yield a `Wakeup` to wait. Other values are ignored.
            done: Called as `done(context, outcome)`. The outcome is the generator's return value,
                the exception that the generator raised, or `CallerGone`.
            context: Passed to `done`.
            name: Identifies the operation in the report of a long step. It must not contain values
                or passwords.
            caller: The gRPC call or HTTP responder that waits for the result. CLIENT work is
                charged to `caller.share`, if there is one. The generator is closed once
                `caller.cancelled` is true.
            priority: RAFT, URGENT, CLIENT or BACKGROUND.
            cancellable: False if the generator must finish even after its caller has gone.
        """
        own: Share | None = getattr(caller, "share", None) if priority == CLIENT else None
        share = self._common[priority] if own is None else own
        task = Task(share, name, caller if cancellable else None, steps, done, context)
        if self.is_in_step:  # the enclosing step is measured and charged
            has_more = (priority != URGENT and self.is_step_over()) or task.step()
        elif self.admits(share):
            self.begin_step()
            try:
                has_more = task.step()
            finally:
                self.end_inline_step(share, name, caller)
        else:
            has_more = True
        if has_more:
            share.push(task)
        return task

    def job(self, name: str, step: Callable[[], bool], priority: int = BACKGROUND) -> Job:
        """Return a `Job` for `step`, which works for about a millisecond and returns True if work
        remains."""
        return Job(self._common[priority], name, step)

    def is_step_over(self) -> bool:
        """Whether the running step has used its time. A step that handles items of unknown cost can
        check this after each item. Outside a step, the result is False."""
        return self.is_in_step and self.stopwatch_s() - self._step_started_s > STEP_S

    # -- inline steps, for code that needs no task -------------------------------------------------

    def admits(self, share: Share) -> bool:
        """Whether `share` may run a step now, between `begin_step` and `end_inline_step`. While
        other work is queued, only a share that is next or light may do so."""
        lane = share.lane
        if self.is_in_step:
            return False
        return (lane.inline_s < lane.budget_s and lane.is_next(share)) or lane.is_light(share)

    def admits_output(self, share: Share) -> bool:
        """Like `admits`, for writing responses. Output has twice the budget, so that the input of
        an iteration cannot use up the time for the responses."""
        lane = share.lane
        return not self.is_in_step and (lane.inline_s < 2 * lane.budget_s or lane.is_light(share))

    def begin_step(self) -> None:
        """Start measuring a step."""
        assert not self.is_in_step
        self.is_in_step = True
        self._step_started_s = self.stopwatch_s()

    def end_inline_step(self, share: Share, name: str, caller: object) -> None:
        """Charge the time since `begin_step` to `share` and to this iteration's budget."""
        lane = share.lane
        lane.inline_s += self._end_step(share, name, caller)
        if lane.inline_s > lane.budget_s * _UNCOUNTED_FRACTION:
            self.wake()

    def _end_step(self, share: Share, name: str, caller: object) -> float:
        took_s = self.stopwatch_s() - self._step_started_s
        self.is_in_step = False
        share.lane.charge(share, took_s)
        if took_s > LONG_STEP_S:
            self.on_long_step(name, caller, took_s)
        return took_s

    # -- queued steps ------------------------------------------------------------------------------

    def wake(self) -> None:
        """Run the queues and renew the budgets in the next loop iteration."""
        if not self._is_awake:
            self._is_awake = True
            self._loop.call_later(0, self._run_queues)  # a timer lets the loop poll sockets first

    def _run_queues(self) -> None:
        raft, urgent, clients, background = self._lanes
        try:
            self._run_lane(raft)
            self._run_lane(urgent)
            clients_s = self._run_lane(clients)
            if not clients.queued or not background.queued:
                self._background_credit_s = 0.0
                self._run_lane(background)
            else:
                self._background_credit_s += clients_s * BACKGROUND_FRACTION
                if self._background_credit_s >= 0:
                    self._background_credit_s -= self._run_lane(background)
        finally:
            self._is_awake = False
            for lane in self._lanes:
                lane.inline_s = 0.0
                if lane.queued:
                    self.wake()

    def _run_lane(self, lane: Lane) -> float:
        """Run queued steps until the lane's budget is used. Return the time that they took."""
        spent_s = 0.0
        while lane.queued and spent_s < lane.budget_s:
            share = lane.pop(is_express=True) if lane.express_lead_s <= 0 else None
            sign = -1.0 if share is None else 1.0
            share = share or lane.pop(is_express=False)
            assert share is not None, lane.queued
            took_s = self._run_next(share)
            if took_s <= 0:
                lane.express_lead_s = sign * STEP_S  # the queues alternate
                break
            lane.express_lead_s = max(-STEP_S, min(lane.express_lead_s + sign * took_s, STEP_S))
            spent_s += took_s
        return spent_s

    def _run_next(self, share: Share) -> float:
        """Run one step of `share`. Return the time that the step took."""
        self.begin_step()
        work = share.pop()
        try:
            if work is not None and work.step():
                share.put_back(work)
        finally:
            if work is None:
                took_s = self._end_step(share, "cancellation", None)
            else:
                took_s = self._end_step(share, work.name, work.caller)
            share.is_queued = False
            if share.has_work:
                share.lane.push(share, was_idle=False)
        return took_s
