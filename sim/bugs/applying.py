"""Seeded bugs in applying entries, in leases and in sending responses."""

from __future__ import annotations

from itertools import accumulate

from petcd.core.lease import LeaseNotFound, Lessor
from petcd.core.member.apply import Applier, Outcome
from petcd.core.member.errors import TooManyRequests
from petcd.core.member.member import Member
from petcd.core.raft.types import Entry, EntryType
from petcd.server.cycle.pending_requests import PendingRequests
from petcd.wire.fast.hot import parse_put
from sim import workload
from sim.bugs.definition import DIVERGED, SHORT_RUN, SeededBug
from sim.bugs.patching import Patch
from sim.check.history import KeepAlive, Put

_put = Applier._put
_enqueue = Member._enqueue


def _apply_depends_on_the_clock() -> list[Patch]:
    """Only the leader, which tracks the lease's deadline, rejects the put."""

    def put(self: Applier, body: bytes) -> Outcome:
        lease = parse_put(body)[2]
        if lease and self.lessor.primary and self.lessor.expiring(lease, self.now_s):
            raise LeaseNotFound(lease)
        return _put(self, body)

    return [Patch(Applier, "_put", put)]


def _entries_applied_out_of_order() -> list[Patch]:
    """The requests of one batch are applied from the last to the first."""

    def enqueue(self: Member, entries: list[Entry]) -> None:
        places = [i for i, e in enumerate(entries) if e.type == EntryType.NORMAL and e.data]
        turned = list(entries)
        for place, other in zip(places, reversed(places), strict=True):
            entry = entries[place]
            turned[place] = Entry(entry.type, entry.term, entry.index, entries[other].data)
        _enqueue(self, turned)

    return [Patch(Member, "_enqueue", enqueue)]


def _timeout_is_a_definite_failure() -> list[Patch]:
    """A request that times out gets an error which means that it was not applied."""

    def expire(self: PendingRequests) -> None:
        for proposal in self._oldest(self._now_s() - 0.3):
            if proposal.id in self.by_id:
                self.end(proposal, TooManyRequests())

    return [Patch(PendingRequests, "expire", expire)]


def _old_lease_keeps_the_key() -> list[Patch]:
    def detach(self: Lessor, lease_id: int, key: bytes) -> None:
        """Leave an overwritten key attached to its previous lease."""

    return [Patch(Lessor, "detach", detach)]


def _leases_in_use() -> list[Patch]:
    """Make clients hold fewer leases, and renew them more often."""
    mix = [(0.3 * weight, make) for weight, make in workload.MIX]
    mix.append((30.0, workload.with_lease(lambda client, lease: KeepAlive(lease))))
    mix.append((20.0, workload.with_lease(_put_with_lease)))
    return [
        Patch(workload, "MAKERS", [make for _, make in mix]),
        Patch(workload, "WEIGHTS", list(accumulate(weight for weight, _ in mix))),
        Patch(workload, "LEASES_KEPT", 2),
        Patch(workload, "LEASE_TTL_S", (4, 6)),
    ]


def _put_with_lease(client: workload.Client, lease: int) -> Put:
    return Put(client.key(), client.value(), lease)


SEEDED_BUGS = (
    SeededBug(
        "apply depends on the clock",
        "etcd-io/etcd#14571, #18667",
        "Local state decides whether a committed request is applied.",
        DIVERGED,
        _apply_depends_on_the_clock,
        options={"duration_s": 60.0},
        stage=_leases_in_use,
        first_seed=7,
    ),
    SeededBug(
        "entries applied out of order",
        "Raft section 5.4.3",
        "A batch of committed entries is not applied in the order of the log.",
        ("a response without its own entry",),
        _entries_applied_out_of_order,
        options=SHORT_RUN,
    ),
    SeededBug(
        "timeout reported as a definite failure",
        "Jepsen's report on etcd 3.4.3, unknown outcomes",
        "A write is reported as failed, and takes effect later.",
        DIVERGED,
        _timeout_is_a_definite_failure,
        options={"kinds": "split,lossy-network,slow-disk,pause", "interval_s": 1.0, **SHORT_RUN},
    ),
    SeededBug(
        "old lease keeps an overwritten key",
        "etcd's rule that a key has one lease, that of its last put",
        "Revoking a lease deletes keys that are no longer attached to it.",
        DIVERGED,
        _old_lease_keeps_the_key,
        stage=_leases_in_use,
        options={"duration_s": 8.0},
        first_seed=7,
    ),
)
