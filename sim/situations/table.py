"""The table of rare situations, and their counts in the current run."""

from collections import Counter
from enum import Enum, unique

CLUSTER = ("cluster",)
BOTH = ("cluster", "raft")

_counts: Counter[str] = Counter()


@unique
class Situation(Enum):
    """The suites whose runs in CI must each produce a situation, and its description."""

    # Elections
    SECOND_CANDIDATE = BOTH, "A node that has voted is asked by another candidate of that term."
    VOTED_BEFORE_RESTART = BOTH, "A second candidate asks for a vote that an earlier process cast."
    SHORTER_CANDIDATE = BOTH, "A candidate has the voter's last term, but a shorter log."
    LONGER_CANDIDATE = BOTH, "A candidate has a longer log than the voter, but an older last term."
    VOTE_IN_LEASE = BOTH, "A vote or pre-vote request reaches a node that has a live leader."
    LEARNER_ASKED = BOTH, "A learner is asked for its vote."
    LATE_PRE_VOTE = BOTH, "A granted pre-vote arrives during the real election."
    REPEATED_ELECTION = BOTH, "A candidate starts another election."
    CANDIDATE_FINDS_LEADER = BOTH, "A candidate hears from the winner of its term."
    REELECTION = BOTH, "A process becomes the leader for a second time."
    QUORUM_LOST = BOTH, "A leader steps down because its quorum check fails."
    TRANSFER_ABORTED = BOTH, "A leader gives up a leadership transfer."

    # Messages of another term
    STALE_LEADER_TOLD = BOTH, "A leader learns of a later term from the response to its message."
    OLD_APPEND = BOTH, "An append of an earlier term arrives."
    OLD_ACKNOWLEDGEMENT = BOTH, "A leader gets an acknowledgement of an earlier term."
    OLD_CONFIRMATION = BOTH, "A leader gets a read confirmation of an earlier term."
    OLD_VOTE = BOTH, "A candidate gets a vote of an earlier term."
    OLD_READ_INDEX = BOTH, "A read index of an earlier term arrives."

    # Replication
    APPEND_BELOW_COMMIT = BOTH, "An append starts below the follower's commit index."
    APPEND_CONFLICTS = BOTH, "An append replaces entries."
    UNSYNCED_REPLACED = BOTH, "An append replaces entries that are not on disk yet."
    UNVERIFIED_TAIL = BOTH, "An append's commit index covers a tail that it does not verify."
    FOLLOWER_SKIPS_TERM = BOTH, "A follower's rejection skips entries of a later term."
    LEADER_SKIPS_TERM = BOTH, "A leader's next probe skips a term because of a rejection's hint."
    STALE_REJECTION = BOTH, "A rejection arrives after its index was acknowledged."
    PROBE_RESUMED = BOTH, "A heartbeat response ends the pause of a probe."
    WINDOW_FULL = BOTH, "A follower responds while its in-flight window is full."
    LAGGING_COMMIT = BOTH, "A follower acknowledges entries that were committed without it."
    INHERITED_ENTRY = BOTH, "An acknowledgement ends at an uncommitted entry of an earlier term."
    COMMIT_BEFORE_OWN_SYNC = BOTH, "A leader commits an entry that is not on its own disk yet."

    # Membership changes
    SECOND_CHANGE = BOTH, "A membership change reaches a leader that has a pending change."
    INHERITED_CHANGE = BOTH, "A new leader has an unapplied membership change in its log."
    CHANGE_REPLACED = BOTH, "An append replaces a membership change."
    LEADER_REMOVED = BOTH, "A leader applies its own removal."
    LEARNER_AHEAD = BOTH, "A learner acknowledges an entry that is not committed yet."
    SOLE_VOTER_JOINED = BOTH, "A sole voter gets a second voter."
    ONE_OF_TWO_REMOVED = BOTH, "One of two voters is removed."
    OUTDATED_CHANGE = CLUSTER, "A forwarded membership change was checked with other voters."

    # Proposals
    PROPOSAL_IN_TRANSFER = BOTH, "A forwarded proposal arrives during a leadership transfer."
    PROPOSAL_AT_FOLLOWER = BOTH, "A forwarded proposal reaches a follower of another leader."
    DUPLICATE_AT_LEADER = CLUSTER, "A leader gets a forwarded proposal twice."
    DUPLICATE_AT_DEPOSED = CLUSTER, "A deposed leader gets a copy of a proposal that it accepted."
    PROPOSAL_LOSES_LEADER = CLUSTER, "The term changes while a proposal waits for its result."
    PROPOSAL_RETRIED = CLUSTER, "A member proposes lost requests again."
    BATCH_MISSING = CLUSTER, "A leader reports that it lacks a forwarded batch."
    OLD_PROPOSAL = CLUSTER, "A leader gets a proposal that is bound to an earlier term."
    APPLY_DURING_WRITE = CLUSTER, "Entries are applied while a WAL write runs."

    # Linearizable reads
    READ_BEFORE_COMMIT = BOTH, "A read reaches a leader before the first commit of its term."
    READ_LOSES_LEADER = CLUSTER, "The term changes while a read waits for its read index."
    READ_ROUNDS_OVERLAP = CLUSTER, "A round of reads starts before the previous one is confirmed."
    LATE_READ_INDEX = CLUSTER, "The read index of a finished round arrives during a later round."
    READ_WAITS_FOR_APPLY = CLUSTER, "A confirmed read waits for entries to be applied."

    # Snapshots
    SNAPSHOT_STALE = BOTH, "A snapshot ends at or below the follower's commit index."
    SNAPSHOT_MATCHES = BOTH, "A snapshot ends at an uncommitted entry that the follower has."
    SNAPSHOT_CONFLICTS = BOTH, "A snapshot ends where the follower has an entry of another term."
    SNAPSHOT_OF_OLD_TERM = BOTH, "A deposed leader's snapshot reaches Raft."
    SNAPSHOT_FAILS = CLUSTER, "A snapshot transfer fails."
    SECOND_SNAPSHOT = CLUSTER, "A snapshot arrives while another is being prepared or installed."
    SNAPSHOT_WAITS = CLUSTER, "A prepared snapshot waits for the apply queue or for a WAL write."
    APPEND_NEEDS_SNAPSHOT = CLUSTER, "An append depends on a snapshot that is being prepared."
    SNAPSHOT_WITH_ENTRIES = CLUSTER, "One WAL job stores a snapshot and the entries after it."
    SNAPSHOT_OVER_PROPOSAL = CLUSTER, "A snapshot is installed while a proposal waits."

    # Crashes and the WAL
    EXIT_IN_ENTRY = CLUSTER, "A process dies while an entry is half applied."
    EXIT_IN_INSTALL = CLUSTER, "A process dies between accepting and installing a snapshot."
    TORN_TAIL = CLUSTER, "A member starts from a WAL with a torn tail."
    UNSYNCED_SURVIVES = CLUSTER, "A member starts with entries whose sync never returned."
    COMMIT_BELOW_APPLIED = CLUSTER, "A member starts with a commit index below its applied index."
    CHANGE_REPLAYED = CLUSTER, "A member starts with an unapplied membership change in its WAL."
    WAL_CORRUPT = CLUSTER, "A member rejects a corrupt WAL."
    WRITE_FAILS = CLUSTER, "A member exits because a write or a sync fails."

    # Leases
    RENEWAL_AT_NEW_LEADER = CLUSTER, "A renewal reaches a leader that has not applied its term."
    RENEWAL_LOSES_LEADER = CLUSTER, "A leader is deposed while a renewal waits."
    RENEWAL_MEETS_CHANGE = CLUSTER, "A renewal meets an unapplied grant or revocation of its lease."
    RENEWAL_OF_EXPIRED = CLUSTER, "A renewal finds its lease expired, but not revoked yet."
    RENEWAL_OUTLASTS_TTL = CLUSTER, "A lease's deadline passes while its renewal waits."
    RENEWAL_OF_CHECKPOINTED = CLUSTER, "A renewal must first clear a checkpoint."
    RENEWALS_OUT_OF_ORDER = CLUSTER, "The renewals of a forwarded batch end out of order."
    CHECKPOINT_INHERITED = CLUSTER, "A new leader takes over a lease that has a checkpoint."
    EXPIRY_MEETS_CHANGE = CLUSTER, "An expired lease has an unapplied grant or revocation."
    EXPIRY_LOSES_LEADER = CLUSTER, "A leader is deposed during an expiry pass."
    V2_EXPIRY_LOSES_LEADER = CLUSTER, "A deposed leader's expiry pass finds an expired v2 key."

    def __init__(self, suites: tuple[str, ...], description: str) -> None:
        self.suites = suites
        self.description = description

    def count(self) -> None:
        """Record one occurrence in the current run."""
        _counts[self.name] += 1


def take_counts() -> dict[str, int]:
    """Return how often each situation has occurred since the last call, by name."""
    counts = dict(_counts)
    _counts.clear()
    return counts


def required_of(suite: str) -> list[Situation]:
    """Return the situations that CI's runs of a suite must produce."""
    return [situation for situation in Situation if suite in situation.suites]
