# Generated from petcd/client/aio/recipes/pushing.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Adds jobs to a queue, within its `max_jobs`, and at most one unfinished job per ID.

A push with the caller's own ID also writes the ID's index key, on condition that this key is
unchanged since a look-up found no job. The key alone proves nothing, because a worker of 0.7.0
finishes a job without deleting it.
"""

from typing import Any, NamedTuple

from petcd.client import errors as e
from petcd.client.blocking.leases import Lease
from petcd.client.blocking.recipes import job_keys
from petcd.client.blocking.recipes.batching import BATCH_CALLS
from petcd.client.blocking.recipes.cluster_clock import read_clock
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.job_keys import Push, QueueKeys
from petcd.client.blocking.recipes.key_count import KeyCount
from petcd.client.blocking.recipes.lookup import Lookup
from petcd.client.blocking.recipes.tally import Tally
from petcd.client.blocking.recipes.week_leases import distinct_age
from petcd.client.blocking.recipes.writer import WriterPool
from petcd.client.transactions import Key, Operation, Put, Txn


class NewJob(NamedTuple):
    """A job to push. `id` is empty unless the caller chose one."""

    data: bytes
    priority: int
    delay_ms: int
    id: str
    indexed: int = 0
    """The revision of the ID's index key when the look-up found no job, or 0 without that key."""


class Pusher:
    """The pushes of one queue object. Tasks or threads may share it."""

    def __init__(
        self,
        context: RecipeContext[Any],
        keys: QueueKeys,
        writers: WriterPool,
        tally: Tally,
        *,
        max_jobs: int,
        max_age: float,
    ) -> None:
        self.count = KeyCount(context, keys.jobs, BATCH_CALLS, also=keys.dead)
        self._context = context
        self._keys = keys
        self._writers = writers
        self._tally = tally
        self._jobs_max = max_jobs
        self._age_s = distinct_age(max_age)
        self._lookup = Lookup(context, keys)
        self._batcher = context.batcher(keys.name, "push", max_jobs, max_age)

    def push(self, job: NewJob, until: float) -> str:
        """Push `job` unless its ID is in use, and return its ID. Raises ClientError."""
        while True:
            if job.id:
                stored, indexed = self._lookup.by_id(job.id, until)
                if stored is not None:
                    return job.id
                job = job._replace(indexed=indexed)
            if pushed := self._batcher.run(self._push_all, job, until, len(job.data)):
                return str(pushed)

    def _push_all(self, jobs: list[NewJob], until: float) -> list[str | e.ClientError]:
        """Push as many of `jobs` as fit, in one write. Return an ID or an error for each job, or
        "" if its push has to be repeated."""
        now = read_clock(self._context, until)
        if self._tally.is_due():
            before = self.count.exact(until)
            self._tally.check_counted(before, until)
        else:
            before = self.count.read(self._jobs_max - len(jobs), until, now.revision)
        outcomes: list[str | e.ClientError] = [""] * len(jobs)
        fitting: dict[int, NewJob] = {}
        for index, job in enumerate(jobs):
            if job.id and any(job.id == other.id for other in fitting.values()):
                continue
            if before.keys + len(fitting) < self._jobs_max:
                fitting[index] = job
            else:
                outcomes[index] = self._full()
        if fitting:
            places, revision = self._write(
                list(fitting.values()), before.revision, now.time_ms, until
            )
            if revision:
                self.count.added(before, len(fitting), revision)
                for index, place in zip(fitting, places, strict=True):
                    outcomes[index] = job_keys.job_id(place)
        return outcomes

    def _full(self) -> e.ClientError:
        text = f"the queue is full (max_jobs={self._jobs_max}, which includes dead jobs)"
        return e.ResourceExhausted(text).during(f"push to {self._keys.name!r}")

    def _write(
        self, jobs: list[NewJob], after: int, now_ms: int, until: float
    ) -> tuple[list[str], int]:
        """Return the places of `jobs`, and the revision, or 0 if an index key has changed."""
        keys, places = self._keys, list[str]()
        when = [Key(keys.index(job.id)).revision == job.indexed for job in jobs if job.id]

        def pushing(age: int, lease: Lease) -> Txn:
            name = f"{after:016x}-{writer.new_name(lease)}"
            puts: list[Operation] = [*keys.counting(age, len(jobs))]
            places.clear()
            for index, job in enumerate(jobs):
                suffix = Push(now_ms, job.delay_ms, job.id).suffix()
                places.append(place := f"{job.priority:03}/{name}.{index:02}{suffix}")
                later = keys.delayed(place, now_ms + job.delay_ms)
                puts.append(Put(later if job.delay_ms else keys.jobs + place, job.data, lease=age))
                if job.id:
                    puts.append(Put(keys.index(job.id), place, lease=age))
            if when:  # The key of a claim includes the ID.
                puts.append(keys.room(max(map(len, places))))
            return Txn(when, [*puts, writer.headroom()])

        with self._writers.borrow() as writer:
            written = writer.write_expiring(pushing, self._age_s, until)
        return places, 0 if written is None else written.revision
