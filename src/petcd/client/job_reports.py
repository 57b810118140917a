"""What a queue or a consumer group reports about its jobs."""

from dataclasses import dataclass
from typing import Literal

from petcd.client.results import KeyValue

JobState = Literal["waiting", "delayed", "running", "dead"]


@dataclass(frozen=True)
class JobCounts:
    """The numbers of jobs at one revision, returned by `Queue.counts`.

    Attributes:
        waiting (int): Jobs that a worker can pull now, including a group's unread messages.
        delayed (int): Jobs that wait for the end of a delay.
        running (int): Jobs that a worker has claimed.
        dead (int): Jobs in the dead-letter queue.
        skipped (int): Messages that were deleted before the consumer group read them, since the
            group was created. Always 0 for a queue.
        expired (int): Jobs that reached `max_age` before they were finished or dead-lettered.
        unaccounted (int): Jobs that a client before 0.8.0 found missing, and whose expiry it could
            not confirm.
    """

    waiting: int
    delayed: int
    running: int
    dead: int
    skipped: int = 0
    expired: int = 0
    unaccounted: int = 0

    @property
    def lag(self) -> int:
        """The number of unfinished jobs or messages: waiting, delayed and running."""
        return self.waiting + self.delayed + self.running


@dataclass(frozen=True)
class QueueInfo:
    """A queue, returned by `client.queues`.

    Attributes:
        name (str): The queue's name.
        counts (JobCounts): The numbers of its jobs.
        oldest_age (float | None): The result of `Queue.oldest_age`, in seconds.
    """

    name: str
    counts: JobCounts
    oldest_age: float | None


@dataclass(frozen=True)
class JobWorker:
    """The worker that is running a job.

    Attributes:
        host (str): The name of the worker's host.
        pid (int): The worker's process ID.
        started_at (float | None): When the worker claimed the job, in seconds since 1970.
    """

    host: str
    pid: int
    started_at: float | None


@dataclass(frozen=True)
class JobInfo[V]:
    """A stored job, from `Queue.jobs` or `Queue.get`.

    Attributes:
        pair (KeyValue): The job's key and value in the store.
        state (str): `"waiting"`, `"delayed"`, `"running"` or `"dead"`.
        priority (int): The priority with which the job was pushed.
        last_error (str | None): The last error that a worker recorded. A dead job always has one.
        id (str): The ID that `Queue.push` returned.
        attempts (int): How many times the job has been delivered.
        worker (JobWorker | None): The worker of a running job, unless it is older than 0.8.0.
    """

    pair: KeyValue[V]
    state: JobState
    priority: int
    last_error: str | None = None
    id: str = ""
    attempts: int = 0
    worker: JobWorker | None = None

    @property
    def value(self) -> V:
        """The value that was pushed. Raises `BadValue` if the queue's codec cannot decode it."""
        return self.pair.value
