"""The numbers of entry types, message types and membership changes on the wire.

They are plain ints instead of enums, because every message is compared with several of them.
"""

from typing import Final

NONE: Final = 0
"""The ID of no member: there is no leader, no vote, or no target of a leadership transfer."""


class EntryType:
    """Log entry types. No member writes CONF_CHANGE_V2, which would start joint consensus."""

    NORMAL: Final = 0
    CONF_CHANGE: Final = 1
    CONF_CHANGE_V2: Final = 2


class MessageType:
    """The types of the messages that members exchange."""

    PROP: Final = 2
    APP: Final = 3
    APP_RESP: Final = 4
    VOTE: Final = 5
    VOTE_RESP: Final = 6
    SNAP: Final = 7
    HEARTBEAT: Final = 8
    HEARTBEAT_RESP: Final = 9
    TRANSFER_LEADER: Final = 13
    TIMEOUT_NOW: Final = 14
    READ_INDEX: Final = 15
    READ_INDEX_RESP: Final = 16
    PRE_VOTE: Final = 17
    PRE_VOTE_RESP: Final = 18
    # Only between petcd members
    TERM_PROP: Final = 100
    TERM_PROP_RESP: Final = 101


MESSAGE_TYPE_NAMES: Final = {
    MessageType.PROP: "MsgProp",
    MessageType.APP: "MsgApp",
    MessageType.APP_RESP: "MsgAppResp",
    MessageType.VOTE: "MsgVote",
    MessageType.VOTE_RESP: "MsgVoteResp",
    MessageType.SNAP: "MsgSnap",
    MessageType.HEARTBEAT: "MsgHeartbeat",
    MessageType.HEARTBEAT_RESP: "MsgHeartbeatResp",
    MessageType.TRANSFER_LEADER: "MsgTransferLeader",
    MessageType.TIMEOUT_NOW: "MsgTimeoutNow",
    MessageType.READ_INDEX: "MsgReadIndex",
    MessageType.READ_INDEX_RESP: "MsgReadIndexResp",
    MessageType.PRE_VOTE: "MsgPreVote",
    MessageType.PRE_VOTE_RESP: "MsgPreVoteResp",
    MessageType.TERM_PROP: "MsgTermProp",
    MessageType.TERM_PROP_RESP: "MsgTermPropResp",
}


class ConfChangeType:
    """What a membership change does. ADD_NODE adds a voter, or promotes a learner."""

    ADD_NODE: Final = 0
    REMOVE_NODE: Final = 1
    UPDATE_NODE: Final = 2
    ADD_LEARNER_NODE: Final = 3
