"""--force-new-cluster: turns one member's data into a single-member cluster.

    before   1 .. applied .. commit .. last       entries that only peers have are lost
    after    1 .. applied .. last | add or promote self | remove peers | set own peer URLs

Configuration changes that remove the other members are appended, and the whole log is marked as
committed. The data, cluster ID and member ID are preserved. The other members' IDs are removed
permanently. `core.cluster.identity` decides whether the flag may take effect.

etcd drops the entries after the stored commit index. That index lags, so those entries can be the
last copy of acknowledged writes. Keeping them is safe, because a write that was not acknowledged
may take effect anyway. Only an uncommitted removal of this member ends the retained log.

Source: etcd's restart as a standalone node.
"""

from collections.abc import Iterable, Sequence
from itertools import takewhile

from petcd.core.cluster import MemberInfo, format_id, promotion
from petcd.core.member import Member
from petcd.core.member.timeline import is_forced_removal
from petcd.core.raft.changes import decode_conf_change, encode_conf_change
from petcd.core.raft.kinds import EntryType
from petcd.core.raft.types import ConfChange, ConfChangeType, ConfState, Entry, HardState


def force_single_member(
    entries: Sequence[Entry],
    stored: HardState,
    applied: tuple[int, ConfState],
    local_id: int,
    peer_urls: Sequence[str],
) -> tuple[list[Entry], list[Entry], HardState]:
    """Rewrite the Raft log so that `local_id` becomes the only member.

    `applied` is the database's applied index and Raft configuration. If the local member is not in
    that configuration, as in a directory created by `backup`, it is added with `peer_urls`. Returns
    (all entries, the new entries to write to the WAL, the hard state).
    """
    kept = list(takewhile(lambda e: e.index <= stored.commit or removed_by(e) != local_id, entries))
    members = _possible_members(applied[1], (e for e in kept if e.index > applied[0]))
    changes = _changes(members, applied[1].voters, local_id, peer_urls)
    first = max(stored.commit, kept[-1].index if kept else 0) + 1
    added = []
    for index, change in enumerate(changes, first):
        added.append(Entry(EntryType.CONF_CHANGE, stored.term, index, encode_conf_change(change)))
    commit = first - 1 + len(added)
    return [*kept, *added], added, HardState(stored.term, stored.vote, commit)


def removed_by(entry: Entry) -> int:
    """Return the ID of the member that `entry` removes, or 0."""
    change = decode_conf_change(entry)
    if change is not None and change.type == ConfChangeType.REMOVE_NODE:
        return change.node_id
    return 0


def is_forcing(member: Member) -> bool:
    """Whether the member has yet to apply a removal that --force-new-cluster has appended."""
    entries = member.log.between(member.applied_index, member.log.last)
    return any(is_forced_removal(decode_conf_change(entry)) for entry in entries)


def _possible_members(applied: ConfState, entries: Iterable[Entry]) -> list[int]:
    """Return the IDs in `applied` and in `entries`, each of which can be rejected on apply."""
    changes = (decode_conf_change(entry) for entry in entries)
    named = (change.node_id for change in changes if change is not None)
    return sorted({*applied.voters, *applied.learners, *named})


def _changes(
    members: Sequence[int], voters: Sequence[int], local_id: int, peer_urls: Sequence[str]
) -> Iterable[ConfChange]:
    """Yield the configuration changes that leave only the local member.

    The local member is added or promoted first, because a configuration must always have a voter.
    If it has to be added, it gets a placeholder URL at first. Its real peer URLs are set last,
    because peer URLs must be unique and one of the members being removed may have the same URLs.

    `voters` are the voters recorded in the database. If an entry that the database has not applied
    yet already promotes or removes a member, the repetition is rejected on apply.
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
