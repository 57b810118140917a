"""Metrics about a member's Raft state, disk and identity.

Metrics about keys, watches and leases are in `store_samples`.
"""

from petcd.base.prometheus import Family, counter, gauge, histogram
from petcd.core.cluster import format_id
from petcd.server.engine import Engine
from petcd.server.observability.cluster_events import ALARMS

HAS_LEADER = ("etcd_server_has_leader", "1 while this member knows a leader, and otherwise 0.")


def gauges(engine: Engine) -> list[Family]:
    """Return the gauges for Raft and the event loop.

    Some names end in `_total`, the usual suffix of counters, because etcd names these gauges so.
    """
    member, pending, timers = engine.member, engine.requests.proposals.pending, engine.timers
    return [
        gauge(*HAS_LEADER, int(member.leader_id != 0)),
        gauge(
            "etcd_server_is_leader",
            "1 on the leader, and 0 on other members.",
            int(member.is_leader),
        ),
        gauge(
            "etcd_server_is_learner",
            "1 on a learner, and 0 on a voter.",
            int(member.is_learner),
        ),
        gauge(
            "etcd_server_proposals_committed_total",
            "This member's Raft commit index.",
            member.committed_index,
        ),
        gauge(
            "etcd_server_proposals_applied_total",
            "This member's Raft applied index.",
            member.applied_index,
        ),
        gauge(
            "etcd_server_proposals_pending",
            "Proposals of this member that wait for their result.",
            len(pending.by_id),
        ),
        gauge(
            "petcd_proposals_paused",
            "1 while writes wait because database commits have fallen behind, and otherwise 0.",
            int(pending.queue.is_paused),
        ),
        gauge(
            "etcd_server_snapshot_apply_in_progress_total",
            "1 while this member installs a received snapshot, and otherwise 0.",
            int(engine.snapshots.receiver.is_busy),
        ),
        gauge(
            "petcd_loop_longest_stall_seconds",
            "The longest delay of a heartbeat tick on the event loop since the member started.",
            timers.latest_s,
        ),
    ]


def disk_gauges(engine: Engine) -> list[Family]:
    """Return the gauges for the WAL and the database file."""
    maintenance, wal = engine.storage.maintenance, engine.opened.wal
    return [
        gauge(
            "etcd_server_quota_backend_bytes",
            "The space quota that is in effect.",
            engine.runtime.quota_bytes,
        ),
        gauge(
            "etcd_disk_defrag_inflight",
            "1 during a defragmentation, and otherwise 0.",
            int(maintenance.is_defragmenting),
        ),
        gauge(
            "etcd_disk_wal_write_bytes_total",
            "Bytes appended to the WAL.",
            wal.bytes_written,
        ),
        gauge(
            "etcd_mvcc_db_total_size_in_bytes",
            "Size of the data, plus the space that free and sparse pages waste (dbSize).",
            maintenance.total_bytes(),
        ),
        gauge(
            "petcd_db_file_size_bytes",
            "Size of the database file on the disk.",
            maintenance.file_bytes(),
        ),
        gauge(
            "etcd_mvcc_db_total_size_in_use_in_bytes",
            "Size of the data, which the quota limits (dbSizeInUse).",
            maintenance.in_use_bytes(),
        ),
    ]


def counters(engine: Engine) -> list[Family]:
    """Return the counters for leader changes, failures and slow operations."""
    member, reads = engine.member, engine.requests.reads
    slow_requests = engine.context.slow_requests
    return [
        counter(
            "etcd_server_leader_changes_seen_total",
            "Times that this member has learned of a new leader.",
            member.leader_changes,
        ),
        counter(
            "etcd_server_proposals_failed_total",
            "Proposals that timed out, or were lost in a leader change.",
            engine.requests.proposals.pending.failed_total,
        ),
        counter(
            "petcd_proposals_retried_total",
            "Proposals that were lost in a leader change, and that this member proposed again.",
            engine.requests.proposals.lost.retried_total,
        ),
        counter(
            "etcd_server_read_indexes_failed_total",
            "Read index requests that timed out.",
            reads.failed_total,
        ),
        counter(
            "etcd_server_slow_read_indexes_total",
            "Read index requests that timed out, or whose response came too late to be used.",
            reads.slow_total,
        ),
        counter(
            "etcd_server_slow_apply_total",
            "Requests that took long enough for a warning in the log.",
            slow_requests.slow_applies,
        ),
        counter(
            "etcd_server_heartbeat_send_failures_total",
            "Heartbeats that this member sent late while it was the leader.",
            slow_requests.late_heartbeats,
        ),
    ]


def facts(engine: Engine) -> list[Family]:
    """Return the metrics for member ID, versions, feature gates, alarms and learner promotions."""
    member, promotions = engine.member, engine.management.promotions
    failed = promotions.failed
    alarms = member.alarms.get()
    version = member.membership.version
    return [
        gauge(
            "etcd_server_id",
            "Always 1. The label has this member's hexadecimal ID.",
            [((format_id(member.id),), 1)],
            by=("server_id",),
        ),
        gauge(
            "etcd_server_version",
            "Always 1. The label has the etcd version that this member reports.",
            [((member.membership.server_version,), 1)],
            by=("server_version",),
        ),
        gauge(
            "etcd_cluster_version",
            "Always 1. The label has the cluster's major and minor version.",
            [((version.rpartition(".")[0],), 1)] if version else [],
            by=("cluster_version",),
        ),
        gauge(
            "etcd_server_feature_enabled",
            "1 for each feature gate that is on, and 0 for the others.",
            [(feature, int(is_on)) for feature, is_on in engine.context.config.features.items()],
            by=("name", "stage"),
        ),
        gauge(
            "etcd_debugging_server_alarms",
            "1 for each active alarm, by member and type.",
            [((format_id(a.memberID), ALARMS.get(a.alarm, "NONE")), 1) for a in alarms],
            by=("server_id", "alarm_type"),
        ),
        counter(
            "etcd_server_learner_promote_successes",
            "Learners that this member has promoted as the leader.",
            promotions.total,
        ),
        counter(
            "etcd_server_learner_promote_failures",
            "Promotions that failed on this member as the leader, by reason.",
            [((reason,), count) for reason, count in sorted(failed.items())],
            by=("Reason",),
        ),
    ]


def durations(engine: Engine) -> list[Family]:
    """Return the histograms in which the member's components record their durations."""
    return [
        histogram(
            "etcd_disk_wal_fsync_duration_seconds",
            "Time to sync the WAL.",
            engine.replication.wal_writer.sync_durations_s,
        ),
        histogram(
            "etcd_disk_wal_write_duration_seconds",
            "Time to write to the WAL, without the sync.",
            engine.replication.wal_writer.write_durations_s,
        ),
        histogram(
            "etcd_disk_backend_commit_duration_seconds",
            "Time to commit a batch to the database.",
            engine.storage.committer.durations_s,
        ),
        histogram(
            "etcd_disk_backend_defrag_duration_seconds",
            "Time to defragment the database.",
            engine.storage.maintenance.defrag_durations_s,
        ),
        histogram(
            "etcd_disk_backend_snapshot_duration_seconds",
            "Time to export the database as a snapshot.",
            engine.storage.maintenance.export_durations_s,
        ),
        histogram(
            "etcd_mvcc_hash_duration_seconds",
            "Time to hash the whole database.",
            engine.storage.maintenance.hash_durations_s,
        ),
        histogram(
            "etcd_mvcc_hash_rev_duration_seconds",
            "Time to hash the keys up to a revision.",
            engine.storage.maintenance.hash_kv_durations_s,
        ),
        histogram(
            "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
            "Time for one step of a compaction.",
            engine.storage.maintenance.compaction_pauses_ms,
        ),
        histogram(
            "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
            "Time from the start of a compaction to its end.",
            engine.storage.maintenance.compaction_durations_ms,
        ),
        histogram(
            "etcd_debugging_snap_save_total_duration_seconds",
            "Time to record a Raft snapshot, which allows the WAL to be truncated.",
            engine.replication.wal_truncation.durations_s,
        ),
        histogram(
            "etcd_snap_fsync_duration_seconds",
            "Time to sync the record of a Raft snapshot.",
            engine.replication.wal_truncation.sync_durations_s,
        ),
        histogram(
            "petcd_loop_delay_seconds",
            "The distribution of event loop delay, sampled once per heartbeat interval.",
            engine.timers.delays_s,
        ),
    ]
