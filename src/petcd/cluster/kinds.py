"""The implementation that each member runs (its "kind"), and whether v2 writes are allowed.

Each member publishes its kind:

    "0.1.0+1"   petcd, with its version and feature level; without "+", the level is 0
    ""          etcd
    (absent)    unknown: the member was added but has not started, and may be petcd or etcd

etcd members store v2 data separately from v3 data, so they must not receive petcd's v2 entries.
From feature level 1 on, a leader withholds v2 entries from members of unknown kind (see
`petcd.server.v2_entries`). v2 writes are therefore allowed while such members exist, as long as the
other members form a quorum. If the quorum needs a member of unknown kind, a v2 entry withheld from
that member would block the cluster. In that case v2 writes wait until the member starts, as all
other writes do.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Protocol

from petcd.cluster.ids import format_id

# Feature levels:
#
# * Level 1 withholds v2 entries from members of unknown kind, and stores a v2 metadata record for
#   each revision in which the v2 API created directories.
# * Level 2 checks the user's permissions when it applies an entry.
LEVEL = 2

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
    return int(level) if level.isdecimal() else 0


def kind_key(member_id: int) -> bytes:
    """Return the key in the `cluster` bucket that records which implementation a member runs."""
    return KIND_PREFIX + format_id(member_id).encode()


def v2_writes(members: Iterable[Known], kinds: Mapping[int, str]) -> int:
    """Return the state of v2 writes: OPEN, WAITING (for a member to start) or REFUSED.

    A member that has client URLs has published its attributes. If `kinds` has no entry for such a
    member, the member list came from etcd, so the member counts as an etcd member.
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
    if "" in known_kinds or (unknown and any(level_of(kind) < 1 for kind in known_kinds)):
        return REFUSED
    return OPEN if not unknown or known_voters > voters // 2 else WAITING
