# Generated from petcd/client/aio/recipes/job_keys.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""The keys of the jobs in a queue, and the number of deliveries that a key records.

    NAME/jobs/PRIORITY/REVISION-ID              a job
    NAME/jobs/PRIORITY/REVISION-ID~COUNT.CLAIM  a job that was moved after COUNT deliveries
    NAME/jobs/later/DUE/PRIORITY/...            a job that is delayed until DUE, in ms since 1970

The part after `NAME/jobs/` is the job's place. Its claim has the same place under `NAME/claims/`.
Its last error has the place that `original` returns, which stays the same when the job moves.

Each claim rewrites the job's key, so the key's version counts the deliveries. A version cannot be
lowered. To undo a claim whose job no worker has seen, the queue therefore moves the job to a new
key, which sorts like the old key and records the COUNT of earlier deliveries. A delay moves the
job in the same way.
"""

import re
from math import ceil
from typing import Any

from petcd.client.results import KeyValue
from petcd.client.transactions import Delete, Put

PRIORITY, PRIORITY_MAX = 5, 999
END = "\U0010ffff"
"""A place after all jobs."""
_DUE_MS_MAX = 10**13 - 1
_LATER = re.compile(r"\Alater/(\d{13})/(?=\d)")
_MOVED = re.compile(r"~(\d{1,9})\.[0-9a-f]+\Z")


class QueueKeys:
    """The key prefixes of the queue `name`."""

    def __init__(self, name: str) -> None:
        self.jobs, self.claims = f"{name}/jobs/", f"{name}/claims/"
        self.dead, self.errors = f"{name}/dead/", f"{name}/writers/last-errors/"
        self.name, self.writers = name, f"{name}/writers/"
        self.tallies, self.lost = f"{self.writers}tally/", f"{self.writers}lost"
        self.verified = f"{self.writers}verified"
        """A key that workers of release 0.6.0 leave behind."""
        self.later = f"{self.jobs}later/"

    def tally(self, lease: int) -> str:
        """Return the prefix of the keys that count the jobs of a lease."""
        return f"{self.tallies}{lease:x}/"

    def counting(self, lease: int, jobs: int) -> list[Put]:
        """Return the writes that add `jobs`, which may be negative, to the `tally` of a lease."""
        if not lease:  # These jobs never expire.
            return []
        prefix, sign, size = self.tally(lease), "+" if jobs > 0 else "-", abs(jobs)
        amounts = [1 << bit for bit in range(size.bit_length()) if size >> bit & 1]
        puts = [Put(f"{prefix}{sign}{amount}", b"") for amount in amounts]
        return [*puts, Put(f"{prefix}timer", b"", lease=lease)] if jobs > 0 else puts

    def moving(self, job: KeyValue[Any], key: str, lease: int) -> list[Delete | Put]:
        """Return the operations that move a job to `key`, and attach it to `lease`."""
        moving: list[Delete | Put] = [Put(key, job.raw_value, lease=lease), Delete(job.key)]
        if lease != job.lease:
            moving += [*self.counting(job.lease, -1), *self.counting(lease, 1)]
        return moving

    def place(self, key: str) -> str:
        """Return the place of a job or a dead job."""
        return key.removeprefix(self.jobs if key.startswith(self.jobs) else self.dead)

    def claim(self, key: str) -> str:
        """Return the key of a job's claim."""
        return self.claims + self.place(key)

    def error(self, key: str) -> str:
        """Return the key of a job's last error, which stays the same when the job moves."""
        return self.errors + original(self.place(key))

    def delayed(self, key: str, due: float) -> str:
        """Return the key under which the job `key` waits until the time `due`."""
        return f"{self.later}{ceil(min(due * 1000, _DUE_MS_MAX)):013}/{self.place(key)}"

    def due_after(self, moment: float) -> str:
        """Return a key after the delayed jobs that are due at `moment`, and before the others."""
        return f"{self.later}{int(moment * 1000) + 1:013}"

    def due(self, key: str) -> float:
        """Return when a job is due, or 0 if it has no due time."""
        found = _LATER.match(self.place(key))
        return int(found[1]) / 1000 if found else 0

    def moved(self, pair: KeyValue[Any], count: int) -> str:
        """Return a new key without a due time for a job that has been delivered `count` times."""
        return f"{self.jobs}{original(self.place(pair.key))}~{count}.{pair.revision:x}"


def is_delayed(place: str) -> bool:
    """Return whether a place has a due time."""
    return _LATER.match(place) is not None


def priority(place: str) -> int:
    """Return the priority of a place."""
    digits = original(place).partition("/")[0]
    return int(digits) if digits.isdecimal() else PRIORITY


def deliveries(pair: KeyValue[Any]) -> int:
    """Return how often the job has been claimed, not counting the claims that were undone."""
    moved = _MOVED.search(pair.key)
    return pair.version - 1 + (int(moved[1]) if moved else 0)


def original(place: str) -> str:
    """Return a place without its due time and its number of deliveries."""
    return _LATER.sub("", _MOVED.sub("", place))
