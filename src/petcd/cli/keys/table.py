"""The commands of `petcd` for keys and recipes, and the flags that all of them share: etcdctl's."""

from __future__ import annotations

from petcd.cli.commands import Entry, Group
from petcd.cli.ctl.table import GLOBAL_FLAGS

_HERE = "petcd.cli.keys."
_QUEUE = "petcd.cli.recipes.queue:"
_TOPIC = "petcd.cli.recipes.topic:"
_OF_OUTPUT = ("write-out", "hex")
"""Flags that choose between formats, which these commands have not."""

ROOT = Group(
    "petcd",
    "Look at the keys of a cluster, save and compare them; hand out jobs and messages.",
    (
        Entry("tree", "Show keys as a tree, with numbers", _HERE + "tree:TREE"),
        Entry("dump", "Save keys as lines of JSON", _HERE + "dump:DUMP"),
        Entry("load", "Write the keys of a dump", _HERE + "load:LOAD"),
        Entry("diff", "Compare two clusters, dumps or snapshots", _HERE + "diff:DIFF"),
        Group(
            "config",
            "Write files of other programs from keys",
            (
                Entry(
                    "render",
                    "Write them from templates, as confd does",
                    "petcd.cli.config_render:RENDER",
                ),
            ),
        ),
        Group(
            "queue",
            "Hand out jobs to workers",
            (
                Entry("push", "Add jobs", _QUEUE + "PUSH"),
                Entry("pull", "Have a job done by a command", _QUEUE + "PULL"),
                Entry("list", "Show the jobs", _QUEUE + "LIST"),
                Entry("revive", "Give dead jobs out again", _QUEUE + "REVIVE"),
            ),
        ),
        Group(
            "topic",
            "Tell many programs what happens",
            (
                Entry("publish", "Add messages", _TOPIC + "PUBLISH"),
                Entry("subscribe", "Print messages as they come", _TOPIC + "SUBSCRIBE"),
                Entry("pull", "Share the messages among workers", _TOPIC + "PULL"),
            ),
        ),
        Entry(
            "register",
            "Register services while they are well",
            "petcd.cli.recipes.register:REGISTER",
        ),
        Entry("dns", "Answer for services as a name server", "petcd.cli.dns:DNS"),
        Entry("completion", "Complete these in a shell", _HERE + "completion:COMPLETION"),
    ),
    [flag for flag in GLOBAL_FLAGS if flag.name not in _OF_OUTPUT],
)
