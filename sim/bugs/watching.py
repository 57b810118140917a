"""Seeded bugs in watches."""

from __future__ import annotations

from collections.abc import Iterator

from petcd.core.mvcc.revision import Change
from petcd.core.mvcc.watch import hub
from petcd.core.mvcc.watch.groups import Watcher
from petcd.core.mvcc.watch.hub import WatchHub
from petcd.core.mvcc.watch.stream import WatchStream
from petcd.server.config.settings import ServerConfig, default_config
from petcd.server.cycle.change_listeners import ChangeListeners
from petcd.wire.fast.hot import watch_response
from sim import state
from sim.bugs.definition import SeededBug
from sim.bugs.patching import Patch

_notify = ChangeListeners.notify
_take_revisions = hub._take_revisions
_queue_search = WatchHub._queue_search
_place_one = WatchHub._place_one


def _progress_overtakes() -> list[Patch]:
    """Delay events, but send progress notifications with the current revision immediately."""

    def notify(self: ChangeListeners, changes: list[Change]) -> None:
        self._listing_work.share.scheduler._loop.call_later(0.02, lambda: _notify(self, changes))

    def send_progress(self: WatchStream, watch_id: int) -> None:
        header = self._hub.header(self._hub.revision)
        self._output.send(watch_response(header, watch_id, b""))

    return [
        Patch(ChangeListeners, "notify", notify),
        Patch(WatchStream, "_send_progress", send_progress),
    ]


def _events_repeated() -> list[Patch]:
    """Read the last revision of each batch of history again with the next batch."""

    def take(history: Iterator[Change], limit: int) -> tuple[list[Change], int]:
        changes, position = _take_revisions(history, limit)
        if changes and changes[0].revision != changes[-1].revision:
            position = changes[-1].revision
        return changes, position

    return [Patch(hub, "_take_revisions", take)]


def _nearly_in_sync_is_in_sync() -> list[Patch]:
    def queue_search(self: WatchHub, watcher: Watcher, position: int) -> None:
        if position >= self._notified - 3:
            _place_one(self, watcher, self._notified + 1)
        else:
            _queue_search(self, watcher, position)

    return [Patch(WatchHub, "_queue_search", queue_search)]


def _future_begins_now() -> list[Patch]:
    """Start a watch for a future revision at the current revision."""

    def place_one(self: WatchHub, watcher: Watcher, position: int) -> None:
        _place_one(self, watcher, min(position, self._notified + 1))

    return [Patch(WatchHub, "_place_one", place_one)]


def _often_progress() -> list[Patch]:
    def config(data_dir: str, **changes: object) -> ServerConfig:
        return default_config(data_dir, **{**changes, "watch_progress_interval_s": 0.3})

    return [Patch(state, "default_config", config)]


SEEDED_BUGS = (
    SeededBug(
        "progress overtakes events",
        "etcd-io/etcd#15220",
        "A progress notification precedes the events of its revision.",
        ("progress overtook an event",),
        _progress_overtakes,
        options={"watchers": 6, "duration_s": 10.0},
        stage=_often_progress,
    ),
    SeededBug(
        "events repeated",
        "etcd-io/etcd#17247, #21443",
        "A watcher that catches up receives some events twice.",
        ("a watch repeated an event", "a watch went back"),
        _events_repeated,
    ),
    SeededBug(
        "nearly in sync counts as in sync",
        "etcd-io/etcd#17529",
        "A watcher that catches up misses the most recent events.",
        ("a watch missed an event", "a watch stalled"),
        _nearly_in_sync_is_in_sync,
        first_seed=4,
    ),
    SeededBug(
        "watch of the future begins now",
        "etcd-io/etcd#20221",
        "A watch from a future revision receives earlier events.",
        ("a watch began too early",),
        _future_begins_now,
        options={"duration_s": 10.0},
        first_seed=3,
    ),
)
