"""Checks that a history of the KV service is linearizable, by replaying it in revision order.

Every etcd response carries a revision, and exactly one write creates each revision. The order of
completed operations is therefore known, except among reads at one revision, which commute:

    rank of the write that created revision r: 2r      rank of a read at revision r: 2r + 1

    1. real time: an operation called after another has returned does not have a lower rank
    2. responses: when replayed in rank order, each request produces the recorded response
    3. gaps: a revision that no acknowledged write created must come from a write with unknown
       outcome, a lease expiry, or a revocation (whose response reports another revision)

A gap is filled from what any response or watcher showed of its revision, from events that a watcher
did not receive, from the writes that each key still needs (`lineage`), and from real-time order. A
search resolves the remaining gaps. It tries one candidate of each equivalence class (`symmetry`),
memoizing on (revision, data, candidates used). A history without gaps thus takes one pass, and the
search covers only unknown outcomes. Two branches with the same memo key may differ in past
revisions that a later read requests. If no candidate fits, the data at those revisions is therefore
added to the memo key, and the search restarts.

Serializable reads may be stale. They must match the state at their revision, which must not be in
the future. Within a session, no response may be older than an earlier response.

This module does not check errors, except those that refer to a revision. It also does not check
lease timing (`leases`) or watches (`watching`), although it uses watch events as evidence. `search`
handles histories without revisions.

Source: Wing and Gong 1993 and Lowe 2017 for the search. The ranks come from etcd's response header.
"""

import time
from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from math import inf
from types import MappingProxyType
from typing import Any, NamedTuple

from sim.check.case import NO_WRITER, Case, with_newest_before
from sim.check.history import Delete, Event, KeyValue, Operation, Revoke, Violation
from sim.check.lease_ends import Step
from sim.check.lineage import Lineage
from sim.check.model import FIRST_REVISION, Model, may_write
from sim.check.pool import Pool
from sim.check.v2_evidence import V2Evidence
from sim.check.v2_model import events_of
from sim.check.v2_records import V2Response

STEPS_MAX = 300_000
"""Revisions replayed again, in all wrong branches of the search together, before giving up."""
TRIES_MAX = 400_000
"""Open operations tried in gaps, beside one look at all for each gap, before giving up. The time
per try grows with the number of keys."""
RECENT_S = 10.0
"""A request that was made this long before its neighbours has hardly been executed with them."""

V2Done = tuple[Any, V2Response]
"""(request, response)"""
Denial = Callable[[int, Sequence[Event]], bool]


class Verdict(NamedTuple):
    """`violations` is empty if the history is linearizable.

    `changes` has the replayed events of each revision, against which watchers are checked.
    `ended_leases` maps a revision to the lease whose presumed expiry created it. `undecided` means
    that the search exceeded its budget without a result. `v2` has the results of the revisions that
    the v2 API created, including node expiries.
    """

    violations: list[Violation]
    changes: dict[int, list[Event]]
    ended_leases: dict[int, int]
    undecided: bool = False
    v2: Mapping[int, V2Done] = MappingProxyType({})


def check(
    operations: Sequence[Operation],
    seen: Mapping[int, Iterable[Event]] | None = None,
    denies: Denial | None = None,
    v2: V2Evidence | None = None,
    search_factor: int = 1,
    lease_ends: Mapping[int, Step] | None = None,
    first_revision: int = FIRST_REVISION,
    give_up_at_s: float = inf,
) -> Verdict:
    """Check a history that begins with an empty store.

    `seen` has events by revision from sources other than the operations, possibly only part of a
    revision (see `watching.seen_events`). `denies(revision, changes)` returns whether a watcher
    should have seen these changes and did not (`silence.Silence`). It only rules out guesses: if
    nothing else fits, the changes are accepted and the watcher is reported. `v2` is evidence from
    the v2 API, used in the same way. `search_factor` multiplies the search budget. `Case` describes
    `lease_ends`. Once `time.monotonic()` passes `give_up_at_s`, a search that has to backtrack is
    undecided.
    """
    case = Case(
        operations,
        seen or {},
        v2 or V2Evidence(),
        search_factor,
        lease_ends,
        first_revision,
        give_up_at_s,
    )
    violations = case.check_times() + check_sessions(operations)
    if violations:
        return Verdict(violations, {}, {})
    orphan = case.orphan()
    if orphan:
        verdict = Verdict([Violation("a revision has no write", f"revision {orphan}")], {}, {})
        return _prefer_replay_violation(case, verdict)
    if denies is not None:
        verdict = _search(case, Lineage(operations, case.seen, case.v2, first_revision), denies)
        if _is_good(verdict):
            return verdict
    verdict = _search(case, Lineage(operations, case.seen, None, first_revision), None)
    if _is_good(verdict) or verdict.undecided:
        return verdict
    return _prefer_replay_violation(case, verdict)


def _prefer_replay_violation(case: Case, verdict: Verdict) -> Verdict:
    """Prefer the violation that the replay finds, if any, because it is more precise."""
    plain = _Replay(case, None, None, with_pasts=True).run()
    return verdict if plain.undecided else plain


def _search(case: Case, lineage: Lineage, denies: Denial | None) -> Verdict:
    verdict = _Replay(case, lineage, denies, with_pasts=False).run()
    return verdict if _is_good(verdict) else _Replay(case, lineage, denies, with_pasts=True).run()


def _is_good(verdict: Verdict) -> bool:
    return not verdict.violations and not verdict.undecided


def check_sessions(operations: Sequence[Operation]) -> list[Violation]:
    """Within a session, no response is older than one that had returned before the call."""
    violations = []
    sessions: dict[int, list[Operation]] = defaultdict(list)
    for op in operations:
        if op.revision and op.return_s is not None:
            sessions[op.session].append(op)
    for ops in sessions.values():
        newest: Operation | None = None
        for op, newest in with_newest_before(ops):
            if newest is not None and op.revision < newest.revision:
                violations.append(Violation("a session goes back", f"{newest}\n  then {op}"))
                break
    return violations


class _Choice:
    """A revision at which the search has untried candidates."""

    __slots__ = ("mark", "options", "revision")

    def __init__(
        self, revision: int, mark: tuple[int, int], options: list[tuple[int, Operation]]
    ) -> None:
        self.revision = revision
        self.mark = mark
        self.options = options


class _Replay:
    """Replays revision by revision, and backtracks to the last choice on a mismatch."""

    def __init__(
        self, case: Case, lineage: Lineage | None, denies: Denial | None, with_pasts: bool
    ) -> None:
        self.case = case
        self.lineage = lineage
        self.denies = denies
        self.model = Model(case.unseen, case.first_revision)
        self.pool = Pool(case)
        self.dues = case.required_revokes()
        self.pasts = case.revisions_still_read() if with_pasts else defaultdict(list)
        self.tries = 0
        self.placed: list[tuple[int, int]] = []
        """(revision, i) of the filled gaps, ascending."""
        self.changes: dict[int, list[Event]] = {}
        self.v2: dict[int, V2Done] = {}
        self.choices: list[_Choice] = []
        self.failed: set[Hashable] = set()
        self.prints: dict[int, int] = {}
        """The data's fingerprint at each revision so far."""
        self.deepest: tuple[int, Violation] | None = None
        gaps = case.last_revision - case.first_revision - len(case.writers)
        self.steps_max = case.last_revision - case.first_revision + case.search_factor * STEPS_MAX
        self.tries_max = gaps * self.pool.size + case.search_factor * TRIES_MAX

    def run(self) -> Verdict:
        """Replay everything."""
        if not self._observe(self.case.first_revision):
            return self._verdict()
        revision = self.case.first_revision + 1
        steps = 0
        while revision <= self.case.last_revision:
            steps += 1
            if steps > self.steps_max or self.tries > self.tries_max:
                return Verdict([], {}, {}, undecided=True)
            if self._step(revision):
                revision += 1
                continue
            back = self._back()
            if back is None:
                return self._verdict()
            if time.monotonic() > self.case.give_up_at_s:
                return Verdict([], {}, {}, undecided=True)
            revision = back + 1
        return Verdict([], self.changes, self._ended_leases(), v2=self.v2)

    def _verdict(self) -> Verdict:
        assert self.deepest is not None
        return Verdict([self.deepest[1]], {}, {})

    def _ended_leases(self) -> dict[int, int]:
        """The gaps that were filled by a lease expiry instead of a request."""
        fillers = [(revision, self.case.open[index]) for revision, index in self.placed]
        return {
            revision: op.request.id
            for revision, op in fillers
            if op.client == NO_WRITER and type(op.request) is Revoke
        }

    # ---- forwards ----

    def _step(self, revision: int) -> bool:
        """Make `revision`; False if nothing fits."""
        writer = self.case.writers.get(revision)
        if writer is not None:
            return self._write(revision, writer, -1) and self._observe(revision)
        state = self._state(revision)
        if state in self.failed:
            return False
        options = self._candidates(revision)
        if not options:
            self._fail(revision, "a revision has no write", f"revision {revision}")
            return False
        if len(options) == 1:
            index, only = options[0]
            return self._write(revision, only, index) and self._observe(revision)
        self.failed.add(state)  # if an option succeeds, the search never returns here
        self.choices.append(_Choice(revision, self.model.mark(), options))
        return self._choose()

    def _state(self, revision: int) -> Hashable:
        """The memo key: the data, the open operations, and past data that later reads request."""
        pasts = tuple([self.prints[past] for past in self.pasts[revision]])
        return revision, self.model.fingerprint, self.pool.fingerprint, pasts

    def _choose(self) -> bool:
        choice = self.choices[-1]
        index, op = choice.options.pop()
        if not choice.options:
            self.choices.pop()
        return self._write(choice.revision, op, index) and self._observe(choice.revision)

    def _candidates(self, revision: int) -> list[tuple[int, Operation]]:
        """Open operations that may have made this revision; the likeliest last."""
        latest_s = self.case.deadlines[revision][0]
        fresh_s = self.case.written_s(revision) - RECENT_S
        due = set() if self.lineage is None else self.lineage.due(revision, self.model.kvs)
        if due is None:
            return []
        last: dict[Hashable, int] = {}
        for index in sorted(self.pool.unused(revision, self.model, due)):
            if self.case.floors[index] < 2 * revision and self.case.open[index].call_s <= latest_s:
                last[self.case.kinds[index]] = index  # those before it fit wherever it does
        fresh: list[tuple[int, Operation]] = []
        forgotten: list[tuple[int, Operation]] = []
        for index in last.values():
            op = self.case.open[index]
            if self._agrees(revision, op):
                is_fresh = op.call_s >= fresh_s or op.client == NO_WRITER
                (fresh if is_fresh else forgotten).append((index, op))
        return self._without_dominated(revision, forgotten + fresh[::-1])

    def _without_dominated(
        self, revision: int, options: list[tuple[int, Operation]]
    ) -> list[tuple[int, Operation]]:
        """Drop the expiries and deletes that remove the same keys as an acknowledged revoke.

        Once these keys are gone, the revoke can fill no later gap, but a delete can. Choosing the
        revoke therefore loses no linearization. Keeping the other options would double the search
        at every revoke.
        """
        revokes = {op.request: op for _, op in options if self.case.is_final_revoke(op, revision)}
        for revoke in revokes.values():
            removed = self._changes_of(revoke)
            options = [
                (index, op)
                for index, op in options
                if op is revoke
                or type(op.request) not in (Delete, Revoke)
                or self._changes_of(op) != removed
            ]
        return options

    def _changes_of(self, op: Operation) -> list[Event]:
        mark = self.model.mark()
        _, changes = self.model.apply(op.request)
        self.model.undo(mark)
        return changes

    def _agrees(self, revision: int, op: Operation) -> bool:
        """Whether `op` would write now, and just what was seen of this revision."""
        self.tries += 1
        mark = self.model.mark()
        response, changes = self.model.apply(op.request)
        self.model.undo(mark)
        if not changes or self._unseen(revision, changes) is not None:
            return False
        done = events_of(response, changes, self.model.created_of)
        if self.lineage is not None and self.lineage.denies(revision, changes):
            return False
        if self.denies is None:
            return not self.case.v2.contradicts(revision, done)
        return not (
            self.case.v2.denies(revision, op.request, done) or self.denies(revision, changes)
        )

    def _unseen(self, revision: int, changes: list[Event]) -> Event | KeyValue | None:
        """What was seen of `revision` and is not among `changes`."""
        kvs = {(event.kind, event.kv.key): event.kv for event in changes}
        for event in self.case.seen.get(revision, ()):
            if kvs.get((event.kind, event.kv.key)) != event.kv:
                return event
        for kv in self.case.shown.get(revision, {}).values():
            if kvs.get(("put", kv.key)) != kv:
                return kv
        return None

    def _write(self, revision: int, op: Operation, index: int) -> bool:
        if not self._revoked(2 * revision, index):
            return False
        response, changes = self.model.apply(op.request)
        if not changes:
            return self._fail(revision, "a write should have changed nothing", str(op))
        if index < 0 and response != op.response:
            return self._fail(revision, "a write has a wrong response", _instead(op, response))
        unseen = self._unseen(revision, changes)
        if unseen is not None:
            return self._fail(revision, "a change has no request", f"{unseen}\n  {op}")
        if index < 0 and self.denies is not None:
            done = events_of(response, changes, self.model.created_of)
            if self.case.v2.disputes(revision, done):
                return self._fail(revision, "a v2 watch received a wrong event", f"{done}\n  {op}")
        self.changes[revision] = changes
        if type(response) is V2Response:
            self.v2[revision] = (op.request, response)
        else:
            self.v2.pop(revision, None)
        if index >= 0:
            self.pool.use(index)
            self.placed.append((revision, index))
        return True

    def _observe(self, revision: int) -> bool:
        """Check that all reads at this revision match the current data."""
        if not self._revoked(2 * revision + 1, -1):
            return False
        self.prints[revision] = self.model.fingerprint
        known: dict[Any, Any] = {}
        for op in self.case.readers.get(revision, ()):
            request = op.request
            if request not in known:
                known[request] = self._ask(request)
            if known[request] != op.response:
                invariant = "a read has a wrong response"
                return self._fail(revision, invariant, _instead(op, known[request]))
        return True

    def _ask(self, request: Any) -> Any:
        if not may_write(request):
            return self.model.read(request)
        mark = self.model.mark()
        response, _ = self.model.apply(request)
        self.model.undo(mark)
        return response

    def _revoked(self, rank: int, index: int) -> bool:
        """Leases whose revoke had returned before anything of this rank have no keys left."""
        for due, revoke in self.dues.get(rank // 2, ()):
            if due != rank or (index >= 0 and self.case.open[index] is revoke):
                continue
            keys = self.model.keys_of_lease(revoke.request.id)
            if keys:
                return self._fail(rank // 2, "a revoked lease has keys", f"{keys} after {revoke}")
        return True

    # ---- backwards ----

    def _fail(self, revision: int, invariant: str, detail: str) -> bool:
        if self.deepest is None or revision >= self.deepest[0]:
            self.deepest = (revision, Violation(invariant, detail))
        return False

    def _back(self) -> int | None:
        """Take the next option of the last choice; its revision, or None if there is none."""
        while self.choices:
            choice = self.choices[-1]
            while self.placed and self.placed[-1][0] >= choice.revision:
                _, index = self.placed.pop()
                self.pool.give_back(index)
            self.model.undo(choice.mark)
            if self._choose():
                return choice.revision
        return None


def _instead(op: Operation, response: Any) -> str:
    return f"{op}\n  instead of {response}"
