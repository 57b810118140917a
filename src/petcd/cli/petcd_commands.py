"""The command table of `petcd`, and the connection flags that its subcommands share with etcdctl.

To add a subcommand, add an `Entry` here and a `Command` in the module that the entry names.
"""

from petcd.cli.ctl.table import GLOBAL_FLAGS
from petcd.cli.framework.commands import Entry, Group

_BACKUP = "petcd.cli.backup."
_KEYS = "petcd.cli.keys."
_QUEUE = "petcd.cli.recipes.queue:"
_TOPIC = "petcd.cli.recipes.topic:"
_BUILTIN = "petcd.cli.petcd_builtins:"
_OUTPUT_FLAGS = ("write-out", "hex")
"""etcdctl's output format flags, which the subcommands of `petcd` do not have."""
_CONSOLE_FLAGS = (
    *("endpoints", "discovery-srv", "discovery-srv-name", "insecure-discovery", "dial-timeout"),
    *("cacert", "cert", "key", "insecure-transport", "insecure-skip-tls-verify", "debug"),
)
"""The connection flags of `petcd console`. They exclude the user name and password, because users
log in on the console's web page."""

ALIASES = {"server": "petcd.cli.etcd", "ctl": "petcd.cli.etcdctl", "utl": "petcd.cli.etcdutl"}
"""Maps each subcommand that runs one of etcd's programs to the module that defines the program's
`main` function."""


def _local(name: str, summary: str, where: str) -> Entry:
    """Return the entry of a subcommand that takes no connection flags."""
    return Entry(name, summary, where, inherits=())


ROOT = Group(
    "petcd",
    "Run etcd, and manage clusters and their keys.",
    {
        "etcd": (
            _local(
                "server", "Start a member, proxy or gateway (alias for etcd)", _BUILTIN + "SERVER"
            ),
            _local("ctl", "Send requests to a cluster (alias for etcdctl)", _BUILTIN + "CTL"),
            _local("utl", "Work on data files offline (alias for etcdutl)", _BUILTIN + "UTL"),
        ),
        "Setup": (
            _local(
                "init", "Generate TLS certificates and member configuration", "petcd.cli.init:INIT"
            ),
            _local("apply", "Make the hosts match the description", "petcd.cli.apply:APPLY"),
            _local(
                "install", "Install or update a member on this host", "petcd.cli.install:INSTALL"
            ),
            _local(
                "render",
                "Generate the systemd files that run cluster members",
                "petcd.cli.render:RENDER",
            ),
            Group(
                "migrate",
                "Migrate an etcd cluster to petcd",
                (
                    Entry(
                        "check",
                        "Check an etcd cluster, and print its migration steps",
                        "petcd.cli.migrate:CHECK",
                    ),
                ),
            ),
            _local(
                "compile", "Compile the request hot path with mypyc", "petcd.cli.compile:COMPILE"
            ),
        ),
        "Monitoring": (
            Entry("doctor", "Check a cluster, and say what to fix", "petcd.cli.doctor:DOCTOR"),
            Entry("usage", "Show which keys fill the database", "petcd.cli.usage.storage:USAGE"),
            Entry("top", "Show the busiest clients, users and prefixes", "petcd.cli.usage.top:TOP"),
            Entry(
                "console",
                "Serve a web console for a cluster",
                "petcd.cli.console:CONSOLE",
                inherits=_CONSOLE_FLAGS,
            ),
        ),
        "Key": (
            Entry("tree", "Show keys as a tree, with key counts", _KEYS + "tree:TREE"),
            Entry("history", "Show who changed keys, and when", _KEYS + "history:HISTORY"),
            Entry("dump", "Export keys as JSON Lines", _KEYS + "dump:DUMP"),
            Entry(
                "load", "Import keys from a dump or from etcdctl's JSON output", _KEYS + "load:LOAD"
            ),
            Entry("diff", "Compare two clusters, dumps or snapshots", _KEYS + "diff:DIFF"),
        ),
        "Backup and recovery": (
            Group(
                "backup",
                "Back up continuously, and restore to a point in time",
                (
                    Entry("run", "Back up a cluster through its client API", _BACKUP + "run:RUN"),
                    _local(
                        "list", "List the restorable revisions and times", _BACKUP + "listing:LIST"
                    ),
                    _local(
                        "verify", "Check a backup's files and hashes", _BACKUP + "verify:VERIFY"
                    ),
                    Entry("restore", "Restore a revision or time", _BACKUP + "restore:RESTORE"),
                    _local("snapshot", "Take a backup snapshot now", _BACKUP + "snapshot:SNAPSHOT"),
                    _local(
                        "prune", "Remove old files from a backup's copy", _BACKUP + "prune:PRUNE"
                    ),
                    _local(
                        "keygen", "Create a key for encrypted backups", _BACKUP + "keygen:KEYGEN"
                    ),
                ),
            ),
            _local(
                "recover", "Recover from permanent quorum loss", "petcd.cli.recover.command:RECOVER"
            ),
        ),
        "Application": (
            Group(
                "queue",
                "Distribute jobs to workers",
                (
                    Entry("push", "Add jobs to a queue", _QUEUE + "PUSH"),
                    Entry("pull", "Take a job from a queue and process it", _QUEUE + "PULL"),
                    Entry("list", "List the jobs in a queue", _QUEUE + "LIST"),
                    Entry("get", "Show one job of a queue", _QUEUE + "GET"),
                    Entry("cancel", "Delete one job that is not running", _QUEUE + "CANCEL"),
                    Entry("status", "Count the jobs of one or all queues", _QUEUE + "STATUS"),
                    Entry("purge", "Delete the jobs of a queue", _QUEUE + "PURGE"),
                    Entry("revive", "Requeue the dead-letter jobs of a queue", _QUEUE + "REVIVE"),
                ),
            ),
            Group(
                "topic",
                "Publish and subscribe to messages",
                (
                    Entry("publish", "Publish messages to a topic", _TOPIC + "PUBLISH"),
                    Entry(
                        "subscribe", "Print a topic's messages as they arrive", _TOPIC + "SUBSCRIBE"
                    ),
                    Entry(
                        "pull", "Process a topic's messages in a consumer group", _TOPIC + "PULL"
                    ),
                    Entry("status", "Show the lag of a topic's consumer groups", _TOPIC + "STATUS"),
                    Entry("delete-group", "Delete a consumer group", _TOPIC + "DELETE_GROUP"),
                ),
            ),
            Entry(
                "register",
                "Register a service while its health check passes",
                "petcd.cli.recipes.register:REGISTER",
            ),
            Entry("dns", "Serve DNS records for registered services", "petcd.cli.dns:DNS"),
            Group(
                "config",
                "Apply configuration files to keys, and generate files from keys",
                (
                    Entry("diff", "Compare files with a prefix", _KEYS + "config:DIFF"),
                    Entry("apply", "Make a prefix equal to files", _KEYS + "config:APPLY"),
                    Entry("rollback", "Undo changes of a prefix", _KEYS + "config:ROLLBACK"),
                    Entry(
                        "render",
                        "Write an application's files from keys (confd templates)",
                        "petcd.cli.config_render:RENDER",
                    ),
                ),
            ),
        ),
        "Other": (
            Entry(
                "completion", "Print a shell completion script", "petcd.cli.ctl.completion:PETCD"
            ),
            _local("version", "Print the version of petcd", _BUILTIN + "VERSION"),
            _local("help", "Show the help of a command", _BUILTIN + "HELP"),
        ),
    },
    [flag for flag in GLOBAL_FLAGS if flag.name not in _OUTPUT_FLAGS],
    """
The options below apply to the commands that connect to a cluster. Each can
also be set with etcdctl's environment variable, such as ETCDCTL_ENDPOINTS
for --endpoints. A flag overrides its variable. Without connection settings,
the commands use the member that is installed on this host.""",
)
