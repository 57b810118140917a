# Generated from petcd/client/aio/recipes/job_keys.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""The keys of the jobs in a queue, and the number of deliveries that a key records.

    NAME/jobs/PRIORITY/REVISION-ID              a job
    NAME/jobs/PRIORITY/REVISION-ID~COUNT.CLAIM  a job whose last claim was undone

The part after `NAME/jobs/` is the job's place. Its claim and its last error have the same place
under their own prefixes.

Each claim rewrites the job's key, so the key's version counts the deliveries. A version cannot be
lowered. To undo a claim whose job no worker has seen, the queue therefore moves the job to a new
key, which sorts like the old key and records the COUNT of earlier deliveries.
"""

from __future__ import annotations

import re
from typing import Any

from petcd.client.results import KeyValue
from petcd.client.transactions import Get, Put

PRIORITY, PRIORITY_MAX = 5, 999
END = "\U0010ffff"
"""A place after all jobs."""
_PLACE = re.compile(r"(\d{3}/)([0-9a-f]{16})")
_MOVED = re.compile(r"~(\d{1,9})\.[0-9a-f]+\Z")


class QueueKeys:
    """The key prefixes of the queue `name`."""

    def __init__(self, name: str) -> None:
        self.jobs, self.claims = f"{name}/jobs/", f"{name}/claims/"
        self.dead, self.errors = f"{name}/dead/", f"{name}/writers/last-errors/"
        self.name, self.writers = name, f"{name}/writers/"
        self.tallies, self.lost = f"{self.writers}tally/", f"{self.writers}lost"
        self.verified = f"{self.writers}verified"
        self.plan, self.ticket = f"{self.writers}plan", f"{self.writers}ticket"

    def tally(self, lease: int) -> str:
        """Return the prefix of the keys that count the jobs of a lease."""
        return f"{self.tallies}{lease:x}/"

    def counting(self, lease: int, jobs: int) -> list[Put]:
        """Return the writes that add `jobs`, which may be negative, to the `tally` of a lease."""
        prefix, sign, size = self.tally(lease), "+" if jobs > 0 else "-", abs(jobs)
        amounts = [1 << bit for bit in range(size.bit_length()) if size >> bit & 1]
        puts = [Put(f"{prefix}{sign}{amount}", b"") for amount in amounts]
        return [*puts, Put(f"{prefix}timer", b"", lease=lease)] if jobs > 0 else puts

    def place(self, key: str) -> str:
        """Return the place of a job or a dead job."""
        return key.removeprefix(self.jobs if key.startswith(self.jobs) else self.dead)

    def claim(self, key: str) -> str:
        """Return the key of a job's claim."""
        return self.claims + self.place(key)

    def error(self, key: str) -> str:
        """Return the key of a job's last error, which stays the same when the job moves."""
        return self.errors + original(self.place(key))

    def pages(self, start: str, end: str, *, jobs: int, claims: int) -> list[Get]:
        """Return the reads of the first jobs and the first claims in a range of places."""
        return [
            Get(start=self.jobs + start, end=self.jobs + end, keys_only=True, limit=jobs),
            # With `keys_only`, etcd 3.7 omits the leases.
            Get(start=self.claims + start, end=self.claims + end, limit=claims),
        ]


def priority(place: str) -> int:
    """Return the priority of a place."""
    digits = place.partition("/")[0]
    return int(digits) if digits.isdecimal() else PRIORITY


def priority_start(place: str) -> str:
    """Return the prefix of all places, or all keys, that have the priority of a place or key."""
    return place[: place.rfind("/") + 1]


def priority_end(place: str) -> str:
    """Return a place after all jobs that have the priority of `place`."""
    return place.partition("/")[0] + "0"


def distance(start: str, end: str, revision: int) -> int:
    """Return the revisions from `start` to `end`, or to `revision` if the priorities differ."""
    first, last = _PLACE.match(start), _PLACE.match(end)
    if first is None:
        return 0
    return max(
        (int(last[2], 16) if last and last[1] == first[1] else revision) - int(first[2], 16), 0
    )


def later(place: str, revisions: int) -> str:
    """Return the first place of the jobs that were pushed `revisions` after the job at `place`."""
    found = _PLACE.match(place)
    if found is None:
        return place
    return max(f"{found[1]}{min(int(found[2], 16) + revisions, 2**63):016x}", place)


def deliveries(pair: KeyValue[Any]) -> int:
    """Return how often the job has been claimed, not counting the claims that were undone."""
    moved = _MOVED.search(pair.key)
    return pair.version - 1 + (int(moved[1]) if moved else 0)


def original(key: str) -> str:
    """Return the key under which the job was pushed."""
    return _MOVED.sub("", key)


def unclaimed(pair: KeyValue[Any]) -> str:
    """Return the job's key after its last claim is undone."""
    return f"{original(pair.key)}~{deliveries(pair) - 1}.{pair.revision:x}"
