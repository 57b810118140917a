"""The keys of the jobs in a queue, and the facts that a key records.

    NAME/jobs/PRIORITY/JOB              a job
    NAME/jobs/PRIORITY/JOB~COUNT.REV    a job that was moved after COUNT deliveries
    NAME/jobs/later/DUE/PRIORITY/...    a job that is delayed until DUE, in ms since 1970
    NAME/writers/ids/ID                 the `original` place of the job with the caller's own ID

    JOB = REVISION-WRITE.INDEX@PUSHED[+DELAY][=ID]

PUSHED and DELAY are hexadecimal milliseconds, and ID is percent-encoded. The jobs of a consumer
group, and those that releases before 0.8.0 pushed, have nothing from the "@" on.

The part after `NAME/jobs/` is the job's place. Its claim has the same place under `NAME/claims/`.
Its last error has the place that `original` returns, which stays the same when the job moves.

Each claim rewrites the job's key, so the key's version counts the deliveries. A version cannot be
lowered or copied. A job that is delayed, dies or gets a delivery back therefore moves to a new key,
which sorts like the old key and records the COUNT of earlier deliveries.

`petcd.client.blocking.recipes.job_keys` is generated from this file.
"""

import re
from typing import Any, NamedTuple
from urllib.parse import quote, unquote_to_bytes

from petcd.client.codecs import to_bytes, to_text
from petcd.client.results import KeyValue
from petcd.client.transactions import Delete, Key, Put, Txn

PRIORITY, PRIORITY_MAX = 5, 999
END = "\U0010ffff"
"""A place after all jobs."""
_DUE_MS_MAX = 10**13 - 1
_LATER = re.compile(r"\Alater/(\d{13})/(?=\d)")
_MOVED = re.compile(r"~(\d{1,9})\.[0-9a-f]+\Z")
_PUSH = re.compile(r"@([0-9a-f]{1,12})(?:\+([0-9a-f]{1,12}))?(?:=([^/]+))?\Z")
_GENERATED_ID = re.compile(r"(\d{3})-([^/~=]+)")


class Push(NamedTuple):
    """What a job's key records about its push. `id` is empty unless the caller chose one."""

    time_ms: int
    delay_ms: int = 0
    id: str = ""

    def suffix(self) -> str:
        """Return the end of the job's name."""
        delay = f"+{min(self.delay_ms, _DUE_MS_MAX):x}" if self.delay_ms else ""
        return f"@{self.time_ms:x}{delay}" + (f"={_quoted(self.id)}" if self.id else "")


class QueueKeys:
    """The key prefixes of the queue `name`."""

    def __init__(self, name: str) -> None:
        self.jobs, self.claims = f"{name}/jobs/", f"{name}/claims/"
        self.dead, self.errors = f"{name}/dead/", f"{name}/writers/last-errors/"
        self.name, self.writers = name, f"{name}/writers/"
        self.tallies, self.lost = f"{self.writers}tally/", f"{self.writers}lost"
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
        """Return the two operations that move a job to `key` and `lease`, and then the counting."""
        moving: list[Delete | Put] = [Put(key, job.raw_value, lease=lease), Delete(job.key)]
        old = job.lease if job.key.startswith(self.jobs) else 0
        new = lease if key.startswith(self.jobs) else 0
        return moving if old == new else [*moving, *self.counting(old, -1), *self.counting(new, 1)]

    def room(self, size_bytes: int) -> Txn:
        """Return an operation that writes nothing, but for which a tenant limit must have room."""
        key = f"{self.writers}room"
        return Txn([Key(key).version < 0], [Put(key, bytes(size_bytes))])

    def place(self, key: str) -> str:
        """Return the place of a job or a dead job."""
        return key.removeprefix(self.jobs if key.startswith(self.jobs) else self.dead)

    def claim(self, key: str) -> str:
        """Return the key of a job's claim."""
        return self.claims + self.place(key)

    def error(self, key: str) -> str:
        """Return the key of a job's last error, which stays the same when the job moves."""
        return self.errors + original(self.place(key))

    def index(self, id: str) -> str:
        """Return the key that holds the place of the job with the caller's own `id`."""
        return f"{self.writers}ids/{_quoted(id)}"

    def unindexing(self, key: str) -> list[Delete]:
        """Return the deletion of a job's `index` key, if it has one."""
        push = push_of(self.place(key)) if "=" in key else None
        return [Delete(self.index(push.id))] if push and push.id else []

    def delayed(self, place: str, due_ms: int) -> str:
        """Return the key under which the job with `place` waits until `due_ms`."""
        return f"{self.later}{min(due_ms, _DUE_MS_MAX):013}/{place}"

    def due_after(self, time_ms: int) -> str:
        """Return a key after the delayed jobs that are due at `time_ms`, and before the others."""
        return f"{self.later}{time_ms + 1:013}"

    def due_ms(self, key: str) -> int:
        """Return when a job is due, or 0 if it has no due time."""
        found = _LATER.match(self.place(key))
        return int(found[1]) if found else 0

    def moved(self, pair: KeyValue[Any], count: int) -> str:
        """Return a new place without a due time for a job that has been delivered `count` times."""
        return f"{original(self.place(pair.key))}~{count}.{pair.revision:x}"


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


def push_of(place: str) -> Push | None:
    """Return what a place records about the push, if anything."""
    if not (found := _PUSH.search(original(place))):
        return None
    own_id = to_text(unquote_to_bytes(found[3] or ""))
    return Push(int(found[1], 16), int(found[2] or "0", 16), own_id)


def job_id(place: str) -> str:
    """Return the caller's own ID of a job, or else an ID from which `place_of` gets the place."""
    push = push_of(place)
    return push.id if push and push.id else original(place).replace("/", "-", 1)


def place_of(id: str) -> str:
    """Return the original place for a generated ID, or "" if `id` has another form."""
    found = _GENERATED_ID.fullmatch(id)
    return f"{found[1]}/{found[2]}" if found else ""


def _quoted(id: str) -> str:
    return quote(to_bytes(id), safe="").replace("~", "%7E")
