"""Seeded bugs in applying entries, in leases and in sending responses."""

from __future__ import annotations

from itertools import accumulate

from petcd.core.lease import LeaseNotFound, Lessor
from petcd.core.member.apply import LEASE_REVOKE, Applier, Outcome
from petcd.core.member.errors import TooManyRequests
from petcd.core.member.member import AppliedRequest, Member
from petcd.core.raft.types import Entry, EntryType, Message
from petcd.server.cycle.mailbox import Mailbox
from petcd.server.cycle.pending_requests import PendingRequests
from petcd.server.timers import Timers
from petcd.wire.fast.hot import parse_put
from petcd.wire.lease import LeaseRevokeRequest
from sim import workload
from sim.bugs.exhibit import DIVERGED, Exhibit
from sim.bugs.switch import Patch
from sim.check.history import KeepAlive, Put

_put = Applier._put
_enqueue = Member._enqueue
_promote = Lessor.promote


def _apply_looks_at_the_clock() -> list[Patch]:
    """Who tracks the lease's time refuses the put; the others do it."""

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


def _forwarded_twice_applied_twice() -> list[Patch]:
    def is_copy(self: Mailbox, message: Message) -> bool:
        return False

    return [Patch(Mailbox, "_is_copy", is_copy)]


def _result_matched_by_id_alone() -> list[Patch]:
    def deliver(self: PendingRequests, outcomes: list[AppliedRequest]) -> None:
        for request_id, _, outcome in outcomes:
            if request_id in self.by_id:
                self.end(self.by_id[request_id], outcome)

    return [Patch(PendingRequests, "deliver", deliver)]


def _late_means_not_done() -> list[Patch]:
    """A request that was not applied in time is said to have failed for certain."""

    def expire(self: PendingRequests) -> None:
        for proposal in self._oldest(self._now_s() - 0.3):
            if proposal.id in self.by_id:
                self.end(proposal, TooManyRequests())

    return [Patch(PendingRequests, "expire", expire)]


def _old_leader_revokes() -> list[Patch]:
    """Nobody asks whether this member still leads, and what it wants goes to whoever does."""

    def lead(self: Timers) -> None:
        runtime = self._runtime
        self._expire_v2_nodes(self._wall_ns())
        if not runtime.member.is_leader:
            return
        for lease_id in runtime.member.lessor.expired(self._loop.time(), 100):
            self._propose(LEASE_REVOKE, LeaseRevokeRequest(ID=lease_id).encode())

    return [Patch(Timers, "_begin_expiry", lead)]


def _new_leader_gives_no_time() -> list[Patch]:
    """All leases count as old when somebody begins to lead."""

    def promote(self: Lessor, now_s: float, extend_s: float) -> None:
        _promote(self, now_s - 60.0, 0.0)

    return [Patch(Lessor, "promote", promote)]


def _old_lease_keeps_the_key() -> list[Patch]:
    def detach(self: Lessor, lease_id: int, key: bytes) -> None:
        """A key that is put again, with another lease or none, stays with the one it had."""

    return [Patch(Lessor, "detach", detach)]


def _leases_in_use() -> list[Patch]:
    """Clients that live with their leases: more renewals, and fewer leases at a time."""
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


EXHIBITS = (
    Exhibit(
        "apply looks at the clock",
        "etcd-io/etcd#14571, #18667",
        "Members decide by what only they know whether a committed request is done.",
        DIVERGED,
        _apply_looks_at_the_clock,
        stage=_leases_in_use,
        first_seed=7,
    ),
    Exhibit(
        "entries applied out of order",
        "Raft section 5.4.3",
        "A batch of committed entries is not applied in the order of the log.",
        DIVERGED,
        _entries_applied_out_of_order,
    ),
    Exhibit(
        "forwarded twice, applied twice",
        "zhebrak/raftos#2",
        "A proposal that the network delivers twice is applied twice.",
        DIVERGED,
        _forwarded_twice_applied_twice,
        options={"kinds": "bad-weather", "interval_s": 1.0},
    ),
    Exhibit(
        "result matched by request ID alone",
        "petcd 0.2.0 and 0.3.0",
        "A client gets the result of another member's entry that has the same request ID.",
        (*DIVERGED, "AssertionError"),
        _result_matched_by_id_alone,
        options={"features": "same-ids", "members": 3},
    ),
    Exhibit(
        "late means not done",
        "Jepsen's report on etcd 3.4.3, unknown outcomes",
        "A client is told that its write failed, and later the write takes effect.",
        DIVERGED,
        _late_means_not_done,
        options={"kinds": "split,bad-weather,slow-disk,pause", "interval_s": 1.0},
    ),
    Exhibit(
        "old leader revokes leases",
        "etcd-io/etcd#16822",
        "A leader that was paused ends leases which were renewed at its successor.",
        ("a lease ended early",),
        _old_leader_revokes,
        options={"kinds": "pause", "interval_s": 3.0},
        stage=_leases_in_use,
    ),
    Exhibit(
        "new leader gives leases no time",
        "etcd's lease promise after a change of leader",
        "A change of leader ends leases before their time.",
        ("a lease ended early",),
        _new_leader_gives_no_time,
        options={"kinds": "leader-isolated,pause,kill", "interval_s": 3.0},
        stage=_leases_in_use,
    ),
    Exhibit(
        "a key goes with its old lease",
        "etcd's rule that a key has one lease, that of its last put",
        "The end of a lease takes keys along that have another one by now, or none.",
        DIVERGED,
        _old_lease_keeps_the_key,
        stage=_leases_in_use,
        first_seed=6,
    ),
)
