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
from sim.bugs.definition import DIVERGED, SHORT_RUN, SeededBug
from sim.bugs.patching import Patch

_sync = V2View._sync
_rewrite = V2View._rewrite
_add = V2Watchers.add
_load = V2View.load
_compare = V2View._compare

_V2 = {"features": "v2", "interval_s": 3.0, **SHORT_RUN}
_NO_FAULTS = {"features": "v2", "faults": False, **SHORT_RUN}
_EARLY_NS = 1_500_000_000


def _nodes_expire_early() -> list[Patch]:
    """Also expire the nodes that are due at the leader's next expiry pass."""

    def sync(self: V2View, cutoff_ns: int) -> Iterator[None]:
        return _sync(self, cutoff_ns + _EARLY_NS)

    return [Patch(V2View, "_sync", sync)]


def _old_ttl_expires_the_new_node() -> list[Patch]:
    """Keep the expiration time of a node that was overwritten."""

    def revoke_orphaned_leases(self: V2View, budget: StepBudget) -> None:
        """Leave orphaned leases until their expiration time."""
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
    """Return the new expiration time, but keep the old one."""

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
    """Make the leader expire leases, but no v2 nodes."""

    def expire_v2_nodes(self: Timers, cutoff_ns: int) -> None:
        """Leave the nodes until their leases expire."""

    return [Patch(Timers, "_expire_v2_nodes", expire_v2_nodes)]


def _orphaned_leases_diverge() -> list[Patch]:
    """Expire an orphaned lease only on the members that have not restarted."""

    def revoke_orphaned_leases(self: V2View, budget: StepBudget) -> None:
        """Leave orphaned leases until their expiration time."""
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
    """Start every long poll at the current revision."""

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


_EARLY_EXPIRY = ("a node expired early",)

SEEDED_BUGS = (
    SeededBug(
        "v2 nodes expire early",
        "hypothetical",
        "A node expires up to one expiry interval early.",
        _EARLY_EXPIRY,
        _nodes_expire_early,
        options=_NO_FAULTS,
    ),
    SeededBug(
        "an old TTL expires the new node",
        "hypothetical: a time is found by its path",
        "A recreated or overwritten node expires at its predecessor's expiration time.",
        (
            *_EARLY_EXPIRY,
            "a revision has no write",
            "a change has no request",
            "has a wrong response",
        ),
        _old_ttl_expires_the_new_node,
        options=_NO_FAULTS,
    ),
    SeededBug(
        "a refresh changes nothing",
        "hypothetical",
        "A refreshed node expires at its old expiration time.",
        (*_EARLY_EXPIRY, "a node has two expiration times"),
        _refresh_changes_nothing,
        options=_NO_FAULTS,
    ),
    SeededBug(
        "v2 TTLs lost at a restart",
        "etcd-io/etcd#13508 (similar)",
        "A restarted member keeps nodes that expire on the other members.",
        (*DIVERGED, "a node expired late"),
        _times_forgotten_at_a_restart,
        options={**_V2, "kinds": "kill,clean-stop"},
    ),
    SeededBug(
        "v2 expiry never runs",
        "hypothetical",
        "Nodes expire a minute late, with their leases.",
        ("a node expired late",),
        _expiry_never_runs,
        options=_NO_FAULTS,
        first_seed=2,
    ),
    SeededBug(
        "orphaned v2 leases diverge",
        "petcd, found by the simulator",
        "The lease of a node that a v3 put has overwritten expires on only some members.",
        ("bucket lease differs", *DIVERGED),
        _orphaned_leases_diverge,
        options={**_V2, "kinds": "kill,clean-stop"},
    ),
    SeededBug(
        "only values are compared",
        "hypothetical",
        "compareAndSwap and compareAndDelete do not look at the index.",
        ("a write has a wrong response", "a read has a wrong response", "a write should have"),
        _only_values_are_compared,
        options=_NO_FAULTS,
    ),
    SeededBug(
        "a poll ignores waitIndex",
        "hypothetical",
        "Events between two polls are lost.",
        ("a v2 watch missed an event", "a v2 watch stalled", "v2 watch received"),
        _poll_begins_now,
        options=_NO_FAULTS,
        stage=_many_watchers,
        first_seed=2,
    ),
    SeededBug(
        "a refresh wakes watchers",
        "hypothetical",
        "Watchers receive an event for each TTL refresh.",
        ("a v2 watch received",),
        _refresh_wakes_watchers,
        options=_NO_FAULTS,
        stage=_many_watchers,
    ),
)
