"""Follows the jobs of one queue or consumer group through every revision of the store.

The ledger reads the revisions from `sim.revision_observer`, and shares no code with the client. A
job is identified by its value. It *exists* while it has a key under `jobs/` or `dead/`, or is a
message after the position of its group. The ledger checks two invariants:

* A job ends only after a call of `done`, during a purge, or by an explicit limit.
* If a pull reports that there is no job, then no job was free at some revision during the pull.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import groupby

from sim.check import history as h
from sim.recipes.state import RecipeSimulation
from sim.simulation import Failed


class Ledger:
    """The jobs of the queue `name`. For a group, `max_messages` is its topic's explicit limit."""

    def __init__(self, sim: RecipeSimulation, name: str, *, max_messages: int = 0) -> None:
        self.ended: set[str] = set()
        self.empty_pulls = 0
        """The number of pulls that were checked by `check_no_job`."""
        self._sim = sim
        self._prefix = f"{name}/".encode()
        self._messages_prefix = f"{name.partition('/groups/')[0]}/messages/".encode()
        self._messages_max = max_messages
        self._keys: dict[bytes, h.KeyValue] = {}
        """The queue's keys, without its prefix."""
        self._messages: dict[bytes, h.KeyValue] = {}
        self._existing: set[bytes] = set()
        self._acknowledged: set[bytes] = set()
        self._is_purging = False
        self._revisions_without_free_job = 0
        self._read = 0

    def acknowledging(self, value: str) -> None:
        """Allow the job to end from now on. Even a `done` that fails can take effect later."""
        self.catch_up()
        self._acknowledged.add(value.encode())

    @contextmanager
    def purging(self) -> Iterator[None]:
        """Allow jobs that are not running to end within the block, or forever if it raises."""
        self.catch_up()
        self._is_purging = True
        yield
        self.catch_up()
        self._is_purging = False

    def mark(self) -> int:
        """Return the argument of `check_no_job` for a pull that begins now."""
        self.catch_up()
        return self._revisions_without_free_job - (not self._free())

    def check_no_job(self, mark: int) -> None:
        """Raise Failed if some job has always been free since `mark`."""
        self.catch_up()
        if self._revisions_without_free_job == mark:
            raise Failed(f"a pull found no job, although {self._free()[0]!r} was free")
        self.empty_pulls += 1

    def is_empty(self) -> bool:
        """Return whether every job has ended."""
        self.catch_up()
        return not self._existing

    def catch_up(self) -> None:
        """Check the new revisions. Raises Failed."""
        watchers = self._sim.revision_observer.watchers
        assert len(watchers) <= 1, "a compaction has hidden revisions"
        for message in watchers[0].messages[self._read :] if watchers else ():
            self._read += 1
            prefixes = (self._prefix, self._messages_prefix)
            own = [event for event in message.events if event.kv.key.startswith(prefixes)]
            for revision, events in groupby(own, lambda event: event.kv.mod_revision):
                self._apply(revision, list(events))

    def _apply(self, revision: int, events: list[h.Event]) -> None:
        running = {job.value for key, job in self._under(b"jobs/") if self._is_claimed(key)}
        trimmed = set()
        for kind, kv, _ in events:
            is_message = kv.key.startswith(self._messages_prefix)
            keys = self._messages if is_message else self._keys
            key = kv.key.removeprefix(self._prefix)
            if kind == "delete":
                old = keys.pop(key, None)
                if old and is_message and 0 < self._messages_max <= len(keys):
                    trimmed.add(old.value)
            elif kv.lease and (is_message or key.startswith((b"jobs/", b"dead/"))):
                raise Failed(f"{kv.value!r} will expire without an explicit limit")
            else:
                keys[key] = kv
        stored = [job for _, job in (*self._under(b"jobs/"), *self._under(b"dead/"))]
        before, self._existing = self._existing, {x.value for x in (*stored, *self._unread())}
        for value in sorted(before - self._existing):
            is_purged = self._is_purging and value not in running
            if not (value in self._acknowledged or is_purged or value in trimmed):
                raise Failed(f"{value!r} ended at {revision} without done, a purge or a limit")
            self.ended.add(value.decode())
        self._revisions_without_free_job += not self._free()

    def _under(self, directory: bytes) -> list[tuple[bytes, h.KeyValue]]:
        keys = self._keys.items()
        return [(key[len(directory) :], kv) for key, kv in keys if key.startswith(directory)]

    def _is_claimed(self, place: bytes) -> bool:
        return b"claims/" + place in self._keys

    def _unread(self) -> list[h.KeyValue]:
        if (position := self._keys.get(b"position")) is None:
            return []
        return [x for x in self._messages.values() if x.create_revision > int(position.value)]

    def _free(self) -> list[bytes]:
        """Return the jobs that a pull must find. Whether a delayed job is due is left open."""
        jobs = [
            job
            for place, job in self._under(b"jobs/")
            if not (self._is_claimed(place) or place.startswith(b"later/"))
        ]
        return [job.value for job in (*jobs, *self._unread())]
