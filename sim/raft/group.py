"""Raft nodes under a bad network, crashes, snapshots and changes of configuration.

A group of a few nodes takes one random step after the other: a message is delivered, lost,
duplicated or reordered; a clock ticks; a disk finishes a write; a node crashes and loses what was
not durable; links break and heal; clients propose, read, change the membership; logs are compacted.
After every step `sim.check.invariants` must hold, and besides:

* no two nodes apply different entries at one index;
* a node acknowledges only entries that are committed, or that the append has verified;
* a completed read sees everything that was committed when it was asked.
"""

from __future__ import annotations

import random
from contextlib import suppress
from typing import Any

from petcd.core.raft import (
    LOCAL_APPEND_THREAD,
    LOCAL_APPLY_THREAD,
    NO_LIMIT,
    ConfChangeSingle,
    ConfChangeTransition,
    ConfChangeType,
    ConfChangeV2,
    Config,
    ConfState,
    Entry,
    HardState,
    MemoryStorage,
    Message,
    MessageType,
    ProposalDropped,
    RaftError,
    RawNode,
    ReadOnlyOption,
    Snapshot,
    SnapshotMetadata,
    SnapshotStatus,
    StateType,
    decode_conf_change,
)
from sim.check.invariants import Invariants
from sim.situations.raft import RaftObserver

UNCOMMITTED_BYTES_MAX = 200
CATCH_UP_ENTRIES = 3
DELAYED_MAX = 4
TAIL_ENTRIES_MAX = 100
ADD_VOTER = ConfChangeType.ADD_NODE
CHANGES = (ADD_VOTER, ADD_VOTER, ConfChangeType.REMOVE_NODE, ConfChangeType.ADD_LEARNER_NODE)
TRANSITIONS = (ConfChangeTransition.AUTO,) * 3 + (ConfChangeTransition.JOINT_EXPLICIT,)


class Violation(AssertionError):
    """An invariant does not hold."""


class Node:
    """One node: what is durable in `disk`, everything else in memory and lost by a crash."""

    def __init__(self, group: Group, node: int) -> None:
        self.group = group
        self.id = node
        group.unchecked.add(node)
        self.disk = MemoryStorage()
        meta = SnapshotMetadata(ConfState(list(group.initial_voters)), 1, 1)
        self.disk.apply_snapshot(Snapshot(b"", meta))
        group.invariants.durable(node).snapshot(1, 1)
        self.applied_index = 1
        self.conf = self.disk.initial_state()[1]
        self.raw = self.start()
        self.situations = RaftObserver(self.raw.raft, group.invariants.durable(node))
        self.append_work: list[Message] = []
        self.apply_work: list[Message] = []
        self.reads: dict[bytes, int] = {}

    def start(self) -> RawNode:
        group = self.group
        return RawNode(
            Config(
                id=self.id,
                election_tick=10,
                heartbeat_tick=2,
                storage=self.disk,
                random=group.rng.randrange,
                applied=self.applied_index,
                max_size_per_msg=group.options["max_size_per_msg"],
                max_uncommitted_size=UNCOMMITTED_BYTES_MAX,
                max_inflight_msgs=group.options["max_inflight_msgs"],
                read_only_option=group.options["read_only_option"],
                pre_vote=group.options["pre_vote"],
                check_quorum=group.options["check_quorum"],
                step_down_on_removal=group.options["step_down_on_removal"],
                async_storage_writes=group.options["async_storage_writes"],
            )
        )

    def crash(self) -> None:
        """Lose the memory; the state machine is as durable as the last snapshot at least."""
        self.append_work = []
        self.apply_work = []
        self.reads = {}
        snapshot = self.disk.snapshot()
        self.applied_index = snapshot.metadata.index
        self.conf = snapshot.metadata.conf_state
        self.raw = self.start()
        self.situations = RaftObserver(self.raw.raft, self.group.invariants.durable(self.id))

    def write(self, hard: HardState | None, entries: list[Entry], snap: Snapshot | None) -> None:
        if snap is not None:
            if snap.metadata.index > self.disk.snapshot().metadata.index:
                self.disk.apply_snapshot(snap)
            self.applied_index = max(self.applied_index, snap.metadata.index)
            self.conf = snap.metadata.conf_state
        self.disk.append(entries)
        if hard is not None and not hard.is_empty():
            self.disk.set_hard_state(hard)
        durable = self.group.invariants.durable(self.id)
        if snap is not None:
            durable.snapshot(snap.metadata.index, snap.metadata.term)
        durable.saved(hard, entries)
        durable.synced()

    def apply(self, entries: list[Entry]) -> None:
        for entry in entries:
            self.group.check_applied(self.id, entry)
            if entry.index <= self.applied_index:
                continue
            change = decode_conf_change(entry)
            if change is not None and self.keeps_a_voter(change.as_v2()):
                self.conf = self.raw.apply_conf_change(change)
            self.applied_index = entry.index

    def keeps_a_voter(self, change: ConfChangeV2) -> bool:
        """Return False for a change that the application must reject."""
        is_voter = dict.fromkeys(self.conf.voters, True)
        is_voter.update({part.node_id: part.type == ADD_VOTER for part in change.changes})
        return any(is_voter.values())

    def handle_ready(self) -> None:
        """Carry out one Ready; the simulation may interrupt it by a crash."""
        raw, group = self.raw, self.group
        if not raw.has_ready():
            return
        is_async = group.options["async_storage_writes"]
        ready = raw.ready()
        for read in ready.read_states:
            group.check_read(self, read.context, read.index)
        if is_async:
            group.post(self, ready.messages)
            return
        if group.rng.random() < group.options["crash_in_ready"]:
            self.crash()
            return
        self.write(ready.hard_state, ready.entries, ready.snapshot)
        group.post(self, ready.messages)
        self.apply(ready.committed_entries)
        raw.advance()

    def finish_append(self) -> None:
        if self.append_work:
            m = self.append_work.pop(0)
            self.write(HardState(m.term, m.vote, m.commit), m.entries, m.snapshot)
            self.group.post(self, m.responses)

    def finish_apply(self) -> None:
        if self.apply_work:
            m = self.apply_work.pop(0)
            self.apply(m.entries)
            self.group.post(self, m.responses)

    def compact(self) -> None:
        """Make a snapshot of what is applied and drop most of the log."""
        index = min(self.applied_index, self.disk.last_index())
        if index > self.disk.snapshot().metadata.index and not self.apply_work:
            self.disk.create_snapshot(index, self.conf, b"state")
            if index - CATCH_UP_ENTRIES > self.disk.first_index():
                self.disk.compact(index - CATCH_UP_ENTRIES)


class Group:
    """All nodes, the network, and the invariants."""

    def __init__(self, seed: int, **fixed: Any) -> None:
        self.rng = rng = random.Random(seed)
        self.options: dict[str, Any] = {
            "pre_vote": rng.random() < 0.7,
            "check_quorum": rng.random() < 0.7,
            "step_down_on_removal": rng.random() < 0.5,
            "async_storage_writes": rng.random() < 0.5,
            "max_size_per_msg": rng.choice([0, 30, 1 << 20, NO_LIMIT]),
            "max_inflight_msgs": rng.choice([1, 4, 256]),
            "read_only_option": rng.choice([ReadOnlyOption.SAFE_LEAN, ReadOnlyOption.SAFE]),
            "late": rng.choice([0.0, 0.02]),
            "loss": rng.choice([0.0, 0.05, 0.2]),
            "crash": rng.choice([0.0, 0.002, 0.01]),
            "crash_in_ready": rng.choice([0.0, 0.01]),
            "conf_changes": rng.random() < 0.5,
            "messages_max": 60,
            "early_campaign": rng.choice([0.0, 0.0, 0.02, 0.1]),
            "link_change": rng.choice([1.0, 0.2, 0.1]),
            "muted_candidates": rng.choice([0.0, 0.5]),
            **fixed,
        }
        self.initial_voters = list(range(1, rng.choice([1, 2, 3, 3, 4, 5]) + 1))
        self.network: list[Message] = []
        self.delayed: list[Message] = []  # copies that arrive much later
        self.cut: set[tuple[int, int]] = set()
        self.invariants = Invariants()
        self.committed: dict[int, tuple[int, bytes]] = {}
        self.unchecked: set[int] = set()  # the nodes that have acted since the last check
        self.counter = 0
        self.reads_answered = 0
        self.nodes = {node: Node(self, node) for node in self.initial_voters}

    # ---- the network ----

    def post(self, sender: Node, messages: list[Message]) -> None:
        for m in messages:
            self.invariants.sent(sender.id, m)
            if m.to == LOCAL_APPEND_THREAD:
                sender.append_work.append(m)
            elif m.to == LOCAL_APPLY_THREAD:
                sender.apply_work.append(m)
            elif m.to == sender.id:
                self.deliver(m)
            elif (sender.id, m.to) in self.cut or self.rng.random() < self.options["loss"]:
                self.report_lost(m)
            else:
                self.network.append(m)
                self.maybe_delay_copy(m)
        is_campaign = any(m.type == MessageType.VOTE for m in messages)
        if is_campaign and self.rng.random() < self.options["muted_candidates"]:
            # The node may still win, and then writes entries that no other node gets.
            self.cut = {(sender.id, other) for other in self.nodes}
        while len(self.network) > self.options["messages_max"]:
            self.report_lost(self.network.pop(self.rng.randrange(len(self.network))))

    def maybe_delay_copy(self, m: Message) -> None:
        """Hold back a copy of a message, and release an older one in its place."""
        if m.type != MessageType.PROP and self.rng.random() < self.options["late"]:
            self.delayed.append(m)
            if len(self.delayed) > DELAYED_MAX:
                self.network.append(self.delayed.pop(self.rng.randrange(DELAYED_MAX)))

    def report_lost(self, m: Message) -> None:
        """Report a lost message to its sender: always for a snapshot, otherwise sometimes."""
        if m.type == MessageType.SNAP:
            self.nodes[m.from_].raw.report_snapshot(m.to, SnapshotStatus.FAILURE)
        elif self.rng.random() < 0.5:
            self.nodes[m.from_].raw.report_unreachable(m.to)

    def deliver(self, m: Message) -> None:
        node = self.nodes.get(m.to)
        self.unchecked.add(m.to)
        if node is not None:
            node.situations.received(m)
            queued = len(node.raw.raft.msgs_after_append)
            try:
                node.raw.step(m)
            except RaftError:
                pass
            if m.type in (MessageType.APP, MessageType.SNAP):
                self.check_responses(node, m, node.raw.raft.msgs_after_append[queued:])
            if m.type == MessageType.SNAP and m.from_ in self.nodes:
                self.nodes[m.from_].raw.report_snapshot(m.to, SnapshotStatus.FINISH)

    def deliver_one(self) -> None:
        if self.network:
            at = self.rng.randrange(min(len(self.network), 4))
            m = self.network[at] if self.rng.random() < 0.03 else self.network.pop(at)
            # A vote request passes a new cut, so that a muted candidate can win.
            if (m.from_, m.to) in self.cut and m.type != MessageType.VOTE:
                self.report_lost(m)
            else:
                self.deliver(m)

    # ---- one step ----

    def step(self) -> None:
        rng = self.rng
        node = rng.choice(list(self.nodes.values()))
        self.unchecked.add(node.id)
        what = rng.random()
        if what < 0.40:
            self.deliver_one()
        elif what < 0.62:
            node.handle_ready()
        elif what < 0.70:
            node.finish_append()
        elif what < 0.76:
            node.finish_apply()
        elif what < 0.86:
            if rng.random() < self.options["early_campaign"]:
                node.raw.campaign()
            else:
                node.raw.tick()
        elif what < 0.94:
            self.request(node)
        elif what < 0.945:
            self.repeat_old_data(node)
        elif what < 0.96:
            node.compact()
        elif what < 0.97:
            self.change_links()
        elif what < 0.98 and self.options["conf_changes"]:
            self.change_membership(node)
        elif what < 0.985:
            node.raw.transfer_leader(rng.choice(list(self.nodes)))
        elif what < 0.986:
            node.raw.forget_leader()
        elif rng.random() < self.options["crash"] * 50:
            node.crash()
        self.check()

    def request(self, node: Node) -> None:
        self.counter += 1
        if self.rng.random() < 0.6:
            try:
                node.raw.propose_batch([b"%d" % self.counter] * self.rng.choice([1, 1, 3]))
            except ProposalDropped:
                pass
        else:
            context = b"r%d" % self.counter
            known = [each.raw.raft.log.committed for each in self.nodes.values()]
            node.reads[context] = max(known)
            node.raw.read_index(context)

    def repeat_old_data(self, node: Node) -> None:
        """Make a leader send a snapshot or an early append, which Raft permits at any time."""
        raft, to = node.raw.raft, self.rng.choice(list(self.nodes))
        if raft.state != StateType.LEADER or to == node.id or to not in raft.tracker.progress:
            return
        log = raft.log
        if self.rng.random() < 0.5:
            raft.send(Message(MessageType.SNAP, to, snapshot=log.snapshot()))
        else:
            index = self.rng.randint(log.first_index() - 1, log.last_index())
            raft.send(Message(MessageType.APP, to, 0, 0, log.term(index), index, [], log.committed))

    def change_links(self) -> None:
        if self.rng.random() >= self.options["link_change"]:
            return
        self.cut = set()
        leaders = [node for node in self.nodes.values() if node.raw.raft.state == StateType.LEADER]
        if leaders and self.rng.random() < 0.3:
            self.isolate_with_a_burst(self.rng.choice(leaders))
        elif self.rng.random() < 0.6:
            for a in self.nodes:
                for b in self.nodes:
                    if a != b and self.rng.random() < 0.3:
                        self.cut.add((a, b))

    def isolate_with_a_burst(self, leader: Node) -> None:
        """Give a leader an uncommitted tail that may be longer than its successor's log."""
        for other in self.nodes:
            self.cut |= {(leader.id, other), (other, leader.id)}
        log = leader.raw.raft.log
        count = self.rng.randint(1, TAIL_ENTRIES_MAX) - (log.last_index() - log.committed)
        if count > 0:
            with suppress(ProposalDropped):
                leader.raw.propose_batch([b"b"] * count)

    def change_membership(self, node: Node) -> None:
        pool = list(range(1, 7))
        count = self.rng.choice([0, 1, 1, 2, 3])  # an empty change leaves a joint configuration
        parts = [
            ConfChangeSingle(self.rng.choice(CHANGES), self.rng.choice(pool)) for _ in range(count)
        ]
        transition = self.rng.choice(TRANSITIONS) if parts else ConfChangeTransition.AUTO
        try:
            node.raw.propose_conf_change(ConfChangeV2(transition, parts))
        except ProposalDropped:
            pass
        for part in parts:
            if part.node_id not in self.nodes:
                self.nodes[part.node_id] = Node(self, part.node_id)

    # ---- invariants ----

    def check(self) -> None:
        for node in self.nodes.values():
            if node.id in self.unchecked:
                self.invariants.observe(node.id, node.raw.raft)
                node.situations.observe()
        self.unchecked.clear()

    def check_applied(self, node: int, entry: Entry) -> None:
        value = (entry.term, entry.data)
        if self.committed.setdefault(entry.index, value) != value:
            raise Violation(f"node {node} applies {value} at {entry.index}, not what others did")

    def check_responses(self, node: Node, m: Message, responses: list[Message]) -> None:
        verified = max(node.raw.raft.log.committed, m.index + len(m.entries))
        if any(not each.reject and each.index > verified for each in responses):
            raise Violation(f"node {node.id} acknowledges entries that {m} has not verified")

    def check_read(self, node: Node, context: bytes, index: int) -> None:
        known = node.reads.pop(context, 0)
        self.reads_answered += 1
        if index < known:
            raise Violation(f"read {context!r} sees {index}, but {known} was committed before")

    # ---- a whole run ----

    def run(self, steps: int) -> None:
        for _ in range(steps):
            self.step()

    def heal(self, rounds: int = 1000) -> None:
        """End all faults; a leader must emerge and commit something new.

        A leader that has removed itself, and may stay (an option), is stopped by its application.
        """
        self.cut = set()
        self.options.update(loss=0.0, crash_in_ready=0.0, muted_candidates=0.0, messages_max=10_000)
        before = max(self.committed, default=0)
        for _ in range(rounds):
            for node in self.nodes.values():
                node.raw.tick()
                for _ in range(4):
                    node.handle_ready()
                    node.finish_append()
                    node.finish_apply()
                if node.raw.raft.state == StateType.LEADER:
                    self.request(node)
                    node.compact()
                    if node.id not in node.raw.raft.tracker.progress:
                        node.crash()
            for _ in range(len(self.network)):
                self.deliver_one()
            self.unchecked.update(self.nodes)
            self.check()
            if max(self.committed, default=0) > before + 3:
                return
        if not self.is_orphaned():
            raise Violation("no progress after all faults ended")

    def is_orphaned(self) -> bool:
        """Return whether no electable node has the most recent log.

        This happens if a leader removes itself and the others never learn that the change was
        committed. They then need its vote, which it denies. See `Config.step_down_on_removal`.
        """
        rafts = [node.raw.raft for node in self.nodes.values()]
        ends = [(r.log.last_term(), r.log.last_index()) for r in rafts]
        electable = [end for r, end in zip(rafts, ends, strict=True) if r.promotable()]
        return max(ends) not in electable
