"""Strict reconfiguration check: would enough started voters remain for a quorum?

A membership change that Raft accepts can still make the cluster unavailable: a voter that has never
started increases the quorum size but cannot vote. Only voters count, so learners can be added and
removed freely.

The check runs on the member that receives the request. Two concurrent changes could each pass the
check and still break the quorum together. Each change therefore lists the IDs of the voters at the
time of the check, in a JSON field that etcd ignores. The leader drops a change whose list differs
from the current voters (`is_outdated`). Raft also allows only one pending change at a time, so a
change is always applied to the same set of voters that it was checked against.

Source: the strict reconfiguration check of etcd 3.5.
"""

import json
from collections.abc import Iterable, Sequence

from petcd.core.cluster.membership import MemberInfo


def quorum(voters: int) -> int:
    """Return the quorum size for this number of voters."""
    return voters // 2 + 1


def voters_of(members: Iterable[MemberInfo]) -> list[MemberInfo]:
    """Return the members that are not learners."""
    return [member for member in members if not member.is_learner]


def may_add_voter(members: Sequence[MemberInfo]) -> bool:
    """Return whether the started voters would still form a quorum after adding a voter that has not
    started.

    A single-member cluster may always add a voter, so that a cluster can be rebuilt from its last
    member.
    """
    voters = voters_of(members)
    started = _started(voters)
    if started == 1 and len(voters) == 1:
        return True
    return started >= quorum(len(voters) + 1)


def may_promote(members: Sequence[MemberInfo]) -> bool:
    """Return whether the started voters would form a quorum after promoting a learner.

    The learner counts as started, because only a learner that is in sync can be promoted.
    """
    voters = voters_of(members)
    return _started(voters) + 1 >= quorum(len(voters) + 1)


def may_remove_voter(members: Sequence[MemberInfo], member_id: int) -> bool:
    """Return whether the started voters would still form a quorum without this voter."""
    others = [member for member in voters_of(members) if member.id != member_id]
    return _started(others) >= quorum(len(others))


def _started(members: Iterable[MemberInfo]) -> int:
    return sum(member.is_started for member in members)


_CHECKED_WITH = "checkedWithVoters"


def checked_with(body: bytes, members: Iterable[MemberInfo]) -> bytes:
    """Return the JSON `body` of a membership change with the IDs of the current voters added.

    `is_outdated` later compares these IDs with the leader's voters. An empty `body` is treated as
    `{}`.
    """
    fields = json.loads(body) if body else {}
    fields[_CHECKED_WITH] = _ids(members)
    return json.dumps(fields, separators=(",", ":")).encode()


def is_outdated(body: bytes, members: Iterable[MemberInfo]) -> bool:
    """Return whether the voters have changed since a membership change passed the quorum check.

    `body` is the change's JSON, to which `checked_with` added the voter IDs at the time of the
    check. Returns False if `body` has no such list.
    """
    if _CHECKED_WITH.encode() not in body:
        return False
    try:
        fields = json.loads(body)
    except ValueError, RecursionError:
        return False
    return isinstance(fields, dict) and fields.get(_CHECKED_WITH) != _ids(members)


def _ids(members: Iterable[MemberInfo]) -> list[int]:
    return sorted(member.id for member in voters_of(members))
