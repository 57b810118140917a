"""Runs all watches of a client on one stream, and all of their callbacks on one thread.

    server -> reader thread -> the callback queue -> callback thread
                            -> one queue per iterator -> the application's thread

One stream keeps the server's order across watches. The reader thread runs no application code, so a
callback can block, add or cancel a watch, or close the client. The reader thread exits with the
last watch. The callback thread lasts as long as the client, because callbacks may keep thread-local
state.

A stream keeps its auth token. If the token has expired, a new watch moves to a new stream with its
own reader. Reopening the old stream could end its quiet watches, whose history may be compacted.

Only the reader thread uses the stream. Other threads change a `Subscription`, and notify the
reader. `cancel` takes no lock, so signal handlers and finalizers may call it. A forked child starts
its own threads: its inherited iterators continue, and its inherited callbacks are not called.
"""

import queue
import socket
import weakref
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from petcd.client import errors as e
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.io import Job
from petcd.client.blocking.watcher import Watcher
from petcd.client.blocking.watches import KEPT_EVENTS_MAX, cancel_error
from petcd.client.history import History
from petcd.client.watch_session import Broadcast, Watch, WatchUpdate
from petcd.compat.etcd3 import etcdrpc
from petcd.compat.etcd3.arguments import LOGGER
from petcd.compat.etcd3.events import WatchResponse, new_event
from petcd.compat.etcd3.exceptions import translated
from petcd.compat.etcd3.messages import from_wire
from petcd.wire.watch import WatchCreateRequest

TICK_S = 1.0
"""How often the reader checks an idle stream, and how long it pauses after a transient error."""
OPEN_S = 60.0
"""How often the reader forgets cancelled watches while it cannot connect."""
EVENT_BYTES = 8192
"""A backlog counts an event once more for each multiple of this size, so that `KEPT_EVENTS_MAX`
also bounds its memory."""
Callback = Callable[[WatchResponse | Exception], Any]
Item = WatchUpdate | e.ClientError
type Inbox = "queue.SimpleQueue[tuple[Subscription, Item] | None]"


class Subscription:
    """One watch. Without a `callback`, the application reads its responses with `next`."""

    def __init__(
        self, watches: Watches, request: WatchCreateRequest, callback: Callback | None
    ) -> None:
        self._watches, io = watches, watches.channel.io
        self.callback = callback
        self.wants_progress = request.progress_notify
        request.progress_notify = True  # Progress lets a quiet watch resume after a compaction.
        self.request = request
        self.is_cancelled = False
        self.started = io.event()
        """Set when the server has created or rejected the watch, or the watch was cancelled."""
        self.rejection: e.ClientError | None = None
        self.reader: Reader | None = None
        self.home = io.home()
        self.inbox: Inbox = queue.SimpleQueue()
        self.unread_revision = request.start_revision
        """The first revision that the application has not received, or 0 before the start."""
        self.history = History()
        self.queued = self.consumed = 0
        """Sums of `_weight`. Each sum has one writer, so neither needs a lock."""
        self.is_paused = False

    def cancel(self) -> None:
        """Stop the watch, and discard the responses that have not been delivered."""
        self.is_cancelled = True
        self.started.set()
        if self.callback is None:
            self.inbox.put(None)
        if (reader := self.reader) is not None:
            reader.notify(self)

    def next(self) -> WatchResponse | Exception | None:
        """Wait for the next response or error. Return None once the watch is cancelled."""
        if self.home != self._watches.channel.io.home() and not self.is_cancelled:
            self._continue_in_child()
        entry = None if self.is_cancelled else self.inbox.get()
        return None if entry is None or self.is_cancelled else self.consume(entry[1])

    def _continue_in_child(self) -> None:
        self.home = self._watches.channel.io.home()
        if self.reader is not None and not self.reader.thread.is_running():
            self.inbox, self.queued, self.is_paused = queue.SimpleQueue(), self.consumed, False
            self.request.start_revision = self.unread_revision
            self._watches.add(self)

    def consume(self, item: Item) -> WatchResponse | Exception:
        """Convert an item of the inbox for the application."""
        if isinstance(item, e.ClientError):
            self.is_cancelled = True
            return translated(item)
        events = [new_event(from_wire(etcdrpc.Event, event)) for event in item.events or ()]
        last = events[-1].mod_revision if events else item.header.revision
        self.unread_revision = max(self.unread_revision, last + 1)
        self.consumed += _weight(item)
        if self.is_paused and self.consumed == self.queued and (reader := self.reader):
            reader.notify(self)
        return WatchResponse(from_wire(etcdrpc.ResponseHeader, item.header), events)


class Watches:
    """The watches of one client, with their two threads."""

    def __init__(self, channel: Channel) -> None:
        self.channel = channel
        self.lock = channel.io.lock()
        """Makes sure that no watch is added to a reader that has decided to exit."""
        self.readers: list[Reader] = []
        """New watches go to the last reader."""
        self._subscriptions: set[weakref.ref[Subscription]] = set()
        self._callback_inbox: Inbox = queue.SimpleQueue()
        self._callback_thread: Job | None = None
        self._is_closed = False

    def add(self, subscription: Subscription, *, rejected_by: Reader | None = None) -> None:
        """Ask the server to create a watch, and do not wait for the response."""
        holder = object()
        try:
            self.lock.acquire(None, holder)
            self._subscriptions.add(weakref.ref(subscription, self._subscriptions.discard))
            if self._is_closed:
                raise e.ClientClosed()
            if subscription.callback is not None:
                subscription.inbox = self._running_callback_inbox()
            self.readers = [reader for reader in self.readers if reader.thread.is_running()]
            if not self.readers or self.readers[-1] is rejected_by:
                self.readers.append(Reader(self))
            reader = subscription.reader = self.readers[-1]
            reader.subscriptions.add(subscription)
            reader.notify(subscription)
        finally:
            self.lock.release(holder)

    def _running_callback_inbox(self) -> Inbox:
        if self._callback_thread is None or not self._callback_thread.is_running():
            inbox = self._callback_inbox = queue.SimpleQueue()
            self._callback_thread = self.channel.io.spawn(partial(_run_callbacks, inbox))
            weakref.finalize(self, inbox.put, None).atexit = False
        return self._callback_inbox

    def close(self) -> None:
        """Cancel all watches and close the channel. A running callback is not waited for."""
        self._is_closed = True
        for reference in self._subscriptions.copy():
            if (subscription := reference()) is not None:
                subscription.cancel()
        self._callback_inbox.put(None)
        self.channel.close()
        for reader in self.readers.copy():
            reader.thread.join(self.channel.io.now() + TICK_S)


class Stream(Watcher):
    """A watch stream that needs a new token for a new watch, but stays open for its old watches."""

    rejected: Watch | None = None
    """The last watch that was rejected because of the stream's token."""

    def _has_old_token(self, update: WatchUpdate) -> bool:
        is_old = super()._has_old_token(update)
        if is_old and self.session.by_id:
            self.rejected = update.watch
            return False
        return is_old


class Reader:
    """The thread that reads the stream. The stream resumes its watches after a reconnection."""

    def __init__(self, watches: Watches) -> None:
        self._watches = watches
        self._io = watches.channel.io
        self.stream = Stream(watches.channel, persistent=True)
        self.subscriptions: set[Subscription] = set()
        self._states: dict[Subscription, Watch] = {}
        self._by_state: dict[Watch, Subscription] = {}
        self._changed: deque[Subscription] = deque()
        self._wakeups = socket.socketpair()
        for end in self._wakeups:
            end.setblocking(False)
            # Close the socket only when no thread can be in `notify` any more.
            weakref.finalize(self, end.close).atexit = False
        self.thread = self._io.spawn(self._run)

    def notify(self, subscription: Subscription) -> None:
        """Make the reader act on a watch that is new, cancelled or has caught up."""
        self._changed.append(subscription)
        with suppress(OSError):  # A full socket buffer already wakes the reader.
            self._wakeups[1].send(b"\0")
        if not self.stream.is_open and all(each.is_cancelled for each in self.subscriptions.copy()):
            self.stream.interrupt()  # Stop connecting.

    def _run(self) -> None:
        while not self._retires():
            try:
                self._step()
            except Exception as error:  # No watch may wait for a thread that has died.
                cause = error if isinstance(error, e.ClientError) else e.Internal(repr(error))
                for subscription in self.subscriptions.copy():
                    self._fail(subscription, cause)

    def _retires(self) -> bool:
        if self.subscriptions:
            return False
        self._watches.lock.acquire()
        if is_idle := not self.subscriptions:
            self.stream.close()
            self._watches.readers = [each for each in self._watches.readers if each is not self]
        self._watches.lock.release()
        return is_idle

    def _step(self) -> None:
        for _ in range(len(self._changed)):
            self._update(self._changed.popleft())
        if not self.subscriptions:
            return
        stream = self.stream.opened(self._io.now() + OPEN_S)
        if stream is not None and self.stream.is_idle(stream):
            wakeup = self._wakeups[0]
            if stream.connection.poll_once(self._io.now() + TICK_S, wakeup.fileno()):
                with suppress(OSError):
                    wakeup.recv(4096)
        for update in self.stream.wait(self._io.now()):
            if (subscription := self._by_state.get(update.watch)) is not None:
                self._received(subscription, update)
        if self.stream.fault is not None and e.is_transient(self.stream.fault):
            self._watches.channel.sleep_until(self._io.now() + TICK_S)

    def _update(self, subscription: Subscription) -> None:
        state = self._states.get(subscription)
        if subscription not in self.subscriptions:
            return
        if subscription.is_cancelled:
            self._remove(subscription)
        elif state is None:
            state = self.stream.create(subscription.request, subscription.history)
            self._states[subscription], self._by_state[state] = state, subscription
            state.on_created = partial(self._created, subscription, state)
        elif subscription.is_paused and subscription.consumed == subscription.queued:
            subscription.is_paused = False
            self.stream.session.resume(state)

    def _created(self, subscription: Subscription, state: Watch) -> None:
        subscription.unread_revision = subscription.unread_revision or state.next_revision
        subscription.started.set()

    def _received(self, subscription: Subscription, update: WatchUpdate) -> None:
        state = update.watch
        if update.compact_revision:
            self._fail(subscription, _compacted(update.reason, update.compact_revision))
        elif state is self.stream.rejected:
            self._remove(subscription)
            subscription.request.start_revision = state.next_revision
            self._watches.add(subscription, rejected_by=self)
        elif update.canceled:
            error = self.stream.fault or cancel_error(update.message)
            if e.is_transient(error):
                state.id = None
                self.stream.session.resume(state)
            else:
                self._fail(subscription, error)
        elif update.events or (subscription.wants_progress and not isinstance(update, Broadcast)):
            subscription.queued += _weight(update)
            is_full = subscription.queued - subscription.consumed > KEPT_EVENTS_MAX
            if is_full and state.id is not None and not state.ended:
                subscription.is_paused = True
                self.stream.session.pause(state)
            subscription.inbox.put((subscription, update))

    def _fail(self, subscription: Subscription, error: e.ClientError) -> None:
        self._remove(subscription)
        if subscription.started.is_set():
            subscription.inbox.put((subscription, error))
        else:
            subscription.rejection = error
            subscription.started.set()

    def _remove(self, subscription: Subscription) -> None:
        self.subscriptions.discard(subscription)
        subscription.reader = None
        if (state := self._states.pop(subscription, None)) is not None:
            del self._by_state[state]
            state.on_created = None
            if not state.ended:
                self.stream.session.cancel(state)


def _weight(update: WatchUpdate) -> int:
    events = update.events or ()
    pairs = (pair for event in events for pair in (event.kv, event.prev_kv) if pair)
    size = sum(len(pair.key) + len(pair.value) for pair in pairs)
    return (len(events) or 1) + size // EVENT_BYTES


def _compacted(reason: str, revision: int) -> e.Compacted:
    error = e.Compacted(reason)
    error.revision = revision
    return error


def _run_callbacks(inbox: Inbox) -> None:
    while (entry := inbox.get()) is not None:
        _call(*entry)
        del entry  # A callback refers to its client, which could then never be freed.


def _call(subscription: Subscription, item: Item) -> None:
    if subscription.is_cancelled or subscription.callback is None:
        return
    try:
        subscription.callback(subscription.consume(item))
    except Exception:
        LOGGER.exception("Watch callback failed")
    except BaseException as error:  # Such as SystemExit, which must not stop the other watches.
        LOGGER.warning("Watch callback raised %r, so its watch is cancelled", error)
        subscription.cancel()
