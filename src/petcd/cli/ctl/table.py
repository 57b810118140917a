"""The command table of etcdctl for the v3 API, and the global flags.

To add a command, add an `Entry` here and a `Command` in the module that the entry names.
"""

from petcd.base.go_text.units import SECOND
from petcd.base.guards import LENIENT, LENIENT_SECRET
from petcd.cli.framework.commands import Entry, Group
from petcd.cli.framework.flags import BOOL, DURATION, INT, STRING, STRINGS, Flag

_HERE = "petcd.cli.ctl."

GLOBAL_FLAGS = (
    Flag(
        "endpoints",
        STRINGS,
        ["127.0.0.1:2379"],
        "comma-separated client URLs or host:port addresses of members",
        guard=None,
    ),
    Flag("debug", BOOL, False, "print the global settings in effect to stderr", guard=None),
    Flag(
        "write-out",
        STRING,
        "simple",
        "output format: simple, fields, json, protobuf, table",
        "w",
        guard=None,
    ),
    Flag(
        "hex",
        BOOL,
        False,
        "print keys and values as \\xNN escapes, and IDs in hexadecimal",
        guard=None,
    ),
    Flag(
        "dial-timeout",
        DURATION,
        2 * SECOND,
        "timeout for connecting and authenticating",
        guard=None,
    ),
    Flag(
        "command-timeout",
        DURATION,
        5 * SECOND,
        "timeout for each request of a short-running command",
        guard=None,
    ),
    Flag(
        "keepalive-time",
        DURATION,
        2 * SECOND,
        "send a keepalive ping after a connection is idle this long",
        guard=None,
    ),
    Flag(
        "keepalive-timeout",
        DURATION,
        6 * SECOND,
        "close the connection if a keepalive ping takes longer than this",
        guard=None,
    ),
    Flag(
        "insecure-transport",
        BOOL,
        True,
        "use plaintext unless a TLS flag or an https URL is given",
        guard=LENIENT,
    ),
    Flag(
        "insecure-discovery",
        BOOL,
        True,
        "accept endpoints without TLS from SRV discovery",
        guard=LENIENT,
    ),
    Flag(
        "insecure-skip-tls-verify",
        BOOL,
        False,
        "skip verification of the server certificate (for testing only)",
        guard=LENIENT,
    ),
    Flag("cert", STRING, "", "TLS client certificate file", guard=LENIENT),
    Flag("key", STRING, "", "private key file for --cert", guard=LENIENT),
    Flag("cacert", STRING, "", "CA certificate file for verifying servers", guard=LENIENT),
    Flag(
        "user",
        STRING,
        "",
        "user as name[:password]; prompts if no password is given",
        guard=LENIENT_SECRET,
    ),
    Flag(
        "password",
        STRING,
        "",
        "password for --user, which is then read as a name only",
        guard=LENIENT_SECRET,
    ),
    Flag(
        "discovery-srv",
        STRING,
        "",
        "DNS domain whose SRV records list the endpoints",
        "d",
        guard=None,
    ),
    Flag(
        "discovery-srv-name",
        STRING,
        "",
        "service name suffix of the --discovery-srv records",
        guard=None,
    ),
)

NEWER_FLAGS = (
    Flag(
        "auth-jwt-token",
        STRING,
        "",
        "auth token to send instead of logging in with --user",
        guard=LENIENT_SECRET,
    ),
    Flag(
        "max-request-bytes",
        INT,
        0,
        "reject larger requests before sending them; 0 is no limit",
        guard=None,
    ),
    Flag(
        "max-recv-bytes", INT, 0, "fail if a response message is larger; 0 is no limit", guard=None
    ),
)
"""The global flags that etcdctl 3.6 and 3.7 added. The subcommands of `petcd` do not have them."""

_CLUSTER = Flag("cluster", BOOL, False, "use the endpoints of all cluster members", guard=None)

API_SELECTION_HELP = """
These commands use the v3 API. etcdctl also has the commands of the v2 API, which stores keys in
directories. To list them, run `ETCDCTL_API=2 etcdctl --help`.

For the names that exist in both APIs (get, watch, member, user, role, auth), set ETCDCTL_API=2
to select v2. The v2-only commands work without that variable: backup, cluster-health,
exec-watch, import, ls, mk, mkdir, rm, rmdir, set, setdir, update, updatedir."""

ROOT = Group(
    "etcdctl",
    "Read and write keys, and administer an etcd cluster.",
    (
        Entry("get", "Read a key or a range of keys", _HERE + "get:GET"),
        Entry("put", "Write a key", _HERE + "put:PUT"),
        Entry("del", "Delete a key or a range of keys", _HERE + "delete:DELETE"),
        Entry("txn", "Run an atomic transaction with conditions", _HERE + "txn:TXN"),
        Entry(
            "compaction",
            "Discard the key history before a revision",
            _HERE + "compaction:COMPACTION",
        ),
        Group(
            "alarm",
            "List and clear NOSPACE and CORRUPT alarms.",
            (
                Entry("disarm", "Clear all alarms", _HERE + "alarm:DISARM"),
                Entry("list", "List the active alarms", _HERE + "alarm:LIST"),
            ),
        ),
        Entry("defrag", "Defragment databases to free disk space", _HERE + "defrag:DEFRAG"),
        Group(
            "endpoint",
            "Check the health and status of members.",
            (
                Entry("health", "Check the health of each endpoint", _HERE + "endpoint:HEALTH"),
                Entry(
                    "status",
                    "Show each endpoint's version, database size and Raft state",
                    _HERE + "endpoint:STATUS",
                ),
                Entry(
                    "hashkv",
                    "Show a hash of each endpoint's key history",
                    _HERE + "endpoint:HASHKV",
                ),
            ),
            (_CLUSTER,),
        ),
        Entry("watch", "Watch keys for changes", _HERE + "watch:WATCH"),
        Entry("version", "Show the version", _HERE + "version:ETCDCTL"),
        Group(
            "lease",
            "Manage leases, which delete their keys when they expire.",
            (
                Entry("grant", "Create a lease", _HERE + "lease:GRANT"),
                Entry("revoke", "Revoke a lease and delete its keys", _HERE + "lease:REVOKE"),
                Entry(
                    "timetolive", "Show the remaining TTL of a lease", _HERE + "lease:TIME_TO_LIVE"
                ),
                Entry("list", "List all leases", _HERE + "lease:LIST"),
                Entry("keep-alive", "Renew a lease continuously", _HERE + "lease:KEEP_ALIVE"),
            ),
        ),
        Group(
            "member",
            "Manage cluster membership.",
            (
                Entry("add", "Add a member", _HERE + "member:ADD"),
                Entry("list", "List all members", _HERE + "member:LIST"),
                Entry("promote", "Promote a learner to a voting member", _HERE + "member:PROMOTE"),
                Entry("remove", "Remove a member", _HERE + "member:REMOVE"),
                Entry(
                    "replace",
                    "Re-add a member that lost data, with a new ID",
                    _HERE + "member_replace:REPLACE",
                ),
                Entry("update", "Change a member's peer URLs", _HERE + "member:UPDATE"),
            ),
        ),
        Group(
            "downgrade",
            "Downgrade a cluster of version 3.6 or later by one minor version.",
            (
                Entry(
                    "validate",
                    "Check whether the cluster version can be downgraded",
                    _HERE + "downgrade:VALIDATE",
                ),
                Entry("enable", "Start a cluster version downgrade", _HERE + "downgrade:ENABLE"),
                Entry("cancel", "Cancel a cluster version downgrade", _HERE + "downgrade:CANCEL"),
            ),
        ),
        Entry(
            "move-leader",
            "Transfer leadership to another member",
            _HERE + "move_leader:MOVE_LEADER",
        ),
        Group(
            "snapshot",
            "Back up a cluster and restore it from a snapshot file.",
            (
                Entry(
                    "save", "Save a member's database to a snapshot file", _HERE + "snapshot:SAVE"
                ),
                Entry(
                    "status",
                    "Verify a snapshot file and show its summary",
                    _HERE + "snapshot:STATUS",
                ),
                Entry(
                    "restore",
                    "Create a member's data directory from a snapshot file",
                    _HERE + "snapshot:RESTORE",
                ),
            ),
        ),
        Entry(
            "make-mirror",
            "Replicate keys to another cluster continuously",
            _HERE + "make_mirror:MAKE_MIRROR",
        ),
        Entry(
            "lock", "Acquire a distributed lock, and optionally run a command", _HERE + "lock:LOCK"
        ),
        Entry("elect", "Campaign in a leader election, or observe it", _HERE + "elect:ELECT"),
        Group(
            "check",
            "Run load tests against a cluster.",
            (
                Entry(
                    "datascale",
                    "Measure memory use for a given number of keys",
                    _HERE + "check:DATASCALE",
                ),
                Entry("perf", "Measure write throughput and latency", _HERE + "check:PERF"),
            ),
        ),
        Group(
            "auth",
            "Enable, disable or check authentication.",
            (
                Entry("enable", "Enable authentication", _HERE + "auth:ENABLE"),
                Entry("disable", "Disable authentication", _HERE + "auth:DISABLE"),
                Entry("status", "Show whether authentication is enabled", _HERE + "auth:STATUS"),
            ),
        ),
        Group(
            "user",
            "Manage users, their passwords and their roles.",
            (
                Entry("add", "Add a user", _HERE + "user:ADD"),
                Entry("delete", "Delete a user", _HERE + "user:DELETE"),
                Entry("get", "Show the roles of a user", _HERE + "user:GET"),
                Entry("list", "List all users", _HERE + "user:LIST"),
                Entry("passwd", "Change the password of a user", _HERE + "user:PASSWD"),
                Entry("grant-role", "Grant a role to a user", _HERE + "user:GRANT_ROLE"),
                Entry("revoke-role", "Revoke a role from a user", _HERE + "user:REVOKE_ROLE"),
            ),
        ),
        Group(
            "role",
            "Manage roles, which grant permissions on keys (RBAC).",
            (
                Entry("add", "Add a role", _HERE + "role:ADD"),
                Entry("delete", "Delete a role", _HERE + "role:DELETE"),
                Entry("get", "Show the permissions of a role", _HERE + "role:GET"),
                Entry("list", "List all roles", _HERE + "role:LIST"),
                Entry(
                    "grant-permission",
                    "Grant a role permission on a key or range",
                    _HERE + "role:GRANT_PERMISSION",
                ),
                Entry(
                    "revoke-permission",
                    "Revoke a permission from a role",
                    _HERE + "role:REVOKE_PERMISSION",
                ),
            ),
        ),
        Entry(
            "completion",
            "Print a shell completion script",
            _HERE + "completion:ETCDCTL",
        ),
        Entry("options", "Show the global flags", _HERE + "version:OPTIONS"),
        Entry("help", "Show the help of a command", _HERE + "version:HELP"),
    ),
    (*GLOBAL_FLAGS, *NEWER_FLAGS),
    API_SELECTION_HELP,
)
