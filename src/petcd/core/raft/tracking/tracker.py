"""The active configuration and the progress of every node in it.

`GroupConfig` lists the voters and learners. `Tracker` adds a `Progress` for each node and the votes
of the current election. The `changer` module builds only configurations with these invariants:

* Exactly the voters and learners have a `Progress`.
* No node is both a learner and a voter. The nodes in `learners_next` are outgoing voters.
* Outside a joint configuration, `learners_next` is empty and `auto_leave` is false.
"""

from __future__ import annotations

from petcd.core.raft.tracking.inflights import Inflights
from petcd.core.raft.tracking.progress import Progress
from petcd.core.raft.tracking.quorum import JointVoters, VoteResult, format_ids
from petcd.core.raft.types import ConfState


class GroupConfig:
    """A Raft configuration: its voters and learners.

    In a joint configuration, `learners_next` holds the outgoing voters that become learners when
    the joint configuration ends, and `auto_leave` says whether Raft ends it automatically.
    """

    __slots__ = ("auto_leave", "learners", "learners_next", "voters")

    def __init__(
        self,
        voters: JointVoters | None = None,
        learners: set[int] | None = None,
        learners_next: set[int] | None = None,
        auto_leave: bool = False,
    ) -> None:
        self.voters: JointVoters = JointVoters() if voters is None else voters
        self.learners: set[int] = set() if learners is None else learners
        self.learners_next: set[int] = set() if learners_next is None else learners_next
        self.auto_leave = auto_leave

    def conf_state(self) -> ConfState:
        """Return this configuration as the `ConfState` stored in snapshots, with sorted IDs."""
        return ConfState(
            sorted(self.voters.incoming),
            sorted(self.learners),
            sorted(self.voters.outgoing),
            sorted(self.learners_next),
            self.auto_leave,
        )

    def __str__(self) -> str:
        text = f"voters={self.voters}"
        if self.learners:
            text += f" learners={format_ids(self.learners)}"
        if self.learners_next:
            text += f" learners_next={format_ids(self.learners_next)}"
        if self.auto_leave:
            text += " autoleave"
        return text


class Tracker:
    """A configuration, the progress of its nodes, and the votes of the current election."""

    __slots__ = (
        "config",
        "is_singleton",
        "max_inflight",
        "max_inflight_bytes",
        "peer_ids",
        "progress",
        "votes",
    )

    def __init__(self, max_inflight: int, max_inflight_bytes: int) -> None:
        self.config = GroupConfig()
        self.progress: dict[int, Progress] = {}
        self.peer_ids: list[int] = []
        """The IDs of all voters and learners, sorted. The leader sends messages to the nodes in
        this order."""
        self.is_singleton = False
        """Whether there is only one voter. There may also be learners."""
        self.votes: dict[int, bool] = {}
        self.max_inflight = max_inflight
        self.max_inflight_bytes = max_inflight_bytes

    def install(self, config: GroupConfig, progress: dict[int, Progress]) -> None:
        """Activate a configuration."""
        self.config = config
        self.progress = progress
        self.peer_ids = sorted(progress)
        self.is_singleton = config.voters.is_singleton()

    def new_inflights(self) -> Inflights:
        """Return an empty inflight window with the configured limits."""
        return Inflights(self.max_inflight, self.max_inflight_bytes)

    def committed(self) -> int:
        """Return the largest index that a quorum of voters has acknowledged."""
        voters = self.config.voters
        progress = self.progress
        if voters.outgoing:
            return voters.committed_index({one: progress[one].match for one in progress})
        matches = sorted([progress[voter].match for voter in voters.incoming])
        return matches[(len(matches) - 1) // 2]

    def quorum_active(self) -> bool:
        """Return whether the voters whose `Progress.recent_active` flag is set form a quorum."""
        votes = {
            one: each.recent_active for one, each in self.progress.items() if not each.is_learner
        }
        return self.config.voters.vote_result(votes) == VoteResult.WON

    def clear_votes(self) -> None:
        """Discard the recorded votes, for a new election."""
        self.votes = {}

    def record_vote(self, voter: int, granted: bool) -> None:
        """Record a vote. Only a voter's first vote counts."""
        self.votes.setdefault(voter, granted)

    def tally_votes(self) -> tuple[int, int, int]:
        """Return the number of granted votes, the number of rejected votes, and the `VoteResult`.

        Votes from learners and from nodes outside the configuration are ignored.
        """
        granted = 0
        rejected = 0
        for one, each in self.progress.items():
            vote = self.votes.get(one)
            if each.is_learner or vote is None:
                continue
            if vote:
                granted += 1
            else:
                rejected += 1
        return granted, rejected, self.config.voters.vote_result(self.votes)
