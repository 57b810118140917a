"""Indexes a history for replay: which operation wrote each revision, and which ones read it.

This module also checks what needs no replay: real-time order, and errors that refer to a revision.
`linear` explains ranks and the handling of operations with unknown outcome.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from math import inf
from typing import Any

from sim.check.history import (
    COMPACTED,
    FUTURE_REVISION,
    Alarms,
    Compact,
    Disarm,
    Event,
    Grant,
    KeepAlive,
    KeyValue,
    Operation,
    Put,
    Range,
    Refused,
    Revoke,
    TimeToLive,
    Txn,
    Violation,
)
from sim.check.lease_ends import Step
from sim.check.model import FIRST_REVISION, has_written, may_write, seen_kvs, written_keys
from sim.check.symmetry import kinds_of, unseen_values
from sim.check.user_records import USER_REQUESTS
from sim.check.v2_evidence import V2Evidence
from sim.check.v2_records import V2Expire, V2Get, V2Set

NO_WRITER = -1
"""The client number for the expiries of leases and v2 nodes."""
# Requests that are served from possibly stale local state, or that do not concern keys.
_UNRANKED = (KeepAlive, TimeToLive, *USER_REQUESTS)


class Case:
    """An indexed history: the writer and the readers of each revision, and the open operations.

    `lease_ends` has the revoked leases, and when each revocation was proposed. If it is None, any
    lease may have expired at any time.
    """

    def __init__(
        self,
        operations: Sequence[Operation],
        seen: Mapping[int, Iterable[Event]],
        v2: V2Evidence,
        search_factor: int = 1,
        lease_ends: Mapping[int, Step] | None = None,
        first_revision: int = FIRST_REVISION,
        give_up_at_s: float = inf,
    ) -> None:
        self.first_revision = first_revision
        self.v2 = v2
        self.search_factor = search_factor
        self.give_up_at_s = give_up_at_s
        self.writers: dict[int, Operation] = {}
        self.readers: dict[int, list[Operation]] = defaultdict(list)
        self.ranked: list[Operation] = []
        """Answered and linearizable."""
        self.stale: list[Operation] = []
        """Answered serializable reads."""
        self.open: list[Operation] = []
        """What may fill a gap."""
        self.refused: list[Operation] = []
        self.compactions: list[Operation] = []
        self.violations: list[Violation] = []
        self.seen: dict[int, list[Event]] = {r: list(events) for r, events in seen.items()}
        self.shown: dict[int, dict[bytes, KeyValue]] = defaultdict(dict)
        self._leases: dict[int, float] = {}
        for op in operations:
            self._sort(op)
        if lease_ends is not None:
            self._leases = {
                lease: lease_ends[lease].begun_s for lease in self._leases if lease in lease_ends
            }
        for lease, called_s in self._leases.items():
            self.open.append(Operation(NO_WRITER, 0, 0, called_s, Revoke(lease)))
        known = (self.writers, self.readers, self.seen, self.shown, v2.events, v2.nodes)
        self.last_revision = max([first_revision, *(revision for by in known for revision in by)])
        self.deadlines = self._deadlines()
        shown = (value for _, value, _ in self._facts())
        self.unseen = unseen_values(operations, self.open, shown)
        """Values of open operations that no client has seen."""
        self.kinds = kinds_of(self.open, self.unseen)
        """By index of an open operation: equal for those that are as good as each other."""
        self.floors = self._floors()
        """By index of an open operation: the highest rank that had returned before its call."""
        self.pinned = self._pinned(operations)
        """id of an open operation -> the revision at which its value was seen."""
        self._last_attached = self._last_attachments()

    def _sort(self, op: Operation) -> None:
        request, response = op.request, op.response
        self._note_lease(op)
        if response is None:
            if may_write(request):
                self.open.append(op)
            elif type(request) is Compact:
                self.compactions.append(op)
        elif type(response) is Refused:
            self.refused.append(op)
        elif type(request) is Revoke:
            self.open.append(op)
            self.ranked.append(op)
        elif not isinstance(request, _UNRANKED):
            self._sort_answered(op)

    def _note_lease(self, op: Operation) -> None:
        request = op.request
        if type(request) is V2Set:
            if request.ttl_s:
                self.open.append(Operation(NO_WRITER, 0, 0, op.call_s, V2Expire(request.key)))
            return
        if type(request) is Grant:
            lease = request.id or getattr(op.response, "id", 0)
        else:
            lease = request.lease if type(request) is Put else 0
        if lease:
            self._leases[lease] = min(op.call_s, self._leases.get(lease, inf))
        if type(request) is Txn:
            for put in request.then + request.otherwise:
                if type(put) is Put and put.lease:
                    self._leases.setdefault(put.lease, op.call_s)

    def _sort_answered(self, op: Operation) -> None:
        if type(op.request) is Compact:
            self.compactions.append(op)
        if type(op.request) in (Compact, Grant, Alarms, Disarm):
            self.ranked.append(op)
            return
        for kv in seen_kvs(op.request, op.response):
            self.shown[kv.mod_revision][kv.key] = kv
        if is_stale(op.request):
            self.stale.append(op)
            self.readers[op.revision].append(op)
            return
        self.ranked.append(op)
        if not has_written(op.response):
            self.readers[op.revision].append(op)
        elif op.revision <= self.first_revision:
            self.violations.append(Violation("a write has no revision of its own", str(op)))
        elif op.revision in self.writers:
            both = f"{self.writers[op.revision]}\n  and {op}"
            self.violations.append(Violation("two writes have one revision", both))
        else:
            self.writers[op.revision] = op

    def _deadlines(self) -> dict[int, tuple[float, Operation | None]]:
        """By revision: when it or a later one was first seen. Its write was called by then."""
        first: dict[int, tuple[float, Operation | None]] = defaultdict(lambda: (inf, None))
        for op in self.ranked + self.stale:
            revision = min(op.revision, self.last_revision)
            if op.return_s is not None and op.return_s < first[revision][0]:
                first[revision] = (op.return_s, op)
        for revision in range(self.last_revision - 1, self.first_revision - 1, -1):
            if first[revision + 1][0] < first[revision][0]:
                first[revision] = first[revision + 1]
        return first

    def _pinned(self, operations: Sequence[Operation]) -> dict[int, int]:
        """Fix the revision of each operation that is the only possible writer of a seen value."""
        authors: dict[tuple[bytes, bytes], set[int]] = defaultdict(set)
        copied: set[bytes] = set()
        for op in operations:
            for put in puts_of(op.request):
                authors[put.key, put.value].add(id(op))
                if put.ignore_value:
                    copied.add(put.key)
        seen = {(key, value): revision for key, value, revision in self._facts()}
        pinned: dict[int, int] = {}
        for op in self.open:
            for put in puts_of(op.request):
                revision = seen.get((put.key, put.value))
                alone = len(authors[put.key, put.value]) == 1 and put.key not in copied
                if revision is not None and alone:
                    pinned[id(op)] = revision
        return pinned

    def _facts(self) -> Iterable[tuple[bytes, bytes, int]]:
        """(key, value, revision) of every key-value pair that a client observed."""
        for kvs in self.shown.values():
            yield from ((kv.key, kv.value, kv.mod_revision) for kv in kvs.values())
        for events in self.seen.values():
            kvs_put = (event.kv for event in events if event.kind == "put")
            yield from ((kv.key, kv.value, kv.mod_revision) for kv in kvs_put)
        for nodes in self.v2.nodes.values():
            yield from ((node.key, node.value, node.modified) for node in nodes.values())

    def _last_attachments(self) -> dict[int, float]:
        """By lease: the last revision that may have attached a key to the lease."""
        writes = [*sorted(self.writers.items()), *((inf, op) for op in self.open)]
        return {put.lease: revision for revision, op in writes for put in puts_of(op.request)}

    def is_final_revoke(self, op: Operation, revision: int) -> bool:
        """Whether `op` is an acknowledged revoke of a lease that gains no key after `revision`."""
        return (
            type(op.request) is Revoke
            and op.return_s is not None
            and self._last_attached.get(op.request.id, inf) < revision
        )

    def written_s(self, revision: int) -> float:
        """When the last acknowledged write up to this revision was called."""
        while revision > self.first_revision and revision not in self.writers:
            revision -= 1
        return self.writers[revision].call_s if revision in self.writers else 0.0

    def revisions_still_read(self) -> dict[int, list[int]]:
        """By gap: the revisions before it that are still read at it or later."""
        until: dict[int, int] = {}
        for revision, ops in [*self.readers.items(), *((r, [w]) for r, w in self.writers.items())]:
            for past in {
                past for op in ops for past in _read_revisions(op.request) if past < revision
            }:
                until[past] = max(revision, until.get(past, 0))
        read_revisions = sorted(until)
        revisions_still_read: dict[int, list[int]] = {}
        place = 0
        active: list[int] = []
        for revision in range(self.first_revision + 1, self.last_revision + 1):
            if revision in self.writers:
                continue
            first = place
            while place < len(read_revisions) and read_revisions[place] < revision:
                place += 1
            active = [
                past for past in active + read_revisions[first:place] if until[past] >= revision
            ]
            revisions_still_read[revision] = active
        return revisions_still_read

    # ---- real time ----

    def check_times(self) -> list[Violation]:
        """Check that an operation called after another has returned has no lower rank."""
        for op, newest in with_newest_before(self.ranked):
            if newest is not None and rank_of(op) < rank_of(newest):
                invariant = "a write went back in time" if _writes(op) else "a stale read"
                self.violations.append(Violation(invariant, f"{newest}\n  returned before {op}"))
        for op in self.writers.values():
            seen_s, by = self.deadlines[op.revision]
            if seen_s < op.call_s:
                detail = f"{by}\n  returned before {op}"
                self.violations.append(Violation("a revision was seen before its write", detail))
        self._check_refusals()
        self._check_compacted_reads()
        return self.violations

    def _check_refusals(self) -> None:
        """Check that a revision is rejected as future or compacted only when it is."""
        for op in self.refused:
            revision = getattr(op.request, "revision", 0)
            if not revision:
                continue
            reason = op.response.reason
            if reason == FUTURE_REVISION and not getattr(op.request, "serializable", False):
                known = [
                    o for o in self.ranked if _returned_before(o, op) and o.revision >= revision
                ]
                if known:
                    detail = f"{known[0]}\n  returned before {op}"
                    self.violations.append(Violation("a stale read", detail))
            elif (
                reason == COMPACTED
                and type(op.request) is Range
                and not any(_called_by(c, op) for c in self._compacting(revision))
            ):
                self.violations.append(
                    Violation("an uncompacted revision was reported as compacted", str(op))
                )

    def _compacting(self, revision: int) -> list[Operation]:
        return [op for op in self.compactions if op.request.revision > revision]

    def _check_compacted_reads(self) -> None:
        for read in self.ranked:
            read_revisions = getattr(read.request, "revision", 0)
            if type(read.request) is Range and read_revisions:
                for compaction in self._compacting(read_revisions):
                    if _returned_before(compaction, read):
                        detail = f"{compaction}\n  returned before {read}"
                        self.violations.append(Violation("a compacted revision was read", detail))
                        break

    def _floors(self) -> list[int]:
        floors = [0] * len(self.open)
        ended = sorted(self.ranked, key=lambda op: op.return_s or 0.0)
        place = highest = 0
        for index in sorted(range(len(self.open)), key=lambda index: self.open[index].call_s):
            op = self.open[index]
            while place < len(ended) and _returned_before(ended[place], op):
                highest = max(highest, rank_of(ended[place]))
                place += 1
            floors[index] = highest
        return floors

    def orphan(self) -> int:
        """A revision with an observed change that no open operation can explain, or 0."""
        by_key: dict[bytes | None, list[int]] = defaultdict(list)
        for index, op in enumerate(self.open):
            for key in written_keys(op.request) or (None,):
                by_key[key].append(index)
        for revision in sorted({*self.seen, *self.shown}.difference(self.writers)):
            facts = [(event.kind, event.kv) for event in self.seen.get(revision, ())]
            facts += [("put", kv) for kv in self.shown.get(revision, {}).values()]
            latest_s = self.deadlines[revision][0]
            if facts and not any(
                self.floors[index] < 2 * revision
                and self.open[index].call_s <= latest_s
                and all(_may_make(self.open[index].request, kind, kv) for kind, kv in facts)
                for key in (facts[0][1].key, None)
                for index in by_key[key]
            ):
                return revision
        return 0

    def required_revokes(self) -> dict[int, list[tuple[int, Operation]]]:
        """Revision -> (rank, revoke) that must have happened before anything of that rank."""
        required_revokes: dict[int, list[tuple[int, Operation]]] = defaultdict(list)
        calls = sorted(self.ranked, key=lambda op: op.call_s)
        lowest = [rank_of(op) for op in calls]
        for place in range(len(lowest) - 2, -1, -1):
            lowest[place] = min(lowest[place], lowest[place + 1])
        for revoke in self.open:
            if revoke.return_s is not None:
                later = bisect_right(calls, revoke.return_s, key=lambda op: op.call_s)
                if later < len(calls):
                    required_revokes[lowest[later] // 2].append((lowest[later], revoke))
        return required_revokes


def puts_of(request: Any) -> Iterable[Put]:
    """All puts that a request may do."""
    if type(request) is Put:
        yield request
    elif type(request) is V2Set:
        yield Put(request.key, request.value, ignore_value=request.refresh)
    elif type(request) is Txn:
        for one in request.then + request.otherwise:
            yield from puts_of(one)


def _may_make(request: Any, kind: str, kv: KeyValue) -> bool:
    """Whether a request can have made a change."""
    if kind == "put":
        puts = [put for put in puts_of(request) if put.key == kv.key]
        return any(put.ignore_value or put.value == kv.value for put in puts)
    keys = written_keys(request)
    return (keys is None or kv.key in keys) and type(request) not in (Put, V2Set)


def _read_revisions(request: Any) -> Iterable[int]:
    """The revisions that a request wants to read at."""
    if type(request) is Range and request.revision:
        yield request.revision
    elif type(request) is Txn:
        for one in request.then + request.otherwise:
            yield from _read_revisions(one)


def is_stale(request: Any) -> bool:
    """Whether a read is served from a member's local state."""
    if type(request) is V2Get:
        return not request.quorum
    return type(request) is Range and request.serializable


def _writes(op: Operation) -> bool:
    return has_written(op.response)


def _returned_before(first: Operation, then: Operation) -> bool:
    return first.return_s is not None and first.return_s < then.call_s


def _called_by(first: Operation, then: Operation) -> bool:
    return then.return_s is None or first.call_s <= then.return_s


def with_newest_before(
    ops: list[Operation],
) -> Iterable[tuple[Operation, Operation | None]]:
    """Each operation with the one of the highest rank that had returned before its call."""
    by_return = sorted(ops, key=lambda op: op.return_s or 0.0)
    newest: Operation | None = None
    place = 0
    for op in sorted(ops, key=lambda op: op.call_s):
        while place < len(by_return) and (by_return[place].return_s or 0.0) < op.call_s:
            ended = by_return[place]
            if newest is None or rank_of(ended) > rank_of(newest):
                newest = ended
            place += 1
        yield op, newest


def rank_of(op: Operation) -> int:
    return 2 * op.revision if has_written(op.response) else 2 * op.revision + 1
