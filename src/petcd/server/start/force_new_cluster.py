"""--force-new-cluster: turns one member's data into a single-member cluster.

    before   1 .. applied .. commit | uncommitted      entries that only peers have are lost
    after    1 .. applied .. commit | add or promote self | remove peers | set own peer URLs

Entries that are not known to be committed are dropped from the Raft log, unless this member was
already the only voter, in which case all its entries count as committed. Configuration changes that
remove the other members are appended and marked as committed. The data, cluster ID and member ID
are preserved. The other members' IDs are removed permanently. `force_check` decides whether the
flag may take effect.

Source: etcd's restart as a standalone node.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from petcd.core.cluster import MemberInfo, format_id, promotion
from petcd.core.raft.changes import decode_conf_change, encode_conf_change
from petcd.core.raft.types import ConfChange, ConfChangeType, ConfState, Entry, HardState


class ForcedChanges(NamedTuple):
    """What --force-new-cluster removed from the cluster and from the Raft log."""

    removed_member_ids: tuple[int, ...]
    discarded_entries: int


def force_single_member(
    entries: Sequence[Entry],
    hard_state: HardState,
    applied: tuple[int, ConfState],
    local_id: int,
    peer_urls: Sequence[str],
) -> tuple[list[Entry], list[Entry], HardState]:
    """Rewrite the Raft log so that `local_id` becomes the only member.

    `applied` is the database's applied index and Raft configuration. If the local member is not in
    that configuration, as in a directory created by `backup`, it is added with `peer_urls`. Returns
    (all entries, the new entries to write to the WAL, the hard state).
    """
    kept = [entry for entry in entries if entry.index <= hard_state.commit]
    members, voters = _members_at(applied[1], (e for e in kept if e.index > applied[0]))
    if voters == {local_id}:
        kept = list(entries)
        members, _ = _members_at(applied[1], (e for e in kept if e.index > applied[0]))
    changes = list(_changes(members, applied[1].voters, local_id, peer_urls))
    first = max(hard_state.commit, kept[-1].index if kept else 0) + 1
    added = []
    for index, change in enumerate(changes, first):
        kind, data = encode_conf_change(change)
        added.append(Entry(kind, hard_state.term, index, data))
    commit = first - 1 + len(added)
    return [*kept, *added], added, HardState(hard_state.term, hard_state.vote, commit)


def summarize_changes(
    before: Sequence[Entry], after: Sequence[Entry], added: Sequence[Entry]
) -> ForcedChanges:
    """Return which members `force_single_member` removed, and how many Raft entries it dropped.

    `before` holds the entries that were passed to that function. `after` (the whole new log) and
    `added` (the newly appended entries) are the two lists that it returned.
    """
    removed = tuple(
        change.node_id
        for change in map(decode_conf_change, added)
        if isinstance(change, ConfChange) and change.type == ConfChangeType.REMOVE_NODE
    )
    return ForcedChanges(removed, len(before) + len(added) - len(after))


def _members_at(applied: ConfState, entries: Iterable[Entry]) -> tuple[list[int], set[int]]:
    """Return (IDs of all members, IDs of the voters) after applying `entries` to `applied`."""
    voters, learners = {*applied.voters, *applied.voters_outgoing}, {*applied.learners}
    for entry in entries:
        change = decode_conf_change(entry)
        if not isinstance(change, ConfChange) or change.type == ConfChangeType.UPDATE_NODE:
            continue
        voters.discard(change.node_id)
        learners.discard(change.node_id)
        if change.type == ConfChangeType.ADD_NODE:
            voters.add(change.node_id)
        elif change.type == ConfChangeType.ADD_LEARNER_NODE:
            learners.add(change.node_id)
    return sorted(voters | learners), voters


def _changes(
    members: Sequence[int], voters: Sequence[int], local_id: int, peer_urls: Sequence[str]
) -> Iterable[ConfChange]:
    """Yield the configuration changes that leave only the local member.

    The local member is added or promoted first, because a configuration must always have a voter.
    If it has to be added, it gets a placeholder URL at first. Its real peer URLs are set last,
    because peer URLs must be unique and one of the members being removed may have the same URLs.

    `voters` are the voters recorded in the database. If a committed entry that the database has not
    applied yet already promotes the local member, the second promotion is rejected on apply and
    changes nothing.
    """
    if local_id not in members:
        placeholder = f"http://{format_id(local_id)}.invalid:2380"
        yield _add(local_id, MemberInfo(local_id, (placeholder,)).to_json())
    elif local_id not in voters:
        yield _add(local_id, promotion(local_id))
    for member_id in members:
        if member_id != local_id:
            yield ConfChange(ConfChangeType.REMOVE_NODE, member_id, b"", _id_of(member_id))
    if local_id not in members:
        body = MemberInfo(local_id, tuple(peer_urls)).to_json()
        yield ConfChange(ConfChangeType.UPDATE_NODE, local_id, body, _id_of(local_id))


def _add(member_id: int, body: bytes) -> ConfChange:
    return ConfChange(ConfChangeType.ADD_NODE, member_id, body, _id_of(member_id))


def _id_of(member_id: int) -> int:
    """Return the request ID for a configuration change about `member_id`.

    No client waits for this ID. The ID is never 0, because 0 marks the entries that add the initial
    members of a cluster.
    """
    return member_id | 1
