"""The table of etcdutl's commands, and their global flags."""

from petcd.base.go_text.units import SECOND
from petcd.cli.framework.commands import Entry, Group
from petcd.cli.framework.flags import DURATION, STRING, Flag

_HERE = "petcd.cli.utl."

ROOT = Group(
    "etcdutl",
    "Work offline on data directories and snapshot files.",
    (
        Entry("backup", "Copy a data directory for a new cluster", _HERE + "backup:BACKUP"),
        Group(
            "check",
            "Inspect the files of a stopped member.",
            (
                Entry(
                    "v2store", "Check an etcd data directory for v2 keys", _HERE + "verify:V2STORE"
                ),
            ),
        ),
        Entry("completion", "Print a shell completion script", "petcd.cli.ctl.completion:ETCDUTL"),
        Entry("defrag", "Defragment a stopped member's database", _HERE + "defrag:DEFRAG"),
        Entry("hashkv", "Show a hash of a snapshot file's key history", _HERE + "hashkv:HASHKV"),
        Entry(
            "migrate",
            "Check the storage version for a target etcd version",
            _HERE + "migrate:MIGRATE",
        ),
        Entry("set-aside", "Move a stopped member's data aside", _HERE + "set_aside:SET_ASIDE"),
        Group(
            "snapshot",
            "Save, verify and restore snapshot files.",
            (
                Entry(
                    "restore",
                    "Create a member's data directory from a snapshot file",
                    "petcd.cli.ctl.snapshot:RESTORE",
                ),
                Entry(
                    "salvage",
                    "Save the intact rows of a corrupt database to a snapshot file",
                    _HERE + "salvage:SALVAGE",
                ),
                Entry(
                    "save",
                    "Save a stopped member's database to a snapshot file",
                    _HERE + "snapshot:SAVE",
                ),
                Entry(
                    "status",
                    "Verify a snapshot file and show its summary",
                    "petcd.cli.ctl.snapshot:STATUS",
                ),
            ),
        ),
        Entry(
            "take-over",
            "Convert a stopped etcd member's data directory for petcd",
            _HERE + "take_over:TAKE_OVER",
        ),
        Entry(
            "verify",
            "Check a stopped member's database and WAL for corruption",
            _HERE + "verify:VERIFY",
        ),
        Entry("version", "Show the version", "petcd.cli.ctl.version:ETCDUTL"),
        Entry("help", "Show the help of a command", "petcd.cli.ctl.version:HELP"),
    ),
    (
        Flag(
            "write-out",
            STRING,
            "simple",
            "output format: simple, fields, json, table",
            "w",
            guard=None,
        ),
        Flag(
            "timeout",
            DURATION,
            10 * SECOND,
            "how long to wait for a data directory that is in use; 0 waits indefinitely",
            guard=None,
        ),
    ),
)
