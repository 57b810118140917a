"""Members that all start from one initial member list, for suites that bring their own faults."""

from collections import Counter
from collections.abc import Callable
from random import Random

from petcd.client.errors import error_of
from petcd.core.cluster import MemberInfo
from petcd.server.config.settings import ServerConfig
from sim.calls import Connection
from sim.check.automatic import AutomaticChanges
from sim.check.invariants import Invariants, InvariantViolation
from sim.cluster import Run, Slot
from sim.loop import Process, Schedule
from sim.network import Wires


class StaticCluster:
    """The clock, the network and the members, with the invariants that hold at all times."""

    def __init__(self, seed: int, size: int = 0) -> None:
        """Without a `size`, the seed chooses the number of members."""
        # The runs that `sim/mutations` records depend on this text, and on the order of the draws.
        self.random = random = Random(f"convergence {seed}")
        drawn_size, _ = random.choice((2, 3, 3, 3, 4, 5)), random.random()
        self.size = size or drawn_size
        self.schedule = Schedule()
        self.process = Process(self.schedule, 0)
        self.invariants = Invariants(None, self.size)
        self.automatic = AutomaticChanges(self.schedule)
        self.wires = Wires(random)
        self.wires.observe = self.invariants.sent
        self.wires.exited_ports_refuse = random.random() < 0.3
        self.slots: list[Slot] = []
        self.isolated: set[str] = set()
        self.counts: Counter[str] = Counter()
        self.schedule.ran, self.schedule.killed = self._ran, self._killed

    def create(
        self,
        config: ServerConfig,
        own: MemberInfo,
        cluster_id: int,
        members: tuple[MemberInfo, ...],
    ) -> Slot:
        """Create the data of one of the initial `members`."""
        slot = Slot(
            len(self.slots) + 1, self.schedule, self.wires, self.random, own, cluster_id,
            members, config, self.invariants,
        )  # fmt: skip
        self.slots.append(slot)
        return slot

    def partition(self, isolated: set[str]) -> None:
        """Separate the members with these names from all other members."""
        self.isolated = isolated
        pairs = [(one.info, other.info) for one in self.slots for other in self.slots]
        cut = {(one.id, other.id) for one, other in pairs if not self.reaches(one.name, other.name)}
        self.wires.cut_links(cut, self.schedule.now_s)

    def reaches(self, one: str, other: str) -> bool:
        """Whether two members are on the same side of the partition."""
        return (one in self.isolated) == (other in self.isolated)

    def call(self, run: Run, path: bytes, body: bytes, done: Callable[[object], object]) -> None:
        """Send a client request. `done` gets the response or a ClientError, if either arrives."""
        connection = Connection(
            0, run.slot.number, self.process, run.process, run.router, run.http, self.random
        )
        connection.call(path, body, done, lambda code, text: done(error_of(code, text)))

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
        self.automatic.observe(engine.member, slot.config)

    def _killed(self, process: Process) -> None:
        slot = self.slots[process.number - 1]
        slot.ended(process)
        if slot.deaths:
            raise InvariantViolation("a member crashed", f"{slot.info.name}: {slot.deaths[0]}")
