"""Decides the leader's next automatic membership change, or the reason for waiting.

The goal is a cluster whose voters all respond and can all reach each other. `decide` reads no clock
and keeps no state. `server.autopilot.reconciler` observes the cluster and carries out the decision.

A dead voter is swapped in two steps: its successor is promoted first, so that the cluster never has
fewer than `--min-cluster-size` voters.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from petcd.base.member_names import URLS_OF
from petcd.core.cluster.ids import format_id
from petcd.core.cluster.join_rules import (
    REPLACE_TIMEOUTS,
    Applicant,
    are_others_a_quorum,
    is_meant_to_vote,
)
from petcd.core.cluster.membership import MemberInfo
from petcd.core.cluster.quorum_check import quorum, voters_of

WAIT = "wait"
PROMOTE = "promote-learner"
REPLACE = "replace-member"
REMOVE = "remove-dead-member"
EXPIRE = "expire-join"

OFF = "automatic cluster operations are off because some members run etcd"
# A join is abandoned after this many election timeouts without a response from the learner.
ABANDONED_TIMEOUTS = 300
# At most this many joining learners are exempt from the learner limit, since each gets every entry.
EXEMPT_LEARNERS_MAX = 8


class Observed(NamedTuple):
    """The cluster as the leader sees it, and the leader's settings.

    Attributes:
        silent_s: For each member, the time since its last response in this term.
        links: For each member, the members that it recently reached at their peer URLs. None if
            some member cannot report its links.
        lagging: The members that have not replicated most of the log yet.
        blockers: The members that do not support automatic operations.
        remove_after_s: `--remove-dead-members-after`, or 0 if dead members are kept.
        retired: The members that their deployment no longer includes, after a scale-down.
    """

    members: Sequence[MemberInfo]
    leader_id: int
    silent_s: Mapping[int, float]
    links: Mapping[int, Collection[int]] | None
    lagging: Collection[int]
    blockers: Collection[int]
    election_s: float
    remove_after_s: float
    voters_min: int
    learners_max: int
    retired: Collection[int] = ()

    def responsive_voters(self) -> list[MemberInfo]:
        """Return the voters that have responded within the last election timeout."""
        return [m for m in voters_of(self.members) if self.silent_s[m.id] < self.election_s]

    def is_dead(self, member: MemberInfo) -> bool:
        """Whether `member` has been silent for long enough to be removed."""
        if member.id in self.retired:
            return self.silent_s[member.id] >= REPLACE_TIMEOUTS * self.election_s
        return 0 < self.remove_after_s <= self.silent_s[member.id]


class Step(NamedTuple):
    """A change of one member and its reason, or `WAIT` and the obstacle.

    The reason appears in the metrics, so it identifies members only by ID (`base.member_names`).
    `is_merely_down` means that the member does not respond, but does not count as dead.
    """

    action: str
    member: MemberInfo
    reason: str
    is_merely_down: bool = False


def decide(cluster: Observed) -> Step | None:
    """Return the next change, else a reason for waiting, or None if the goal is reached."""
    steps = [step for member in cluster.members if (step := step_for(cluster, member))]
    # Removals come first, because a promotion also waits for the learner's request.
    order = (REMOVE, EXPIRE, PROMOTE, WAIT)
    return min(steps, key=lambda s: (order.index(s.action), not s.member.is_learner), default=None)


def step_for(cluster: Observed, member: MemberInfo) -> Step | None:
    """Return the next step for `member`, or None for a responsive voter or a standby learner."""
    if not is_meant_to_vote(member):
        return None
    silent_s = cluster.silent_s[member.id]
    if silent_s < cluster.election_s:
        return _promotion(cluster, member) if member.is_learner else None
    if member.is_learner and silent_s >= ABANDONED_TIMEOUTS * cluster.election_s:
        step = Step(EXPIRE, member, "the member stopped responding while it was joining")
    elif not cluster.is_dead(member):
        return Step(WAIT, member, "the member does not respond", is_merely_down=True)
    elif not member.is_learner and len(voters_of(cluster.members)) <= cluster.voters_min:
        return Step(WAIT, member, "the member is dead; start a replacement with --join")
    elif member.id in cluster.retired:
        step = Step(REMOVE, member, "the member has stopped after a scale-down")
    else:
        step = Step(REMOVE, member, "the member has not responded for --remove-dead-members-after")
    return Step(WAIT, member, OFF) if cluster.blockers else _if_quorum_remains(cluster, step)


def learner_limit(cluster: Observed, wants_vote: bool, old_id: int) -> int:
    """Return the learner limit for the entry that adds a joining member in place of `old_id`.

    `--max-learners` protects the leader from sending its data to many members at once, so a future
    voter waits only for learners that are catching up. Any other learner may stay indefinitely, and
    may itself be waiting for this voter.
    """
    if not wants_vote or cluster.links is None:
        return cluster.learners_max
    learners = [m for m in cluster.members if m.is_learner and m.id != old_id]
    standbys = sum(not is_meant_to_vote(m) for m in learners)
    idle = sum(is_meant_to_vote(m) and not _is_catching_up(cluster, m) for m in learners)
    return cluster.learners_max + standbys + min(idle, EXEMPT_LEARNERS_MAX)


def _is_catching_up(cluster: Observed, learner: MemberInfo) -> bool:
    reached = (cluster.links or {}).get(cluster.leader_id)
    if learner.is_started and reached is not None and learner.id not in reached:
        return False  # the leader cannot send a snapshot to this learner
    is_silent = cluster.silent_s[learner.id] >= REPLACE_TIMEOUTS * cluster.election_s
    return learner.id in cluster.lagging and not is_silent


def replacement(cluster: Observed, old: MemberInfo, applicant: Applicant, limit: int) -> Step:
    """Return the step for `old`, whose place `applicant` requests. `limit` is the learner limit."""
    wait_s = REPLACE_TIMEOUTS * cluster.election_s
    if applicant.predecessor(cluster.members) != old:
        return Step(WAIT, old, "its name or peer URLs differ from the new member's")
    if set(cluster.blockers) - {old.id}:
        return Step(WAIT, old, OFF)
    if cluster.silent_s[old.id] < wait_s:
        return Step(WAIT, old, f"the leader must not have heard from this ID for {wait_s:g}s")
    if sum(m.is_learner and m.id != old.id for m in cluster.members) >= limit:
        return Step(WAIT, old, "another learner must be promoted or removed first (--max-learners)")
    reason = "a process with the same name and peer URLs, but without data, is joining"
    return _if_quorum_remains(cluster, Step(REPLACE, old, reason))


def _if_quorum_remains(cluster: Observed, removal: Step) -> Step:
    responsive = [voter.id for voter in cluster.responsive_voters()]
    if are_others_a_quorum(cluster.members, removal.member.id, responsive):
        return removal
    return Step(WAIT, removal.member, "the other responsive members are not a quorum")


def _promotion(cluster: Observed, learner: MemberInfo) -> Step:
    voters = voters_of(cluster.members)
    needs_learner = len(voters) > 1 and len(cluster.responsive_voters()) < quorum(len(voters) + 1)
    if needs_learner and (cluster.blockers or not any(map(cluster.is_dead, voters))):
        why = "an unresponsive voter must first return, be removed, or exceed "
        return Step(WAIT, learner, why + "--remove-dead-members-after")
    if broken := next(_broken_links(cluster, learner), ""):
        return Step(WAIT, learner, broken)
    return Step(PROMOTE, learner, "the learner has not requested its promotion yet")


def _broken_links(cluster: Observed, learner: MemberInfo) -> Iterator[str]:
    voters = cluster.responsive_voters()
    # The links to the learner come first: a learner that the leader cannot reach reports no links.
    for source, target in [(v, learner) for v in voters] + [(learner, v) for v in voters]:
        if cluster.links is not None and target.id not in cluster.links.get(source.id, ()):
            one, other = format_id(source.id), format_id(target.id)
            yield f"{one} has not reached {other} at {URLS_OF}{other}"
