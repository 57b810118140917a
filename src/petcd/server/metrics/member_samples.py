"""Metrics about a member's Raft state, disk and identity.

Metrics about keys, watches and leases are in `store_samples`.
"""

from petcd.base.prometheus import Family, counter, gauge, histogram
from petcd.core.cluster import format_id
from petcd.server.engine import Engine
from petcd.server.observability.cluster_events import ALARMS

HAS_LEADER = ("etcd_server_has_leader", "Whether or not a leader exists. 1 is existence, 0 is not.")


def gauges(engine: Engine) -> list[Family]:
    """Return the gauges for Raft and the event loop.

    Some names end in `_total`, the usual suffix of counters, because etcd names these gauges so.
    """
    member, pending, timers = engine.member, engine.requests.proposals.pending, engine.timers
    return [
        gauge(*HAS_LEADER, int(member.leader_id != 0)),
        gauge(
            "etcd_server_is_leader",
            "Whether or not this member is a leader. 1 if is, 0 otherwise.",
            int(member.is_leader),
        ),
        gauge(
            "etcd_server_is_learner",
            "Whether or not this member is a learner. 1 if is, 0 otherwise.",
            int(member.node.raft.is_learner),
        ),
        gauge(
            "etcd_server_proposals_committed_total",
            "The total number of consensus proposals committed.",
            member.committed_index,
        ),
        gauge(
            "etcd_server_proposals_applied_total",
            "The total number of consensus proposals applied.",
            member.applied_index,
        ),
        gauge(
            "etcd_server_proposals_pending",
            "The current number of pending proposals to commit.",
            len(pending.by_id),
        ),
        gauge(
            "petcd_proposals_paused",
            "1 while writes wait because database commits have fallen behind, and otherwise 0.",
            int(pending.queue.is_paused),
        ),
        gauge(
            "etcd_server_snapshot_apply_in_progress_total",
            "1 if the server is applying the incoming snapshot. 0 if none.",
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
            "Current backend storage quota size in bytes.",
            engine.runtime.quota_bytes,
        ),
        gauge(
            "etcd_disk_defrag_inflight",
            "Whether or not defrag is active on the member. 1 means active, 0 means not.",
            int(maintenance.is_defragmenting),
        ),
        gauge(
            "etcd_disk_wal_write_bytes_total",
            "Total number of bytes written in WAL.",
            wal.bytes_written,
        ),
        gauge(
            "etcd_mvcc_db_total_size_in_bytes",
            "Total size of the underlying database physically allocated in bytes.",
            maintenance.total_bytes(),
        ),
        gauge(
            "petcd_db_file_size_bytes",
            "Size of the database file on the disk.",
            maintenance.file_bytes(),
        ),
        gauge(
            "etcd_mvcc_db_total_size_in_use_in_bytes",
            "Total size of the underlying database logically in use in bytes.",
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
            "The number of leader changes seen.",
            member.leader_changes,
        ),
        counter(
            "etcd_server_proposals_failed_total",
            "The total number of failed proposals seen.",
            engine.requests.proposals.pending.failed_total,
        ),
        counter(
            "etcd_server_read_indexes_failed_total",
            "The total number of failed read indexes seen.",
            reads.failed_total,
        ),
        counter(
            "etcd_server_slow_read_indexes_total",
            "The total number of pending read indexes not in sync with leader's or timed out read "
            "index requests.",
            reads.slow_total,
        ),
        counter(
            "etcd_server_slow_apply_total",
            "The total number of slow apply requests (likely overloaded from slow disk).",
            slow_requests.slow_applies,
        ),
        counter(
            "etcd_server_heartbeat_send_failures_total",
            "The total number of leader heartbeat send failures (likely overloaded from slow "
            "disk).",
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
            "Server or member ID in hexadecimal format. 1 for 'server_id' label with current ID.",
            [((format_id(member.id),), 1)],
            by=("server_id",),
        ),
        gauge(
            "etcd_server_version",
            "Which version is running. 1 for 'server_version' label with current version.",
            [((member.membership.server_version,), 1)],
            by=("server_version",),
        ),
        gauge(
            "etcd_cluster_version",
            "Which version is running. 1 for 'cluster_version' label with current cluster version",
            [((version.rpartition(".")[0],), 1)] if version else [],
            by=("cluster_version",),
        ),
        gauge(
            "etcd_server_feature_enabled",
            "Whether or not a feature is enabled. 1 is enabled, 0 is not.",
            [(feature, int(is_on)) for feature, is_on in engine.context.config.features.items()],
            by=("name", "stage"),
        ),
        gauge(
            "etcd_debugging_server_alarms",
            "Alarms for every member in cluster. 1 for 'server_id' label with current ID. "
            "2 for 'alarm_type' label with type of this alarm",
            [((format_id(a.memberID), ALARMS.get(a.alarm, "NONE")), 1) for a in alarms],
            by=("server_id", "alarm_type"),
        ),
        counter(
            "etcd_server_learner_promote_successes",
            "The total number of successful learner promotions while this member is leader.",
            promotions.total,
        ),
        counter(
            "etcd_server_learner_promote_failures",
            "The total number of failed learner promotions (likely learner not ready) while this "
            "member is leader.",
            [((reason,), count) for reason, count in sorted(failed.items())],
            by=("Reason",),
        ),
    ]


def durations(engine: Engine) -> list[Family]:
    """Return the histograms in which the member's components record their durations."""
    return [
        histogram(
            "etcd_disk_wal_fsync_duration_seconds",
            "The latency distributions of fsync called by WAL.",
            engine.replication.wal_writer.sync_durations_s,
        ),
        histogram(
            "etcd_disk_wal_write_duration_seconds",
            "The latency distributions of write called by WAL.",
            engine.replication.wal_writer.write_durations_s,
        ),
        histogram(
            "etcd_disk_backend_commit_duration_seconds",
            "The latency distributions of commit called by backend.",
            engine.storage.committer.durations_s,
        ),
        histogram(
            "etcd_disk_backend_defrag_duration_seconds",
            "The latency distribution of backend defragmentation.",
            engine.storage.maintenance.defrag_durations_s,
        ),
        histogram(
            "etcd_disk_backend_snapshot_duration_seconds",
            "The latency distribution of backend snapshots.",
            engine.storage.maintenance.export_durations_s,
        ),
        histogram(
            "etcd_mvcc_hash_duration_seconds",
            "The latency distribution of storage hash operation.",
            engine.storage.maintenance.hash_durations_s,
        ),
        histogram(
            "etcd_mvcc_hash_rev_duration_seconds",
            "The latency distribution of storage hash by revision operation.",
            engine.storage.maintenance.hash_kv_durations_s,
        ),
        histogram(
            "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
            "Bucketed histogram of db compaction pause duration.",
            engine.storage.maintenance.compaction_pauses_ms,
        ),
        histogram(
            "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
            "Bucketed histogram of db compaction total duration.",
            engine.storage.maintenance.compaction_durations_ms,
        ),
        histogram(
            "etcd_debugging_snap_save_total_duration_seconds",
            "The total latency distributions of save called by snapshot.",
            engine.replication.wal_truncation.durations_s,
        ),
        histogram(
            "etcd_snap_fsync_duration_seconds",
            "The latency distributions of fsync called by snap.",
            engine.replication.wal_truncation.sync_durations_s,
        ),
        histogram(
            "petcd_loop_delay_seconds",
            "The distribution of event loop delay, sampled once per heartbeat interval.",
            engine.timers.delays_s,
        ),
    ]
