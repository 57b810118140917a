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
        unaccounted (int): Jobs whose expiry could not be confirmed, because the store's history was
            compacted first. They expired, unless they were deleted by hand, or finished by a worker
            older than 0.6.0 or while the store was full.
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
class JobInfo[V]:
    """A stored job, yielded by `Queue.jobs`.

    Attributes:
        pair (KeyValue): The job's key and value in the store.
        state (str): `"waiting"`, `"delayed"`, `"running"` or `"dead"`.
        priority (int): The priority with which the job was pushed.
        last_error (str | None): The last error that a worker recorded for the job.
    """

    pair: KeyValue[V]
    state: JobState
    priority: int
    last_error: str | None = None

    @property
    def value(self) -> V:
        """The value that was pushed. Raises `BadValue` if the queue's codec cannot decode it."""
        return self.pair.value
