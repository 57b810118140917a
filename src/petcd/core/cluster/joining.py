"""The rules for joining a cluster with `--join`, and for removing members that do not respond.

`server.start.joining` runs these rules in the new member, and `cluster.reconciling` runs
them in the leader. The functions here read no clock and keep no state.
"""

from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from petcd.core.cluster.ids import member_id
from petcd.core.cluster.membership import MemberInfo, Membership
from petcd.core.cluster.quorum_check import quorum, voters_of

# The leader replaces a member only after this many election timeouts without a response.
REPLACE_TIMEOUTS = 5
_MARK_BITS = 24


class Applicant(NamedTuple):
    """The name and the sorted peer URLs of a process that wants to join."""

    name: str
    peer_urls: tuple[str, ...]

    def conflicts(self, members: Iterable[MemberInfo]) -> list[MemberInfo]:
        """Return the members that have the applicant's name or any of its peer URLs."""
        urls = set(self.peer_urls)
        return [m for m in members if m.name == self.name or not urls.isdisjoint(m.peer_urls)]

    def matches(self, member: MemberInfo) -> bool:
        """Whether `member` has the applicant's peer URLs, and the applicant's name or none yet."""
        return set(member.peer_urls) == set(self.peer_urls) and member.name in ("", self.name)

    def predecessor(self, members: Iterable[MemberInfo]) -> MemberInfo | None:
        """Return the member that the applicant may replace once that member is silent, if any.

        For a learner that is still joining, the name suffices: a wrong URL may be why it is stuck.
        """
        found = self.conflicts(members)
        if len(found) == 1 and found[0].name == self.name and is_joining(found[0]):
            return found[0]
        return next(filter(self.matches, found), None)


def marked_for_promotion(plain_id: int) -> int:
    """Return a member ID that marks its learner as a future voter.

    The low bits of the ID become a checksum of the high bits. If the learner loses its disk before
    its promotion, the mark tells its replacement that no operator added the learner to stay a
    learner. The mark is in the ID because etcd discards unknown fields of a member's record.
    """
    high = plain_id >> _MARK_BITS
    return high << _MARK_BITS | member_id((), str(high)) & (1 << _MARK_BITS) - 1


def new_member_id(
    membership: Membership, peer_urls: Sequence[str], salt: int, *, is_marked: bool
) -> int:
    """Return an ID that the cluster has never had, with or without the mark for promotion.

    `salt` is random, because a clock can repeat, and a restore forgets the removed IDs. Within one
    history, an ID never repeats: `Membership.check_add` also rejects the ID of a concurrent change.
    """
    while True:
        plain_id = member_id(peer_urls, "", salt)
        marked_id = marked_for_promotion(plain_id)
        new_id = marked_id if is_marked else plain_id
        is_used = membership.get(new_id) is not None or membership.is_removed(new_id)
        if new_id and plain_id != marked_id and not is_used:
            return new_id
        salt += 1


def is_meant_to_vote(member: MemberInfo) -> bool:
    """Whether `member` is a voter, or a learner that added itself in order to become a voter."""
    return not member.is_learner or marked_for_promotion(member.id) == member.id


def is_joining(member: MemberInfo) -> bool:
    """Whether `member` is a learner that added itself in order to become a voter."""
    return member.is_learner and is_meant_to_vote(member)


def are_others_a_quorum(
    members: Sequence[MemberInfo], removed_id: int, responsive: Collection[int]
) -> bool:
    """Whether the `responsive` voters other than `removed_id` are a quorum of all voters."""
    voters = voters_of(members)
    others = sum(voter.id != removed_id and voter.id in responsive for voter in voters)
    return others >= quorum(len(voters))
