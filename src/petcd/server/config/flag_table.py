"""Every flag of the `etcd` command, declared once.

The command line, the `ETCD_*` variables, the YAML keys and `--help` are all derived from this
table.

    name      the flag without dashes; its variable is ETCD_ + NAME, with _ for -
    kind      the type of the value (parsed in `flag_texts`)
    support   USED: the flag is honored
              NO_EFFECT: the flag is accepted and ignored, and the note gives the reason
              REFUSED: a non-default value fails startup, because ignoring it would be unsafe
    yaml      the path in a configuration file, if it differs from the name
    guard     None if the flag protects nothing; `petcd.base.guards` explains the other choices

Names, defaults and sections are those of etcd 3.5 and 3.6, so that systemd units, scripts and
manifests work unchanged. If a default differs intentionally, the note says so.
"""

from petcd.base.guards import LENIENT, STRICT
from petcd.server.config.backup_flags import BACKUP
from petcd.server.config.discovery_flags import DISCOVERY
from petcd.server.config.flag import Flag, Kind, Support
from petcd.server.config.membership_flags import JOINING
from petcd.server.config.monitoring_flags import MONITORING
from petcd.server.config.overload_flags import OVERLOAD
from petcd.server.config.security_flags import AUTH, SECURITY
from petcd.server.config.tuning_flags import LMDB_NOTE, TUNING

USED, NO_EFFECT = Support.USED, Support.NO_EFFECT
T, B, N, U, D, URLS = Kind.TEXT, Kind.BOOL, Kind.INT, Kind.UINT, Kind.DURATION, Kind.URLS

MEMBER = (
    Flag("name", T, "default", "This member's name in the member list.", guard=None),
    Flag("data-dir", T, "", "Path to the data directory (default: <name>.etcd).", guard=None),
    Flag(
        "wal-dir", T, "", "Path to a dedicated directory for the write-ahead log (WAL).", guard=None
    ),
    Flag(
        "snapshot-count",
        U,
        "10000",
        "Number of applied entries after which the Raft log is truncated and old WAL segments are "
        "released.",
        guard=None,
    ),
    Flag(
        "heartbeat-interval",
        U,
        "100",
        "Interval between the leader's heartbeats, in milliseconds.",
        guard=None,
    ),
    Flag(
        "election-timeout",
        U,
        "1000",
        "Time without a heartbeat after which a follower starts an election, in milliseconds "
        "(randomized between 1x and 2x).",
        guard=None,
    ),
    Flag(
        "initial-election-tick-advance",
        B,
        "true",
        "Shorten the first election timeout at startup, so that a leader is elected sooner.",
        guard=None,
    ),
    Flag(
        "listen-peer-urls",
        URLS,
        "http://localhost:2380",
        "Comma-separated URLs to listen on for peer traffic.",
        note="petcd uses TLS on unixs:// URLs, but etcd does not",
        guard=None,
    ),
    Flag(
        "listen-client-urls",
        URLS,
        "http://localhost:2379",
        "Comma-separated URLs to listen on for client traffic.",
        guard=None,
    ),
    Flag(
        "listen-client-http-urls",
        URLS,
        "",
        "Comma-separated URLs to listen on for HTTP clients. If set, --listen-client-urls serves "
        "only gRPC.",
        guard=None,
    ),
    Flag(
        "max-snapshots",
        U,
        "5",
        "How many snapshot files etcd keeps.",
        NO_EFFECT,
        "petcd uses the database as its snapshot and writes no snapshot files",
        guard=None,
    ),
    Flag(
        "max-wals",
        U,
        "5",
        "Maximum number of WAL segment files to retain (0: unlimited).",
        guard=None,
    ),
    Flag(
        "memory-mlock",
        B,
        "false",
        "Lock the database pages in RAM.",
        NO_EFFECT,
        "petcd does not lock memory, which requires privileges",
        guard=None,
    ),
    Flag(
        "quota-backend-bytes",
        N,
        "0",
        "Size of the stored data, in bytes, at which the NOSPACE alarm is raised and writes are "
        "rejected (0: 2 GiB, negative: unlimited).",
        guard=None,
    ),
    Flag(
        "backend-bbolt-freelist-type",
        T,
        "map",
        "Type of the bbolt freelist.",
        NO_EFFECT,
        LMDB_NOTE,
        guard=None,
    ),
    Flag(
        "backend-batch-interval",
        D,
        "0s",
        "Maximum time before applied writes are committed to the database. With 0, the time "
        "depends on the load: 100ms under a heavy load, and up to 30s under a light load.",
        guard=None,
    ),
    Flag(
        "backend-batch-limit",
        N,
        "10000",
        "Maximum number of operations before applied writes are committed to the database.",
        guard=None,
    ),
    Flag("max-txn-ops", U, "128", "Maximum number of operations in a transaction.", guard=None),
    Flag(
        "max-request-bytes", U, "1572864", "Maximum size of a client request, in bytes.", guard=None
    ),
    Flag(
        "max-concurrent-streams",
        U,
        "4294967295",
        "Maximum number of concurrent streams per client connection, and of JSON gateway calls in "
        "total.",
        guard=None,
    ),
    Flag(
        "grpc-keepalive-min-time",
        D,
        "5s",
        "Minimum interval that a client must leave between keepalive pings.",
        guard=None,
    ),
    Flag(
        "grpc-keepalive-interval",
        D,
        "2h",
        "Idle time after which the server sends a keepalive ping to a client (0: the default).",
        guard=None,
    ),
    Flag(
        "grpc-keepalive-timeout",
        D,
        "20s",
        "Close a client connection if a keepalive ping gets no reply within this time (0: the "
        "default).",
        guard=None,
    ),
    Flag(
        "socket-reuse-port",
        B,
        "false",
        "Set SO_REUSEPORT on listeners.",
        yaml=("socket-options", "reuse-port"),
        guard=None,
    ),
    Flag(
        "socket-reuse-address",
        B,
        "false",
        "Set SO_REUSEADDR on listeners.",
        NO_EFFECT,
        "petcd always sets SO_REUSEADDR",
        yaml=("socket-options", "reuse-address"),
        guard=None,
    ),
    Flag(
        "enable-grpc-gateway",
        B,
        "true",
        "Serve the v3 API as JSON over HTTP under /v3/.",
        guard=LENIENT,
    ),
    Flag(
        "console",
        B,
        "true",
        "Serve the web console at /console. Requires --enable-grpc-gateway.",
        is_petcd_only=True,
        guard=STRICT,
    ),
    Flag(
        "raft-read-timeout", D, "5s", "Read timeout of peer connections (at least 5s).", guard=None
    ),
    Flag(
        "raft-write-timeout",
        D,
        "5s",
        "Write timeout of peer connections (at least 5s).",
        guard=None,
    ),
    Flag(
        "feature-gates",
        T,
        "",
        "Comma-separated features to enable or disable, such as InitialCorruptCheck=true.",
        guard=None,
    ),
)

CLUSTERING = (
    Flag(
        "initial-advertise-peer-urls",
        URLS,
        "http://localhost:2380",
        "Comma-separated URLs at which other members reach this member.",
        guard=None,
    ),
    Flag(
        "initial-cluster",
        T,
        "default=http://localhost:2380",
        "Initial members for bootstrapping, as name=URL,name=URL. Read only if the data directory "
        "is new.",
        guard=None,
    ),
    Flag(
        "initial-cluster-state",
        T,
        "new",
        "'new' to bootstrap a cluster, or 'existing' to join a running cluster.",
        guard=None,
    ),
    Flag(
        "initial-cluster-token",
        T,
        "etcd-cluster",
        "Bootstrap token that distinguishes clusters created with the same peer URLs.",
        guard=None,
    ),
    Flag(
        "advertise-client-urls",
        URLS,
        "http://localhost:2379",
        "Comma-separated URLs at which clients reach this member.",
        guard=None,
    ),
    *DISCOVERY,
    Flag(
        "strict-reconfig-check",
        B,
        "true",
        "Reject membership changes that would cause quorum loss.",
        guard=None,
    ),
    Flag(
        "pre-vote",
        B,
        "true",
        "Run Raft's pre-vote phase before an election, so that a rejoining member does not "
        "disrupt the leader.",
        guard=None,
    ),
    Flag(
        "leader-priority",
        U,
        "1",
        "Leadership returns to the healthy voter with the highest priority. A member with "
        "priority 0 leads only until another voter can.",
        is_petcd_only=True,
        guard=None,
    ),
    Flag(
        "leader-hold-down",
        D,
        "1m",
        "How long --leader-priority is overridden after 'etcdctl move-leader', or after a leader "
        "stepped down because of its disk or failed repeatedly.",
        is_petcd_only=True,
        guard=None,
    ),
    Flag(
        "auto-compaction-retention",
        T,
        "auto",
        "Key history to retain: a duration in periodic mode (a bare number means hours), or a "
        "number of revisions in revision mode. 'auto' keeps all history until the quota, the disk "
        "or the memory needs the room. 0 disables automatic compaction.",
        note="etcd's default is 0, which lets the history grow until it fills the quota",
        guard=None,
    ),
    Flag(
        "auto-compaction-mode",
        T,
        "periodic",
        "How to interpret --auto-compaction-retention: 'periodic' for a duration, or 'revision' "
        "for a number of revisions.",
        guard=None,
    ),
    Flag(
        "max-learners",
        N,
        "1",
        "Maximum number of learners in the cluster. Set the same value on every member.",
        guard=None,
    ),
    Flag(
        "enable-v2",
        B,
        "true",
        "Serve the v2 API, which has the same keys as v3. The default is false with "
        "--enable-grpc-gateway=false.",
        note="etcd's default is false",
        guard=LENIENT,
    ),
    Flag(
        "v2-guest-access",
        B,
        "false",
        "As in etcd's v2 API, give clients without credentials the member list, the statistics, "
        "and the permissions of the role 'guest'.",
        is_petcd_only=True,
        guard=STRICT,
    ),
    Flag(
        "v2-deprecation",
        T,
        "not-yet",
        "Stage of the v2 API's deprecation.",
        NO_EFFECT,
        "petcd does not deprecate the v2 API",
        guard=None,
    ),
)

PROXY = (
    Flag(
        "proxy",
        T,
        "off",
        "Run as a v2 proxy that forwards requests to the cluster: 'off', 'readonly' or 'on'.",
        guard=None,
    ),
    Flag(
        "proxy-failure-wait",
        U,
        "5000",
        "Time for which a v2 proxy avoids a failed endpoint, in milliseconds.",
        guard=None,
    ),
    Flag(
        "proxy-refresh-interval",
        U,
        "30000",
        "Interval at which a v2 proxy refreshes its member list, in milliseconds.",
        guard=None,
    ),
    Flag(
        "proxy-dial-timeout",
        U,
        "1000",
        "Timeout for a v2 proxy to connect to a member, in milliseconds (0: none).",
        guard=None,
    ),
    Flag(
        "proxy-write-timeout",
        U,
        "5000",
        "Timeout for a v2 proxy to send a request to a member, in milliseconds (0: none).",
        guard=None,
    ),
    Flag(
        "proxy-read-timeout",
        U,
        "0",
        "Maximum time that a v2 proxy waits for more response data, in milliseconds (0: no "
        "limit). The timeout also closes idle watches.",
        guard=None,
    ),
)

UNSAFE = (
    Flag(
        "force-new-cluster",
        B,
        "false",
        "Keep the data and remove all other members, making this member a one-member cluster. "
        "If the previous start had the flag too, it is ignored while the other voters could be a "
        "quorum without this member.",
        guard=None,
    ),
    Flag(
        "unsafe-no-fsync",
        B,
        "false",
        "Disable fsync. A power failure can then lose data.",
        guard=None,
    ),
)

OTHER = (
    Flag(
        "take-over",
        B,
        "false",
        "Convert a stopped etcd 3.4 to 3.7 member's data directory in place. The original is kept "
        "in member.etcd.",
        is_petcd_only=True,
        guard=None,
    ),
    Flag(
        "etcd-version",
        T,
        "3.5",
        "Raise the cluster version to 3.6 or 3.7 as soon as every member can run that version. "
        "This flag never lowers the cluster version.",
        is_petcd_only=True,
        guard=None,
    ),
    Flag(
        "config-file",
        T,
        "",
        "Path to a YAML configuration file. etcd's other flags and variables are then ignored, "
        "except --initial-cluster-state=existing. petcd's own flags and variables, such as --join, "
        "override the file.",
        guard=LENIENT,
    ),
    Flag("version", B, "false", "Print the version and exit.", guard=None),
)

SECTIONS: tuple[tuple[str, tuple[Flag, ...]], ...] = (
    ("Member", MEMBER),
    ("Clustering", CLUSTERING),
    ("Automatic membership", JOINING),
    ("Security", SECURITY),
    ("Auth", AUTH),
    ("Profiling, monitoring and logging", MONITORING),
    ("Overload protection", OVERLOAD),
    ("Continuous backup", BACKUP),
    ("Tuning", TUNING),
    ("v2 proxy", PROXY),
    ("Unsafe", UNSAFE),
    ("Other", OTHER),
)

FLAGS: dict[str, Flag] = {flag.name: flag for _, flags in SECTIONS for flag in flags}

# Flags that are also accepted with the `experimental-` prefix, which they had in etcd 3.5.
EXPERIMENTAL = frozenset(
    (
        *(flag.name for flag in TUNING),
        "memory-mlock",
        "max-learners",
        "warning-apply-duration",
        "warning-unary-request-duration",
        "watch-progress-notify-interval",
        "peer-skip-client-san-verification",
    )
)

# Obsolete flags that etcd accepts and ignores, so that old scripts still start.
IGNORED = frozenset(
    (
        "cluster-active-size",
        "cluster-remove-delay",
        "cluster-sync-interval",
        "config",
        "force",
        "max-result-buffer",
        "max-retry-attempts",
        "peer-heartbeat-interval",
        "peer-election-timeout",
        "retry-interval",
        "snapshot",
        "v",
        "vv",
    )
)
