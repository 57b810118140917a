"""Checks Raft's invariants after every step of every member, and before every message is sent.

    election safety       there is at most one leader per term                    (Raft figure 3)
    votes                 a member votes at most once per term, even across crashes; a leader
                          has the votes of a majority; a candidate counts only real votes; no
                          member votes for a less recent log                        (5.2, 5.4.1)
    campaigns             only a voter campaigns, and only with all committed configuration
                          changes applied                                                  (4.1)
    log matching          entries with equal (index, term) are identical on all members, and so
                          are their predecessors; a leader only appends                    (5.3)
    leader completeness   a new leader's log contains all previously committed entries     (5.4)
    commitment            a leader commits only an entry of its own term that is on disk at a
                          majority of its voters, and counts only what they acknowledged in its
                          term; a follower commits only what matches its leader   (5.4.2, 10.2.1)
    state machine safety  no two members commit different entries at one index             (5.4.3)
    at most once          no request is committed at two indexes
    persistence           a vote or acknowledgment is on disk before it is sent     (figure 2, 3.8)
    durability            synced data survives a restart; term and vote never regress; only a
                          conflicting entry or snapshot shortens a log
    order                 applied <= committed <= last; terms never decrease along a log; the
                          commit index never decreases between restarts
    configuration         all members have the same configuration at the same index, and it
                          matches their member list; a leader has at most one pending change (4.1)

The numbers refer to sections of the Raft paper and dissertation. A check reads only the log entries
added since the previous check. `durable` supplies the on-disk state. The first violation raises
`InvariantViolation` and stops the run.
"""

from bisect import insort
from typing import Final

from petcd.core.cluster import Membership
from petcd.core.member.bare_requests import request_id_of
from petcd.core.raft.candidate import Candidate
from petcd.core.raft.configuration import Configuration
from petcd.core.raft.kinds import EntryType, MessageType
from petcd.core.raft.node import Node
from petcd.core.raft.types import ConfState, Entry, Message
from petcd.wire.stamp import stamp_of
from sim.check.durable import Durable
from sim.check.history import Violation
from sim.check.lease_ends import LeaseEnds
from sim.check.raft_state import Role, role_of, term_at
from sim.check.sampler import Sampler

_LEADER: Final = Role.LEADER
_STAMP_TIME_BYTES: Final = 6
_VOTE_RESP: Final = MessageType.VOTE_RESP
_APP_RESP: Final = MessageType.APP_RESP


class InvariantViolation(Exception):
    """An invariant is violated."""

    def __init__(self, invariant: str, detail: str) -> None:
        super().__init__(f"{invariant}: {detail}")
        self.violation = Violation(invariant, detail)


class _View:
    """One member's state at the previous check. `terms` has the terms of its log entries."""

    __slots__ = (
        "applied",
        "base",
        "committed",
        "compared",
        "conf_index",
        "config",
        "durable",
        "last_index",
        "last_term",
        "raft",
        "role",
        "stable",
        "term",
        "terms",
        "vote",
    )  # fmt: skip

    def __init__(self) -> None:
        self.durable = Durable()
        self.raft: Node | None = None
        self.term = 0
        self.vote = 0
        self.role = Role.FOLLOWER
        self.committed = 0
        self.applied = 0
        self.stable = 0, 0  # the index and term at `durable`
        self.last_index = 0
        self.last_term = 0
        self.config: Configuration | None = None
        self.compared: Configuration | None = None
        self.base = 0
        self.terms: list[int] = []
        self.conf_index = 0
        """The last configuration change in its log."""

    def term_at(self, index: int) -> int:
        """The term last seen at an index, -1 if it was not seen."""
        place = index - self.base - 1
        return self.terms[place] if 0 <= place < len(self.terms) else -1


class Invariants:
    """Checks the invariants over one cluster's lifetime. Members are identified by Raft ID.

    All entries are reported to `lease_ends`.
    """

    def __init__(self, lease_ends: LeaseEnds | None = None, initial_members: int = 0) -> None:
        # A restored cluster starts after the entries of its initial members, so configurations are
        # comparable only from the last of those entries on.
        self._bootstrap_index = initial_members
        self._lease_ends = lease_ends
        self.sampler = Sampler()
        """Shared by the `restart` checks of all members."""
        self.foreign: set[int] = set()
        """The members that run on a disk of another history, whose messages are not recorded."""
        self._found: InvariantViolation | None = None
        self._views: dict[int, _View] = {}
        self._leaders: dict[int, int] = {}
        self._inherited: dict[int, tuple[int, list[int]]] = {}
        """term -> the `base` and `terms` of its leader's log at the election."""
        self._votes: dict[tuple[int, int], int] = {}
        """(voter, term) -> the candidate that received the vote."""
        self._candidates: dict[tuple[int, int], tuple[int, int]] = {}
        """(candidate, term) -> the term and index of its last entry."""
        self._acknowledged: dict[tuple[int, int], int] = {}
        """(member, term) -> the highest index that it acknowledged."""
        self._announced: dict[int, int] = {}
        """member -> the highest commit index that a message to it has justified."""
        self._entries: dict[tuple[int, int], tuple[int, Entry]] = {}
        """(index, term) -> (the preceding entry's term, the entry), on every member."""
        self.appended: list[Entry] = []
        """Every entry that any log has had, in the order of appearance."""
        self.committed: list[Entry] = []
        self._first_indexes: dict[object, int] = {}
        """A request's ID and origin -> the index at which it was first committed."""
        self._committed: dict[int, tuple[int, int]] = {}
        """index -> (term of the entry, term in which it was first seen committed)."""
        self.last_committed = 0
        self._conf_indexes: list[int] = []
        """Committed configuration changes, ascending."""
        self._configurations: dict[int, ConfState] = {}
        """Index of a configuration change -> the resulting configuration."""

    def durable(self, member: int) -> Durable:
        """The record of a member's disk."""
        return self._view(member).durable

    def committed_entry(self, index: int) -> Entry | None:
        """Return the entry that is known to be committed at `index`."""
        known = self._committed.get(index)
        return None if known is None else self._entries[index, known[0]][1]

    @property
    def leaders_seen(self) -> int:
        """The number of terms that had a leader."""
        return len(self._leaders)

    def replaced(self, member: int) -> None:
        """Forget a member whose disk was deliberately erased and whose ID is no longer used."""
        self._views.pop(member, None)

    def _view(self, member: int) -> _View:
        view = self._views.get(member)
        if view is None:
            view = self._views[member] = _View()
        return view

    # ---- after every step ----

    def observe(self, member: int, raft: Node) -> None:
        """Check a member that has taken a step or has just started."""
        if self._found is not None:
            raise self._found
        view = self._views.get(member)
        if view is None:
            view = self._view(member)
        if view.durable.forgotten:
            broken("what was synced is forgotten", f"{member:x} had {view.durable.forgotten}")
        if raft is not view.raft:
            self._check_start(member, view, raft)
        log = raft.log
        if raft.term != view.term or raft.state.vote != view.vote:
            self._check_vote(member, view, raft)
        last = log.last
        if last != view.last_index or log.last_term != view.last_term:
            self._check_log(member, view, raft, last)
        role = role_of(raft)
        if role == _LEADER and not _has_led(view, raft):
            self._check_new_leader(member, view, raft)
        elif isinstance(raft.role, Candidate):
            self._check_candidate(member, view, raft, raft.role)
        if (log.durable, term_at(log, log.durable)) != view.stable and log.snapshot is None:
            self._check_stable(member, view, raft)
        if log.committed != view.committed:
            self._check_commit(member, view, raft)
        if log.applied != view.applied or raft.state.config is not view.config:
            self._check_applied(member, view, raft)
        view.term, view.vote, view.role = raft.term, raft.state.vote, role

    def _check_start(self, member: int, view: _View, raft: Node) -> None:
        """Check that a restarted member has all the data that it had synced."""
        durable = view.durable
        if raft.term < durable.term:
            broken("a term went back", f"{member:x} had synced {durable.term}, has {raft.term}")
        if raft.term == durable.term and durable.vote not in (0, raft.state.vote):
            detail = f"{member:x} had synced a vote for {durable.vote:x} in term {raft.term}"
            broken("a vote was changed", f"{detail}, has {raft.state.vote:x}")
        log = raft.log
        last = durable.last_index
        if last and last > log.compacted and term_at(log, last) != durable.term_at(last):
            detail = f"{member:x} had synced entry {last} of term {durable.term_at(last)}"
            broken("what was synced is forgotten", f"{detail}, has up to {log.last}")
        view.raft = raft
        view.term, view.vote, view.role = raft.term, raft.state.vote, Role.FOLLOWER
        view.committed = view.applied = view.last_index = view.last_term = 0
        view.base, view.terms = log.compacted, []
        view.config, view.stable = None, (log.durable, term_at(log, log.durable))

    def _check_vote(self, member: int, view: _View, raft: Node) -> None:
        if raft.term < view.term:
            broken("a term went back", f"{member:x}: {view.term} to {raft.term}")
        if raft.term == view.term and view.vote != 0:
            detail = f"{member:x}: {view.vote:x} to {raft.state.vote:x} in term {raft.term}"
            broken("a vote was changed", detail)
        own = (raft.log.last_term, raft.log.last)
        candidate = self._candidates.get((raft.state.vote, raft.term), own)
        if raft.state.vote != member and candidate < own == (view.last_term, view.last_index):
            broken("a vote for a less recent log", f"{member:x} with {own} for {candidate}")

    # ---- the log ----

    def _check_log(self, member: int, view: _View, raft: Node, last: int) -> None:
        """Scan the log backwards to the last unchanged entry, and check the entries after it."""
        log = raft.log
        first = log.compacted + 1
        start = last + 1
        while start > first:
            known = view.term_at(start - 1)
            if known >= 0 and known == term_at(log, start - 1):
                break
            start -= 1
        if start <= view.last_index and _has_led(view, raft):
            detail = f"{member:x} replaced {start} to {view.last_index} in term {raft.term}"
            broken("a leader changed its own log", detail)
        if last < view.last_index and view.term_at(last) == log.last_term:
            detail = f"{member:x} dropped {last + 1} to {view.last_index} in term {raft.term}"
            broken("entries were discarded without a conflict", detail)
        if start <= view.conf_index:
            view.conf_index = 0
        if start == first and view.term_at(first - 1) != term_at(log, first - 1):
            view.base, view.terms = first - 1, []
        else:
            del view.terms[start - view.base - 1 :]
        if start <= last:
            self._check_entries(member, view, raft, start, last)
        view.last_index, view.last_term = last, log.last_term

    def _check_stable(self, member: int, view: _View, raft: Node) -> None:
        index, term = view.stable = raft.log.durable, term_at(raft.log, raft.log.durable)
        if index > raft.log.compacted and not view.durable.holds(index, term):
            broken("an entry counts as stable before it is on disk", f"{member:x}: {index}")

    def _check_entries(self, member: int, view: _View, raft: Node, lo: int, hi: int) -> None:
        log = raft.log
        before = max(term_at(log, lo - 1), 0)
        for index, entry in enumerate(log.between(lo - 1, hi), lo):
            term = entry.term
            if entry.index != index or term < before or term > raft.term:
                detail = f"{member:x} in term {raft.term} holds {entry} at {index} after {before}"
                broken("a log out of order", detail)
            if (index, term) not in self._entries:
                self._entries[index, term] = before, entry
                self.appended.append(entry)
                if self._lease_ends is not None:
                    self._lease_ends.appended(entry)
            known_before, known = self._entries[index, term]
            is_same = (known.type, known.data) == (entry.type, entry.data)
            if not is_same or (known_before != before and 0 not in (known_before, before)):
                detail = f"{member:x} holds another entry {index} of term {term}: {entry}"
                broken("logs do not match", detail)
            if entry.type != EntryType.NORMAL:
                self._check_change(member, view, raft, index, term)
            view.terms.append(term)
            before = term

    def _check_change(self, member: int, view: _View, raft: Node, index: int, term: int) -> None:
        """Check that a leader proposes a configuration change only after applying the previous one.

        The bootstrap entries have term 1, and no leader has proposed them.
        """
        before, view.conf_index = view.conf_index, index
        if term == raft.term and role_of(raft) == _LEADER and raft.log.applied < before < index:
            detail = f"{member:x} proposed {index} and had applied {raft.log.applied}"
            broken("two changes of the configuration under way", f"{detail}, after {before}")

    # ---- candidates and leaders ----

    def _check_candidate(self, member: int, view: _View, raft: Node, role: Candidate) -> None:
        if view.role == Role.FOLLOWER and view.config is not None:
            change = self.last_change(view.committed)
            if change > raft.log.applied:
                detail = f"{member:x} has applied {raft.log.applied}, but not {change}"
                broken("a campaign with an unapplied membership change", detail)
            if member not in view.config.voters | raft.state.config.voters:
                broken("a campaign by a non-voter", f"{member:x} in {raft.state.config}")
        if not role.is_pre_vote:
            counted = {voter for voter, is_granted in role.votes.items() if is_granted}
            if uncast := counted - self._voted_for(member, raft.term):
                broken("a vote was counted but not cast", f"{member:x} counts {uncast}")

    def _check_new_leader(self, member: int, view: _View, raft: Node) -> None:
        term = raft.term
        other = self._leaders.setdefault(term, member)
        if other != member:
            broken("two leaders in one term", f"{member:x} and {other:x} in term {term}")
        log = raft.log
        self._inherited[term] = view.base, view.terms.copy()
        earlier = (e.index for e in reversed(self.committed) if self._committed[e.index][1] < term)
        index = next(earlier, 0)
        if index and index > log.compacted:
            held, wanted = term_at(log, index), self._committed[index][0]
            if held != wanted:
                detail = f"{member:x} leads term {term} without entry {index} of term {wanted}"
                broken("a leader lacks a committed entry", f"{detail}; its own is of {held}")
        if view.conf_index > log.applied and raft.leader and raft.leader.may_change:
            detail = f"{member:x} leads term {term}, and would not wait for {view.conf_index}"
            broken("a new leader overlooks a membership change", detail)
        if not self._is_quorum(raft.state.config, view.config, self._voted_for(member, term)):
            voters = sorted(self._voted_for(member, term))
            detail = f"{member:x} leads term {term} with the votes of {voters}"
            broken("a leader without a majority", f"{detail} in {raft.state.config}")

    def _voted_for(self, candidate: int, term: int) -> set[int]:
        found = set(self.foreign)
        for voter, view in self._views.items():
            if voter == candidate:
                durable = view.durable
                voted = durable.term > term or (durable.term, durable.vote) == (term, candidate)
            else:
                voted = self._votes.get((voter, term)) == candidate
            if voted:
                found.add(voter)
        return found

    def _is_quorum(
        self, config: Configuration, before: Configuration | None, members: set[int]
    ) -> bool:
        """Whether `members` are a quorum now, or in the configuration at the previous check."""
        return has_majorities(config, members) or (
            before is not None and before is not config and has_majorities(before, members)
        )

    # ---- committing and applying ----

    def _check_commit(self, member: int, view: _View, raft: Node) -> None:
        log = raft.log
        committed = log.committed
        if committed < view.committed or committed > log.last:
            detail = f"{member:x}: {view.committed} to {committed} of {log.last}"
            broken("a commit index out of order", detail)
        is_following = view.config is not None and view.role == role_of(raft) == Role.FOLLOWER
        if is_following and committed > self._announced.get(member, 0):
            broken("a follower committed without evidence", f"{member:x}: {committed}")
        before_deposed = self._committed_before_deposed(member, view, raft)
        for index in range(max(view.committed + 1, log.compacted + 1), committed + 1):
            term = term_at(log, index)
            commit_term = view.term if index <= before_deposed else raft.term
            known = self._committed.get(index)
            if known is None:
                self._committed[index] = (term, commit_term)
                self.last_committed = max(self.last_committed, index)
                if self._lease_ends is not None:
                    self._lease_ends.committed(index, term)
                self.committed.append(self._entries[index, term][1])
                self._check_once(self.committed[-1])
                if self.committed[-1].type != EntryType.NORMAL:
                    insort(self._conf_indexes, index)
            elif known[0] != term:
                detail = f"{member:x} committed entry {index} of term {term}, others of {known[0]}"
                broken("members committed different entries", detail)
            elif commit_term < known[1] and (_has_led(view, raft) or index <= before_deposed):
                # Delayed acknowledgements let a deposed leader commit after its successor.
                self._committed[index] = (term, commit_term)
        if _has_led(view, raft):
            self._check_quorum(member, view, raft)
        view.committed = committed

    def _committed_before_deposed(self, member: int, view: _View, raft: Node) -> int:
        """Return the last index that a leader committed in the step that ended its term, or 0."""
        log = raft.log
        if view.role != _LEADER or raft.term == view.term:
            return 0
        for index in range(log.committed, max(view.committed, log.compacted), -1):
            held = {
                one for one in self._views if self._acknowledged.get((one, view.term), 0) >= index
            }
            if view.durable.holds(index, view.term):
                held.add(member)
            is_own = term_at(log, index) == view.term
            if is_own and self._is_quorum(raft.state.config, view.config, held):
                return index
        return 0

    def _check_once(self, entry: Entry) -> None:
        """A request has one ID and one origin, however often it is proposed."""
        if stamp := stamp_of(entry.data):
            name = request_id_of(entry.data) if entry.type == EntryType.NORMAL else entry.data
            first = self._first_indexes.setdefault((name, stamp[:-_STAMP_TIME_BYTES]), entry.index)
            if first != entry.index and name:  # the suite `raft` has no requests
                broken("a proposal was applied twice", f"{entry}, first at {first}")

    def _check_quorum(self, member: int, view: _View, raft: Node) -> None:
        """Check that the on-disk state justifies the commit index that this leader has advanced."""
        index = raft.log.committed
        term = term_at(raft.log, index)
        if term != raft.term:
            detail = f"{member:x} in term {raft.term} committed entry {index} of term {term}"
            broken("an old entry was committed by counting", detail)
        held = {one for one, each in self._views.items() if each.durable.holds(index, term)}
        held |= self.foreign
        held -= {one for one, progress in raft.replicas.items() if progress.match < index}
        if not self._is_quorum(raft.state.config, view.config, held):
            detail = f"{member:x} committed entry {index}, which only {sorted(held)} hold"
            broken("committed without a majority", f"{detail} of {raft.state.config}")
        for peer, progress in raft.replicas.items():
            is_recorded = peer != member and peer not in self.foreign
            if is_recorded and progress.match > self._acknowledged.get((peer, term), 0):
                detail = f"{member:x} in term {term} has {progress} for {peer:x}"
                broken("an acknowledgement was counted but not sent", detail)

    def _commit_term(self, index: int) -> int:
        """Return the lowest term in which the entry is known to have been committed, or 0."""
        return self._committed.get(index, (0, 0))[1]

    def _check_applied(self, member: int, view: _View, raft: Node) -> None:
        log = raft.log
        applied, config = log.applied, raft.state.config
        if applied < view.applied or applied > log.committed:
            detail = f"{member:x}: {view.applied} to {applied}, committed {log.committed}"
            broken("an applied index out of order", detail)
        if applied > view.applied > 0 and self._commit_term(applied) > view.durable.term:
            broken("an entry is applied before its term is on disk", f"{member:x}: {applied}")
        view.applied = applied
        if config is view.config:
            return
        view.config = config
        snapshot = log.snapshot
        index = applied if snapshot is None else max(applied, snapshot.metadata.index)
        change = self.last_change(index)
        if index < self._bootstrap_index:
            return
        found = config.to_state()
        if change and found != self._configurations.setdefault(change, found):
            wanted = self._configurations[change]
            detail = f"{member:x} has {found} at {index}, others had {wanted} since {change}"
            broken("members disagree about the configuration", detail)

    def last_change(self, index: int) -> int:
        """The last committed configuration change up to an index, 0 if there was none."""
        for change in reversed(self._conf_indexes):
            if change <= index:
                return change
        return 0

    def configurations_until(self, index: int) -> list[ConfState]:
        """Return the configurations that members have had up to `index`."""
        return [each for change, each in self._configurations.items() if change <= index]

    def compare(self, member: int, raft: Node, membership: Membership) -> None:
        """Check that Raft and the member list agree on the voters and learners.

        The check runs after a configuration change, unless a snapshot is being installed.
        """
        view, config = self._views.get(member) or self._view(member), raft.state.config
        if config is view.compared or raft.log.snapshot is not None:
            return
        if raft.log.applied < self._bootstrap_index:
            return
        view.compared = config
        listed = membership.members()
        voters = {one.id for one in listed if not one.is_learner}
        learners = {one.id for one in listed if one.is_learner}
        if voters != config.voters or learners != config.learners:
            detail = f"{member:x} has {config}, listed are {listed}"
            broken("raft and the list of members disagree", detail)

    # ---- before a message leaves ----

    def sent(self, member: int, message: Message) -> None:
        """Check that a vote or acknowledgment is durable before a member sends it.

        This method runs inside the member's code, so the next `observe` raises any violation.
        """
        kind = message.type
        if message.commit or kind == MessageType.SNAP:
            self._announce(message)
        if kind == MessageType.VOTE:
            self._candidates[member, message.term] = message.log_term, message.index
        if message.reject or kind not in (_VOTE_RESP, _APP_RESP) or message.to == member:
            return
        durable = self._view(member).durable
        try:
            if kind == _VOTE_RESP:
                self._check_promise(member, message, durable)
            else:
                self._check_acknowledgement(member, message, durable)
        except InvariantViolation as found:
            self.report(found)

    def report(self, violation: InvariantViolation) -> None:
        """Make the next `observe` raise a violation that was found inside a member's code."""
        self._found = self._found or violation

    def _announce(self, message: Message) -> None:
        """Record a leader's commit index, as far as the receiver's log is known to match."""
        to = message.to
        if message.type == MessageType.SNAP and message.snapshot is not None:
            index = message.snapshot.metadata.index
        elif message.type == MessageType.APP:
            index = min(message.commit, message.index + len(message.entries))
        else:
            index = min(message.commit, self._acknowledged.get((to, message.term), 0))
        self._announced[to] = max(index, self._announced.get(to, 0))

    def _check_promise(self, member: int, message: Message, durable: Durable) -> None:
        term, candidate = message.term, message.to
        before = self._votes.setdefault((member, term), candidate)
        if before != candidate:
            detail = f"{member:x} voted for {before:x} and {candidate:x} in term {term}"
            broken("two votes in one term", detail)
        if durable.term <= term and (durable.term, durable.vote) != (term, candidate):
            detail = f"{member:x} sends {message} and has synced {durable.term}, {durable.vote:x}"
            broken("a vote before it is on disk", detail)

    def _check_acknowledgement(self, member: int, message: Message, durable: Durable) -> None:
        key = member, message.term
        self._acknowledged[key] = max(message.index, self._acknowledged.get(key, 0))
        if durable.term < message.term:
            detail = f"{member:x} sends {message} and has synced term {durable.term}"
            broken("an acknowledgement before the term is on disk", detail)
        if durable.last_index < message.index:
            detail = f"{member:x} sends {message} and has synced up to {durable.last_index}"
            broken("an acknowledgement before the entries are on disk", detail)
        base, terms = self._inherited.get(message.term, (message.index, []))
        position = message.index - base - 1
        if position >= 0 and durable.term == message.term:
            term = terms[position] if position < len(terms) else message.term
            if not durable.holds(message.index, term):
                broken("an acknowledgement of another leader's entry", f"{member:x}: {message}")


def broken(invariant: str, detail: str) -> None:
    """Raise `InvariantViolation`."""
    raise InvariantViolation(invariant, detail)


def _has_led(view: _View, raft: Node) -> bool:
    """Whether the member has been the leader of one term since the previous check."""
    return role_of(raft) == _LEADER and view.role == _LEADER and raft.term == view.term


def has_majorities(config: Configuration, members: set[int]) -> bool:
    """Whether `members` are a quorum. Deliberately independent of the code under test."""
    return 2 * len(members & config.voters) > len(config.voters)
