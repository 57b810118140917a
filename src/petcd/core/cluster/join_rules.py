"""The rules for joining a cluster with `--join`, and for removing members that do not respond.

`server.start.join_steps` runs these rules in the new member, and `cluster.reconciling` runs
them in the leader. The functions here read no clock and keep no state.
"""

import shlex
from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from petcd.core.cluster.ids import member_id
from petcd.core.cluster.membership import MemberInfo, Membership, PeerUrlExists
from petcd.core.cluster.quorum_check import quorum, voters_of

# The leader replaces a member only after this many election timeouts without a response.
REPLACE_TIMEOUTS = 5
_MARK_BITS = 24
# Joining members of released versions recognize the rejection by this text, so it must not change.
RETIRED = "an operator has removed this member"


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


def why_kept_out(membership: Membership, applicant: Applicant, old_id: int) -> str:
    """Return why the applicant must not join, or "". Raises PeerUrlExists.

    The applicant has seen a linearizable member list in which `old_id`, or no member, has its URLs.
    Any other member at these URLs shows that `membership` may not have a removal yet.
    """
    name, urls = applicant
    for member in membership.members():
        if member.id != old_id and not set(urls).isdisjoint(member.peer_urls):
            raise PeerUrlExists(member.id, "has the peer URL of a joining member")
    if all(former.name != name for former in membership.retired(urls)):
        return ""
    command = shlex.join(["etcdctl", "member", "add", name, f"--peer-urls={','.join(urls)}"])
    if len(voters_of(membership.members())) > 1:
        return f"{RETIRED}. To bring it back, run `{command}`, and restart it"
    # A second voter that has not started would cost the quorum that its own join needs.
    return f"{RETIRED}. To bring it back, run `{command} --learner`, restart it, and promote it"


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
