"""The one loop of all recipes that work in the background.

`petcd.client.blocking.recipes.background` is generated from this file.
"""

from typing import Any

from petcd.client import errors as e
from petcd.client.aio.io import Job
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.waiting import Wait, WaitOver
from petcd.client.forks import Owner, resume_in_children
from petcd.client.logger import LOGGER


class Background(Wait):
    """Repeats `step` in a task or thread, from `start` until `end`, and retries its errors.

    The work belongs to the process that started it, unless it `is_reader`. The blocking client
    restarts a reader in a forked child right after the fork. The asyncio client needs an event
    loop, so it restarts a reader on the first call of `resume` in a new event loop.
    """

    is_reader = False

    def __init__(self, context: RecipeContext[Any], what: str) -> None:
        super().__init__(context, what=what)
        self.owner = Owner()
        self._job: Job | None = None
        self._restarted_by: dict[Job, object] = {}
        """Lets exactly one of several threads replace a job that is no longer running."""

    async def step(self) -> None:
        """Do one round of the work. Raises WaitOver or ClientError."""
        raise NotImplementedError

    def start(self) -> None:
        """Start the task or thread."""
        try:
            self._job = self.io.spawn(self._run)
            if self.is_reader:
                resume_in_children(self)
        except BaseException:
            self.close()
            raise

    def check(self) -> None:
        """Also end in a forked child, where gevent's greenlets continue."""
        super().check()
        if self.owner.is_inherited and not self.is_reader:
            raise WaitOver

    async def _run(self) -> None:
        try:
            while True:
                self.check()
                await self.persist(self.step)
        except WaitOver:
            self.close()
        except e.ClientError as error:
            if not isinstance(error, e.ClientClosed):
                LOGGER.error("%s cannot start: %s", self.what, error)
            self.close(None if self.is_ended and self.has_run else error)
        except BaseException as error:
            if isinstance(error, Exception):
                self.close(e.Internal(f"stopped by {error!r}").during(self.what))
            elif not self.is_reader:
                self.close()
            raise

    def resume(self) -> None:
        """Restart a reader that a fork or the end of an event loop has stopped."""
        job = self._job
        if job is None or job.is_running() or self.is_ended or not self.io.can_spawn():
            return
        caller = object()
        if self._restarted_by.setdefault(job, caller) is caller:
            self._job = self.io.spawn(self._run)

    async def stop(self, until: float) -> None:
        """End the work, and wait until it has drained or the deadline has passed."""
        self.end()
        job = self._job
        if job is None or not job.is_running():
            self.close(self.error)
        elif await self._context.wait(self.closed, until):
            await job.join()
