# Generated from petcd/client/aio/recipes/cache.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""An in-memory copy of the keys with a prefix, kept up to date by a watch."""

import os
from collections.abc import Callable, ItemsView, Iterable, Iterator, Mapping, ValuesView
from contextlib import suppress
from functools import partial
from types import TracebackType
from typing import Self
from weakref import finalize
lazy from datetime import UTC, datetime

from petcd.client import errors as e
from petcd.client.blocking.items import check_callback, guard_block, guarded_exit, run_now
from petcd.client.blocking.lifecycle import Stateful
from petcd.client.blocking.recipes.background import Background
from petcd.client.blocking.recipes.cache_contents import Contents
from petcd.client.blocking.recipes.cache_notifier import Notifier
from petcd.client.blocking.recipes.cache_saver import Saver
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.waiting import GRACE_S
from petcd.client.blocking.watches import Watch
from petcd.client.codecs import BYTES, TEXT, to_bytes
from petcd.client.durations import Duration
from petcd.client.logger import LOGGER
from petcd.client.requests.scan import Scan
from petcd.client.results import Event, KeyValue
from petcd.client.transactions import Get
from petcd.client.unused import Unused
lazy from petcd.client.blocking.lifecycle import Status

_UNREADABLE = (e.PermissionDenied, e.Unauthenticated, e.ClientClosed)
"""The errors during which a cache does not serve its last contents."""


class _Items[V](ItemsView[str, V]):
    _mapping: Cache[V]

    def __iter__(self) -> Iterator[tuple[str, V]]:
        return ((pair.key, pair.value) for pair in self._mapping.pairs())


class _Values[V](ValuesView[V]):
    _mapping: Cache[V]

    def __iter__(self) -> Iterator[V]:
        return (pair.value for pair in self._mapping.pairs())

    def __contains__(self, value: object) -> bool:
        return value in list(self)


class Cache[V](Mapping[str, V], Stateful):
    """A read-only mapping of the keys with a prefix, returned by `client.cache`.

    Entering the cache as a context manager, or `start`, loads all keys and starts a watch. The
    blocking client also does so on the first read, where the asyncio client raises `RuntimeError`.
    Later reads make no request. Changes arrive in order, typically within a few milliseconds. While
    the cluster is unreachable, and after the block exits, the cache keeps its last contents.

    Every read sees one revision, never a part of a transaction. This includes iterating,
    `items()`, `values()` and `dict(cache)`. Two separate lookups can see different revisions; to
    read several keys consistently, read them from `dict(cache)`. The cache is also kept up to date
    in a forked child.

    Reading raises `PermissionDenied` for as long as the user cannot read the keys, and
    `ClientClosed` if the client was closed before the cache. While the codec rejects a stored
    value, `state` is `"recovering"` and `error` is a `BadValue`.

    Example:
        ```python
        with client.cache(prefix="config/") as config:
            put = client.put("config/color", "red")
            config.reached(put.revision)
            print(config["config/color"], len(config))
        ```
    """

    def __init__(
        self,
        context: RecipeContext[V],
        prefix: str | bytes,
        *,
        on_change: Callable[[list[Event[V]]], object] | None = None,
        keep_last_good: bool = False,
        file: str | os.PathLike[str] | None = None,
    ) -> None:
        check_callback("on_change", on_change)
        if file is not None and not os.fspath(file):
            raise e.invalid("file is empty; pass a path, or None for a cache without a file")
        path = None if file is None else os.path.abspath(file)
        self._context = context
        self._prefix = prefix
        self._new_copy = partial(
            _Copy, context, prefix, on_change=on_change, keep_last_good=keep_last_good, path=path
        )
        self._copy: _Copy[V] = self._new_copy(changes=0)
        self._starting = context.io.lock()
        advice = "use it in a `with` statement, or call start()"
        self._unused = Unused(self._copy.what, advice, is_background=on_change is not None)

    def _status(self) -> Status:
        state, error = self._copy.status()
        return state, error or (self._unused.error if self._copy.notifier else None)

    @property
    def bad_values(self) -> dict[str, e.BadValue]:
        """The keys whose stored values the codec rejects, each with its error."""
        return self._current().bad_values.copy()

    @property
    def stale(self) -> bool:
        """Whether the cache is known to receive no changes: it has started from its file, has lost
        its watch, or is closed."""
        return self.stale_since is not None

    @property
    def stale_since(self) -> datetime | None:
        """When the stale contents were saved or stopped being updated. `None` unless `stale`."""
        since_s = self._loaded().stale_since_s
        return None if since_s is None else datetime.fromtimestamp(since_s, UTC)

    @property
    def skipped(self) -> int:
        """The number of events that were merged into later ones because `on_change` was slow."""
        notifier = self._copy.notifier
        return 0 if notifier is None else notifier.skipped

    @property
    def revision(self) -> int:
        """The revision up to which all changes have been applied to the cache."""
        return self._current().revision

    @property
    def changes(self) -> int:
        """The number of changes applied so far. Pass it to `changed` to wait for the next one."""
        return self._current().changes

    # -- reading -----------------------------------------------------------------------------------

    def pairs(self) -> list[KeyValue[V]]:
        """Return all cached keys in key order, with their revisions and leases."""
        return self._known().pairs()

    def items(self) -> ItemsView[str, V]:
        """Return a view of the keys and values. Each iteration over the view sees one revision."""
        return _Items(self)

    def values(self) -> ValuesView[V]:
        """Return a view of the values. Each iteration over the view sees one revision."""
        return _Values(self)

    def __getitem__(self, key: str) -> V:
        pair = self._known().find(key)
        if pair is None:
            raise KeyError(key)
        try:
            return pair.value
        except KeyError as error:  # `get` would mistake the codec's error for a missing key.
            raise _bad_value(pair, error) from error

    def __contains__(self, key: object) -> bool:
        return isinstance(key, str) and self._known().find(key) is not None

    def __iter__(self) -> Iterator[str]:
        return self._known().keys()

    def __len__(self) -> int:
        return self._known().size

    def __repr__(self) -> str:
        return f"Cache(prefix={self._prefix!r}, revision={self._copy.revision})"

    def _current(self) -> _Copy[V]:
        if not self._copy.has_run:
            run_now(self._start_unattended)
        self._copy.resume()
        return self._copy

    def _loaded(self) -> _Copy[V]:
        copy = self._current()
        if not copy.has_run:
            raise RuntimeError(
                f"the keys under {self._prefix!r} are not loaded; enter the cache or balancer as a "
                "context manager, or call its start() method first"
            )
        return copy

    def _known(self) -> Contents[V]:
        copy = self._loaded()
        if isinstance(error := copy.error, _UNREADABLE):
            raise error.with_traceback(None)
        return copy.contents

    def reached(self, revision: int, timeout: Duration | None = None) -> bool:
        """Wait until the cache reflects a revision, for example to read your own write.

        If the revision changed no key under the cache's prefix, the watch receives no event for it.
        The call may then wait a long time, until the watch reports a later revision.

        Args:
            revision: The revision to wait for.
            timeout: Seconds to wait. `None` waits forever.

        Returns:
            `True` if the cache has reached the revision, `False` if the timeout expired first.

        Raises:
            ClientClosed: The client is closed, or the revision has not been reached and the cache
                is closed.
        """
        return self._wait(lambda: self.revision >= revision, timeout)

    def changed(self, since: int, timeout: Duration | None = None) -> bool:
        """Wait for the cache to change.

        Args:
            since: An earlier value of `changes`. The call returns once `changes` exceeds it.
            timeout: Seconds to wait. `None` waits forever.

        Returns:
            `True` if the cache has changed, `False` if the timeout expired first.

        Raises:
            ClientClosed: The client is closed, or nothing has changed and the cache is closed.
        """
        return self._wait(lambda: self.changes > since, timeout)

    def _wait(self, condition: Callable[[], bool], timeout: Duration | None) -> bool:
        until = self._context.until(timeout)
        while True:
            # `_notify` replaces `changed` on every change. Read the attribute before testing the
            # condition, so that a change between the test and the wait still ends the wait.
            copy = self._loaded()
            changed = copy.changed
            copy.contents.unpin()
            if isinstance(error := copy.error, e.ClientClosed):
                raise error.with_traceback(None)
            if condition():
                return True
            if copy.is_ended:
                raise e.ClientClosed("the cache is closed, or outside its `with` block")
            if not self._context.wait(changed, until):
                return False

    # -- watching ----------------------------------------------------------------------------------

    def start(self) -> None:
        """Load the keys and keep them up to date, unless the cache is already doing so.

        Raises:
            ClientError: The keys could not be read within the client's timeout, and the cache
                cannot start from its file.
        """
        self._unused.dismiss()
        holder = object()
        try:
            until = self._context.finite(self._context.deadline(None))
            if not self._starting.acquire(until, holder):
                raise e.DeadlineExceeded("waiting for the cache to load", local=True)
            if self._copy.is_ended or not self._copy.has_run:
                self._replace_copy()
        finally:
            self._starting.release(holder)

    def _replace_copy(self) -> None:
        before = self._copy
        copy = self._new_copy(changes=before.changes)
        try:
            copy.begin(before)
            copy.start()
            self._copy = copy
        except BaseException:
            copy.end()
            self._copy = before
            raise

    def _start_unattended(self) -> None:
        self.start()
        finalize(self, self._copy.end).atexit = False

    def close(self) -> None:
        """Stop updating the cache, as leaving its `with` block does."""
        self._copy.stop(self._context.until(GRACE_S))

    def __enter__(self) -> Self:
        guard_block(self, self._context.io, self.close)
        self.start()
        return self

    @guarded_exit
    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.close()


class _Copy[V](Background):
    """The contents of a cache and the work that updates them, from `start` to `close`."""

    is_reader = True

    def __init__(
        self,
        context: RecipeContext[V],
        prefix: str | bytes,
        *,
        changes: int,
        on_change: Callable[[list[Event[V]]], object] | None,
        keep_last_good: bool,
        path: str | None,
    ) -> None:
        super().__init__(context, f"the cache of {prefix!r}")
        self.contents: Contents[V] = Contents(context.io)
        self.revision = 0
        self.changes = changes
        self.changed = context.io.event()
        self.bad_values: dict[str, e.BadValue] = {}
        self.notifier = (
            None if on_change is None else Notifier(context, self.what, self.contents, on_change)
        )
        self.stale_since_s: float | None = None
        self._saver = None if path is None else Saver(context, self.what, prefix, path)
        self._helpers = [each for each in (self.notifier, self._saver) if each is not None]
        self._prefix = prefix
        self._keep_last_good = keep_last_good

    def status(self) -> Status:
        """Also report bad values, and the failures of `on_change` and of the file."""
        state, error = super().status()
        if state != "running":
            return state, error
        error = next(iter(self.bad_values.copy().values()), None)
        for helper in self._helpers:
            error = error or helper.status()[1]
        return "running" if error is None else "recovering", error

    def start(self) -> None:
        """Also start the calls of `on_change`, and the writes of the file."""
        super().start()
        for helper in self._helpers:
            helper.start()

    def resume(self) -> None:
        """Also resume the calls of `on_change`, and the writes of the file."""
        super().resume()
        for helper in self._helpers:
            helper.resume()

    def report(self, error: e.ClientError) -> None:
        """Also mark the contents as stale."""
        self._mark_stale()
        super().report(error)

    def _mark_stale(self) -> None:
        if self.stale_since_s is None:
            self.stale_since_s = self.io.wall_time()

    def end(self) -> None:
        """Also end the calls of `on_change`, and wake the callers that wait for a change."""
        super().end()
        self._mark_stale()
        for helper in self._helpers:
            helper.end()
        self._notify()

    def stop(self, until: float) -> None:
        """Also wait for a call of `on_change` that is running, and for the file's last write."""
        super().stop(until)
        for helper in self._helpers:
            helper.stop(until)

    def begin(self, before: _Copy[V]) -> None:
        """Load the keys, or during an outage, serve the file. Raises ClientError.

        The file and the contents `before` a restart supply the last good values.
        """
        saved = None if self._saver is None else self._saver.read()
        if saved is not None and not before.has_run:
            codec = self._context.view.codec
            self.contents.apply(self._accept(_by_key(KeyValue(x, codec) for x in saved.pairs)))
        elif self._saver is not None and before._saver is not None:
            self._saver.good.apply(_by_key(before._saver.good.pairs()))
        self.contents.apply(_by_key(before.contents.pairs()))
        try:
            self.load()
        except e.ClientError as error:
            if saved is None or not e.is_transient(error):
                raise
            self.revision = before.revision or saved.revision
            self.stale_since_s = before.stale_since_s if before.has_run else saved.time_s
            self.running()
            self.report(error)
            LOGGER.error("%s starts with the stale values of its file: %s", self.what, error)
        if self._saver is not None:
            self._saver.save()

    def load(self) -> None:
        """Read all keys, and apply their differences from the last contents as one change."""
        pairs, revision = self._read()
        self.check()
        latest = _by_key(pairs)
        known = {pair.key for pair in self.contents.pairs()} | self.bad_values.keys()
        latest |= dict.fromkeys(sorted(known.difference(latest)))
        changes: list[Event[V]] = []
        if self.has_run:
            changes = self._store({key: self._event(key, latest[key], revision) for key in latest})
        else:  # The first load is no change, so it needs no events.
            self.contents.apply(self._accept(latest))
        self.stale_since_s = None
        self.running()
        self._announce(changes, revision)

    def _event(self, key: str, pair: KeyValue[V] | None, revision: int) -> Event[V]:
        if pair is not None:
            return Event("put", pair)
        deleted = KeyValue((to_bytes(key), 0, revision, 0, b"", 0), self._context.view.codec)
        return Event("delete", deleted)

    def _store(self, events: dict[str, Event[V]]) -> list[Event[V]]:
        """Apply the event of each key atomically, and return those that changed the contents."""
        accepted = self._accept({key: _pair_after(event) for key, event in events.items()})
        before = self.contents.latest
        changed = {key: pair for key, pair in accepted.items() if pair != before(key)}
        changes = [Event(events[key].kind, events[key].kv, before(key)) for key in changed]
        self.contents.apply(changed)
        return changes

    def _accept(self, latest: dict[str, KeyValue[V] | None]) -> dict[str, KeyValue[V] | None]:
        """Validate puts and deletions (None), and return those that the contents take."""
        good = latest
        if self._context.view.codec not in (TEXT, BYTES):  # These two accept every value.
            good = {key: pair for key, pair in latest.items() if self._validate(key, pair)}
        if self._saver is not None:
            self._saver.good.apply(good)
        return good if self._keep_last_good else latest

    def _validate(self, key: str, pair: KeyValue[V] | None) -> bool:
        """Decode the value, update `bad_values`, and return whether the value is good."""
        if pair is not None:
            try:
                _ = pair.value
            except Exception as cause:  # An application's codec can raise anything.
                error = _bad_value(pair, cause)
                if key not in self.bad_values:  # Errors are printed by default, so log only one.
                    log = LOGGER.warning if self.bad_values else LOGGER.error
                    log("%s: %s", self.what, error)
                self.bad_values[key] = error
                return False
        self.bad_values.pop(key, None)
        return True

    def _announce(self, changes: list[Event[V]], revision: int) -> None:
        self.changes += len(changes)
        self.revision = revision
        if changes and self.notifier is not None:
            self.notifier.add(changes)
        if self._saver is not None:
            self._saver.note_current(revision)
        self._notify()

    def _read(self) -> tuple[list[KeyValue[V]], int]:
        while True:
            pairs: list[KeyValue[V]] = []
            scan, revision = Scan(self._context.view, Get(prefix=self._prefix)), 0
            with suppress(e.Compacted):  # The revision being listed was compacted: start over.
                while scan.call is not None:
                    page = self._context.send(scan.call)
                    revision = revision or page.revision
                    pairs += page
                    scan.received(page)
                return pairs, revision

    def step(self) -> None:
        """Follow the keys until the watch fails."""
        if self.error is not None:
            self.load()
        watch = self._context.client.watch(prefix=self._prefix, revision=self.revision + 1)
        with self.watching(watch):
            self._apply(watch)
        self.check()
        raise e.ClientClosed()

    def _apply(self, watch: Watch[Event[V]]) -> None:
        """Collect the events of each revision, and apply them together."""
        events: dict[str, Event[V]] = {}
        for event in watch:
            events[event.key] = Event(event.kind, self._context.with_codec(event.kv))
            if watch.revision >= event.revision:
                self._announce(self._store(events), watch.revision)
                events = {}

    def _notify(self) -> None:
        changed, self.changed = self.changed, self.io.event()
        changed.set()


def _by_key[V](pairs: Iterable[KeyValue[V]]) -> dict[str, KeyValue[V] | None]:
    return {pair.key: pair for pair in pairs}


def _pair_after[V](event: Event[V]) -> KeyValue[V] | None:
    return event.kv if event.kind == "put" else None


def _bad_value[V](pair: KeyValue[V], cause: Exception) -> e.BadValue:
    """Build a new error, because the traceback of `cause` would keep old contents in memory."""
    if isinstance(cause, e.BadValue):
        return e.BadValue(cause.message)
    return e.BadValue(f"the value of {pair.key!r} cannot be decoded: {cause!r:.200}")
