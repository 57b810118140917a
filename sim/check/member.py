"""Checks the rules that a member adds to Raft, at the step where each rule applies.

    reads        a linearizable read of either API is served only with a quorum's confirmation that
                 began after its arrival, and after everything committed by then is applied
    writes       each response has an entry with its request, committed after the request arrived
    forwarding   a stable leader drops no PROP message, which is never sent again
    applying     an applied entry is in the member's own WAL; so is the commit index of an applied
                 membership change; Raft counts no entry as applied before it is
    membership   a change applies to the voters that it was checked with; removed IDs stay removed;
                 only the sole voter acts without confirmations; no removal is proposed once its
                 request has a response; one of two voters applies its own removal only after the
                 other has synced the commit index
    campaigns    a vote request describes a term and a log that are on disk

`invariants` checks Raft itself, and `lease_rules` checks leases. A hook that runs inside the member
only records, because the member would handle an exception. `observe` raises.
"""

import json
from collections import Counter
from collections.abc import Callable
from functools import lru_cache, partial
from typing import NamedTuple

from petcd.client import methods
from petcd.core.raft.configuration import Configuration
from petcd.core.raft.kinds import ConfChangeType, EntryType, MessageType
from petcd.core.raft.types import Entry, Message
from petcd.server.cycle import mailbox
from petcd.server.cycle.proposal_queue import DONE
from petcd.server.engine import Engine
from petcd.wire.cluster import MemberRemoveRequest
from petcd.wire.fast.hot import parse_internal
from petcd.wire.kv import RangeRequest, TxnRequest
from petcd.wire.raftpb import ConfChange
from sim.check.confirmations import Confirmations
from sim.check.invariants import Invariants, broken
from sim.loop import Process
from sim.situations.member import MemberObserver

_KV = b"/etcdserverpb.KV/"


class Arrival(NamedTuple):
    """The time, the member's term and the cluster's commit index when a request arrived."""

    time_s: float
    term: int
    committed: int


class MemberChecks:
    """Observes one process of one member."""

    def __init__(
        self, engine: Engine, process: Process, invariants: Invariants, confirmations: Confirmations
    ) -> None:
        self._engine = engine
        self._member = member = engine.member
        self._raft = member.node
        self._process = process
        self._invariants = invariants
        self._confirmations = confirmations
        self._durable = invariants.durable(member.id)
        self.situations = MemberObserver(engine, self._durable)
        self._applied = member.applied_index
        self._config: Configuration | None = None  # at the last check
        self._due: list[Callable[[], None]] = []
        self._delivered_indexes: set[int] = set()  # the entries whose results clients received
        self._forwarded: list[tuple[int, Message]] = []  # in the inbox, with the leader's term
        self._ever_forwarded: set[bytes] = set()
        self._open_removals: Counter[int] = Counter()  # requests without a response, by member ID

    def observe(self) -> None:
        """Check the step that the member has just taken. Raises InvariantViolation."""
        self.situations.observe()
        raft, applied = self._raft, self._member.applied_index
        if raft.leader_id == raft.state.id:
            self._confirmations.follow(raft, self._process.now_s())
        if self._forwarded:
            self._check_forwarded()
        if self._open_removals:
            self._check_removals()
        if raft.log.applied > applied:
            self.report("Raft counts an entry as applied too early", f"{raft.log.applied}")
        if applied != self._applied:
            self._check_applied()
        if raft.state.config is not self._config and not raft.log.snapshot:
            self._check_membership()
        while self._due:
            self._due.pop(0)()

    def after_step(self, check: Callable[[], None]) -> None:
        """Run `check` in the next `observe`, when the step's entries have been recorded."""
        self._due.append(check)

    def report(self, invariant: str, detail: str) -> None:
        """Make the next `observe` fail."""
        where = f"{self._member.id:x} at {self._process.now_s():.3f} s"
        self.after_step(partial(broken, invariant, f"{where}: {detail}"))

    # -- client requests ---------------------------------------------------------------------------

    def arrival(self) -> Arrival:
        """Describe the present moment, for a request that is arriving."""
        committed = max(self._invariants.last_committed, self._applied)  # also after a restore
        return Arrival(self._process.schedule.now_s, self._raft.term, committed)

    def is_confirmed(self, first_term: int, since_s: float) -> bool:
        """Whether this member knows that a leader of `first_term` or later led at `since_s`."""
        self._confirmations.follow(self._raft, self._process.now_s())
        terms = range(first_term, self._raft.term + 1)
        return self._confirmations.is_confirmed(self._member.id, terms, since_s)

    def requested(self, path: bytes, body: bytes) -> Callable[[bool], None] | None:
        """Record a client's request. Implements `sim.calls.Observer`."""
        method, arrival = path.removeprefix(_KV), self.arrival()
        if _is_write(method, body):
            return _on_success(self.after_step, partial(self._check_write, body, arrival))
        if path.endswith(b"?quorum=true") or _is_linearizable_read(method, body):
            return _on_success(self.check_read, arrival)
        if path == methods.MEMBER_REMOVE:
            member_id = MemberRemoveRequest.decode(body).ID
            self._open_removals[member_id] += 1
            return lambda _: self._open_removals.subtract([member_id])
        return None

    def _check_removals(self) -> None:
        for change, proposal, may_forward in self._engine.requests.proposals._changes:
            # An automatic removal has no request, and is never forwarded.
            is_requested = change.type == ConfChangeType.REMOVE_NODE and may_forward
            has_responded = self._open_removals.get(change.node_id) == 0
            if is_requested and has_responded and proposal.stage != DONE:
                self.report("a removal is proposed after its response", f"{change.node_id:x}")

    def check_read(self, arrival: Arrival) -> None:
        """Check a linearizable read that the member is serving now."""
        if not self.is_confirmed(arrival.term, arrival.time_s):
            self.report("a read without a quorum", f"{arrival}")
        if self._member.applied_index < arrival.committed:
            detail = f"{arrival}, applied {self._member.applied_index}"
            self.report("a read before a committed entry is applied", detail)

    def _check_write(self, body: bytes, arrival: Arrival) -> None:
        for index in range(arrival.committed + 1, self._member.applied_index + 1):
            entry = self._invariants.committed_entry(index)
            if entry is None or entry.type != EntryType.NORMAL or index in self._delivered_indexes:
                continue
            if body in entry.data and parse_internal(entry.data)[2] == body:
                self._delivered_indexes.add(index)
                return
        self.report("a response without its own entry", f"{body!r}, {arrival}")

    # -- peer messages -----------------------------------------------------------------------------

    def sent(self, message: Message) -> None:
        """Check a message that the member is about to send."""
        durable = self._durable
        if message.type == MessageType.READ_INDEX_RESP:
            self._confirmations.follow(self._raft, self._process.now_s())
        elif message.type == MessageType.VOTE:
            is_stored = durable.term >= message.term and (
                durable.holds(message.index, message.log_term)
                or self._raft.leader_id != 0  # the winner may have replaced the entry
            )
            if not is_stored:
                self.report("a vote request before it is on disk", f"{message}")

    def received(self, message: Message) -> None:
        """Record a message that is about to enter the member's inbox, unless that is full."""
        if len(self._engine.replication.mailbox._inbox) >= mailbox.INBOX_MAX:
            return
        self.situations.received(message)
        if message.type == MessageType.PROP and message.entries[0].type == EntryType.NORMAL:
            data = message.entries[0].data
            if data not in self._ever_forwarded and self._must_accept(self._raft.term, message):
                self._forwarded.append((self._raft.term, message))
            self._ever_forwarded.add(data)

    def _must_accept(self, term: int, proposal: Message) -> bool:
        raft = self._raft
        return (
            (raft.leader_id, raft.term, raft.successor_id) == (raft.state.id, term, 0)
            and {raft.state.id, proposal.from_} <= raft.state.config.members
            and not self._engine.context.trigger.is_stopped
        )

    def _check_forwarded(self) -> None:
        self._forwarded = [each for each in self._forwarded if self._must_accept(*each)]
        while self._forwarded and not self._engine.replication.mailbox.has_received:
            _, message = self._forwarded.pop()
            data = message.entries[0].data
            if not any(entry.data == data for entry in reversed(self._invariants.appended)):
                self.report("a forwarded proposal was dropped", f"{message}")

    # -- applying ----------------------------------------------------------------------------------

    def _check_applied(self) -> None:
        member, durable = self._member, self._durable
        before, index = self._applied, member.applied_index
        self._applied = index
        if not durable.holds(index, member.applied_term):
            detail = f"applied {index}, synced {durable.last_index}"
            self.report("an entry was applied before it is on disk", detail)
        for each in range(max(before + 1, self._raft.log.compacted + 1), index + 1):
            entry = self._invariants.committed_entry(each)
            if entry and entry.type != EntryType.NORMAL:
                self._check_change(entry, before)
        change = self._invariants.last_change(index)
        if change > max(before, durable.commit):
            detail = f"applied {change}, synced the commit index {durable.commit}"
            self.report("an applied membership change is not durable", detail)

    def _check_change(self, entry: Entry, applied_before: int) -> None:
        if self._config is None or self._invariants.last_change(entry.index - 1) > applied_before:
            return  # the voters before this change were not observed
        voters = sorted(self._config.voters)
        own_id, change = self._member.id, ConfChange.decode(entry.data)
        if len(voters) == 2 and change.node_id == own_id and self._member.is_removed:
            commit = min(self._invariants.durable(each).commit for each in voters)
            if own_id in voters and commit < entry.index:
                self.report("one of two voters learns of its removal first", f"{entry}, {commit}")
        fields = json.loads(change.context or b"{}")
        if fields.get("checkedWithVoters", voters) != voters:
            self.report("a membership change was checked with other voters", f"{entry}, {voters}")

    def _check_membership(self) -> None:
        member = self._member
        self._config = config = self._raft.state.config
        if member.is_sole_voter and config.voters != {member.id}:
            self.report("one of several voters acts as the only voter", f"{config}")
        earlier = self._invariants.configurations_until(member.applied_index)
        for former in {one for each in earlier for one in each.voters + each.learners}:
            if member.membership.is_removed(former) == (former in config.members):
                self.report("a removal is forgotten", f"{former:x} in {config}")


def _on_success[T](check: Callable[[T], None], argument: T) -> Callable[[bool], None]:
    return lambda has_succeeded: check(argument) if has_succeeded else None


def _is_write(method: bytes, body: bytes) -> bool:
    return method in (b"Put", b"DeleteRange") or (method == b"Txn" and _txn_writes(body))


def _txn_writes(body: bytes) -> bool:
    request = TxnRequest.decode(body)
    return any(op.request_put or op.request_delete_range for op in request.success)


@lru_cache(maxsize=256)
def _is_linearizable_read(method: bytes, body: bytes) -> bool:
    if method == b"Txn":
        ranges = [op.request_range for op in TxnRequest.decode(body).success]
        return bool(ranges) and all(each is not None and not each.serializable for each in ranges)
    return method == b"Range" and not RangeRequest.decode(body).serializable
