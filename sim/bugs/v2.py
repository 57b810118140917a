"""Seeded bugs in the v2 API: TTLs, conditional writes and watches."""

from __future__ import annotations

from collections.abc import Iterator

from petcd.base.steps import StepBudget
from petcd.core.member.v2 import nodes
from petcd.core.member.v2.nodes import Event, Node
from petcd.core.member.v2.view import V2View
from petcd.core.member.v2.watch import Deliver, V2Watch, V2Watchers
from petcd.server.timers import Timers
from petcd.wire.v2request import Request
from sim import simulation
from sim.bugs.definition import DIVERGED, SeededBug
from sim.bugs.patching import Patch

_sync = V2View._sync
_rewrite = V2View._rewrite
_add = V2Watchers.add
_load = V2View.load
_compare = V2View._compare

_V2 = {"features": "v2", "interval_s": 3.0, "duration_s": 30.0}
_NO_FAULTS = {"features": "v2", "faults": False, "duration_s": 20.0}
_EARLY_NS = 1_500_000_000


def _ended_a_little_early() -> list[Patch]:
    """All that is due at the leader's next look goes now."""

    def sync(self: V2View, cutoff_ns: int) -> Iterator[None]:
        return _sync(self, cutoff_ns + _EARLY_NS)

    return [Patch(V2View, "_sync", sync)]


def _old_time_ends_the_new_node() -> list[Patch]:
    """A node that was written again still goes when the first one was to go."""

    def revoke_orphaned_leases(self: V2View, budget: StepBudget) -> None:
        """Its time stays among the expiries."""
        self._lessor.with_detached_keys.clear()

    def sync(self: V2View, cutoff_ns: int) -> Iterator[None]:
        while (lease := self.expiries.first_due(cutoff_ns)) is not None:
            self.expiries.discard(lease)
            note = self.notes.get(lease & 0xFFFF_FFFF)
            node = self.file(note.path) if note is not None else None
            if node is not None:
                yield from self._remove(nodes.EXPIRE, node, 0, StepBudget(self.store.step_work))

    return [
        Patch(V2View, "revoke_orphaned_leases", revoke_orphaned_leases),
        Patch(V2View, "_sync", sync),
    ]


def _refresh_changes_nothing() -> list[Patch]:
    """The client is told the new time, and the old one holds."""

    def rewrite(self: V2View, action: str, prev: Node, request: Request) -> Event:
        if not (request.Refresh and prev.expiration_ns):
            return _rewrite(self, action, prev, request)
        wanted_ns, request.Expiration = request.Expiration, prev.expiration_ns
        event = _rewrite(self, action, prev, request)
        event.node.expiration_ns = wanted_ns
        return event

    return [Patch(V2View, "_rewrite", rewrite)]


def _times_forgotten_at_a_restart() -> list[Patch]:
    def load(self: V2View) -> None:
        _load(self)
        self.expiries.clear()

    return [Patch(V2View, "load", load)]


def _expiry_never_runs() -> list[Patch]:
    """The leader ends leases, and forgets the nodes of API 2."""

    def expire_v2_nodes(self: Timers, cutoff_ns: int) -> None:
        """Their leases end later."""

    return [Patch(Timers, "_expire_v2_nodes", expire_v2_nodes)]


def _orphans_end_where_they_are_known() -> list[Patch]:
    """Who has not restarted since ends a lease whose node API 3 has overwritten."""

    def revoke_orphaned_leases(self: V2View, budget: StepBudget) -> None:
        """They end when their time is over."""
        self._lessor.with_detached_keys.clear()

    return [Patch(V2View, "revoke_orphaned_leases", revoke_orphaned_leases)]


def _only_values_are_compared() -> list[Patch]:
    def compare(self: V2View, node: Node, request: Request) -> None:
        if request.PrevValue:
            wanted, request.PrevIndex = request.PrevIndex, 0
            _compare(self, node, request)
            request.PrevIndex = wanted

    return [Patch(V2View, "_compare", compare)]


def _poll_begins_now() -> list[Patch]:
    """A poll that comes back hears of what is new, and not of what happened meanwhile."""

    def add(
        self: V2Watchers,
        path: bytes,
        recursive: bool,
        stream: bool,
        since: int,
        deliver: Deliver,
        told: int = 0,
    ) -> V2Watch:
        return _add(self, path, recursive, stream, 0, deliver)

    return [Patch(V2Watchers, "add", add)]


def _refresh_wakes_watchers() -> list[Patch]:
    def rewrite(self: V2View, action: str, prev: Node, request: Request) -> Event:
        event = _rewrite(self, action, prev, request)
        note = self.notes.get(event.index)
        if note is not None:
            note.refresh = False
            self.notes.put(event.index, note)
        return event

    return [Patch(V2View, "_rewrite", rewrite)]


def _many_watchers() -> list[Patch]:
    return [Patch(simulation, "V2_WATCHERS", 8)]


_EARLY_EXPIRY = ("a node ended early",)

SEEDED_BUGS = (
    SeededBug(
        "nodes end a little early",
        "plausible of ours",
        "A node goes up to a look of the leader before its time.",
        _EARLY_EXPIRY,
        _ended_a_little_early,
        options=_NO_FAULTS,
    ),
    SeededBug(
        "an old time ends the new node",
        "plausible of ours: a time is found by its path",
        "A node that was deleted and made again, or set anew, goes when the old one was to go.",
        (
            *_EARLY_EXPIRY,
            "nobody wrote a revision",
            "a change was seen that nobody made",
            "was answered",
        ),
        _old_time_ends_the_new_node,
        options=_NO_FAULTS,
    ),
    SeededBug(
        "a refresh changes nothing",
        "plausible of ours",
        "A node that was refreshed goes at its old time.",
        (*_EARLY_EXPIRY, "a node has two times to end"),
        _refresh_changes_nothing,
        options=_NO_FAULTS,
    ),
    SeededBug(
        "times to live forgotten at a restart",
        "etcd-io/etcd#13508's kind: what ends is known to whoever has not restarted",
        "Members that restarted keep what the others drop.",
        (*DIVERGED, "a node outlived its time"),
        _times_forgotten_at_a_restart,
        options={**_V2, "kinds": "kill,clean-stop"},
    ),
    SeededBug(
        "nobody looks at the time of nodes",
        "plausible of ours",
        "Nodes go a minute late, with the leases that carry them.",
        ("a node outlived its time",),
        _expiry_never_runs,
        options=_NO_FAULTS,
    ),
    SeededBug(
        "leases without a node end where they are known",
        "ours, found by these worlds",
        "A lease whose node API 3 has overwritten is gone on some members only.",
        ("bucket lease differs", *DIVERGED),
        _orphans_end_where_they_are_known,
        options={**_V2, "kinds": "kill,clean-stop"},
    ),
    SeededBug(
        "only values are compared",
        "plausible of ours",
        "compareAndSwap and compareAndDelete do not look at the index.",
        ("a write was answered wrongly", "a read was answered wrongly", "a write should have"),
        _only_values_are_compared,
        options=_NO_FAULTS,
    ),
    SeededBug(
        "a poll begins now",
        "plausible of ours",
        "Events between two polls are lost.",
        ("a v2 watch left out an event", "a v2 watch was left in silence", "v2 watch was told"),
        _poll_begins_now,
        options=_NO_FAULTS,
        stage=_many_watchers,
    ),
    SeededBug(
        "a refresh wakes watchers",
        "plausible of ours",
        "Who watches a node hears of every refresh.",
        ("a v2 watch was told",),
        _refresh_wakes_watchers,
        options=_NO_FAULTS,
        stage=_many_watchers,
    ),
)
