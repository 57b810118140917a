"""Converts membership changes and configurations to and from etcd's encoding."""

from petcd.core.raft.errors import ConfChangeCorrupt, JointConsensus
from petcd.core.raft.kinds import ConfChangeType, EntryType
from petcd.core.raft.types import ConfChange, ConfState, Entry
from petcd.wire import raftpb
from petcd.wire.codec import DecodeError

_ZERO_ID = b"\x08\x00"


def encode_conf_change(change: ConfChange) -> bytes:
    """Return the data of a CONF_CHANGE entry. An `id` of 0 and an empty context are omitted."""
    context = change.context or None
    wire = raftpb.ConfChange(
        id=change.id, type=change.type, node_id=change.node_id, context=context
    )
    return wire.encode().removeprefix(_ZERO_ID)


def decode_conf_change(entry: Entry) -> ConfChange | None:
    """Return an entry's membership change, or None for a normal entry. Raises ConfChangeCorrupt."""
    if entry.type == EntryType.NORMAL:
        return None
    if entry.type != EntryType.CONF_CHANGE:
        raise JointConsensus(f"Raft entry {entry.index}")
    try:
        found = raftpb.ConfChange.decode(entry.data)
    except DecodeError as error:
        raise ConfChangeCorrupt(str(error)) from None
    if not 0 <= found.type <= ConfChangeType.ADD_LEARNER_NODE:
        raise ConfChangeCorrupt(f"unknown conf change type {found.type}")
    return ConfChange(found.type, found.node_id, found.context or b"", found.id)


def conf_state_to_wire(state: ConfState) -> raftpb.ConfState:
    """Return a configuration as a protobuf message."""
    return raftpb.ConfState(voters=state.voters, learners=state.learners)


def conf_state_from_wire(wire: raftpb.ConfState) -> ConfState:
    """Reverse `conf_state_to_wire`. Raises JointConsensus."""
    if wire.voters_outgoing or wire.learners_next or wire.auto_leave:
        raise JointConsensus("a snapshot's configuration")
    return ConfState(list(wire.voters), list(wire.learners))
