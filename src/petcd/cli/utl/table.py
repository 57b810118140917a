"""The command table of etcdutl, and its global flag."""

from __future__ import annotations

from petcd.cli.commands import Entry, Group
from petcd.cli.flags import STRING, Flag

_HERE = "petcd.cli.utl."

ROOT = Group(
    "etcdutl",
    "Look after etcd's files while no member uses them.",
    (
        Entry("backup", "Copy a data directory for a new cluster", _HERE + "backup:BACKUP"),
        Group(
            "check",
            "Questions about the files of a member.",
            (Entry("v2store", "Look for keys of API 2 that etcd left", _HERE + "verify:V2STORE"),),
        ),
        Entry("completion", "Complete command lines in a shell", _HERE + "completion:COMPLETION"),
        Entry("defrag", "Give unused space back to the file system", _HERE + "defrag:DEFRAG"),
        Entry("hashkv", "Show the hash of a saved snapshot", _HERE + "hashkv:HASHKV"),
        Entry("migrate", "Change the format for another version", _HERE + "migrate:MIGRATE"),
        Group(
            "snapshot",
            "Files with a whole database.",
            (
                Entry(
                    "restore",
                    "Make a data directory for a member of a new cluster",
                    _HERE + "snapshot:RESTORE",
                ),
                Entry(
                    "save",
                    "Make a file of a stopped member's data",
                    _HERE + "snapshot:SAVE",
                ),
                Entry(
                    "status", "Check a file and show what it is", "petcd.cli.ctl.snapshot:STATUS"
                ),
            ),
        ),
        Entry(
            "take-over",
            "Let petcd go on with the data of a stopped member of etcd",
            _HERE + "take_over:TAKE_OVER",
        ),
        Entry("verify", "Read all files of a stopped member", _HERE + "verify:VERIFY"),
        Entry("version", "Show the version", _HERE + "version:VERSION"),
        Entry("help", "Show the help of a command", "petcd.cli.ctl.version:HELP"),
    ),
    (
        Flag(
            "write-out",
            STRING,
            "simple",
            "output format: simple, fields, json, table",
            "w",
        ),
    ),
)
