"""Parses the arguments of `watch`: keys, options, and the command to run for each event.

The command line and the lines that `watch -i` reads from stdin have the same syntax.
`ETCDCTL_WATCH_KEY` and `ETCDCTL_WATCH_RANGE_END` can replace the key arguments.
"""

import os
from collections.abc import Mapping

from petcd.base.go_text.quoting import quote
from petcd.cli.ctl.exits import BAD_ARGUMENTS, CommandError
from petcd.cli.framework.flags import BOOL, INT, Flag, FlagSet
from petcd.wire.ranges import prefix_end
from petcd.wire.watch import WatchCreateRequest

KEY_VARIABLE = "ETCDCTL_WATCH_KEY"
END_VARIABLE = "ETCDCTL_WATCH_RANGE_END"

FLAGS = (
    Flag(
        "interactive", BOOL, False, "read watch requests from stdin, one per line", "i", guard=None
    ),
    Flag("prefix", BOOL, False, "watch all keys that start with [key]", guard=None),
    Flag("rev", INT, 0, "revision to start at; 0 watches only future changes", guard=None),
    Flag("prev-kv", BOOL, False, "also print the previous key and value", guard=None),
    Flag(
        "progress-notify",
        BOOL,
        False,
        "print the revision periodically while there are no events",
        guard=None,
    ),
)
BAD_NUMBER = "bad number of arguments"


class InvalidWatch(Exception):
    """The key arguments are invalid. Interactive mode reports this error and continues."""


class WatchLine:
    """A parsed watch request. If `command` is not empty, it runs for each event."""

    __slots__ = ("command", "request")

    def __init__(self, request: WatchCreateRequest, command: list[str]) -> None:
        self.request = request
        self.command = command


def keys_from(env: Mapping[str, str]) -> list[str]:
    """Return the key and range end that are set in the environment. Raises CommandError."""
    key, end = env.get(KEY_VARIABLE, ""), env.get(END_VARIABLE, "")
    if end and not key:
        raise CommandError(
            BAD_ARGUMENTS, f"{KEY_VARIABLE} is empty but got {END_VARIABLE}={quote(end)}"
        )
    return [word for word in (key, end) if word]


def watch_line(flags: FlagSet, env_keys: list[str]) -> WatchLine:
    """Build a watch from parsed flags and arguments. Raises CommandError or InvalidWatch."""
    keys, command = flags.args, []
    if flags.dash is not None:
        keys, command = flags.args[: flags.dash], flags.args[flags.dash :]
        if not command:
            raise _bad_number(" (found separator --, but no commands)")
    if keys and env_keys:
        raise _bad_number(" (found conflicting environment key)")
    keys = keys or env_keys
    if not keys:
        raise _bad_number()
    return WatchLine(_request(flags, [os.fsencode(key) for key in keys]), command)


def _bad_number(why: str = "") -> CommandError:
    return CommandError(BAD_ARGUMENTS, BAD_NUMBER + why)


def _request(flags: FlagSet, keys: list[bytes]) -> WatchCreateRequest:
    key = keys[0]
    prefix = flags.boolean("prefix")
    end = b""
    if len(keys) == 2:
        if prefix:
            raise InvalidWatch("`range_end` and `--prefix` are mutually exclusive")
        end = keys[1]
    if prefix:
        end = prefix_end(key)
        key = key or b"\0"
    return WatchCreateRequest(
        key=key,
        range_end=end,
        start_revision=flags.integer("rev"),
        prev_kv=flags.boolean("prev-kv"),
        progress_notify=flags.boolean("progress-notify"),
    )
