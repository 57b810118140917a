"""Encoding of configuration changes, the payload of CONF_CHANGE and CONF_CHANGE_V2 entries.

Raft itself must decode these entries, because a leader rejects a change while another is pending.

The encoding matches etcd's. Numeric fields are written even if they are zero, except for an `id` of
zero, which etcd never assigns. An empty context is omitted. The change that Raft proposes to leave
a joint configuration has an empty payload. The decoder skips unknown fields and raises
`ConfChangeCorrupt` for malformed input.
"""

from __future__ import annotations

from petcd.core.raft.errors import ConfChangeCorrupt
from petcd.core.raft.kinds import ConfChangeTransition, ConfChangeType, EntryType
from petcd.core.raft.types import ConfChange, ConfChangeSingle, ConfChangeV2, Entry
from petcd.wire import raftpb
from petcd.wire.codec import DecodeError


def encode_conf_change(change: ConfChange | ConfChangeV2 | None) -> tuple[int, bytes]:
    """Return the entry type and payload for a change. `None` stands for the empty change that
    leaves a joint configuration."""
    if change is None:
        return EntryType.CONF_CHANGE_V2, b""
    context = change.context or None
    if isinstance(change, ConfChange):
        v1 = raftpb.ConfChange(
            id=change.id, type=change.type, node_id=change.node_id, context=context
        )
        return EntryType.CONF_CHANGE, v1.encode().removeprefix(b"\x08\x00")  # an `id` of zero
    singles = [raftpb.ConfChangeSingle(type=c.type, node_id=c.node_id) for c in change.changes]
    v2 = raftpb.ConfChangeV2(transition=change.transition, changes=singles, context=context)
    return EntryType.CONF_CHANGE_V2, v2.encode()


def decode_conf_change(entry: Entry) -> ConfChange | ConfChangeV2 | None:
    """Decode the configuration change in an entry, or return None for a normal entry."""
    if entry.type == EntryType.CONF_CHANGE:
        return decode_v1(entry.data)
    if entry.type == EntryType.CONF_CHANGE_V2:
        return decode_v2(entry.data)
    return None


def decode_v1(data: bytes) -> ConfChange:
    """Decode a ConfChange. Raises `ConfChangeCorrupt` if `data` is malformed."""
    try:
        found = raftpb.ConfChange.decode(data)
    except DecodeError as error:
        raise ConfChangeCorrupt(str(error)) from None
    return ConfChange(_known_type(found.type), found.node_id, found.context or b"", found.id)


def decode_v2(data: bytes) -> ConfChangeV2:
    """Decode a ConfChangeV2. Raises `ConfChangeCorrupt` if `data` is malformed."""
    try:
        found = raftpb.ConfChangeV2.decode(data)
    except DecodeError as error:
        raise ConfChangeCorrupt(str(error)) from None
    if not 0 <= found.transition <= ConfChangeTransition.JOINT_EXPLICIT:
        raise ConfChangeCorrupt(f"unknown transition {found.transition}")
    singles = [ConfChangeSingle(_known_type(each.type), each.node_id) for each in found.changes]
    return ConfChangeV2(found.transition, singles, found.context or b"")


def _known_type(number: int) -> int:
    if not 0 <= number <= ConfChangeType.ADD_LEARNER_NODE:
        raise ConfChangeCorrupt(f"unknown conf change type {number}")
    return number
