"""`petcd history`: shows who changed keys, when, and how."""

import os
from collections.abc import Iterator
from difflib import unified_diff
from itertools import groupby, islice

from petcd.cli.ctl.exits import BAD_ARGUMENTS, ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, UINT, Flag
from petcd.cli.framework.listings import WRITE_OUT, json_record, wants_json
from petcd.cli.keys.connection import open_cluster
from petcd.client.errors import Unimplemented
from petcd.client.results import Change
from petcd.tools.keys.names import VALUE_CHARS, shown, shown_value

DIFF_LINES_MAX = 5000
"""Longer values are not compared line by line, because that can take quadratic time."""


def run(session: Session) -> None:
    flags, is_json = session.flags, wants_json(session.flags)
    if len(session.args) != 1:
        raise CommandError(BAD_ARGUMENTS, "history takes one argument: a key, or a prefix")
    key, is_prefix = os.fsencode(session.args[0]), flags.boolean("prefix")
    limit = flags.integer("limit")
    try:
        pages = open_cluster(session).history(key, is_prefix=is_prefix, limit=limit or None)
    except Unimplemented:
        raise CommandError(ERROR, "history needs a member with petcd 0.8.0 or later") from None
    changes = pages.changes()
    if is_json:
        for change in changes:
            session.console.line(json_record(_fields(change)))
        return
    revisions = [list(group) for _, group in groupby(changes, lambda each: each.revision)]
    for group in revisions:
        session.console.line(_heading(group[0]))
        for change in group:
            for line in _difference(change):
                session.console.line(f"  {line}")
    if not changes:
        hint = "" if is_prefix else "; for the keys under a prefix, add --prefix"
        session.warn(f"{shown(key)} has no history{hint}")


def _time(change: Change[bytes]) -> str | None:
    if change.time is None:
        return None
    return change.time.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def _fields(change: Change[bytes]) -> dict[str, object]:
    return {
        "revision": change.revision,
        "time": _time(change),
        "user": change.user,
        "key": change.kv.raw_key,
        "version": change.kv.version,
        "value": change.value,
        "previous": None if change.previous is None else change.previous.value,
    }


def _heading(change: Change[bytes]) -> str:
    user = "user unknown" if change.user is None else shown(change.user.encode()) or "no user"
    return f"revision {change.revision}  {_time(change) or 'time unknown'}  {user}"


def _difference(change: Change[bytes]) -> Iterator[str]:
    key, new = shown(change.kv.raw_key), change.value
    old = None if change.previous is None else change.previous.value
    before = "(compacted)" if old is None else shown_value(old)
    if new is None:
        yield f"- {key}: {before}"
    elif change.kv.version == 1:
        yield f"+ {key}: {shown_value(new)}"
    elif old is not None and old != new and _are_documents(old, new):
        yield f"~ {key}:"
        left, right = ([shown(line) for line in value.split(b"\n")] for value in (old, new))
        for line in islice(unified_diff(left, right, n=1, lineterm=""), 2, None):
            yield f"    {line}"
    else:
        yield f"~ {key}: {before} -> {shown_value(new)}"


def _are_documents(*values: bytes) -> bool:
    """Return whether the difference of two values needs more than one line."""
    lines = max(value.count(b"\n") for value in values)
    return lines < DIFF_LINES_MAX and (lines > 0 or max(map(len, values)) > VALUE_CHARS)


HISTORY = Command(
    "history <key>",
    run,
    """
Shows the changes of a key since the last compaction, newest first, with the time and the user of
each revision. A key's current value keeps both after a compaction. Each change has a marker:

    + created        ~ changed        - deleted

The time is in UTC, by the clock of the member that received the write. "no user" means that
authentication was disabled, or that a lease expired. The command needs read permission.""",
    (
        ("% history /app/flag", "show who changed a key"),
        ("% history --prefix --limit 1 /app/", "show the last change of a prefix"),
    ),
    (
        Flag("prefix", BOOL, False, "show all keys that start with <key>", guard=None),
        Flag("limit", UINT, 20, "number of revisions to show (0: all)", guard=None),
        WRITE_OUT,
    ),
)
