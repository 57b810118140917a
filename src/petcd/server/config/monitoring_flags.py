"""The flags for profiling, metrics and logging.

The `flag_table` module includes these flags and explains the fields of each declaration.
"""

from petcd.base.guards import STRICT
from petcd.server.config.flag import Flag, Kind, Support

MONITORING = (
    Flag(
        "enable-pprof",
        Kind.BOOL,
        "false",
        "Serve Go runtime profiles at /debug/pprof/.",
        Support.NO_EFFECT,
        "petcd has no Go runtime to profile",
        guard=None,
    ),
    Flag(
        "metrics",
        Kind.TEXT,
        "basic",
        "Level of detail of the metrics: 'basic', or 'extensive' to add a latency histogram for "
        "each gRPC method.",
        guard=None,
    ),
    Flag(
        "listen-metrics-urls",
        Kind.URLS,
        "",
        "Comma-separated additional URLs that serve only /metrics and the health endpoints.",
        guard=None,
    ),
    Flag(
        "logger",
        Kind.TEXT,
        "zap",
        "Logger implementation. etcd supports only 'zap'.",
        Support.NO_EFFECT,
        "petcd has a single logger, which writes zap's format",
        guard=None,
    ),
    Flag(
        "log-outputs",
        Kind.LIST,
        "default",
        "Comma-separated log destinations: 'default' (stderr), 'stdout', 'stderr' or file paths.",
        guard=None,
    ),
    Flag(
        "log-level",
        Kind.TEXT,
        "info",
        "Minimum level to log: debug, info, warn, error, panic or fatal.",
        guard=None,
    ),
    Flag("log-format", Kind.TEXT, "json", "Format of log lines: 'json' or 'console'.", guard=None),
    Flag(
        "audit-log",
        Kind.TEXT,
        "",
        "Path of the audit log, or 'stdout'. Each request adds a JSON line with the user, the "
        "keys and the result.",
        is_petcd_only=True,
        guard=STRICT,
    ),
    Flag(
        "request-accounting",
        Kind.BOOL,
        "true",
        "Sample client requests for `petcd top` and the console's list of top clients.",
        is_petcd_only=True,
        guard=None,
    ),
    Flag(
        "enable-log-rotation",
        Kind.BOOL,
        "false",
        "Rotate the log file named in --log-outputs when the file reaches its maximum size.",
        guard=None,
    ),
    Flag(
        "log-rotation-config-json",
        Kind.TEXT,
        '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}',
        "Log rotation settings as JSON: maxsize in megabytes, maxage in days, and maxbackups as "
        "the number of old files to retain.",
        guard=None,
    ),
    Flag(
        "warning-apply-duration",
        Kind.DURATION,
        "100ms",
        "Log a warning if applying a batch of writes, or serving a read, takes longer than this.",
        guard=None,
    ),
    Flag(
        "warning-unary-request-duration",
        Kind.DURATION,
        "300ms",
        "Log a warning if a write request takes longer than this.",
        Support.USED,
        "covers only writes; --warning-apply-duration covers reads",
        guard=None,
    ),
    Flag(
        "watch-progress-notify-interval",
        Kind.DURATION,
        "10m",
        "Interval between progress notifications to watches that request them.",
        guard=None,
    ),
)
