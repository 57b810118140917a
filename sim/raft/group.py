"""A group of Raft nodes: their hosts, the network between them, and their clients' requests."""

from collections.abc import Callable
from random import Random

from petcd.core.raft.changes import encode_conf_change
from petcd.core.raft.types import (
    ConfChange,
    ConfChangeType,
    Entry,
    EntryType,
    HardState,
    Message,
    MessageType,
)
from petcd.wire.stamp import encode_stamp
from sim.check.invariants import InvariantViolation
from sim.raft.disk import Disk
from sim.raft.ledger import Ledger, Members
from sim.raft.network import Network
from sim.raft.process import Host, Process, Status

# The heartbeat intervals within which a group without faults must serve all of its members.
RECOVERY_TICKS_MAX = 1000


class Group:
    """Starts with a bootstrapped log on each initial member.

    Attributes:
        processes: The running nodes by ID.
        statuses: Their status at the last check.
        sent: The messages that have been sent since the caller last cleared the list.
    """

    def __init__(self, rng: Random, start: Callable[[Host], Process]) -> None:
        """`start` creates the process for each start and restart of a node."""
        self.rng = rng
        count = rng.choice([1, 2, 3, 3, 3, 4, 5, 5])
        self.ledger = Ledger(count)
        self.network = Network(rng)
        self.hosts: list[Host] = []
        self.processes: dict[int, Process] = {}
        self.statuses: dict[int, Status] = {}
        self.sent: list[Message] = []
        self._start = start
        self._pre_vote_share = rng.choice([0.0, 0.5, 1.0, 1.0])
        self._proposals = 0
        changes = [ConfChange(ConfChangeType.ADD_NODE, 1 + n) for n in range(count)]
        entries = [
            Entry(EntryType.CONF_CHANGE, 1, each.node_id, encode_conf_change(each))
            for each in changes
        ]
        for _ in range(count):
            self.add_host(entries)

    @property
    def members(self) -> Members:
        """The newest member list that any node has applied."""
        return self.ledger.history[-1].members

    def check(self, process: Process) -> None:
        """Check the invariants of a node that has acted."""
        ledger = self.ledger
        self.statuses[process.id] = status = process.observe()
        ledger.has_committed(process.id, status.term, status.committed)
        if status.is_leader:
            ledger.leads(process.id, status.term)

    # -- hosts -------------------------------------------------------------------------------------

    def add_host(self, entries: list[Entry]) -> int:
        """Start a node with a new ID, and return the ID. `entries` are committed in term 1."""
        node_id = len(self.hosts) + 1
        disk = Disk(self.ledger.durable(node_id))
        if entries:
            disk.unsynced = HardState(1, 0, len(entries))
            disk.begin_write(None, entries)
            disk.end_write()
        pre_vote = self.rng.random() < self._pre_vote_share
        self.hosts.append(Host(node_id, pre_vote, disk, self.ledger, self.rng, self._send))
        self._run(self.hosts[-1])
        return node_id

    def restart(self, process: Process) -> None:
        """Crash a node, and start it again at once."""
        process.host.disk.crash(self.rng, process.applied)
        self._run(process.host)

    def _run(self, host: Host) -> None:
        self.processes[host.id] = process = self._start(host)
        self.check(process)

    def stop_if_removed(self, process: Process) -> None:
        """Stop a node for good if it has applied its own removal, as its server would."""
        if self._knows_removal(process, process.id):
            del self.processes[process.id], self.statuses[process.id]

    def _knows_removal(self, process: Process, node_id: int) -> bool:
        return node_id in self.ledger.history[process.applied].members.removed

    # -- messages and requests ---------------------------------------------------------------------

    def _send(self, sender_id: int, message: Message) -> None:
        self.ledger.sent(sender_id, message)
        self.sent.append(message)
        self.network.send(sender_id, message)

    def deliver(self) -> Process | None:
        """Deliver or lose one message in flight, and return the node that has received it."""
        sender_id, message, is_lost = self.network.take()
        sender, receiver = self.processes.get(sender_id), self.processes.get(message.to)
        if is_lost or (receiver is not None and self._knows_removal(receiver, message.from_)):
            receiver = None
        if receiver is not None:
            if message.snapshot is not None:
                receiver.settle()
                self.check(receiver)
            receiver.step(message)
            self.check(receiver)
        if sender is not None and message.snapshot is not None:
            sender.report_snapshot(message.to, message.snapshot.metadata.index if receiver else 0)
        elif sender is not None and receiver is None and self.rng.random() < 0.3:
            sender.inputs.report_unreachable(message.to)
        return receiver

    def propose(self, process: Process, count: int) -> None:
        """Propose unique entries. Most have a stamp, which those of etcd members lack."""
        first, self._proposals = self._proposals, self._proposals + count
        payloads = [
            encode_stamp(bytes(16), n) if n % 8 else b"%d" % n for n in range(first, first + count)
        ]
        process.propose(EntryType.NORMAL, payloads)

    def read(self, process: Process) -> None:
        """Request a read index."""
        process.inputs.read_index(self.ledger.begin_read())

    def send_snapshot(self, leader: Process, receiver_id: int) -> None:
        """Send a snapshot that the receiver may not need, as the server's retries can."""
        term = self.statuses[leader.id].term
        leader.send(Message(MessageType.SNAP, receiver_id, leader.id, term))

    # -- liveness ----------------------------------------------------------------------------------

    def recover(self) -> None:
        """End all faults. Every member must then apply a new entry, and read at least that far."""
        self.network.end_faults()
        ledger = self.ledger
        goal = ledger.commit_max + 1
        for _ in range(RECOVERY_TICKS_MAX):
            self._run_interval()
            waiting = [
                node_id
                for node_id in sorted(self.members.voters | self.members.learners)
                if min(self.processes[node_id].applied, ledger.last_reads.get(node_id, 0)) < goal
            ]
            if not waiting:
                return
            for node_id in waiting:
                self.propose(self.processes[node_id], 1)
                self.read(self.processes[node_id])
        detail = f"{waiting} have not reached {goal}; {self.members}, {self.statuses}"
        raise InvariantViolation("no progress after all faults have ended", detail)

    def _run_interval(self) -> None:
        for process in list(self.processes.values()):
            process.inputs.tick()
            self.check(process)
            process.settle()
            self.check(process)
            self.stop_if_removed(process)
        while self.network.in_flight:
            if receiver := self.deliver():
                receiver.settle()
                self.check(receiver)
