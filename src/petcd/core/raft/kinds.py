"""Raft constants: entry types, message types, roles and configuration change types.

The values match etcd's raftpb. They are plain ints instead of enums because most of the work in
`step` is comparing them. The name tables are used in log lines and traces.
"""

from __future__ import annotations

from typing import Final

NONE: Final = 0
"""The node ID that means "no node": there is no leader, no vote, or no target of a leadership
transfer."""

LOCAL_APPEND_THREAD: Final = (1 << 64) - 1
"""The pseudo node ID to which Raft addresses `STORAGE_APPEND` messages when asynchronous storage
writes are enabled."""

LOCAL_APPLY_THREAD: Final = (1 << 64) - 2
"""The pseudo node ID to which Raft addresses `STORAGE_APPLY` messages when asynchronous storage
writes are enabled."""

NO_LIMIT: Final = (1 << 64) - 1
"""A byte limit that means "unlimited". If a limit has this value, Raft does not compute entry sizes
for that limit."""


class EntryType:
    """Log entry types (wire values)."""

    NORMAL: Final = 0
    CONF_CHANGE: Final = 1
    CONF_CHANGE_V2: Final = 2


ENTRY_TYPE_NAMES: Final = ("EntryNormal", "EntryConfChange", "EntryConfChangeV2")


class MessageType:
    """Message types (wire values). Local types, such as HUP, are never sent to other nodes."""

    HUP: Final = 0
    BEAT: Final = 1
    PROP: Final = 2
    APP: Final = 3
    APP_RESP: Final = 4
    VOTE: Final = 5
    VOTE_RESP: Final = 6
    SNAP: Final = 7
    HEARTBEAT: Final = 8
    HEARTBEAT_RESP: Final = 9
    UNREACHABLE: Final = 10
    SNAP_STATUS: Final = 11
    CHECK_QUORUM: Final = 12
    TRANSFER_LEADER: Final = 13
    TIMEOUT_NOW: Final = 14
    READ_INDEX: Final = 15
    READ_INDEX_RESP: Final = 16
    PRE_VOTE: Final = 17
    PRE_VOTE_RESP: Final = 18
    STORAGE_APPEND: Final = 19
    STORAGE_APPEND_RESP: Final = 20
    STORAGE_APPLY: Final = 21
    STORAGE_APPLY_RESP: Final = 22
    FORGET_LEADER: Final = 23


MESSAGE_TYPE_NAMES: Final = (
    "MsgHup",
    "MsgBeat",
    "MsgProp",
    "MsgApp",
    "MsgAppResp",
    "MsgVote",
    "MsgVoteResp",
    "MsgSnap",
    "MsgHeartbeat",
    "MsgHeartbeatResp",
    "MsgUnreachable",
    "MsgSnapStatus",
    "MsgCheckQuorum",
    "MsgTransferLeader",
    "MsgTimeoutNow",
    "MsgReadIndex",
    "MsgReadIndexResp",
    "MsgPreVote",
    "MsgPreVoteResp",
    "MsgStorageAppend",
    "MsgStorageAppendResp",
    "MsgStorageApply",
    "MsgStorageApplyResp",
    "MsgForgetLeader",
)


class StateType:
    """Roles of a node."""

    FOLLOWER: Final = 0
    CANDIDATE: Final = 1
    LEADER: Final = 2
    PRE_CANDIDATE: Final = 3


STATE_NAMES: Final = ("StateFollower", "StateCandidate", "StateLeader", "StatePreCandidate")


class ConfChangeType:
    """The operation that a configuration change performs on a node (wire values)."""

    ADD_NODE: Final = 0
    REMOVE_NODE: Final = 1
    UPDATE_NODE: Final = 2
    ADD_LEARNER_NODE: Final = 3


CONF_CHANGE_TYPE_NAMES: Final = (
    "ConfChangeAddNode",
    "ConfChangeRemoveNode",
    "ConfChangeUpdateNode",
    "ConfChangeAddLearnerNode",
)


class ConfChangeTransition:
    """Whether a change uses joint consensus, and how the joint configuration ends (wire values).

    * AUTO: use the simple protocol for a single change, and JOINT_IMPLICIT otherwise.
    * JOINT_IMPLICIT: use joint consensus. Raft leaves the joint configuration automatically.
    * JOINT_EXPLICIT: use joint consensus until the application proposes an empty change.
    """

    AUTO: Final = 0
    JOINT_IMPLICIT: Final = 1
    JOINT_EXPLICIT: Final = 2


CONF_CHANGE_TRANSITION_NAMES: Final = (
    "ConfChangeTransitionAuto",
    "ConfChangeTransitionJointImplicit",
    "ConfChangeTransitionJointExplicit",
)


class SnapshotStatus:
    """The outcome of sending a snapshot, as passed to `report_snapshot`."""

    FINISH: Final = 1
    FAILURE: Final = 2


class ReadOnlyOption:
    """How the leader confirms a linearizable read.

    SAFE confirms leadership with a quorum. LEASE_BASED relies on the leader's lease instead and
    requires `check_quorum`. LEASE_BASED needs no messages, but reads can be stale if clock drift is
    unbounded. SAFE_LEAN is SAFE with fewer messages than etcd sends (see `roles.reads`).
    """

    SAFE: Final = 0
    LEASE_BASED: Final = 1
    SAFE_LEAN: Final = 2
