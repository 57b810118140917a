"""The command table of etcdctl for the v2 API, and the global flags."""

from petcd.base.go_text.units import SECOND
from petcd.base.guards import LENIENT, LENIENT_SECRET
from petcd.cli.framework.commands import Entry, Group
from petcd.cli.framework.flags import BOOL, DURATION, STRING, Flag

_HERE = "petcd.cli.ctl2."
DEFAULT_ENDPOINTS = "http://127.0.0.1:2379,http://127.0.0.1:4001"

HELP = Flag("help", BOOL, False, "show help", "h", guard=None)
VERSION = Flag("version", BOOL, False, "show the version", "v", guard=None)

GLOBAL_FLAGS = (
    Flag("debug", BOOL, False, "print each request to stderr as a curl command", guard=None),
    Flag(
        "no-sync",
        BOOL,
        False,
        "use the given endpoints instead of the members' advertised URLs",
        guard=None,
    ),
    Flag("output", STRING, "simple", "output format: simple, extended, json", "o", guard=None),
    Flag(
        "discovery-srv",
        STRING,
        "",
        "DNS domain whose SRV records list the endpoints",
        "D",
        guard=None,
    ),
    Flag(
        "insecure-discovery",
        BOOL,
        False,
        "accept endpoints without TLS from SRV discovery",
        guard=LENIENT,
    ),
    Flag("peers", STRING, "", "deprecated alias for --endpoints", "C", guard=None),
    Flag("endpoint", STRING, "", "deprecated alias for --endpoints", guard=None),
    Flag(
        "endpoints",
        STRING,
        "",
        f'client URLs (default: "{DEFAULT_ENDPOINTS}")',
        guard=None,
    ),
    Flag("cert-file", STRING, "", "TLS client certificate file", guard=LENIENT),
    Flag("key-file", STRING, "", "private key file for --cert-file", guard=LENIENT),
    Flag("ca-file", STRING, "", "CA certificate file for verifying servers", guard=LENIENT),
    Flag("cert", STRING, "", "alias for --cert-file", guard=LENIENT),
    Flag("key", STRING, "", "alias for --key-file", guard=LENIENT),
    Flag("cacert", STRING, "", "alias for --ca-file", guard=LENIENT),
    Flag(
        "username",
        STRING,
        "",
        "user as name[:password]; prompts if no password is given",
        "u",
        guard=LENIENT_SECRET,
    ),
    Flag("timeout", DURATION, 2 * SECOND, "timeout for a response from one endpoint", guard=None),
    Flag(
        "total-timeout",
        DURATION,
        5 * SECOND,
        "timeout for the whole command, except watches",
        guard=None,
    ),
    HELP,
    VERSION,
)

ROOT = Group(
    "etcdctl",
    "Read and write keys, and administer an etcd cluster (v2 API).",
    (
        Entry("backup", "copy a data directory for a new cluster", _HERE + "backup:BACKUP"),
        Entry(
            "cluster-health", "check the health of every member", _HERE + "health:CLUSTER_HEALTH"
        ),
        Entry("mk", "create a key; fails if it already exists", _HERE + "write:MK"),
        Entry("mkdir", "create a directory; fails if it already exists", _HERE + "write:MKDIR"),
        Entry("rm", "remove a key or a directory", _HERE + "remove:RM"),
        Entry("rmdir", "remove a key or an empty directory", _HERE + "remove:RMDIR"),
        Entry("get", "show the value of a key", _HERE + "read:GET"),
        Entry("ls", "list a directory", _HERE + "read:LS"),
        Entry("set", "write a key", _HERE + "write:SET"),
        Entry("setdir", "create a directory, or change its TTL", _HERE + "write:SETDIR"),
        Entry("update", "update a key; fails if it does not exist", _HERE + "write:UPDATE"),
        Entry("updatedir", "change the TTL of a directory", _HERE + "write:UPDATEDIR"),
        Entry("watch", "wait for a key to change", _HERE + "watch:WATCH"),
        Entry("exec-watch", "run a command on every change", _HERE + "exec_watch:EXEC_WATCH"),
        Entry(
            "import",
            "import v2 keys from an etcd snapshot or data directory",
            _HERE + "imports:IMPORT",
        ),
        Group(
            "member",
            "list, add, remove and update members",
            (
                Entry("list", "list all members", _HERE + "member:LIST"),
                Entry("add", "add a member to the cluster", _HERE + "member:ADD"),
                Entry("remove", "remove a member from the cluster", _HERE + "member:REMOVE"),
                Entry("update", "change a member's peer URLs", _HERE + "member:UPDATE"),
            ),
        ),
        Group(
            "user",
            "manage users and their roles",
            (
                Entry("add", "add a user", _HERE + "user:ADD"),
                Entry("get", "show a user's roles", _HERE + "user:GET"),
                Entry("list", "list all users", _HERE + "user:LIST"),
                Entry("remove", "remove a user", _HERE + "user:REMOVE"),
                Entry("grant", "grant roles to a user", _HERE + "user:GRANT"),
                Entry("revoke", "revoke roles from a user", _HERE + "user:REVOKE"),
                Entry("passwd", "change a user's password", _HERE + "user:PASSWD"),
            ),
        ),
        Group(
            "role",
            "manage roles and their permissions",
            (
                Entry("add", "add a role", _HERE + "role:ADD"),
                Entry("get", "show a role's permissions", _HERE + "role:GET"),
                Entry("list", "list all roles", _HERE + "role:LIST"),
                Entry("remove", "remove a role", _HERE + "role:REMOVE"),
                Entry("grant", "grant a role permission on a path", _HERE + "role:GRANT"),
                Entry("revoke", "revoke a role's permission on a path", _HERE + "role:REVOKE"),
            ),
        ),
        Group(
            "auth",
            "enable or disable authentication",
            (
                Entry("enable", "enable authentication", _HERE + "auth:ENABLE"),
                Entry("disable", "disable authentication", _HERE + "auth:DISABLE"),
            ),
        ),
    ),
    GLOBAL_FLAGS,
)
