"""The `overload` suite: a member reaches one of its limits, and must degrade as documented.

The loads exceed production's limits, except where `NEEDS` pins a lower limit. Consecutive seeds run
the scenarios in rotation, and each run ends with the checks of `sim.bursts`.
"""

import itertools
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from unittest.mock import patch

from petcd.base.steps import STEP_ITEMS, STEP_REQUESTS
from petcd.client import methods
from petcd.core.lease.lessor import EXAMINED_MAX
from petcd.core.member.apply import REMEMBERED_BYTES_MAX
from petcd.core.member.unapplied_leases import ENTRIES_MAX
from petcd.core.raft import replica
from petcd.core.raft.types import Message as RaftMessage
from petcd.server.cycle import pending_requests
from petcd.server.cycle.proposal_queue import GUARANTEED_BYTES, PAUSED_BYTES
from petcd.server.durability.committer import BACKLOG_BYTES
from petcd.server.membership.conf_changes import HEALTH_INTERVAL_S
from petcd.wire import cluster, kv, lease
from petcd.wire.codec import Message
from sim.bounds import at_production, with_bounds
from sim.bursts import BURST_NEEDS, TTL_S, Bursts
from sim.calls import Connection
from sim.check.invariants import InvariantViolation
from sim.cluster import Slot, leader_of
from sim.network import HEALTHY
from sim.options import Options
from sim.outcome import Outcome

TXN_OPERATIONS, NESTED_OPERATIONS = 100, 32
LARGE_BYTES = 1 << 20
LONG_TTL_S = 30
CHECKPOINT_INTERVAL_S = 1
# Timeouts are checked once per tick, and their responses take a few steps.
TOLERANCE_S = 0.5


class Overload(Bursts):
    """The run of one seed."""

    def run_scenario(self, scenario: Callable[[Overload, Slot, Slot], None]) -> None:
        """Raises InvariantViolation."""
        self.counts[scenario.__name__.replace("_", " ")] += 1
        self._wait("the cluster does not form", self._is_settled)
        leader = leader_of(self.slots)
        assert leader is not None
        follower = self.random.choice([slot for slot in self.slots if slot is not leader])
        scenario(self, leader, follower)
        self._wait("a request has no response", self._is_settled)
        self._check_puts()

    def hung_disk(self, leader: Slot, follower: Slot) -> None:
        """Requests time out, and new reads then fail immediately, so that clients can fail over."""
        slot = self.random.choice((leader, follower))
        assert slot.engine is not None
        timeout_s = slot.config.request_timeout_s
        slot.disk.latency_s = timeout_s + 3.0
        self._put(slot, 1)
        self._pause(0.05)
        slot.engine.requests.proposals.pending.queue._window_bytes = GUARANTEED_BYTES
        self._put(slot, 4 * STEP_REQUESTS)
        for limit_s in (timeout_s + TOLERANCE_S, TOLERANCE_S):
            self._read(slot)
            self._pause(limit_s)
            _require(not self._open, "a hung disk blocks requests", len(self._open))
        slot.disk.latency_s = 0.0

    def memory_shortage(self, leader: Slot, follower: Slot) -> None:
        """A member rejects exactly the writes that add data, until it has memory again."""
        slot = self.random.choice((leader, follower))
        assert slot.engine is not None
        memory, store = slot.engine.memory, slot.engine.member.store
        put, delete = kv.PutRequest(key=b"a"), kv.DeleteRangeRequest(key=b"b")
        requests: list[tuple[bytes, Message, bool]] = [
            (methods.PUT, put, False),
            (methods.TXN, kv.TxnRequest(success=[kv.RequestOp(request_put=put)]), False),
            (methods.LEASE_GRANT, lease.LeaseGrantRequest(TTL=TTL_S), False),
            (methods.DELETE_RANGE, delete, True),
            (methods.TXN, kv.TxnRequest(success=[kv.RequestOp(request_delete_range=delete)]), True),
        ]
        self._call_v2(slot, "PUT")
        for is_short, measure in ((True, lambda: -1), (False, memory.measure_free_bytes)):
            memory.measure_free_bytes = measure
            memory.refresh()
            for path, request, is_essential in self.random.sample(requests, len(requests)):
                is_accepted = bool(self._call(slot, path, request))
                is_right = is_accepted == (is_essential or not is_short)
                _require(is_right, "the wrong writes are rejected", request)
            _require(store.has(put.key) != is_short, "a rejected write was applied", put)
            for method, action, is_essential in (
                ("PUT", b"set", False),
                ("DELETE", b"delete", True),
            ):
                is_accepted = b'"action":"%s"' % action in self._call_v2(slot, method)
                is_right = is_accepted == (is_essential or not is_short)
                _require(is_right, "the wrong writes are rejected", f"a v2 {method}")

    def shutdown(self, leader: Slot, follower: Slot) -> None:
        """A stopping member responds to its pending requests, and to those that still arrive."""
        run = follower.run
        assert run is not None
        follower.disk.latency_s = 1.0  # keeps the process alive
        self._put(follower, 3 * STEP_REQUESTS)
        self._pause(self.random.uniform(0.05, 0.3))
        run.process.call_soon(run.stop)
        self._put(follower, 1)
        self._read(follower)
        update = cluster.MemberUpdateRequest(ID=leader.id, peerURLs=list(leader.info.peer_urls))
        self._send(follower, methods.MEMBER_UPDATE, update, lambda _: None)
        self._wait("a member does not stop", lambda: follower.run is None)
        self._pause(TOLERANCE_S)
        _require(not self._open, "a stopping member drops requests", len(self._open))
        follower.disk.latency_s = 0.0
        follower.start()

    def many_leases(self, leader: Slot, follower: Slot) -> None:
        """More leases than one step examines are renewed, and outlive their first deadline."""
        self._lease_ids = range(1, EXAMINED_MAX + self.random.randint(10, 100))
        self._grant(leader)
        self._pause(TTL_S / 2)
        self._renew(leader, len(self._lease_ids))
        self._pause(TTL_S / 2 + 3.0)
        response = self._call(leader, methods.LEASE_LEASES, lease.LeaseLeasesRequest())
        listed = sorted(each.ID for each in lease.LeaseLeasesResponse.decode(response).leases)
        _require(listed == list(self._lease_ids), "a wrong list of leases", len(listed))

    def large_lease(self, leader: Slot, follower: Slot) -> None:
        """Every member lists all keys of a lease, although that takes several steps."""
        self._call(leader, methods.LEASE_GRANT, lease.LeaseGrantRequest(ID=1, TTL=60))
        keys = [b"key %060d" % n for n in range(STEP_ITEMS + self.random.randint(1, 200))]
        puts = [kv.RequestOp(request_put=kv.PutRequest(key=key, lease=1)) for key in keys]
        for start in range(0, len(puts), TXN_OPERATIONS):
            self._call(leader, methods.TXN, kv.TxnRequest(success=puts[start:][:TXN_OPERATIONS]))
        for slot in (leader, follower):
            query = lease.LeaseTimeToLiveRequest(ID=1, keys=True)
            response = self._call(slot, methods.LEASE_TIME_TO_LIVE, query)
            listed = sorted(lease.LeaseTimeToLiveResponse.decode(response).keys)
            _require(listed == keys, "a wrong list of a lease's keys", len(listed))
        self._revoke_slowly(self.random.choice((leader, follower)))

    def _revoke_slowly(self, slot: Slot) -> None:
        """A write waits for a large entry, although applying it outlasts the request timeout."""
        engine, run, began_s = slot.engine, slot.run, self.schedule.now_s
        assert engine is not None and run is not None
        engine.member.applier.step_work = 4
        engine.cycles.hooks.append(
            lambda: run.process.pause(0.04) if engine.member.is_entry_unfinished else None
        )
        self._send(slot, methods.LEASE_REVOKE, lease.LeaseRevokeRequest(ID=1), lambda _: None)
        self._pause(0.5)
        is_applied = self._call(slot, methods.PUT, kv.PutRequest(key=b"a"))
        took_s = self.schedule.now_s - began_s
        _require(is_applied, "a write times out after a large entry", took_s)
        assert took_s > slot.config.request_timeout_s + 1.0, took_s

    def apply_backlog(self, leader: Slot, follower: Slot) -> None:
        """A leader renews no lease whose revocation is at the end of a long apply queue."""
        self._call(leader, methods.LEASE_GRANT, lease.LeaseGrantRequest(ID=1, TTL=60))
        for member in self._members():  # each step takes simulated time
            member.entries_per_step = 1 if member.is_leader else ENTRIES_MAX
        self._put(follower, ENTRIES_MAX + self.random.randint(600, 800))
        is_revoked = self._call(follower, methods.LEASE_REVOKE, lease.LeaseRevokeRequest(ID=1))
        _require(is_revoked, "a slow leader blocks its followers", follower.info.name)
        self._check_revoked(leader)

    def stalled_replication(self, leader: Slot, follower: Slot) -> None:
        """A leader expires no lease whose ID is reused at the end of a long uncommitted tail."""
        self._call(leader, methods.LEASE_GRANT, lease.LeaseGrantRequest(ID=1, TTL=2))
        for port in self.wires.ports.values():
            port.hold_appends(self.random.uniform(3.0, 4.0))
        self._put(leader, ENTRIES_MAX + self.random.randint(10, 100))
        self._pause(0.1)
        self._send(leader, methods.LEASE_REVOKE, lease.LeaseRevokeRequest(ID=1), lambda _: None)
        self._pause(0.1)
        self._call(leader, methods.LEASE_GRANT, lease.LeaseGrantRequest(ID=1, TTL=60))
        self._wait("a request has no response", self._is_settled)
        exists = all(member.lessor.exists(1) for member in self._members())
        _require(exists, "a lease expired before its deadline", 1)

    def slow_commits(self, leader: Slot, follower: Slot) -> None:
        """A member bounds its write buffer during slow database commits, and fails no write."""
        slot = self.random.choice((leader, follower))
        assert slot.run is not None and slot.engine is not None
        slot.run.backend_worker._duration_s = lambda: 3.0
        backend, put = slot.engine.opened.backend, kv.PutRequest(key=b"a", value=bytes(1 << 20))
        for _ in range(24):
            is_applied = self._call(slot, methods.PUT, put)
            _require(is_applied, "a slow commit fails a write", slot.info.name)
            buffer_bytes = backend.pending_bytes() // 2  # The running commit has the other half.
            is_bounded = buffer_bytes < BACKLOG_BYTES + 2 * len(put.value)
            _require(is_bounded, "the write buffer exceeds its limit", buffer_bytes)

    def hung_commit(self, leader: Slot, follower: Slot) -> None:
        """Writes that wait for a hung database commit time out, and are never applied later."""
        slot = self.random.choice((leader, follower))
        assert slot.run is not None and slot.engine is not None
        worker, queue = slot.run.backend_worker, slot.engine.requests.proposals.pending.queue
        normal, worker._duration_s = worker._duration_s, lambda: 3 * slot.config.request_timeout_s
        while not queue.is_paused:
            self._call(slot, methods.PUT, kv.PutRequest(key=b"a"))
        worker._duration_s = normal
        late = kv.PutRequest(key=b"late", value=bytes(PAUSED_BYTES))
        for _ in range(3):
            self._send(slot, methods.PUT, late, lambda _: None)
        self._pause(slot.config.request_timeout_s + TOLERANCE_S)
        _require(not self._open, "a hung commit blocks requests", len(self._open))
        self._wait("the proposal queue stays paused", lambda: not queue.is_paused)
        self._call(slot, methods.PUT, kv.PutRequest(key=b"a"))
        _require(not slot.engine.member.store.has(late.key), "a dropped write was applied", "late")

    def large_transactions(self, leader: Slot, follower: Slot) -> None:
        """Each large transaction is applied once, and a revocation after them stops renewals."""
        self._call(leader, methods.LEASE_GRANT, lease.LeaseGrantRequest(ID=1, TTL=60))
        oversized = kv.PutRequest(key=b"oversized", value=bytes(leader.config.max_request_bytes))
        self._send(follower, methods.TXN, _txn_of(oversized, 0), lambda _: None)
        leader.applies_from_s = self.schedule.now_s + 2.0
        for number in range(REMEMBERED_BYTES_MAX // LARGE_BYTES + 3):
            put = kv.PutRequest(key=b"large %d" % number, value=bytes(LARGE_BYTES))
            self._put_revisions[put.key] = 0
            request = _txn_of(put, STEP_ITEMS * (number % 10 == 1))
            self._send(follower, methods.TXN, request, partial(self._acknowledge_txn, put.key))
        is_revoked = self._call(follower, methods.LEASE_REVOKE, lease.LeaseRevokeRequest(ID=1))
        _require(is_revoked, "a slow leader blocks its followers", follower.info.name)
        self._check_revoked(leader)
        self._wait("a request has no response", self._is_settled)
        is_stored = any(member.store.has(oversized.key) for member in self._members())
        _require(not is_stored, "a rejected write was applied", oversized.key)
        _require(all(self._put_revisions.values()), "a large transaction fails", leader.info.name)

    def _acknowledge_txn(self, key: bytes, body: bytes) -> None:
        header = kv.TxnResponse.decode(body).header
        assert header is not None
        self._put_revisions[key] = header.revision

    def leader_shutdown(self, leader: Slot, follower: Slot) -> None:
        """A leader that stops without a successor makes no member report a lease as expired."""
        run, self._lease_ids = leader.run, range(1, 2)
        assert run is not None
        self._grant(leader)
        self._wait("a request has no response", self._is_settled)
        run.backend_worker._duration_s = lambda: TTL_S / 2  # keeps the process alive
        self._put(leader, 1)
        self._pause(0.5)
        for port in self.wires.ports.values():
            port.hold_appends(3.0)
        self._put(leader, 1)  # no follower can take over without this entry
        self._pause(0.1)
        run.process.call_soon(run.stop)

        def renewed(body: bytes) -> None:
            _require(lease.LeaseKeepAliveResponse.decode(body).TTL, "a live lease is unknown", 1)

        while leader.run is not None:
            for slot in (leader, follower):
                renewal = lease.LeaseKeepAliveRequest(ID=1)
                self._send(slot, methods.LEASE_KEEP_ALIVE, renewal, renewed)
            self._pause(0.2)
        leader.start()

    def stalled_checkpoints(self, leader: Slot, follower: Slot) -> None:
        """A renewal that cannot clear its lease's checkpoint must not promise the whole TTL."""
        leader, timeout_s = self._restart_with_checkpoints(), leader.config.request_timeout_s
        self._call(leader, methods.LEASE_GRANT, lease.LeaseGrantRequest(ID=1, TTL=LONG_TTL_S))
        self._pause(LONG_TTL_S - 3 * CHECKPOINT_INTERVAL_S)
        for port in self.wires.ports.values():
            port.hold_appends(timeout_s + 2.0)
        sent_s, renewal = self.schedule.now_s, lease.LeaseKeepAliveRequest(ID=1)
        response = self._call(leader, methods.LEASE_KEEP_ALIVE, renewal)
        self._promised_s[1] = sent_s + lease.LeaseKeepAliveResponse.decode(response).TTL
        leader.end(power_lost=True)
        for port in self.wires.ports.values():
            port.held_appends.clear()
        self._wait("leases do not expire", lambda: not any(len(m.lessor) for m in self._members()))
        leader.start()

    def _restart_with_checkpoints(self) -> Slot:
        """Restart all members with lease checkpoints, and return the leader."""
        for slot in self.slots:
            slot.config = replace(slot.config, lease_checkpoint=True)
            slot.end(power_lost=False)
            slot.start()
        self._wait("the cluster does not form", self._is_settled)
        leader = leader_of(self.slots)
        assert leader is not None
        return leader

    def shutdown_during_renewals(self, leader: Slot, follower: Slot) -> None:
        """A leader that stops between two confirmed renewals responds to all, and breaks no TTL."""
        leader, self._lease_ids = self._restart_with_checkpoints(), range(1, STEP_REQUESTS)
        run, engine = leader.run, leader.engine
        assert run is not None and engine is not None
        self._grant(leader)
        self._pause(TTL_S / 2)
        leader.disk.latency_s = 1.0  # keeps the process alive
        self._put(next(slot for slot in self.slots if slot is not leader), 1)
        self._pause(0.05)

        def stop_after_first_proposal() -> None:
            if engine.requests.proposals.pending.by_id:
                run.process.call_soon(run.stop_serving)

        engine.cycles.hooks.append(stop_after_first_proposal)
        # Each step seems slow, so the renewals take many loop iterations.
        engine.scheduler.stopwatch_s = partial(next, itertools.count(run.process.time(), 0.001))
        self._renew(leader, len(self._lease_ids))
        self._wait("a member does not stop", lambda: leader.run is None)
        self._pause(TOLERANCE_S)
        _require(not self._open, "a stopping member drops requests", len(self._open))
        leader.disk.latency_s = 0.0
        leader.start()
        self._wait("leases do not expire", lambda: not any(len(m.lessor) for m in self._members()))

    def unfinished_snapshots(self, leader: Slot, follower: Slot) -> None:
        """A follower that installs nothing costs a bounded log, and catches up afterwards."""
        assert leader.engine is not None
        log = leader.engine.member.log
        follower.end(power_lost=False)
        self._put(leader, 30)
        self._pause(1.0)
        follower.start()
        self._pause(0.0)
        assert follower.run is not None and follower.engine is not None
        worker, receiver = follower.run.backend_worker, follower.engine.snapshots.receiver
        normal, worker._duration_s = worker._duration_s, lambda: 4 * HEALTH_INTERVAL_S
        self._wait("a follower gets no snapshot", lambda: receiver.is_busy)
        worker._duration_s = normal
        for _ in range(20):
            self._put(leader, 30)
            self._pause(0.5)
        held = log.last - log.compacted - 1
        _require(held < 400, "a follower fills the leader's memory", f"{held} entries")
        member, index = follower.engine.member, log.last
        self._wait("a follower does not catch up", lambda: member.applied_index >= index)

    def slow_snapshot(self, leader: Slot, follower: Slot) -> None:
        """A silent follower falls behind, and then loads a snapshot until the sender's removal."""
        observe = self.wires.observe

        def forbid_snapshots(sender: int, message: RaftMessage) -> None:
            _require(message.snapshot is None, "a silent member gets a snapshot", message.to)
            observe(sender, message)

        self.wires.observe = forbid_snapshots
        self.wires.stalled_streams.add((leader.id, follower.id))
        self._put(leader, 30)
        self._pause(HEALTH_INTERVAL_S)
        follower.end(power_lost=False)
        self._pause(0.5)
        self.wires.observe = observe
        self.wires.stalled_streams.clear()
        follower.start()
        self._pause(0.0)
        assert follower.run is not None and follower.engine is not None
        worker, receiver = follower.run.backend_worker, follower.engine.snapshots.receiver
        normal, worker._duration_s = worker._duration_s, lambda: 4 * HEALTH_INTERVAL_S
        self._wait("a follower gets no snapshot", lambda: receiver.is_busy)
        worker._duration_s = normal
        self._pause(HEALTH_INTERVAL_S)
        self._call(leader, methods.MEMBER_REMOVE, cluster.MemberRemoveRequest(ID=leader.id))
        self._wait("a member does not stop", lambda: leader.run is None)
        self._put(follower, 30)
        self._wait("a snapshot is never dropped", lambda: not receiver.is_busy)
        is_applied = self._call(follower, methods.PUT, kv.PutRequest(key=b"a"))
        _require(is_applied, "a dropped snapshot fails a write", follower.info.name)

    def request_flood(self, leader: Slot, follower: Slot) -> None:
        """A flood is rejected at the count limit, and duplicate messages repeat no write."""
        assert follower.engine is not None
        pending, limit = follower.engine.requests.proposals.pending, pending_requests.PENDING_MAX
        follower.engine.cycles.hooks.append(
            lambda: _require(len(pending.by_id) <= limit, "too many requests are pending", limit)
        )
        self.wires.quality = HEALTHY._replace(doubled=1.0)
        for count in (1, 1, 1, 1, 1, 3 * limit, 1, 3 * limit):
            before = self.counts["successful requests"]
            self._put(follower, count)
            self._wait("a request has no response", self._is_settled)
            accepted = self.counts["successful requests"] - before
            _require(accepted >= min(count, limit // 2), "the wrong writes are rejected", accepted)
        for key, revision in self._put_revisions.items():
            is_stored = follower.engine.member.store.has(key)
            _require(revision or not is_stored, "a rejected write was applied", key)

    def old_leaders_flood(self, leader: Slot, follower: Slot) -> None:
        """The same flood under a leader without TERM_PROP, where duplicates have no number."""
        self.request_flood(leader, follower)

    def many_checkpoints(self, leader: Slot, follower: Slot) -> None:
        """Idle leases among many busy ones get checkpoints, which the next leader then uses."""
        leader, self._lease_ids = self._restart_with_checkpoints(), range(1, 41)
        idle_ids, granted_s = range(41, 46), self.schedule.now_s
        for lease_id in (*self._lease_ids, *idle_ids):
            request = lease.LeaseGrantRequest(ID=lease_id, TTL=TTL_S)
            self._send(leader, methods.LEASE_GRANT, request, lambda _: None)
            self._pause(0.002)
        while self.schedule.now_s < granted_s + TTL_S - 4 * CHECKPOINT_INTERVAL_S:
            self._renew(leader, len(self._lease_ids))
            self._pause(CHECKPOINT_INTERVAL_S / 2)
        self._promised_s |= dict.fromkeys(idle_ids, granted_s + TTL_S)
        leader.end(power_lost=True)
        self._wait("no leader is elected", lambda: leader_of(self.slots) is not None)
        elected_s, lessor = self.schedule.now_s, self._members()[0].lessor
        self._wait("leases do not expire", lambda: not any(map(lessor.exists, idle_ids)))
        _require(self.schedule.now_s < elected_s + TTL_S, "a lease has no checkpoint", idle_ids)
        leader.start()

    def _check_revoked(self, leader: Slot) -> None:
        response = self._call(leader, methods.LEASE_KEEP_ALIVE, lease.LeaseKeepAliveRequest(ID=1))
        ttl_s = lease.LeaseKeepAliveResponse.decode(response).TTL
        _require(not ttl_s, "a revoked lease was renewed", ttl_s)

    def _call_v2(self, slot: Slot, method: str) -> bytes:
        """Write or delete one v2 key, and return the response."""
        run, responses = slot.run, list[bytes]()
        assert run is not None
        client = Connection(0, 0, self.process, run.process, run.router, run.http, self.random)
        client.http(method, "/v2/keys/v2", b"", responses.append)
        self._wait("a request has no response", lambda: bool(responses))
        return responses[0]

    def _call(self, slot: Slot, path: bytes, request: Message) -> bytes:
        """Wait for all open requests and this one. Return its response, or b"" after an error."""
        responses: list[bytes] = []
        self._send(slot, path, request, responses.append)
        self._wait("a request has no response", lambda: not self._open)
        return b"".join(responses)

    def _pause(self, duration_s: float) -> None:
        self.schedule.run(self.schedule.now_s + duration_s)


def _txn_of(put: kv.PutRequest, reads: int) -> kv.TxnRequest:
    """Return a transaction whose unused branch has this many reads, in nested transactions."""
    read = kv.RequestOp(request_range=kv.RangeRequest(key=b"a"))
    nested = kv.RequestOp(request_txn=kv.TxnRequest(success=[read] * NESTED_OPERATIONS))
    success = [kv.RequestOp(request_put=put), read]
    return kv.TxnRequest(success=success, failure=[nested] * (reads // NESTED_OPERATIONS))


def _require(holds: object, invariant: str, detail: object) -> None:
    if not holds:
        raise InvariantViolation(invariant, str(detail))


SCENARIOS = (
    *(Overload.old_leaders_flood, Overload.memory_shortage, Overload.shutdown),
    *(Overload.many_leases, Overload.large_lease, Overload.apply_backlog),
    *(Overload.stalled_replication, Overload.slow_commits, Overload.hung_commit),
    *(Overload.large_transactions, Overload.leader_shutdown, Overload.stalled_checkpoints),
    *(Overload.shutdown_during_renewals, Overload.slow_snapshot, Overload.request_flood),
    *(Overload.many_checkpoints, Overload.unfinished_snapshots, Overload.hung_disk),
)
_SHORT_LOG = "snapshot_count=10,snapshot_catchup_entries=1"
_FLOOD = "pending_requests.PENDING_MAX=tiny,mailbox.FORWARDED_MAX=tiny"
_CHECKPOINTS = f"lessor.CHECKPOINT_INTERVAL_S={CHECKPOINT_INTERVAL_S}"
# With these bounds, a thousand simultaneous writes are replicated without a delay or a loss.
_THROUGHPUT = at_production(
    *("proposal_queue.GUARANTEED_BYTES", "proposal_queue.WINDOW_BYTES_MAX", "mailbox.INBOX_MAX"),
    *("replica.MESSAGE_BYTES_MAX", "replica.INFLIGHT_MESSAGES_MAX"),
    *("committer.BACKLOG_BYTES", "steps.STEP_ITEMS"),
)
# The bounds that a scenario depends on.
NEEDS = {
    Overload.many_leases: _THROUGHPUT,
    Overload.apply_backlog: _THROUGHPUT,
    Overload.stalled_replication: _THROUGHPUT,
    Overload.large_transactions: _THROUGHPUT,
    Overload.hung_commit: "committer.BACKLOG_BYTES=0",
    Overload.stalled_checkpoints: _CHECKPOINTS,
    Overload.shutdown_during_renewals: _CHECKPOINTS,
    Overload.slow_snapshot: f"{_THROUGHPUT},{_SHORT_LOG}",
    Overload.request_flood: f"{_THROUGHPUT},{_FLOOD}",
    Overload.old_leaders_flood: f"{_THROUGHPUT},{_FLOOD}",
    Overload.many_checkpoints: f"{_CHECKPOINTS},lessor.EXAMINED_MAX=tiny,timers.CHECKPOINTS_MAX=20",
    Overload.unfinished_snapshots: f"{_SHORT_LOG},catch_up_window.BASE_BYTES=0",
}


def _needs(options: Options) -> str:
    return f"{BURST_NEEDS},{NEEDS.get(SCENARIOS[options.seed % len(SCENARIOS)], '')}"


@with_bounds(_needs)
def run_seed(options: Options, history_path: str = "") -> Outcome:
    """Run the seed's scenario on a cluster of three members."""
    scenario = SCENARIOS[options.seed % len(SCENARIOS)]
    with patch.object(replica, "KNOWS_TERM_PROP", int(scenario is not Overload.old_leaders_flood)):
        overload = Overload(options.seed)
        overload.run_scenario(scenario)
    return Outcome(options, counts=overload.counts)
