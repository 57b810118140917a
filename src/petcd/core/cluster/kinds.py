"""The implementation that each member runs (its "kind"), and whether v2 writes are allowed.

When a member starts, it publishes its attributes through the Raft log. Its kind is recorded from
that entry:

    "0.8.0+7"   petcd, with its version and feature level; without "+", the level is 0
    ""          etcd
    (absent)    unknown: the member was added but has not started, and may be petcd or etcd

An etcd member would apply petcd's v2 log entries to its separate v2 store, so its keys would
diverge from those of the petcd members. v2 writes are therefore rejected while the cluster has an
etcd member.

A member of unknown kind may turn out to be etcd, so the leader withholds v2 entries from it (see
`petcd.server.peers.v2_entries`). v2 writes are therefore allowed while members of unknown kind
exist, as long as the other members form a quorum. If a quorum is impossible without a member of
unknown kind, a v2 entry withheld from that member could not be committed and would block all later
entries. In that case v2 writes wait until the member starts. All other writes wait too, because
there is no quorum until then.
"""

from collections.abc import Iterable, Mapping
from typing import Protocol

from petcd.core.cluster.ids import format_id

# Every member that can run in this cluster has level 7 (`server.hosting.older_peers`), and
# petcd 0.7.0 turns features off unless its peers publish that level. Lower levels remain in stored
# logs, whose entries must apply as they did when they were written.
LEVEL = 7
# From this level on, an entry that adds a learner has its limit, and a removal has its cause.
RECONCILER_LEVEL = 5
# From this level on, a member publishes its directory ID.
DIRECTORY_ID_LEVEL = 6

OPEN, WAITING, REFUSED = range(3)

KIND_PREFIX = b"petcd/"


class Known(Protocol):
    """The attributes of a member that `v2_writes` needs."""

    @property
    def id(self) -> int: ...

    @property
    def client_urls(self) -> tuple[str, ...]: ...

    @property
    def is_learner(self) -> bool: ...


def kind_of_petcd(version: str) -> str:
    """Return the "<version>+<feature level>" string that a petcd member publishes."""
    return f"{version}+{LEVEL}"


def level_of(kind: str) -> int:
    """Return the feature level in a published "<version>+<feature level>" string.

    The level is 0 for etcd and for petcd versions without levels.
    """
    level = kind.partition("+")[2]
    return int(level) if level.isdecimal() and len(level) < 10 else 0


def kind_key(member_id: int) -> bytes:
    """Return the key in the `cluster` bucket that records which implementation a member runs."""
    return KIND_PREFIX + format_id(member_id).encode()


def v2_writes(members: Iterable[Known], kinds: Mapping[int, str]) -> int:
    """Return whether v2 writes are allowed (OPEN), must wait for a member to start (WAITING), or
    are rejected (REFUSED).

    `kinds` maps a member ID to the petcd version and feature level that the member has published,
    or to "" for etcd. A member that has client URLs has published its attributes, so `kinds`
    normally has an entry for it. If the entry is missing, the member list was written by etcd,
    which does not record kinds, so the member counts as an etcd member.
    """
    unknown, known_kinds, voters, known_voters = 0, [], 0, 0
    for member in members:
        kind = kinds.get(member.id)
        is_known = kind is not None or bool(member.client_urls)
        voters += not member.is_learner
        if is_known:
            known_kinds.append(kind or "")
            known_voters += not member.is_learner
        else:
            unknown += 1
    if "" in known_kinds:
        return REFUSED
    return OPEN if not unknown or known_voters > voters // 2 else WAITING
