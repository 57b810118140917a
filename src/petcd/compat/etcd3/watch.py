"""Watches in python-etcd3's style: consumed by a callback or an iterator, and cancelled by ID."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Sequence
from itertools import count
from threading import Event as Signal
from threading import Thread, Timer
from typing import Any

from petcd.base.durations import DURATION_S_MAX
from petcd.client import errors as e
from petcd.client.blocking.watches import Watch, Watches
from petcd.compat.etcd3.connecting import CONNECT_S, translating
from petcd.compat.etcd3.events import WatchResponse, responses
from petcd.compat.etcd3.exceptions import ConnectionFailedError, Etcd3Exception, WatchTimedOut
from petcd.compat.etcd3.transactions import Text, to_bytes
from petcd.wire.watch import WatchCreateRequest

_log = logging.getLogger("petcd.compat.etcd3")
Callback = Callable[[WatchResponse | Exception], Any]


class Watcher:
    """Tracks a client's watches. Each watch survives lost connections until it is cancelled."""

    def __init__(self, watches: Watches, timeout: float | None) -> None:
        self._watches = watches
        self._timeout = timeout
        self._numbers = count(1)
        self._open: dict[int, ActiveWatch] = {}

    def begin(
        self,
        key: Text,
        range_end: Text | None = None,
        start_revision: int | None = None,
        progress_notify: bool = False,
        filters: Sequence[int] | None = None,
        prev_kv: bool = False,
    ) -> tuple[int, ActiveWatch]:
        """Create a watch and wait for the server to confirm it. Return its ID and the watch.

        `progress_notify` has no effect: the client always requests progress notifications, to know
        where to resume, and never passes them to the application.

        Raises WatchTimedOut if the server does not confirm the watch within the client's timeout.
        If the client has no timeout, waits for `CONNECT_S` seconds and then raises
        ConnectionFailedError.
        """
        request = WatchCreateRequest(
            key=to_bytes(key),
            range_end=b"" if range_end is None else to_bytes(range_end),
            start_revision=start_revision or 0,
            filters=list(filters or ()),
            prev_kv=prev_kv,
            progress_notify=True,
        )
        watch = self._watches.open(request, lambda events: responses(list(events)))
        timeout = WatchTimeout(watch, CONNECT_S if self._timeout is None else self._timeout)
        active = ActiveWatch(watch)
        with timeout, translating():
            active.enter()
        if timeout.has_expired:
            raise ConnectionFailedError() if self._timeout is None else WatchTimedOut()
        number = next(self._numbers)
        self._open[number] = active
        return number, active

    def call_back(self, key: Text, callback: Callback, **options: Any) -> int:
        """Create a watch and return its ID.

        A new thread passes each response to `callback`. If the watch fails, the thread passes the
        exception to `callback`.
        """
        number, active = self.begin(key, **options)
        Thread(target=_deliver, args=(active, callback), name="petcd watch", daemon=True).start()
        return number

    def cancel(self, number: int) -> None:
        """Cancel a watch, unless it was already cancelled."""
        active = self._open.pop(number, None)
        if active is not None:
            active.watch.cancel()


class ActiveWatch:
    """An iterable that yields a watch's responses until the watch is cancelled.

    Iterating raises Etcd3Exception if the watch fails. If the watch's start revision has been
    compacted, that error is also raised during iteration, not when the watch is created.
    """

    def __init__(self, watch: Watch[WatchResponse]) -> None:
        self.watch = watch
        self._compacted: e.Compacted | None = None

    def enter(self) -> None:
        """Wait until the server has created the watch. Raises ClientError."""
        try:
            self.watch.__enter__()
        except e.Compacted as error:
            self._compacted = error

    def __iter__(self) -> Iterator[WatchResponse]:
        with translating():
            if self._compacted is not None:
                raise self._compacted
            yield from self.watch


class WatchTimeout:
    """Cancels a watch if the `with` block takes longer than `seconds` (None: no limit)."""

    def __init__(self, watch: Watch[WatchResponse], seconds: float | None) -> None:
        self._watch = watch
        self._expired = Signal()
        is_endless = seconds is None or seconds > DURATION_S_MAX
        self._timer = None if is_endless else Timer(max(seconds or 0.0, 0.0), self._end)

    @property
    def has_expired(self) -> bool:
        """Whether the timeout expired and cancelled the watch."""
        return self._expired.is_set()

    def _end(self) -> None:
        self._expired.set()
        self._watch.cancel()

    def __enter__(self) -> None:
        if self._timer is not None:
            self._timer.daemon = True
            self._timer.start()

    def __exit__(self, *error: object) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer.join()


def _deliver(active: ActiveWatch, callback: Callback) -> None:
    try:
        for response in active:
            _safely(callback, response)
    except Etcd3Exception as error:
        _safely(callback, error)


def _safely(callback: Callback, item: WatchResponse | Exception) -> None:
    try:
        callback(item)
    except Exception:
        _log.exception("Watch callback failed")
