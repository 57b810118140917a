"""Seeded bugs that affect slow watchers, progress requests and fragmented watch responses."""

from __future__ import annotations

from petcd.api.v3.watch import CallSink
from petcd.core.mvcc.watch import output as watch_output
from petcd.core.mvcc.watch.events import FRAGMENT_FIELD
from petcd.core.mvcc.watch.groups import Watcher
from petcd.core.mvcc.watch.hub import WatchHub
from petcd.core.mvcc.watch.stream import WatchStream
from petcd.wire.fast.hot import watch_response
from sim.bugs.definition import SHORT_RUN, SeededBug
from sim.bugs.patching import Patch

_park = WatchHub.park
_begin = CallSink.begin

_SLOW = {"features": "slow-watchers", "faults": False, "watchers": 6}
_ONE_MEMBER = {**_SLOW, "members": 1, "duration_s": 15.0}


def _queue_without_bound() -> list[Patch]:
    def ready(self: CallSink) -> bool:
        return True

    return [Patch(CallSink, "ready", ready)]


def _missed_events_dropped() -> list[Patch]:
    """Resume a blocked watcher after the event that it could not receive."""

    def park(self: WatchHub, watcher: Watcher, missed_revision: int) -> None:
        _park(self, watcher, missed_revision + 1)

    return [Patch(WatchHub, "park", park)]


def _events_redelivered() -> list[Patch]:
    """Resume a blocked watcher at a revision that it has already received."""

    def park(self: WatchHub, watcher: Watcher, missed_revision: int) -> None:
        _park(self, watcher, max(1, watcher.start_revision, missed_revision - 3))

    return [Patch(WatchHub, "park", park)]


def _drain_forgotten() -> list[Patch]:
    def drained(self: WatchStream) -> None:
        self._output.is_blocked = False

    return [Patch(WatchStream, "drained", drained)]


def _progress_for_lagging_watchers() -> list[Patch]:
    def may_progress(self: WatchStream, watcher: Watcher) -> bool:
        return self._hub.notified_revision >= watcher.start_revision

    def send_progress(self: WatchStream, watch_id: int) -> None:
        header = self._hub.header(self._hub.notified_revision)
        self._output.send(watch_response(header, watch_id, b""))

    return [
        Patch(WatchStream, "_may_progress", may_progress),
        Patch(WatchStream, "_send_progress", send_progress),
    ]


def _last_fragment_is_flagged() -> list[Patch]:
    def begin(self: CallSink, head: bytes, events_bytes: int) -> None:
        _begin(self, head.removesuffix(FRAGMENT_FIELD) + FRAGMENT_FIELD, events_bytes)

    return [Patch(CallSink, "begin", begin)]


def _fragments_without_a_flag() -> list[Patch]:
    return [Patch(watch_output, "FRAGMENT_FIELD", b"")]


SEEDED_BUGS = (
    SeededBug(
        "unbounded queue for a slow watcher",
        "etcd-io/etcd#16839",
        "A member buffers every event that a client does not read.",
        ("too much is buffered for a slow client",),
        _queue_without_bound,
        options={
            **_ONE_MEMBER,
            "operations_per_s": 150.0,
            "clients": 20,
            "duration_s": 50.0,
            "watchers": 3,
        },
        first_seed=2,
    ),
    SeededBug(
        "events for a slow watcher dropped",
        "etcd-io/etcd#17529",
        "A slow watcher misses the events from the time when it was blocked.",
        ("a watch missed an event", "a watch stalled", "progress overtook"),
        _missed_events_dropped,
        options=_ONE_MEMBER,
        first_seed=2,
    ),
    SeededBug(
        "events for a slow watcher repeated",
        "etcd-io/etcd#21443 (similar)",
        "A slow watcher receives earlier events again when it resumes.",
        ("a watch repeated an event", "a watch went back", "progress overtook", "too early"),
        _events_redelivered,
        options=_ONE_MEMBER,
        first_seed=2,
    ),
    SeededBug(
        "drained stream forgotten",
        "etcd-io/etcd#17529",
        "A slow watcher receives no more events after it resumes reading.",
        ("a watch stalled",),
        _drain_forgotten,
        options=_ONE_MEMBER,
        first_seed=2,
    ),
    SeededBug(
        "progress for lagging watchers",
        "etcd-io/etcd#15220, of requested progress",
        "A lagging watcher gets a progress notification with the current revision.",
        ("progress overtook an event",),
        _progress_for_lagging_watchers,
        options=_ONE_MEMBER,
        first_seed=2,
    ),
    SeededBug(
        "last fragment has the fragment flag",
        "hypothetical",
        "A client that reassembles fragments waits forever.",
        ("an incomplete fragmented response",),
        _last_fragment_is_flagged,
        options={**_SLOW, **SHORT_RUN},
        first_seed=2,
    ),
    SeededBug(
        "fragments without a flag",
        "hypothetical",
        "A client treats part of a revision as the whole revision.",
        ("a watch split a revision",),
        _fragments_without_a_flag,
        options={**_SLOW, **SHORT_RUN},
        first_seed=2,
    ),
)
