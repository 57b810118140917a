"""The flags for tuning, corruption checks and tracing.

The `flag_table` module includes these flags and explains the fields of each declaration.
"""

from petcd.server.config.flag import Flag, Kind, Support

LMDB_NOTE = "petcd's database is LMDB, which has no such setting"

TUNING = (
    Flag(
        "scrub-interval",
        Kind.DURATION,
        "6h0m0s",
        "Pause between background scrubs, which verify the database and the WAL (0: disabled).",
        is_petcd_only=True,
        guard=None,
    ),
    Flag(
        "corrupt-check-time",
        Kind.DURATION,
        "0s",
        "Interval between periodic corruption checks, which compare the members' hashes (0: "
        "disabled).",
        guard=None,
    ),
    Flag(
        "compact-hash-check-time",
        Kind.DURATION,
        "1m",
        "Interval between comparisons of the members' compaction hashes.",
        guard=None,
    ),
    Flag(
        "compaction-batch-limit",
        Kind.INT,
        "1000",
        "Maximum number of revisions deleted in one compaction batch.",
        Support.NO_EFFECT,
        "petcd limits compaction batches by time",
        guard=None,
    ),
    Flag(
        "compaction-sleep-interval",
        Kind.DURATION,
        "10ms",
        "Pause between compaction batches.",
        Support.NO_EFFECT,
        "petcd adapts the pauses to the load",
        guard=None,
    ),
    Flag(
        "bootstrap-defrag-threshold-megabytes",
        Kind.UINT,
        "0",
        "Defragment at startup if that would free at least this many megabytes.",
        Support.NO_EFFECT,
        "petcd reuses free space without defragmentation",
        guard=None,
    ),
    Flag(
        "downgrade-check-time",
        Kind.DURATION,
        "5s",
        "Interval between checks of a cluster downgrade's status.",
        Support.NO_EFFECT,
        "petcd checks every 5 seconds",
        guard=None,
    ),
    Flag(
        "snapshot-catchup-entries",
        Kind.UINT,
        "5000",
        "Number of Raft entries retained after log truncation, so that slow followers can catch "
        "up without a snapshot.",
        guard=None,
    ),
    Flag(
        "enable-lease-checkpoint",
        Kind.BOOL,
        "false",
        "Replicate the remaining TTL of long leases periodically, so that a leader change does "
        "not reset the TTL.",
        guard=None,
    ),
    Flag(
        "enable-lease-checkpoint-persist",
        Kind.BOOL,
        "false",
        "Store lease checkpoints in the database.",
        Support.NO_EFFECT,
        "petcd always stores checkpoints if lease checkpointing is enabled",
        guard=None,
    ),
    Flag(
        "initial-corrupt-check",
        Kind.BOOL,
        "false",
        "Compare this member's data with its peers' before serving clients.",
        guard=None,
    ),
    Flag(
        "compact-hash-check-enabled",
        Kind.BOOL,
        "false",
        "Detect corruption by comparing the hashes that members compute during compaction.",
        guard=None,
    ),
    Flag(
        "txn-mode-write-with-shared-buffer",
        Kind.BOOL,
        "true",
        "Let write transactions use a shared buffer for their read-only checks.",
        Support.NO_EFFECT,
        LMDB_NOTE,
        guard=None,
    ),
    Flag(
        "stop-grpc-service-on-defrag",
        Kind.BOOL,
        "false",
        "Stop serving gRPC requests during defragmentation.",
        Support.NO_EFFECT,
        "petcd keeps serving during defragmentation",
        guard=None,
    ),
    Flag(
        "enable-distributed-tracing",
        Kind.BOOL,
        "false",
        "Export OpenTelemetry traces of requests.",
        Support.USED,
        "requires the `opentelemetry-sdk` package",
        guard=None,
    ),
    Flag(
        "distributed-tracing-address",
        Kind.TEXT,
        "localhost:4317",
        "Address of the trace collector (OTLP over gRPC).",
        guard=None,
    ),
    Flag(
        "distributed-tracing-service-name",
        Kind.TEXT,
        "etcd",
        "Service name in traces. Use the same name on every member.",
        guard=None,
    ),
    Flag(
        "distributed-tracing-instance-id",
        Kind.TEXT,
        "",
        "Instance ID that identifies this member in traces.",
        guard=None,
    ),
    Flag(
        "distributed-tracing-sampling-rate",
        Kind.INT,
        "0",
        "Number of requests to trace per million. Requests that the client has sampled are always "
        "traced.",
        guard=None,
    ),
    Flag(
        "enable-v2v3",
        Kind.TEXT,
        "",
        "Emulate the v2 API under this v3 key prefix.",
        Support.REFUSED,
        "petcd already stores v2 keys in the v3 store",
        guard=None,
    ),
)
