"""Watches key prefixes and converts the changed keys to DNS records.

    cache of a prefix ──changed──> records of the changed keys ──> `on_change`

Each prefix is watched in its own thread. During a cluster outage, the DNS server keeps serving the
last known records until the outage exceeds the time limit of `OutageTracker`. After an outage all
keys are read again, because the cluster may have been restored to an older state.
"""

import time
from collections.abc import Callable, Iterable, Sequence
from threading import Event, Thread
from typing import Any, Final, NamedTuple

from petcd.client.blocking.client import Client
from petcd.client.blocking.recipes.cache import Cache
from petcd.client.errors import ClientClosed, ClientError
from petcd.client.results import KeyValue
from petcd.tools.dns_server.records import Record

CHECK_S: Final = 5.0
"""How often a `Mirror` that receives no changes checks that the cluster still responds."""
RETRY_S: Final = 1.0

Changes = Sequence[tuple[str, Sequence[Record]]]


class Source(NamedTuple):
    """A key prefix, and the function that converts each key under that prefix to DNS records. The
    function raises BadRecord if it cannot convert a key."""

    prefix: str
    read: Callable[[KeyValue[Any]], list[Record]]


class ChangeTracker:
    """Determines which keys of a `Source` have changed since the previous update.

    If a key's value cannot be converted to DNS records, the problem is passed to `report`. It is
    not reported again unless the value changes.
    """

    def __init__(self, source: Source, report: Callable[[str], None]) -> None:
        self._source = source
        self._report = report
        self._known: dict[str, KeyValue[Any]] = {}
        self._bad: dict[str, bytes] = {}

    def changes(self, pairs: Iterable[KeyValue[Any]]) -> Changes:
        """Return the keys that were created, changed or deleted since the previous call, each with
        its new records. `pairs` must be all current key-value pairs of the source."""
        known, self._known = self._known, {pair.key: pair for pair in pairs}
        gone = [key for key in known if key not in self._known]
        for key in gone:
            self._bad.pop(key, None)
        changed = [pair for key, pair in self._known.items() if not _is_same(known.get(key), pair)]
        return [*((key, ()) for key in gone), *((pair.key, self._read(pair)) for pair in changed)]

    def _read(self, pair: KeyValue[Any]) -> Sequence[Record]:
        try:
            records = self._source.read(pair)
        except ValueError as error:  # BadRecord, or any other ValueError from invalid input
            if self._bad.get(pair.key) != pair.raw_value:
                self._report(f"skipping {pair.key!r}: {error}")
            self._bad[pair.key] = pair.raw_value
            return ()
        self._bad.pop(pair.key, None)
        for record in records:
            for warning in record.warnings:
                self._report(f"{pair.key!r} {warning}")
        return records


def _is_same(one: KeyValue[Any] | None, other: KeyValue[Any]) -> bool:
    return one is other or (
        one is not None and (one.raw_value, one.lease) == (other.raw_value, other.lease)
    )


class OutageTracker:
    """Tracks how long the cluster has been unreachable.

    The DNS records count as stale once an outage has lasted `stale_s` seconds. If `stale_s` is 0,
    they never become stale.
    """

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
        self._was_stale = False

    def lost(self, prefix: str, why: str) -> None:
        """Record that the keys under `prefix` can no longer be watched."""
        if not self._lost:
            self._report(f"cannot watch the keys, serving the last known records: {why}")
        self._lost.setdefault(prefix, self._clock())
        was_stale, self._was_stale = self._was_stale, self.is_stale()
        if self._was_stale and not was_stale:
            self._report(f"responding with SERVFAIL, because the outage exceeds --stale: {why}")

    def found(self, prefix: str) -> None:
        """Record that the keys under `prefix` are being watched."""
        if self._lost.pop(prefix, None) is not None and not self._lost:
            self._report("watching the keys again")

    def is_stale(self) -> bool:
        """Return whether an outage has lasted for `stale_s` seconds or longer."""
        if not self._lost:
            return False
        since = min(self._lost.copy().values(), default=None)
        return bool(self._stale_s) and since is not None and self._clock() - since >= self._stale_s


class Mirror:
    """Watches the key prefix of one `Source`. Watching begins with `start` and ends with `stop`.

    When keys change, a background thread calls `on_change` with the DNS records of the changed keys
    and the etcd revision after the changes.
    """

    def __init__(
        self,
        client: Client[Any],
        source: Source,
        *,
        outages: OutageTracker,
        report: Callable[[str], None],
        on_change: Callable[[Changes, int], object],
    ) -> None:
        self._client = client
        self._prefix = source.prefix
        self._outages = outages
        self._on_change = on_change
        self._tracker = ChangeTracker(source, report)
        self._cache: Cache[Any] = client.cache(prefix=source.prefix)
        self._stopping = Event()
        self._thread = Thread(target=self._follow, daemon=True)

    def start(self) -> None:
        """Pass all current keys to `on_change`, then start watching. Raises ClientError."""
        with self._cache:
            self._publish_changes()
        self._thread.start()

    def stop(self) -> None:
        """Tell the watching thread to stop, and wait for it to exit.

        The caller must close the client first, because only that interrupts a thread that is
        waiting for changes.
        """
        self._stopping.set()
        if self._thread.ident is not None:
            self._thread.join()

    def _publish_changes(self) -> None:
        self._on_change(self._tracker.changes(self._cache.pairs()), self._cache.revision)

    def _follow(self) -> None:
        while not self._stopping.is_set():
            try:
                with self._cache:
                    self._outages.found(self._prefix)
                    self._apply_changes()
            except ClientClosed:
                return
            except Exception as error:  # If this thread ended, the records would never change.
                why = str(error) if isinstance(error, ClientError) else repr(error)
                self._outages.lost(self._prefix, why)
                self._stopping.wait(RETRY_S)

    def _apply_changes(self) -> None:
        """Keep passing changed keys to `on_change`. Raises ClientError.

        Returns only if the cluster reports a revision below the cache's revision, as it can after a
        snapshot restore. The caller then reads all keys again.
        """
        while True:
            changes = self._cache.changes
            self._publish_changes()
            while not self._cache.changed(changes, CHECK_S):
                if (error := self._cache.error) is not None:  # A watch can fail while reads work.
                    raise error
                page = self._client.range(prefix=self._prefix, limit=1, keys_only=True)
                if page.revision < self._cache.revision:
                    return
