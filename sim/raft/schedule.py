"""Chooses a group's steps at random: deliveries, ticks, writes, requests and faults.

Each run draws its own weights, and omits some kinds of steps. Uniform choices rarely hit the short
windows of an election, so some faults are reactions to a message that a node has just sent.
"""

from collections.abc import Callable

from petcd.core.raft.changes import encode_conf_change
from petcd.core.raft.types import ConfChange, ConfChangeType, EntryType, Message, MessageType
from sim.raft.group import Group
from sim.raft.process import Process

MEMBERS_MAX = 5
# With more messages in flight, no other step is taken until some have arrived.
IN_FLIGHT_MAX = 60
TAIL_ENTRIES_MAX = 30


class Schedule:
    """The steps of one run. Each kind of step is a method that acts on a random node."""

    def __init__(self, group: Group) -> None:
        self._group = group
        self._network = group.network
        self._rng = rng = group.rng
        weights: dict[Callable[[Process], None], tuple[float, ...]] = {
            self._tick: (100,),
            self._end_write: (100, 200),
            self._apply: (30, 100),
            self._propose: (20, 40),
            self._read: (10, 25),
            self._compact: (1, 10, 20),
            self._change_members: (0, 3, 8),
            self._transfer: (0, 1, 3),
            self._report_commit: (0, 0, 1),
            self._send_snapshot: (0, 4, 8),
            self._release_delayed: (0, 3),
            self._split_election: (0, 2, 5),
            self._restart: (0, 1, 4),
            group.stop_if_removed: (20,),
            self._stall_disk: (0, 2),
            self._partition: (0, 1),
            self._isolate_leader: (0, 2, 4),
            self._heal: (2, 5),
        }
        self._kinds = list(weights)
        self._weights = [rng.choice(each) for each in weights.values()]
        self._delivering = rng.choice([0.6, 0.75])
        self._batching = rng.choice([0.0, 0.3])
        self._restarting_voters = rng.choice([0.0, 0.5])
        self._muting_leaders = rng.choice([0.0, 0.4])
        self._stalled_id = 0  # the node whose writes rarely end
        self._leaders_seen = 0

    def run(self, steps: int) -> None:
        """Take `steps` steps besides the deliveries of messages."""
        group, rng = self._group, self._rng
        for kind in rng.choices(self._kinds, self._weights, k=steps):
            process = self._any_process()
            kind(process)
            if group.processes.get(process.id) is process:
                group.check(process)
                self._cycle(process)
            in_flight = self._network.in_flight
            while len(in_flight) > IN_FLIGHT_MAX or (in_flight and rng.random() < self._delivering):
                if receiver := group.deliver():
                    self._cycle(receiver)

    def _any_process(self) -> Process:
        return self._rng.choice(list(self._group.processes.values()))

    def _leader(self) -> Process | None:
        """Return the leader with the latest term."""
        group = self._group
        leaders = [(each.term, id) for id, each in group.statuses.items() if each.is_leader]
        return group.processes[max(leaders)[1]] if leaders else None

    def _cycle(self, process: Process) -> None:
        """Take a node's outputs, unless they wait for further inputs, and react to them."""
        group, rng = self._group, self._rng
        if len(group.ledger.leaders) > self._leaders_seen:
            self._leaders_seen = len(group.ledger.leaders)
            self._network.release_delayed(process.id)
            if rng.random() < self._muting_leaders:
                self._isolate_leader(process)
        if rng.random() >= self._batching:
            process.cycle()
        sent, group.sent = group.sent, []
        for message in sent:
            if message.type in (MessageType.VOTE, MessageType.VOTE_RESP):
                self._react_to_election(message)

    def _react_to_election(self, message: Message) -> None:
        sender = self._group.processes.get(message.from_)
        if message.type == MessageType.VOTE:
            if self._rng.random() < 0.3:  # Most delayed messages wait for the winner.
                self._network.release_delayed(message.from_)
        elif sender and not message.reject and self._rng.random() < self._restarting_voters:
            self._group.restart(sender)

    # -- the work of a node ------------------------------------------------------------------------

    def _tick(self, process: Process) -> None:
        process.inputs.tick()

    def _end_write(self, _: Process) -> None:
        writing = [each for each in self._group.processes.values() if each.is_writing]
        if writing:
            process = self._rng.choice(writing)
            if process.id != self._stalled_id or self._rng.random() < 0.005:
                process.end_write()
                self._group.check(process)
                self._cycle(process)

    def _apply(self, process: Process) -> None:
        process.apply(self._rng.choice([1, 5, 100]))

    def _compact(self, process: Process) -> None:
        index = process.applied - self._rng.choice([0, 0, 3])
        if index > process.host.disk.compacted:
            process.compact(index)
            process.host.disk.compact(index)

    def _send_snapshot(self, receiver: Process) -> None:
        leader = self._leader()
        if leader is not None and leader is not receiver:
            self._group.send_snapshot(leader, receiver.id)

    def _report_commit(self, process: Process) -> None:
        process.inputs.report_commit(self._group.ledger.commit_max)

    # -- requests ----------------------------------------------------------------------------------

    def _propose(self, process: Process) -> None:
        self._group.propose(process, self._rng.choice([1, 1, 3]))

    def _read(self, process: Process) -> None:
        self._group.read(process)

    def _transfer(self, process: Process) -> None:
        process.inputs.transfer_leader(self._any_process().id)

    def _change_members(self, process: Process) -> None:
        """Propose a change, which may be invalid by the time it is applied."""
        group, rng = self._group, self._rng
        voters, learners, removed = group.members
        if learners and rng.random() < 0.5:
            change = ConfChange(ConfChangeType.ADD_NODE, rng.choice(sorted(learners)))
        elif rng.random() < len(voters | learners) / (MEMBERS_MAX + 2):
            change = ConfChange(ConfChangeType.REMOVE_NODE, self._any_process().id)
        else:
            spare = group.processes.keys() - voters - learners - removed
            kind = rng.choice([ConfChangeType.ADD_NODE, ConfChangeType.ADD_LEARNER_NODE])
            change = ConfChange(kind, min(spare) if spare else group.add_host([]))
        process.propose(EntryType.CONF_CHANGE, [encode_conf_change(change)])

    # -- faults ------------------------------------------------------------------------------------

    def _release_delayed(self, process: Process) -> None:
        self._network.release_delayed(process.id)

    def _split_election(self, process: Process) -> None:
        """End all leader leases, as a fast failover does, and let two nodes campaign at once."""
        for each in self._group.processes.values():
            each.inputs.forget_leader()
        for candidate in (process, self._any_process()):
            candidate.inputs.campaign()
            self._group.check(candidate)
            candidate.cycle()

    def _restart(self, process: Process) -> None:
        self._group.restart(process)

    def _stall_disk(self, process: Process) -> None:
        self._stalled_id = process.id

    def _partition(self, _: Process) -> None:
        ids = self._group.processes
        self._network.cut = {(a, b) for a in ids for b in ids if self._rng.random() < 0.3}

    def _isolate_leader(self, _: Process) -> None:
        """Give the leader an uncommitted tail, which may be longer than its successor's log."""
        group, rng, leader = self._group, self._rng, self._leader()
        if leader is None:
            return
        others = group.processes.keys() - {self._any_process().id if rng.random() < 0.3 else 0}
        self._network.cut = {link for id in others for link in ((leader.id, id), (id, leader.id))}
        group.propose(leader, rng.randint(1, TAIL_ENTRIES_MAX))
        if rng.random() < 0.3:
            self._change_members(leader)
        if rng.random() < 0.4:
            self._stall_disk(leader)
        group.check(leader)

    def _heal(self, _: Process) -> None:
        self._network.cut = set()
        if self._rng.random() < 0.5:
            self._stalled_id = 0
