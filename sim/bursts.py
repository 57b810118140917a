"""The `bursts` suite: thousands of requests arrive at once, and a fault follows immediately.

The bursts exceed the production limits on batches, steps and flow control, which the few clients of
the `cluster` suite never reach. Besides Raft's invariants, a run checks that:

* a member that keeps running responds to every request, exactly once;
* a put is applied at most once, and an acknowledged put is stored at the acknowledged revision;
* a read sees all puts that were acknowledged before it;
* a lease lives for its TTL after its grant and after each renewal, and then expires.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from petcd.client import methods
from petcd.core.cluster import MemberInfo
from petcd.core.lease.lessor import REVOKE_RATE
from petcd.core.member import Member
from petcd.server.config.settings import default_config
from petcd.server.cycle.proposal_queue import GUARANTEED_BYTES
from petcd.wire import kv, lease
from petcd.wire.codec import Message
from sim.bounds import at_production, with_bounds
from sim.check.invariants import InvariantViolation
from sim.cluster import Run, Slot, leader_of
from sim.options import Options
from sim.outcome import Outcome
from sim.static_cluster import StaticCluster

ROUNDS = 3
PUTS, READS, RENEWALS = 1_200, 300, 300
LEASES = (REVOKE_RATE + 100, 1_200, 1_200, 1_200)  # by seed
TTL_S = 12
POLL_S, RECOVERY_S = 0.25, 60.0
FAULTS = ("kill", "power cut", "isolation", "slow disk")
# With tiny values, most requests of a burst would be rejected, or its leases would take minutes to
# expire.
BURST_NEEDS = at_production("pending_requests.PENDING_MAX", "timers.REVOKES_MAX")
_CONFIG = default_config("/", auto_compaction_mode="periodic", auto_compaction_retention="5s")


class Bursts(StaticCluster):
    """The run of one seed."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, size=3)
        members = tuple(MemberInfo(n, (f"http://m{n}:2380",), f"m{n}") for n in (1, 2, 3))
        self._lease_ids = range(1, LEASES[seed % len(LEASES)] + 1)
        self._open: dict[int, Run] = {}  # the requests without a response
        self._put_revisions: dict[bytes, int] = {}  # 0 unless the put was acknowledged
        self._promised_s: dict[int, float] = {}  # until when each lease must exist
        for each in members:
            config = replace(_CONFIG, name=each.name, initial_advertise_peer_urls=each.peer_urls)
            self.create(config, each, 1, members).start()

    def run(self) -> None:
        """Raises InvariantViolation."""
        self._wait("the cluster does not form", self._is_settled)
        self._grant(self.random.choice(self.slots))
        for _ in range(ROUNDS):
            self._wait("a request has no response", self._is_settled)
            for burst in self.random.sample((self._put, self._read, self._renew), 3):
                burst(self.random.choice(self.slots))
            self.schedule.run(self.schedule.now_s + self.random.choice((0.0, 0.002, 0.02)))
            self._inject_fault()
        self._wait("leases do not expire", lambda: not any(len(m.lessor) for m in self._members()))
        self._wait("a request has no response", self._is_settled)
        self._check_puts()

    def _inject_fault(self) -> None:
        fault = self.random.choice(FAULTS)
        victim = self.random.choice([*self.slots, *[leader_of(self.slots) or self.slots[0]] * 3])
        duration_s = self.random.choice((0.5, 3.0, 3.0, 9.0))
        self.counts[fault] += 1
        if fault == "isolation":
            self.partition({victim.info.name})
        elif fault == "slow disk":
            victim.disk.latency_s = duration_s
        else:
            victim.end(power_lost=fault == "power cut")
        until_s = self.schedule.now_s + duration_s
        while self.schedule.now_s < until_s:
            self._advance()
        self.partition(set())
        victim.disk.latency_s = 0.0
        if victim.run is None:
            victim.start()

    # -- requests ----------------------------------------------------------------------------------

    def _send(
        self, slot: Slot, path: bytes, request: Message, on_ok: Callable[[bytes], None]
    ) -> None:
        assert slot.run is not None, slot.info.name
        self.counts["requests"] += 1
        number = self.counts["requests"]
        self._open[number] = slot.run

        def responded(outcome: object) -> None:
            if self._open.pop(number, None) is None:
                raise InvariantViolation("a request has two responses", f"{request}: {outcome!r}")
            if isinstance(outcome, bytes):
                self.counts["successful requests"] += 1
                on_ok(outcome)

        self.call(slot.run, path, request.encode(), responded)

    def _grant(self, slot: Slot) -> None:
        for lease_id in self._lease_ids:
            granted = partial(self._promise, lease_id, self.schedule.now_s)
            request = lease.LeaseGrantRequest(ID=lease_id, TTL=TTL_S)
            self._send(slot, methods.LEASE_GRANT, request, granted)

    def _put(self, slot: Slot, count: int = PUTS) -> None:
        def acknowledged(key: bytes, body: bytes) -> None:
            self._put_revisions[key] = _revision(kv.PutResponse.decode(body))

        if slot.engine is not None and self.random.random() < 0.5:
            # Applying takes no simulated time, so the window would never shrink by itself.
            slot.engine.requests.proposals.pending.queue._window_bytes = GUARANTEED_BYTES
        for _ in range(count):
            key = b"%d" % len(self._put_revisions)
            self._put_revisions[key] = 0
            self._send(slot, methods.PUT, kv.PutRequest(key=key), partial(acknowledged, key))

    def _read(self, slot: Slot) -> None:
        acknowledged = max(self._put_revisions.values(), default=0)

        def check(body: bytes) -> None:
            if (revision := _revision(kv.RangeResponse.decode(body))) < acknowledged:
                raise InvariantViolation(
                    "a stale read", f"revision {revision} after {acknowledged}"
                )

        for _ in range(READS):
            self._send(slot, methods.RANGE, kv.RangeRequest(key=b"0"), check)

    def _renew(self, slot: Slot, count: int = RENEWALS) -> None:
        def renewed(lease_id: int, sent_s: float, body: bytes) -> None:
            if lease.LeaseKeepAliveResponse.decode(body).TTL > 0:
                self._promise(lease_id, sent_s, body)

        for lease_id in self.random.sample(self._lease_ids, count):
            request = lease.LeaseKeepAliveRequest(ID=lease_id)
            on_ok = partial(renewed, lease_id, self.schedule.now_s)
            self._send(slot, methods.LEASE_KEEP_ALIVE, request, on_ok)

    def _promise(self, lease_id: int, sent_s: float, response: bytes) -> None:
        self._promised_s[lease_id] = sent_s + TTL_S

    # -- checks ------------------------------------------------------------------------------------

    def _members(self) -> list[Member]:
        return [slot.engine.member for slot in self.slots if slot.engine is not None]

    def _is_settled(self) -> bool:
        return (
            all(slot.is_retired or (slot.run and slot.run.ready) for slot in self.slots)
            and {m.applied_index for m in self._members()} == {self.invariants.last_committed}
            and not any(run.slot.run is run for run in self._open.values())
        )

    def _wait(self, violation: str, is_done: Callable[[], bool]) -> None:
        deadline_s = self.schedule.now_s + RECOVERY_S
        while not is_done():
            if self.schedule.now_s > deadline_s:
                raise InvariantViolation(violation, f"after {RECOVERY_S:g} s without a fault")
            self._advance()

    def _advance(self) -> None:
        now_s = self.schedule.now_s + POLL_S
        self.schedule.run(now_s)
        newest = max(self._members(), key=lambda member: member.applied_index, default=None)
        for lease_id, until_s in self._promised_s.items():
            if newest is not None and now_s < until_s and not newest.lessor.exists(lease_id):
                raise InvariantViolation(
                    "a lease expired before its deadline", f"{lease_id} at {now_s:.2f} s"
                )

    def _check_puts(self) -> None:
        for member in self._members():
            for key, revision in self._put_revisions.items():
                stored = kv.KeyValue.decode(member.store.get(key) or b"")
                if stored.version > 1 or revision not in (0, stored.mod_revision):
                    raise InvariantViolation(
                        "a put was lost or repeated", f"{key!r} at {revision}: {stored}"
                    )


def _revision(response: kv.PutResponse | kv.RangeResponse) -> int:
    return 0 if response.header is None else response.header.revision


@with_bounds(lambda _: BURST_NEEDS)
def run_seed(options: Options, history_path: str = "") -> Outcome:
    """Send the seed's bursts to a cluster of three members."""
    bursts = Bursts(options.seed)
    bursts.run()
    return Outcome(options, counts=bursts.counts)
