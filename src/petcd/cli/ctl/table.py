"""The command table of etcdctl for the v3 API, and the global flags.

To add a command, add an `Entry` here and a `Command` in the module that the entry names.
"""

from __future__ import annotations

from petcd.cli.commands import Entry, Group
from petcd.cli.flags import BOOL, DURATION, STRING, STRINGS, Flag
from petcd.go_text.units import SECOND

_HERE = "petcd.cli.ctl."

GLOBAL_FLAGS = (
    Flag("endpoints", STRINGS, ["127.0.0.1:2379"], "where members listen, separated by commas"),
    Flag("debug", BOOL, False, "show the settings in use on stderr"),
    Flag(
        "write-out",
        STRING,
        "simple",
        "output format: simple, fields, json, protobuf, table",
        "w",
    ),
    Flag("hex", BOOL, False, "show keys and values as \\xNN"),
    Flag("dial-timeout", DURATION, 2 * SECOND, "how long logging in may take"),
    Flag("command-timeout", DURATION, 5 * SECOND, "how long a short command may take"),
    Flag("keepalive-time", DURATION, 2 * SECOND, "ping a silent connection after this"),
    Flag("keepalive-timeout", DURATION, 6 * SECOND, "give it up when nothing came for this"),
    Flag("insecure-transport", BOOL, True, "do not use TLS"),
    Flag("insecure-discovery", BOOL, True, "accept insecure SRV records of endpoints"),
    Flag(
        "insecure-skip-tls-verify", BOOL, False, "do not check the server's certificate (for tests)"
    ),
    Flag("cert", STRING, "", "TLS certificate file of this client"),
    Flag("key", STRING, "", "TLS key file of this client"),
    Flag("cacert", STRING, "", "TLS authorities that servers are checked against"),
    Flag("user", STRING, "", "name[:password]; asks for the password when it is missing"),
    Flag("password", STRING, "", "password; --user is the plain name then"),
    Flag("discovery-srv", STRING, "", "DNS domain whose SRV records name the endpoints", "d"),
    Flag("discovery-srv-name", STRING, "", "service name of those SRV records"),
)

_CLUSTER = Flag("cluster", BOOL, False, "use the endpoints of all members of the cluster")

BOTH_SETS = """
These are the commands of API 3.  Those of API 2, for directories and files, are in this program
too: ETCDCTL_API=2 picks them where both have a name (get, watch, member, user, role, auth), and
names that only they have work without it: backup, cluster-health, exec-watch, import, ls, mk,
mkdir, rm, rmdir, set, setdir, update, updatedir.  ETCDCTL_API=2 etcdctl --help shows them."""

ROOT = Group(
    "etcdctl",
    "Read, write and look after an etcd cluster.",
    (
        Entry("get", "Read a key or a range of keys", _HERE + "get:GET"),
        Entry("put", "Write a key", _HERE + "put:PUT"),
        Entry("del", "Delete a key or a range of keys", _HERE + "delete:DELETE"),
        Entry("txn", "Compare and change several keys in one step", _HERE + "txn:TXN"),
        Entry(
            "compaction", "Forget the history before a revision", _HERE + "compaction:COMPACTION"
        ),
        Group(
            "alarm",
            "What members raised alarm about.",
            (
                Entry("disarm", "Clear all alarms", _HERE + "alarm:DISARM"),
                Entry("list", "Show all alarms", _HERE + "alarm:LIST"),
            ),
        ),
        Entry("defrag", "Give unused space back to the file system", _HERE + "defrag:DEFRAG"),
        Group(
            "endpoint",
            "How the members behind the endpoints are.",
            (
                Entry("health", "Check that each endpoint can commit", _HERE + "endpoint:HEALTH"),
                Entry(
                    "status", "Show versions, sizes and Raft's positions", _HERE + "endpoint:STATUS"
                ),
                Entry(
                    "hashkv",
                    "Show the hash of the keys and their history",
                    _HERE + "endpoint:HASHKV",
                ),
            ),
            (_CLUSTER,),
        ),
        Entry("watch", "Follow the changes of keys", _HERE + "watch:WATCH"),
        Entry("version", "Show the version", _HERE + "version:VERSION"),
        Group(
            "lease",
            "Leases: keys attached to one go when it ends.",
            (
                Entry("grant", "Make a lease", _HERE + "lease:GRANT"),
                Entry("revoke", "End a lease and delete its keys", _HERE + "lease:REVOKE"),
                Entry("timetolive", "Show how long a lease has left", _HERE + "lease:TIME_TO_LIVE"),
                Entry("list", "Show all leases", _HERE + "lease:LIST"),
                Entry("keep-alive", "Renew a lease again and again", _HERE + "lease:KEEP_ALIVE"),
            ),
        ),
        Group(
            "member",
            "The members of the cluster.",
            (
                Entry("add", "Add a member", _HERE + "member:ADD"),
                Entry("list", "Show all members", _HERE + "member:LIST"),
                Entry("promote", "Make a voter of a learner", _HERE + "member:PROMOTE"),
                Entry("remove", "Remove a member", _HERE + "member:REMOVE"),
                Entry(
                    "replace",
                    "Bring a member that lost data back under a new ID",
                    _HERE + "member_replace:REPLACE",
                ),
                Entry("update", "Change a member's peer URLs", _HERE + "member:UPDATE"),
            ),
        ),
        Group(
            "downgrade",
            "The way of a cluster of etcd 3.6 or later to the version below.",
            (
                Entry("validate", "Check whether it could go down", _HERE + "downgrade:VALIDATE"),
                Entry("enable", "Let it go down", _HERE + "downgrade:ENABLE"),
                Entry("cancel", "Let it stay", _HERE + "downgrade:CANCEL"),
            ),
        ),
        Entry("move-leader", "Let another member lead", _HERE + "move_leader:MOVE_LEADER"),
        Group(
            "snapshot",
            "The whole database in a file, and a new cluster out of one.",
            (
                Entry("save", "Save one member's database", _HERE + "snapshot:SAVE"),
                Entry("status", "Check a file and show what it is", _HERE + "snapshot:STATUS"),
                Entry(
                    "restore",
                    "Make a data directory for a member of a new cluster",
                    _HERE + "snapshot:RESTORE",
                ),
            ),
        ),
        Entry(
            "make-mirror",
            "Keep a copy of the keys in another cluster",
            _HERE + "make_mirror:MAKE_MIRROR",
        ),
        Entry("lock", "Hold a lock, also while a command runs", _HERE + "lock:LOCK"),
        Entry("elect", "Lead an election, or see who does", _HERE + "elect:ELECT"),
        Group(
            "check",
            "Measure what a cluster can do.",
            (
                Entry("datascale", "Measure the memory that keys take", _HERE + "check:DATASCALE"),
                Entry("perf", "Measure writes a second under load", _HERE + "check:PERF"),
            ),
        ),
        Group(
            "auth",
            "Whether calls need a user.",
            (
                Entry("enable", "Turn authentication on", _HERE + "auth:ENABLE"),
                Entry("disable", "Turn authentication off", _HERE + "auth:DISABLE"),
                Entry("status", "Show whether authentication is on", _HERE + "auth:STATUS"),
            ),
        ),
        Group(
            "user",
            "Users, their passwords and roles.",
            (
                Entry("add", "Add a user", _HERE + "user:ADD"),
                Entry("delete", "Delete a user", _HERE + "user:DELETE"),
                Entry("get", "Show the roles of a user", _HERE + "user:GET"),
                Entry("list", "Show all users", _HERE + "user:LIST"),
                Entry("passwd", "Change the password of a user", _HERE + "user:PASSWD"),
                Entry("grant-role", "Give a user a role", _HERE + "user:GRANT_ROLE"),
                Entry("revoke-role", "Take a role from a user", _HERE + "user:REVOKE_ROLE"),
            ),
        ),
        Group(
            "role",
            "Roles: which keys their users may read and write.",
            (
                Entry("add", "Add a role", _HERE + "role:ADD"),
                Entry("delete", "Delete a role", _HERE + "role:DELETE"),
                Entry("get", "Show what a role allows", _HERE + "role:GET"),
                Entry("list", "Show all roles", _HERE + "role:LIST"),
                Entry("grant-permission", "Allow a role keys", _HERE + "role:GRANT_PERMISSION"),
                Entry(
                    "revoke-permission",
                    "Take a permission from a role",
                    _HERE + "role:REVOKE_PERMISSION",
                ),
            ),
        ),
        Entry(
            "completion",
            "Complete command lines in a shell",
            _HERE + "completion:COMPLETION",
        ),
        Entry("help", "Show the help of a command", _HERE + "version:HELP"),
    ),
    GLOBAL_FLAGS,
    BOTH_SETS,
)
