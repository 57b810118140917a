"""The Raft consensus algorithm as a deterministic state machine, with no I/O and no clock.

The caller provides the network, the disk, the clock, the randomness and the application state
machine, and drives one `RawNode`:

    tick(), step(message), propose(...), read_index(...)      as events occur
    while node.has_ready(): process node.ready(), then node.advance()

The design, names, messages and log lines follow etcd's raft library (see NOTICE). As a result,
petcd and etcd members can form one Raft group, and etcd's traces can test this implementation.

## Processing a Ready

For each `Ready`, in this order:

1. Persist `snapshot` (if any), then `entries`, then `hard_state` (if any). Entry i replaces all
   existing entries from index i onward. If `must_sync` is False, only the commit index changed, and
   the write may be deferred until the next write. Afterwards the entries must be readable through
   the node's `Storage` (append them to the `MemoryStorage`).
2. Send `messages`. This comes after step 1 because messages acknowledge what step 1 persisted.
   Exception: a leader may send APP messages while it is still writing (dissertation section
   10.2.1), because its own acknowledgement counts only after `advance()`. Messages may be lost.
   Call `report_unreachable` after a failed send, and `report_snapshot` after every SNAP message.
3. Apply `snapshot`, then `committed_entries` in order. For an entry of type CONF_CHANGE or
   CONF_CHANGE_V2, call `apply_conf_change(decode_conf_change(entry))`, unless the application
   rejects the change; every member must reach the same decision. Skip empty entries, and entries
   that are covered by a snapshot installed after the Ready was returned.
4. Serve the `read_states` whose index has been applied. Keep every other read state until its index
   has been applied.
5. Call `advance()`. Only step 1 must be complete by then. The caller may still be applying the
   entries of step 3, as long as it applies them in order. Then call `has_ready()` again, because in
   a cluster with a single voter, `advance()` itself commits entries.

Durability requirements:

* Persist the term and the vote before sending any message of that term.
* Persist entries before sending the APP_RESP that acknowledges them, and before the leader counts
  its own copy toward the quorum.
* Entries count as committed after a restart only if they were persisted. The commit index itself is
  only a hint: a node that loses it learns it again from the leader.
* Persist a snapshot before the entries that follow it.

If a write fails, the process must exit. The caller cannot report a failed write to Raft.

After a restart, load the last durable snapshot, entries and hard state into the storage, and set
`Config.applied` to the last applied index. Never restart a node ID with less state than it had
persisted, because the node might vote twice in one term. Never reuse an ID for another node.

## Asynchronous storage writes

With `Config.async_storage_writes`, the caller uses only `messages` and `read_states` from a Ready
and never calls `advance()`. Disk writes and apply work arrive as messages addressed to
LOCAL_APPEND_THREAD and LOCAL_APPLY_THREAD. Each target must process its messages reliably and in
order:

* STORAGE_APPEND: persist `snapshot`, `entries` and the hard state in `term`, `vote` and `commit`
  (unless all three are zero). Then deliver `responses`: to this node through `step`, and to other
  nodes over the network. If `responses` is empty, the write does not have to be fsynced yet.
* STORAGE_APPLY: apply `entries`, then deliver `responses`.

All other messages may be sent immediately. Entries are applied only after they are in this node's
stable log.

## Linearizable reads

`read_index(context)` normally produces a `ReadState` in a later Ready. The request is silently
dropped if there is no leader, if a message is lost, or if the leader changes. Retry after a
timeout, with a new unique context each time. A response to an old context must not be used to serve
a new request.

## Out of scope

This package does not store, send or apply anything, and it does not measure time or know network
addresses. It does not deduplicate proposals or report which proposals were committed; put request
IDs into the payloads for that.

Sources: Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm" (extended
version, cited as "Raft section n"), and Ongaro's dissertation (cited as "dissertation section n").

Modules, in layers. No module imports from a later line:

    kinds types errors logger sizes changes            value types, their text and encoding
    tracking/* changer                                 quorums and replication progress
    storage unstable log                               the Raft log
    history                                            the comparison with a leader's log
    config read_only core                              node state
    two_voters                                         the removal of one of two voters
    roles/{replication,reads,election} membership      node operations
    roles/{leader,follower,candidate}                  message handlers
    storage_acks step                                  message dispatch
    start ready rawnode                                the caller's interface
"""

from petcd.core.raft.changes import decode_conf_change, encode_conf_change
from petcd.core.raft.config import Config
from petcd.core.raft.core import Raft
from petcd.core.raft.errors import (
    Compacted,
    ConfChangeCorrupt,
    ConfChangeRejected,
    InvariantBroken,
    ProposalDropped,
    RaftError,
    SnapshotOutOfDate,
    SnapshotTemporarilyUnavailable,
    StepLocalMessage,
    StepPeerNotFound,
    Unavailable,
)
from petcd.core.raft.kinds import (
    LOCAL_APPEND_THREAD,
    LOCAL_APPLY_THREAD,
    MESSAGE_TYPE_NAMES,
    NO_LIMIT,
    NONE,
    STATE_NAMES,
    ConfChangeTransition,
    ConfChangeType,
    EntryType,
    MessageType,
    ReadOnlyOption,
    SnapshotStatus,
    StateType,
)
from petcd.core.raft.logger import DEBUG, ERROR, INFO, SILENT, WARNING, Logger, SilentLogger
from petcd.core.raft.rawnode import RawNode
from petcd.core.raft.ready import Ready
from petcd.core.raft.start import Peer
from petcd.core.raft.storage import MemoryStorage, Storage
from petcd.core.raft.tracking.progress import Progress, ProgressState
from petcd.core.raft.types import (
    ConfChange,
    ConfChangeSingle,
    ConfChangeV2,
    ConfState,
    Entry,
    HardState,
    Message,
    ReadState,
    Snapshot,
    SnapshotMetadata,
    SoftState,
)

__all__ = [
    "DEBUG",
    "ERROR",
    "INFO",
    "LOCAL_APPEND_THREAD",
    "LOCAL_APPLY_THREAD",
    "MESSAGE_TYPE_NAMES",
    "NONE",
    "NO_LIMIT",
    "SILENT",
    "STATE_NAMES",
    "WARNING",
    "Compacted",
    "ConfChange",
    "ConfChangeCorrupt",
    "ConfChangeRejected",
    "ConfChangeSingle",
    "ConfChangeTransition",
    "ConfChangeType",
    "ConfChangeV2",
    "ConfState",
    "Config",
    "Entry",
    "EntryType",
    "HardState",
    "InvariantBroken",
    "Logger",
    "MemoryStorage",
    "Message",
    "MessageType",
    "Peer",
    "Progress",
    "ProgressState",
    "ProposalDropped",
    "Raft",
    "RaftError",
    "RawNode",
    "ReadOnlyOption",
    "ReadState",
    "Ready",
    "SilentLogger",
    "Snapshot",
    "SnapshotMetadata",
    "SnapshotOutOfDate",
    "SnapshotStatus",
    "SnapshotTemporarilyUnavailable",
    "SoftState",
    "StateType",
    "StepLocalMessage",
    "StepPeerNotFound",
    "Storage",
    "Unavailable",
    "decode_conf_change",
    "encode_conf_change",
]
