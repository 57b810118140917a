"""The flags for profiling, metrics and logging.

The `flag_table` module includes these flags and explains the fields of each declaration.
"""

from petcd.server.config.flag import Flag, Kind, Support

MONITORING = (
    Flag(
        "enable-pprof",
        Kind.BOOL,
        "false",
        "Serve Go runtime profiles at /debug/pprof/.",
        Support.NO_EFFECT,
        "petcd has no Go runtime to profile",
    ),
    Flag(
        "metrics",
        Kind.TEXT,
        "basic",
        "Level of detail of the metrics: 'basic', or 'extensive' to add a latency histogram for "
        "each gRPC method.",
    ),
    Flag(
        "listen-metrics-urls",
        Kind.URLS,
        "",
        "Comma-separated additional URLs that serve only /metrics and the health endpoints.",
    ),
    Flag(
        "logger",
        Kind.TEXT,
        "zap",
        "Logger implementation. etcd supports only 'zap'.",
        Support.NO_EFFECT,
        "petcd has a single logger, which writes zap's format",
    ),
    Flag(
        "log-outputs",
        Kind.LIST,
        "default",
        "Comma-separated log destinations: 'default' (stderr), 'stdout', 'stderr' or file paths.",
    ),
    Flag(
        "log-level",
        Kind.TEXT,
        "info",
        "Minimum level to log: debug, info, warn, error, panic or fatal.",
    ),
    Flag("log-format", Kind.TEXT, "json", "Format of log lines: 'json' or 'console'."),
    Flag(
        "audit-log",
        Kind.TEXT,
        "",
        "Path of the audit log, or 'stdout'. Each request adds a JSON line with the user, the "
        "keys and the result.",
        note="petcd only",
    ),
    Flag(
        "request-accounting",
        Kind.BOOL,
        "true",
        "Sample client requests for `petcd top` and the console's list of top clients.",
        note="petcd only",
    ),
    Flag(
        "enable-log-rotation",
        Kind.BOOL,
        "false",
        "Rotate the log file named in --log-outputs when the file reaches its maximum size.",
    ),
    Flag(
        "log-rotation-config-json",
        Kind.TEXT,
        '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}',
        "Log rotation settings as JSON: maxsize in megabytes, maxage in days, and maxbackups as "
        "the number of old files to retain.",
    ),
    Flag(
        "warning-apply-duration",
        Kind.DURATION,
        "100ms",
        "Log a warning if applying a batch of writes, or serving a read, takes longer than this.",
    ),
    Flag(
        "warning-unary-request-duration",
        Kind.DURATION,
        "300ms",
        "Log a warning if a write request takes longer than this.",
        Support.USED,
        "covers only writes; --warning-apply-duration covers reads",
    ),
    Flag(
        "watch-progress-notify-interval",
        Kind.DURATION,
        "10m",
        "Interval between progress notifications to watches that request them.",
    ),
)
