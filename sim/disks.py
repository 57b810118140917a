"""The `disks` suite: disks of different sizes, which fill and empty while members stop and start.

After each change, the cluster has some time to settle. A model then says whether a write must
succeed or must get a NOSPACE error. While no more than a minority has ever been full or down, no
write at all may be rejected, even if a link between two followers is cut. A tight disk has no room
for a snapshot. A short disk makes the WAL delete its old segments. On a full disk, commits fail
too. No acknowledged write may be lost.

Random changes rarely hit the leader or the member that an alarm names, so some runs end with both.
"""

from collections.abc import Collection
from dataclasses import replace

from petcd.client import methods
from petcd.client.errors import ResourceExhausted
from petcd.core.cluster import MemberInfo
from petcd.server.config.settings import default_config
from petcd.storage.disk_space import NO_LIMIT
from petcd.wire import kv
from sim.bounds import with_bounds
from sim.check.invariants import InvariantViolation
from sim.cluster import Slot, leader_of
from sim.options import Options
from sim.outcome import Outcome
from sim.static_cluster import StaticCluster

CHANGES, STEP_S, SETTLE_STEPS = 8, 3, 14
ROOMY, TIGHT, SHORT, FULL = "roomy", "tight", "short", "full"
STOPPED = "a minority's disks stop the writes"
LOST = "an acknowledged write is lost"
NOT_STOPPED = "writes continue although no quorum has room"
# Rare timers keep the run short.
_CONFIG = default_config(
    "/",
    heartbeat_ms=500,
    election_ms=2500,
    backend_batch_interval_s=1.0,
)


class Disks(StaticCluster):
    """The run of one seed."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, size=(3, 3, 1, 2, 5)[seed % 5])
        numbers = range(1, self.size + 1)
        members = tuple(MemberInfo(n, (f"http://m{n}:2380",), f"m{n}") for n in numbers)
        for each in members:
            config = replace(_CONFIG, name=each.name, initial_advertise_peer_urls=each.peer_urls)
            self.create(config, each, 1, members).start()
        self._quorum = self.size // 2 + 1
        self._disks = dict.fromkeys(self.slots, ROOMY)
        self._down: Slot | None = None
        self._untouched = set(self.slots)
        self._acknowledged_revision = 0
        self._has_finale = seed % 5 == 1

    def run(self) -> None:
        """Raises InvariantViolation."""
        self.schedule.run(self.schedule.now_s + 5 * STEP_S)
        for _ in range(CHANGES):
            self._change(self.random.choice(self.slots))
            self._settle()
        if self._has_finale:
            self._restore()
            self._fill_leader_with_a_cut_link()
            self._lose_the_member_of_the_alarm()

    def _settle(self, avoided: Collection[Slot] = ()) -> None:
        outcomes = [self._write(avoided) for _ in range(SETTLE_STEPS - 1)]
        outcomes.append(self._write([*avoided, *self._stuck_members()]))
        self._judge(outcomes)

    def _restore(self) -> None:
        self.partition(set())
        if self._down is not None:
            self._down.start()
            self._down = None
        for slot in self.slots:
            self.set_disk(slot, ROOMY)
        self._shorten_wal_reserves()
        self._settle()
        self._untouched = set(self.slots)

    def _fill_leader_with_a_cut_link(self) -> None:
        leader = leader_of(self.slots)
        assert leader is not None
        other, successor = self.random.sample([one for one in self.slots if one is not leader], 2)
        cut = {(leader.info.id, other.info.id), (other.info.id, leader.info.id)}
        self.wires.cut_links(cut, self.schedule.now_s)
        self.schedule.run(self.schedule.now_s + 3 * STEP_S)
        self.set_disk(leader, SHORT)
        until_s = self.schedule.now_s + STEP_S
        while leader_of(self.slots) is leader and self.schedule.now_s < until_s:
            self.schedule.run(self.schedule.now_s + 0.005)
        # The successor hears from the full member first.
        self.wires.cut_links({*cut, (other.info.id, successor.info.id)}, self.schedule.now_s)
        self.schedule.run(self.schedule.now_s + 1)
        self.wires.cut_links(cut, self.schedule.now_s)
        self._settle(avoided=[leader, other])
        self.partition(set())

    def _lose_the_member_of_the_alarm(self) -> None:
        self._untouched.clear()
        for slot in self.slots:
            self.set_disk(slot, SHORT)
        self._settle()
        leader = leader_of(self.slots)
        assert leader is not None and leader.engine is not None
        named_id = leader.engine.member.alarms.get()[0].memberID
        self._down = next(slot for slot in self.slots if slot.info.id == named_id)
        self._down.end(power_lost=True)
        for slot in self.slots:
            self.set_disk(slot, ROOMY)
        self._settle()

    def _change(self, slot: Slot) -> None:
        self._untouched.discard(slot)
        self.partition(self.isolated)  # mends a cut link
        slot.wall_offset_s += self.random.choice((-86_400, 0, 86_400))
        if self._down is not None and self.random.random() < 0.5:
            self.set_disk(self._down, self.random.choice((self._disks[self._down], TIGHT)))
            self.partition(set())
            self._down.start()
            self._down = None
        elif self._down is not None or self.size < 3 or self.random.random() < 0.65:
            is_filling = self._disks[slot] == ROOMY
            self.set_disk(slot, self.random.choice((SHORT, FULL)) if is_filling else ROOMY)
            self._cut_link()
        else:
            self._down = slot
            if self.random.random() < 0.5:
                self.partition({slot.info.name})
            else:
                slot.end(power_lost=True)
        self._shorten_wal_reserves()

    def _shorten_wal_reserves(self) -> None:
        for each, disk in self._disks.items():
            if each.engine is not None:
                each.engine.opened.wal.reserve.is_short = disk in (SHORT, FULL)

    def set_disk(self, slot: Slot, disk: str) -> None:
        """Change the simulated disk of a member."""
        self._disks[slot], store = disk, slot.disk.store
        store.unused_bytes = {SHORT: 1, FULL: 0}.get(disk, NO_LIMIT)
        store.is_low, store.fits_snapshot = disk in (SHORT, FULL), disk == ROOMY

    def _cut_link(self) -> None:
        """Cut a link of a member without room, which no leader with room needs for its quorum."""
        full = [slot for slot, disk in self._disks.items() if disk in (SHORT, FULL)]
        leader = leader_of(self.slots)
        if self._down is None and self.size > 2 and len(full) == 1 and leader not in full:
            one = full[0].info.id
            other = self.random.choice([each for each in self.slots if each not in (*full, leader)])
            self.wires.cut_links({(one, other.info.id), (other.info.id, one)}, self.schedule.now_s)
            self.counts["cut links"] += 1

    def _stuck_members(self) -> list[Slot]:
        """Return the members that store no write, because they need a snapshot that a disk
        prevents: their own disk, or that of a leader without a successor."""
        leader = leader_of(self.slots)
        if leader is None or leader.engine is None:
            return []
        compacted = leader.engine.member.node.log.compacted
        return [
            slot
            for slot, disk in self._disks.items()
            if (disk != ROOMY or self._disks[leader] == FULL)
            and slot.engine is not None
            and slot.engine.member.node.log.last < compacted
        ]

    def _write(self, avoided: Collection[Slot] = ()) -> object:
        outcomes: list[object] = [None]
        slots = [slot for slot in self.slots if slot is not self._down and slot not in avoided]
        run = self.random.choice(slots).run
        if run is not None and run.ready:
            self.call(run, methods.PUT, kv.PutRequest(key=b"key").encode(), outcomes.append)
        self.schedule.run(self.schedule.now_s + STEP_S)
        if isinstance(outcomes[-1], bytes):
            self._check_revision(outcomes[-1])
        return outcomes[-1]

    def _check_revision(self, response: bytes) -> None:
        header = kv.PutResponse.decode(response).header
        assert header is not None, response
        if header.revision <= self._acknowledged_revision:
            raise InvariantViolation(LOST, f"revision {header.revision} is used again")
        self._acknowledged_revision = header.revision

    def _judge(self, outcomes: list[object]) -> None:
        stuck = [slot for slot in self._stuck_members() if self._disks[slot] == TIGHT]
        self.counts["refused snapshots"] += len(stuck)
        disks = [disk for slot, disk in self._disks.items() if slot not in (self._down, *stuck)]
        roomy, is_down = disks.count(ROOMY) + disks.count(TIGHT), self._down is not None
        detail = f"{roomy} of {self.size} have room, {int(is_down)} down: {outcomes[-1]!r}"
        is_rejected = [isinstance(each, ResourceExhausted) for each in outcomes]
        if any(is_rejected) and len(self._untouched) >= self._quorum:
            raise InvariantViolation(STOPPED, detail)
        if roomy >= self._quorum:
            self.counts["writable states"] += 1
            if not isinstance(outcomes[-1], bytes):
                raise InvariantViolation(STOPPED, detail)
        elif len(disks) >= self._quorum:  # Otherwise, not even an alarm can be committed.
            self.counts["full states"] += 1
            if not is_rejected[-1]:
                raise InvariantViolation(NOT_STOPPED, detail)


# A member that was down needs a snapshot.
@with_bounds(lambda _: "snapshot_catchup_entries=tiny")
def run_seed(options: Options, history_path: str = "") -> Outcome:
    """Change the disks of a cluster several times."""
    disks = Disks(options.seed)
    disks.run()
    return Outcome(options, counts=disks.counts)
