"""Settings of a Raft node."""

from __future__ import annotations

from collections.abc import Callable

from petcd.core.raft.kinds import LOCAL_APPEND_THREAD, LOCAL_APPLY_THREAD, NO_LIMIT, ReadOnlyOption
from petcd.core.raft.logger import Logger, SilentLogger
from petcd.core.raft.storage import Storage


class Config:
    """Settings of a Raft node. Invalid settings raise `ValueError` when the node is created.

    Args:
        id: This node's ID. It must not be 0 and must never be reused for another node.
        election_tick: Ticks without a message from a leader before this node campaigns. The actual
            timeout is random in [election_tick, 2 * election_tick). Must be greater than
            `heartbeat_tick`; ten times `heartbeat_tick` is typical.
        heartbeat_tick: Ticks between a leader's heartbeats.
        storage: The stable log. Raft only reads from it.
        random: `random(n)` returns an int in [0, n). This is the only source of randomness.
        applied: The last applied index, on restart. Entries up to it are not returned again.
        async_storage_writes: Deliver storage work as messages instead of using `advance()`.
            The `petcd.core.raft` docstring describes the protocol.
        max_size_per_msg: Maximum bytes of entries in one append. 0 means one entry per append.
            etcd uses 512 KiB.
        max_committed_size_per_ready: Maximum bytes of entries handed out but not yet applied.
            0 means `max_size_per_msg`. One entry is always allowed.
        max_uncommitted_size: Bytes of uncommitted proposals above which new proposals are
            dropped. 0 means no limit.
        max_inflight_msgs: Maximum appends in flight to one follower. etcd uses 512.
        max_inflight_bytes: Maximum payload bytes in flight to one follower. 0 means no limit;
            any other value must be at least `max_size_per_msg`.
        check_quorum: A leader steps down if it has not heard from a quorum for an election
            timeout, and a follower ignores vote requests while it hears from its leader.
        pre_vote: Run a pre-vote before incrementing the term (dissertation section 9.6).
        read_only_option: A `ReadOnlyOption`. LEASE_BASED requires `check_quorum` and clocks
            that do not jump.
        logger: Receives Raft's log lines. By default they are discarded.
        disable_proposal_forwarding: Followers drop proposals instead of forwarding them.
        disable_conf_change_validation: Skip the best-effort check of proposed configuration
            changes. If an invalid change is then committed, the process exits.
        step_down_on_removal: A leader that removes or demotes itself becomes a follower
            immediately. This is risky: if its last messages are lost, the other nodes may never
            learn that the change was committed. They may then still need the old leader's vote,
            which it denies if its log is longer than theirs, so that no leader can be elected.
            With this option off, the node remains leader but accepts no proposals. The application
            should stop the node after a few heartbeats or after a leadership transfer.
    """

    def __init__(
        self,
        *,
        id: int,
        election_tick: int,
        heartbeat_tick: int,
        storage: Storage,
        random: Callable[[int], int],
        applied: int = 0,
        async_storage_writes: bool = False,
        max_size_per_msg: int = 512 * 1024,
        max_committed_size_per_ready: int = 0,
        max_uncommitted_size: int = 0,
        max_inflight_msgs: int = 512,
        max_inflight_bytes: int = 0,
        check_quorum: bool = False,
        pre_vote: bool = False,
        read_only_option: int = ReadOnlyOption.SAFE,
        logger: Logger | None = None,
        disable_proposal_forwarding: bool = False,
        disable_conf_change_validation: bool = False,
        step_down_on_removal: bool = False,
    ) -> None:
        self.id = id
        self.election_tick = election_tick
        self.heartbeat_tick = heartbeat_tick
        self.storage = storage
        self.random = random
        self.applied = applied
        self.async_storage_writes = async_storage_writes
        self.max_size_per_msg = max_size_per_msg
        # If `max_committed_size_per_ready` and `max_size_per_msg` are both 0, use 1 byte. A limit
        # of 0 bytes would prevent any entry from being applied.
        self.max_committed_size_per_ready = max_committed_size_per_ready or max_size_per_msg or 1
        self.max_uncommitted_size = max_uncommitted_size or NO_LIMIT
        self.max_inflight_msgs = max_inflight_msgs
        self.max_inflight_bytes = max_inflight_bytes or NO_LIMIT
        self.check_quorum = check_quorum
        self.pre_vote = pre_vote
        self.read_only_option = read_only_option
        self.logger: Logger = SilentLogger() if logger is None else logger
        self.disable_proposal_forwarding = disable_proposal_forwarding
        self.disable_conf_change_validation = disable_conf_change_validation
        self.step_down_on_removal = step_down_on_removal

    def validate(self) -> None:
        """Raise `ValueError` with the reason if the settings are invalid."""
        if self.id == 0:
            raise ValueError("id must not be 0")
        if self.id in (LOCAL_APPEND_THREAD, LOCAL_APPLY_THREAD):
            raise ValueError("id is reserved for a storage thread")
        if self.heartbeat_tick <= 0:
            raise ValueError("heartbeat_tick must be positive")
        if self.election_tick <= self.heartbeat_tick:
            raise ValueError("election_tick must exceed heartbeat_tick")
        if self.max_inflight_msgs <= 0:
            raise ValueError("max_inflight_msgs must be positive")
        if self.max_inflight_bytes < self.max_size_per_msg < NO_LIMIT:
            raise ValueError("max_inflight_bytes is below max_size_per_msg")
        if self.max_inflight_bytes < NO_LIMIT <= self.max_size_per_msg:
            raise ValueError("max_inflight_bytes is below max_size_per_msg")
        if self.read_only_option == ReadOnlyOption.LEASE_BASED and not self.check_quorum:
            raise ValueError("lease-based reads need check_quorum")
