"""Watches in python-etcd3's style: consumed by a callback or an iterator, and cancelled by ID.

The module `watching` reads the stream and calls the callbacks.
"""

from collections.abc import Iterator, Sequence
from itertools import count
from threading import Event as Signal
from threading import Timer
from typing import Any
from weakref import WeakValueDictionary

from petcd.base.durations import DURATION_S_MAX
from petcd.compat.etcd3.arguments import to_bool, to_int
from petcd.compat.etcd3.combined import combined
from petcd.compat.etcd3.connecting import CONNECT_S, translating
from petcd.compat.etcd3.events import WatchResponse
from petcd.compat.etcd3.exceptions import ConnectionFailedError, WatchTimedOut
from petcd.compat.etcd3.transactions import Text, to_bytes
from petcd.compat.etcd3.watching import Callback as Callback
from petcd.compat.etcd3.watching import Subscription, Watches
from petcd.wire.watch import FilterType, WatchCreateRequest


class Watcher:
    """Tracks a client's watches. Each watch survives lost connections until it is cancelled.

    Attributes:
        timeout (float | None): Seconds to wait for the server to create a watch.
    """

    def __init__(self, watches: Watches, timeout: float | None) -> None:
        self._watches = watches
        self.timeout = timeout
        self._numbers = count(1)
        self._open: WeakValueDictionary[int, Subscription] = WeakValueDictionary()

    def add_callback(
        self,
        key: Text,
        callback: Callback,
        range_end: Text | None = None,
        start_revision: int | None = None,
        progress_notify: bool = False,
        filters: Sequence[int] | None = None,
        prev_kv: bool = False,
    ) -> int:
        """Create a watch and return its ID.

        The client's callback thread passes each response to `callback`, and the exception if the
        watch fails.
        """
        if not callable(callback):
            raise TypeError(f"callback must be callable, not {type(callback).__name__}")
        request = _request(key, range_end, start_revision, progress_notify, filters, prev_kv)
        return self._start(Subscription(self._watches, request, callback))

    def begin(
        self,
        key: Text,
        range_end: Text | None = None,
        start_revision: int | None = None,
        progress_notify: bool = False,
        filters: Sequence[int] | None = None,
        prev_kv: bool = False,
    ) -> tuple[int, ActiveWatch]:
        """Create a watch, and return its ID and an iterable of its responses."""
        request = _request(key, range_end, start_revision, progress_notify, filters, prev_kv)
        subscription = Subscription(self._watches, request, None)
        return self._start(subscription), ActiveWatch(subscription)

    def _start(self, subscription: Subscription) -> int:
        """Wait until the server has created the watch. Raises Etcd3Exception."""
        limit_s = CONNECT_S if self.timeout is None else self.timeout
        until = self._watches.channel.io.now() + limit_s
        try:
            with translating():
                self._watches.add(subscription)
                if not subscription.started.wait(until):
                    raise self._timeout_error()
                if subscription.rejection is not None:
                    raise subscription.rejection
        except BaseException:
            subscription.cancel()
            raise
        number = next(self._numbers)
        self._open[number] = subscription
        return number

    def _timeout_error(self) -> Exception:
        if self.timeout is None:
            return ConnectionFailedError()
        is_connected = any(reader.stream.is_open for reader in self._watches.readers.copy())
        return WatchTimedOut() if is_connected else combined(WatchTimedOut, ConnectionFailedError)

    def cancel(self, number: int | None = None, *, watch_id: int | None = None) -> None:
        """Cancel the watch with the ID `number` or `watch_id`, unless it was already cancelled."""
        subscription = self._open.pop(number or watch_id or 0, None)
        if subscription is not None:
            subscription.cancel()


def _request(
    key: Text,
    range_end: Text | None,
    start_revision: int | None,
    progress_notify: bool,
    filters: Sequence[int] | None,
    prev_kv: bool,
) -> WatchCreateRequest:
    request = WatchCreateRequest(
        key=to_bytes(key),
        range_end=b"" if range_end is None else to_bytes(range_end),
        start_revision=to_int("start_revision", start_revision),
        progress_notify=bool(progress_notify),
        filters=[to_int("each of filters", each) for each in filters or ()],
        prev_kv=to_bool("prev_kv", prev_kv),
    )
    if not FilterType.names().keys() >= set(request.filters):
        raise ValueError("filters must contain only FilterType.NOPUT and FilterType.NODELETE")
    request.encode()  # A number that is out of range must raise here, not in the reader thread.
    return request


class ActiveWatch:
    """An iterable that yields a watch's responses until the watch is cancelled.

    Iterating raises Etcd3Exception if the watch fails. If the watch's start revision has been
    compacted, that error is also raised during iteration, not when the watch is created.
    """

    def __init__(self, watch: Subscription) -> None:
        self.watch = watch

    def enter(self) -> None:
        """Wait until the server has created the watch."""
        self.watch.started.wait()

    def __iter__(self) -> Iterator[WatchResponse]:
        with translating():
            while (response := self.watch.next()) is not None:
                if isinstance(response, Exception):
                    raise response
                yield response

    def __del__(self) -> None:
        self.watch.cancel()  # The application has dropped the iterator.


class WatchTimeout:
    """Cancels a watch if the `with` block takes longer than `seconds` (None: no limit)."""

    def __init__(self, watch: Subscription, seconds: float | None) -> None:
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


class Watch:
    """A watch ID together with its client and its iterator, for applications to keep."""

    def __init__(self, watch_id: int, iterator: object = None, etcd_client: Any = None) -> None:
        self.watch_id = watch_id
        self.iterator = iterator
        self.etcd_client = etcd_client

    def cancel(self) -> None:
        """Cancel the watch."""
        self.etcd_client.cancel_watch(self.watch_id)
