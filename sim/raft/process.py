"""Drives one Raft node from its start until it crashes, as `petcd.server.cycle` does."""

from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import suppress
from random import Random
from typing import NamedTuple, Protocol

from petcd.core.raft.configuration import Configuration
from petcd.core.raft.errors import ProposalDropped, StepPeerNotFound
from petcd.core.raft.log import Log
from petcd.core.raft.node import Node, Write
from petcd.core.raft.state import State
from petcd.core.raft.types import Message, MessageType
from sim.raft.disk import Disk
from sim.raft.ledger import Ledger
from sim.situations.raft import RaftObserver

ELECTION_TICKS = 10


class Host(NamedTuple):
    """What a node keeps across restarts, and its connections to the group."""

    id: int
    pre_vote: bool
    disk: Disk
    ledger: Ledger
    rng: Random
    send: Callable[[int, Message], None]


class Inputs(Protocol):
    """The methods that the nodes of all versions have in common."""

    def tick(self) -> None: ...
    def campaign(self) -> None: ...
    def forget_leader(self) -> None: ...
    def read_index(self, context: bytes, /) -> None: ...
    def transfer_leader(self, member_id: int, /) -> None: ...
    def report_commit(self, index: int, /) -> None: ...
    def report_unreachable(self, member_id: int, /) -> None: ...


class Status(NamedTuple):
    """What the group knows about a node of any version."""

    term: int
    is_leader: bool
    committed: int


class Process(ABC):
    """A running node of any version. `applied` is the applied index of its state machine."""

    def __init__(self, host: Host) -> None:
        self.host = host
        self.id = host.id
        self.applied = host.disk.applied

    @property
    @abstractmethod
    def inputs(self) -> Inputs:
        """The node."""

    @property
    @abstractmethod
    def is_writing(self) -> bool:
        """Whether a write is running."""

    @abstractmethod
    def observe(self) -> Status:
        """Check the node's internals, if that is possible, and return its status."""

    @abstractmethod
    def step(self, message: Message) -> None:
        """Pass a message to the node, which may drop it."""

    @abstractmethod
    def propose(self, kind: int, payloads: list[bytes]) -> None:
        """Propose entries, which the node may drop."""

    @abstractmethod
    def report_snapshot(self, member_id: int, index: int) -> None:
        """Report that a member has received a snapshot at `index`, or none if `index` is 0."""

    @abstractmethod
    def cycle(self) -> None:
        """Take the node's outputs, and begin a write unless one is running."""

    @abstractmethod
    def end_write(self) -> None:
        """Finish the running write."""

    @abstractmethod
    def apply(self, count: int) -> bool:
        """Apply up to `count` entries, and return whether there were any."""

    @abstractmethod
    def compact(self, index: int) -> None:
        """Drop the entries in memory up to `index`, which is applied."""

    def settle(self) -> None:
        """Write and apply everything, as the server does before it passes on a snapshot."""
        self.cycle()
        while self.is_writing or self.apply(1000):
            if self.is_writing:
                self.end_write()
            self.observe()
            self.cycle()

    def send(self, message: Message) -> None:
        """Send a message. A snapshot has the state that is applied now."""
        if message.type == MessageType.SNAP:
            message.snapshot = self.host.ledger.snapshot(self.applied)
            message.context = self.host.ledger.history[self.applied].stamp
        self.host.send(self.id, message)


class CurrentProcess(Process):
    """A node of `petcd.core.raft`."""

    def __init__(self, host: Host) -> None:
        super().__init__(host)
        disk, history = host.disk, host.ledger.history
        hard, base, members = (
            disk.hard_state,
            history[disk.compacted],
            history[disk.applied].members,
        )
        self._log = Log(disk.compacted, base.entry.term, base.stamp)
        self._log.load(disk.entries, max(hard.commit, disk.applied), disk.applied)
        state = State(
            id=host.id,
            term=hard.term,
            vote=hard.vote,
            log=self._log,
            config=Configuration(members.voters, members.learners),
            election_ticks=ELECTION_TICKS,
            pre_vote=host.pre_vote,
            random=host.rng.randrange,
        )
        self._node = Node(state)
        self._write: Write | None = None
        self._situations = RaftObserver(self._node, host.ledger.durable(host.id))

    @property
    def inputs(self) -> Inputs:
        return self._node

    @property
    def is_writing(self) -> bool:
        return self._write is not None

    def observe(self) -> Status:
        node = self._node
        self.host.ledger.observe(self.id, node)
        self._situations.observe()
        return Status(node.state.term, node.leader is not None, self._log.committed)

    def step(self, message: Message) -> None:
        self._situations.received(message)
        with suppress(ProposalDropped, StepPeerNotFound):
            self._node.step(message)

    def propose(self, kind: int, payloads: list[bytes]) -> None:
        with suppress(ProposalDropped):
            self._node.propose(kind, payloads)

    def report_snapshot(self, member_id: int, index: int) -> None:
        self._node.report_snapshot(member_id, index)

    def cycle(self) -> None:
        node, disk = self._node, self.host.disk
        if self._write is None and node.has_write:
            self._write = write = node.begin_write()
            disk.unsynced = write.hard_state or disk.unsynced
            if write.must_sync:
                disk.begin_write(write.snapshot.metadata if write.snapshot else None, write.entries)
            else:
                self.end_write()
        if node.has_output:
            for read in node.take_reads():
                self.host.ledger.end_read(self.id, read.context, read.index)
            for message in node.take_messages():
                self.send(message)

    def end_write(self) -> None:
        write, self._write = self._write, None
        assert write is not None
        self.host.disk.end_write()
        if write.snapshot is not None:
            self._log.snapshot_installed()
            self.applied = self._log.applied
        self._node.end_write(write)
        for message in write.messages:
            self.send(message)

    def apply(self, count: int) -> bool:
        log = self._log
        entries = log.between(log.applied, min(log.appliable, log.applied + count))
        for entry in entries:
            change = self.host.ledger.apply(self.id, entry)
            self.applied = entry.index
            log.applied_to(entry.index)
            if change is not None:
                self._node.reconfigure(change)
                self.observe()
        return bool(entries)

    def compact(self, index: int) -> None:
        if index > self._log.compacted:
            self._log.compact(index, self.host.ledger.history[index].stamp)
