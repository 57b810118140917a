"""Keys that are followed, and what they stand for.

    cache of a prefix ──changed──> records of the keys that have changed ──> `take`

It is a thread for each prefix. While no member answers everything stays as it was, for as long as
`Contact` says. When one answers again all keys are read anew, for it may have an older state.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Sequence
from threading import Event, Thread
from typing import Any, Final, NamedTuple

from petcd.client.blocking.client import Client
from petcd.client.blocking.recipes.cache import Cache
from petcd.client.errors import ClientClosed, ClientError
from petcd.client.results import KeyValue
from petcd.dns_server.records import Record

CHECK_S: Final = 5.0
"""Without a change a member is asked so often whether it is there."""
RETRY_S: Final = 1.0

Changes = Sequence[tuple[str, Sequence[Record]]]


class Source(NamedTuple):
    """Keys with a prefix, and how to read one. `read` raises BadRecord."""

    prefix: str
    read: Callable[[KeyValue[Any]], list[Record]]


class Reading:
    """What has been read of a source. A key that cannot be read is reported once."""

    def __init__(self, source: Source, report: Callable[[str], None]) -> None:
        self._source = source
        self._report = report
        self._known: dict[str, KeyValue[Any]] = {}
        self._bad: dict[str, bytes] = {}

    def changes(self, pairs: Iterable[KeyValue[Any]]) -> Changes:
        """The keys that have changed since the last time, with their records."""
        known, self._known = self._known, {pair.key: pair for pair in pairs}
        gone = [key for key in known if key not in self._known]
        for key in gone:
            self._bad.pop(key, None)
        changed = [pair for key, pair in self._known.items() if not _is_same(known.get(key), pair)]
        return [*((key, ()) for key in gone), *((pair.key, self._read(pair)) for pair in changed)]

    def _read(self, pair: KeyValue[Any]) -> Sequence[Record]:
        try:
            records = self._source.read(pair)
        except ValueError as error:  # BadRecord, and what no check has thought of
            if self._bad.get(pair.key) != pair.raw_value:
                self._report(f"{pair.key!r} is left out: {error}")
            self._bad[pair.key] = pair.raw_value
            return ()
        self._bad.pop(pair.key, None)
        return records


def _is_same(one: KeyValue[Any] | None, other: KeyValue[Any]) -> bool:
    return one is other or (
        one is not None and (one.raw_value, one.lease) == (other.raw_value, other.lease)
    )


class Contact:
    """Since when the cluster has not been heard of. `stale_s` is how long answers are good without
    it, 0 for ever."""

    def __init__(
        self,
        stale_s: float,
        report: Callable[[str], None],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._stale_s = stale_s
        self._report = report
        self._clock = clock
        self._lost: dict[str, float] = {}

    def lost(self, prefix: str, why: str) -> None:
        """These keys cannot be followed."""
        if not self._lost:
            self._report(f"changes are not seen, the last known answers go on: {why}")
        self._lost.setdefault(prefix, self._clock())

    def found(self, prefix: str) -> None:
        """They are followed."""
        if self._lost.pop(prefix, None) is not None and not self._lost:
            self._report("changes are seen again")

    def is_stale(self) -> bool:
        """Whether that is so for too long."""
        since = min(self._lost.copy().values(), default=None)
        return bool(self._stale_s) and since is not None and self._clock() - since >= self._stale_s


class Mirror:
    """Follows a source from `start` to `stop`. `take` is called in a thread, with changes and the
    revision that they lead to."""

    def __init__(
        self,
        client: Client[Any],
        source: Source,
        *,
        contact: Contact,
        report: Callable[[str], None],
        take: Callable[[Changes, int], object],
    ) -> None:
        self._client = client
        self._prefix = source.prefix
        self._contact = contact
        self._take = take
        self._reading = Reading(source, report)
        self._cache: Cache[Any] = client.cache(prefix=source.prefix)
        self._is_over = Event()
        self._thread = Thread(target=self._follow, daemon=True)

    def start(self) -> None:
        """All keys have been taken when this returns. Raises ClientError."""
        with self._cache:
            self._take_changes()
        self._thread.start()

    def stop(self) -> None:
        """Nothing is taken afterwards. The client must have been closed."""
        self._is_over.set()
        if self._thread.ident is not None:
            self._thread.join()

    def _take_changes(self) -> None:
        self._take(self._reading.changes(self._cache.pairs()), self._cache.revision)

    def _follow(self) -> None:
        while not self._is_over.is_set():
            try:
                with self._cache:
                    self._contact.found(self._prefix)
                    self._follow_on()
            except ClientClosed:
                return
            except ClientError as error:
                self._contact.lost(self._prefix, str(error))
                self._is_over.wait(RETRY_S)

    def _follow_on(self) -> None:
        """Until a backup has taken the place of the keys. Raises ClientError."""
        while True:
            changes = self._cache.changes
            self._take_changes()
            while not self._cache.changed(changes, CHECK_S):
                page = self._client.range(prefix=self._prefix, limit=1, keys_only=True)
                if page.revision < self._cache.revision:
                    return
