"""The queue scenario: clients push jobs and process them."""

from contextlib import suppress
from functools import partial

from petcd.client import errors as e
from petcd.client.aio.recipes.queue import Job, Queue
from sim.client_io import SimClient
from sim.recipes.ledger import Ledger
from sim.recipes.state import TTL_S, WORKERS, RecipeSimulation
from sim.simulation import LIVENESS_S, Failed

JOBS = 60
BURSTS, BURST_JOBS = 2, 100
ATTEMPTS = 1000
"""High enough that no job is dead-lettered, however often its worker is paused."""
FAILS = 0.2
"""The probability that a job's first delivery fails."""
DELAY_S = 2


class Work:
    """Processes a queue's jobs, and checks that none is delivered after it was acknowledged."""

    def __init__(self, sim: RecipeSimulation, ledger: Ledger, job_s: float = 0.2) -> None:
        self._job_s = job_s
        self.ledger = ledger
        self.done: dict[str, int] = {}
        """For each acknowledged job, a revision that the store had reached by then."""
        self.due: dict[str, float] = {}
        """For each delayed push, the time before which its job must not be delivered."""
        self._errors: dict[str, str] = {}
        self._sim = sim

    def has_finished(self, jobs: set[str]) -> bool:
        """Return whether each job has ended. Raises Failed if one has ended without a reason."""
        self.ledger.catch_up()
        return jobs <= self.ledger.ended

    async def do(self, client: SimClient, queue: Queue[str]) -> None:
        """Process jobs until the client is closed."""
        while job := await self._pull_now(queue) or await anext(queue, None):
            if job.token > self.done.get(job.value, job.token):
                raise Failed(f"{job.value} was delivered after it was acknowledged")
            if self._sim.schedule.now_s < self.due.get(job.value, 0):
                raise Failed(f"{job.value} was delivered before its delay had passed")
            if job.last_error != self._errors.get(job.value, job.last_error):
                raise Failed(f"{job.value} has the last error {job.last_error!r}")
            await client.io.sleep(self._job_s)
            if job.attempts == 1 and client.io.random() < FAILS:
                if await job.again(DELAY_S * (job.token % 2), error=f"error {job.token}"):
                    self._errors[job.value] = f"error {job.token}"
                continue
            self.ledger.acknowledging(job.value)
            with suppress(e.OutcomeUnknown):
                if await job.done():
                    self.done.setdefault(job.value, self._sim.revision())

    async def _pull_now(self, queue: Queue[str]) -> Job[str] | None:
        """Pull without waiting. Only such a pull distinguishes an outage from an empty queue."""
        mark = self.ledger.mark()
        try:
            job = await queue.pull(0)
        except e.ClientError:
            return None
        if job is None and not self._sim.is_closing:
            self.ledger.check_no_job(mark)
        return job


class Jobs:
    """Every client both pushes and processes jobs, and the observer purges them once."""

    def __init__(self, sim: RecipeSimulation) -> None:
        self._sim = sim
        self._work = Work(sim, Ledger(sim, "jobs"))
        self._pushed: set[str] = set()
        for number, worker in enumerate(sim.workers):
            worker.io.spawn(partial(self._push, worker, number))
            queue = worker.queue("jobs", ttl=TTL_S, attempts=ATTEMPTS)
            worker.io.spawn(partial(self._work.do, worker, queue))
        sim.observer.io.spawn(self._purge)

    async def _purge(self) -> None:
        """Purge the queue once, while the workers are busy."""
        await self._sim.observer.io.sleep(self._sim.options.duration_s / 3)
        with suppress(e.ClientError), self._work.ledger.purging():
            await self._sim.observer.queue("jobs", ttl=TTL_S).purge()

    async def _push(self, client: SimClient, number: int) -> None:
        """Push this client's share of the jobs. Record only the pushes that were acknowledged."""
        queue = client.queue("jobs", ttl=TTL_S)
        for job in range(number, JOBS, WORKERS):
            await client.io.sleep(self._sim.options.duration_s / JOBS)
            delay = DELAY_S if job % 7 == 0 else 0
            self._work.due[f"job {job}"] = self._sim.schedule.now_s + delay
            try:
                await queue.push(f"job {job}", priority=job % 2, delay=delay, timeout=10)
                self._pushed.add(f"job {job}")
            except e.ClientError:
                continue

    def end(self) -> None:
        """Check that every acknowledged push is eventually processed."""
        is_done = partial(self._work.has_finished, self._pushed)
        self._sim.until(3 * LIVENESS_S, "jobs are left", is_done)

    def seen(self) -> dict[str, int]:
        """Return the number of completed jobs."""
        return {"jobs": len(self._work.done)}


class Bursts:
    """Workers compete for bursts of short jobs."""

    def __init__(self, sim: RecipeSimulation) -> None:
        self._sim = sim
        self._work = Work(sim, Ledger(sim, "bursts"), job_s=0)
        self._pushed: set[str] = set()
        for worker in 2 * sim.workers:
            queue = worker.queue("bursts", ttl=TTL_S, attempts=ATTEMPTS)
            worker.io.spawn(partial(self._work.do, worker, queue))
        queue = sim.observer.queue("bursts", ttl=TTL_S)
        for job in range(BURSTS * BURST_JOBS):
            sim.observer.io.spawn(partial(self._push, queue, job))

    async def _push(self, queue: Queue[str], job: int) -> None:
        await self._sim.observer.io.sleep(job // BURST_JOBS * self._sim.options.duration_s / BURSTS)
        with suppress(e.ClientError):
            await queue.push(f"job {job}", timeout=10)
            self._pushed.add(f"job {job}")

    def end(self) -> None:
        """Check that every acknowledged push is eventually processed."""
        is_done = partial(self._work.has_finished, self._pushed)
        self._sim.until(3 * LIVENESS_S, "jobs of a burst are left", is_done)

    def seen(self) -> dict[str, int]:
        """Return the number of completed jobs."""
        return {"jobs of bursts": len(self._work.done)}
