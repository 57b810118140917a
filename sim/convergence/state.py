"""What the machines of one run share, and the invariants that hold at all times."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from random import Random

from petcd.client.errors import error_of
from petcd.core.cluster import MemberInfo
from petcd.core.cluster.startup import Candidate
from petcd.server.config.settings import ServerConfig
from petcd.server.start.first_start import FirstStart
from petcd.server.start.join_steps import JoinRecord
from sim.calls import Connection
from sim.check.automatic import AutomaticChanges
from sim.check.invariants import Invariants, InvariantViolation
from sim.cluster import Run, RunLog, Slot
from sim.loop import Process, Schedule
from sim.network import Wires

SEGMENT_BYTES = 16 * 1024
# The port of a peer URL says what is wrong with the URL.
CORRECT, CLOSED, LOOPBACK, INBOUND_BLOCKED, OUTBOUND_BLOCKED = range(2380, 2385)


@dataclass
class Volume:
    """A data directory.

    Attributes:
        slot: The member whose data the directory holds.
        is_copy: The data is a clone of another machine's volume.
        is_trusted: The member has served since the volume was mounted, so its ID is still valid.
        has_had_data: The directory holds data that was set aside.
    """

    nonce: str
    slot: Slot | None = None
    record: JoinRecord | None = None
    initial: tuple[Candidate, ...] = ()
    is_copy: bool = False
    is_trusted: bool = False
    has_had_data: bool = False


class State:
    """The clock, the network and all members that ever existed.

    Attributes:
        views: For each member ID, the member list that the member last had.
        muted: The name of a machine whose peer messages are all lost.
        on_change: Called when a leader has appended an automatic removal or a promotion.
    """

    def __init__(self, seed: int) -> None:
        self.random = random = Random(f"convergence {seed}")
        self.size = random.choice((2, 3, 3, 3, 4, 5))
        self.removes_dead = random.random() < 0.6
        self.schedule = Schedule()
        self.process = Process(self.schedule, 0)
        self.invariants = Invariants(None, self.size)
        self.automatic = AutomaticChanges(self.schedule)
        self.wires = Wires(random)
        self.wires.observe, self.wires.route = self.invariants.sent, self._route
        self.wires.exited_ports_refuse = random.random() < 0.3
        self.slots: list[Slot] = []
        self.views: dict[int, list[MemberInfo]] = {}
        self.isolated: set[str] = set()
        self.muted = ""
        self.counts: Counter[str] = Counter()
        self.log = RunLog("run", self.schedule)
        self.is_healed = False
        self.on_change: Callable[[Slot], None] = lambda leader: None
        self._ports: dict[int, int] = {}
        self._seen: dict[int, tuple[int, int]] = {}
        self.schedule.ran, self.schedule.killed = self._ran, self._killed

    def new_volume(self) -> Volume:
        """Return an empty data directory."""
        return Volume(f"{self.random.getrandbits(64):x}")

    def create(self, config: ServerConfig, start: FirstStart) -> Slot:
        """Create the data of a new member."""
        own_id, cluster_id = start.identity.NodeID, start.identity.ClusterID
        if self.slots and cluster_id != self.slots[0].identity.ClusterID:
            raise InvariantViolation("two clusters", f"{config.name} is in another cluster")
        if own_id in self._ports:
            raise InvariantViolation(
                "an ID is used twice", f"{config.name} has no data, but took {own_id:x}"
            )
        info = MemberInfo(own_id, config.initial_advertise_peer_urls, config.name)
        slot = Slot(
            len(self.slots) + 1, self.schedule, self.wires, self.random, info, cluster_id,
            start.initial_members, config, SEGMENT_BYTES, self.invariants,
        )  # fmt: skip
        slot.hosts = start.existing_members
        self.slots.append(slot)
        self._ports[own_id] = int(info.peer_urls[0].rpartition(":")[2])
        self.partition(self.isolated)
        return slot

    def partition(self, isolated: set[str]) -> None:
        """Separate the machines with these names from all other machines."""
        self.isolated = isolated
        pairs = [(one.info, other.info) for one in self.slots for other in self.slots]
        cut = {(one.id, other.id) for one, other in pairs if not self.reaches(one.name, other.name)}
        cut |= {(one.id, other.id) for one, other in pairs if one.name == self.muted}
        self.wires.cut_links(cut, self.schedule.now_s)

    def reaches(self, one: str, other: str) -> bool:
        """Whether two machines are on the same side of the partition."""
        return (one in self.isolated) == (other in self.isolated)

    def call(self, run: Run, path: bytes, body: bytes, done: Callable[[object], object]) -> None:
        """Send a client request. `done` gets the response or a ClientError, if either arrives."""
        connection = Connection(
            0, run.slot.number, self.process, run.process, run.router, run.http, self.random
        )
        connection.call(path, body, done, lambda code, text: done(error_of(code, text)))

    def _route(self, dialer: int, target: int) -> int:
        """Apply wrong URLs. The firewalls spare the leader, so that only followers notice them."""
        port = self._ports.get(target)
        if port == LOOPBACK:
            return dialer
        if port == CLOSED or (port == INBOUND_BLOCKED and not self._leads(dialer)):
            return 0
        return 0 if self._ports[dialer] == OUTBOUND_BLOCKED and not self._leads(target) else target

    def _leads(self, member_id: int) -> bool:
        return any(s.id == member_id and s.engine and s.engine.member.is_leader for s in self.slots)

    def _ran(self, process: Process) -> None:
        if process.is_unchanged or not process.number:
            process.is_unchanged = False
            return
        slot = self.slots[process.number - 1]
        slot.observe()
        if slot.run is None or (engine := slot.engine) is None:
            return
        if (port := slot.run.port) and port.events is engine.replication.mailbox:
            port.events = self.automatic.tap(engine.member, engine.replication.mailbox)
        changes = self.automatic.changes
        self.automatic.observe(engine.member, slot.config)
        if changes != self.automatic.changes:
            self.on_change(slot)
        membership = engine.member.membership
        if self._seen.get(slot.number) != (version := (slot.runs, membership.changes)):
            self._seen[slot.number], self.views[slot.id] = version, membership.members()
            for member in membership.members():
                if not member.is_learner and self._ports.get(member.id, CORRECT) != CORRECT:
                    raise InvariantViolation("an unreachable member votes", member.peer_urls[0])

    def _killed(self, process: Process) -> None:
        slot = self.slots[process.number - 1]
        slot.ended(process)
        if slot.deaths:
            raise InvariantViolation("a member crashed", f"{slot.info.name}: {slot.deaths[0]}")
