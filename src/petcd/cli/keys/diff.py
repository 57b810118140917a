"""`petcd diff`: compares the keys and values of two clusters, dumps or snapshots."""

import os
from contextlib import ExitStack
from typing import Final

from petcd.cli.ctl.exits import CommandError, Ended
from petcd.cli.ctl.output.bar import Bar
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, STRING, Flag
from petcd.cli.framework.listings import WRITE_OUT, json_record, wants_json
from petcd.cli.keys.connection import open_cluster
from petcd.client.errors import ClientError
from petcd.storage.bbolt.page import BoltCorrupt
from petcd.tools.keys.file import InvalidDump
from petcd.tools.keys.names import shown, shown_value
from petcd.tools.keys.sources import Difference, Side, differences, open_file, v2_value
from petcd.wire.codec import DecodeError

DIFFERENT: Final = 1
FAILED: Final = 2


def run(session: Session) -> None:
    if len(session.args) != 2:
        raise CommandError(FAILED, "diff takes two arguments: clusters, dumps or snapshots")
    session.may_use_installed = False
    is_json = wants_json(session.flags)
    try:
        with ExitStack() as files:
            prefix = os.fsencode(session.flags.string("prefix"))
            left, right = [_open_side(session, text, prefix, files) for text in session.args]
            if left.api != right.api:
                names = [f"{side.name} (v{side.api} API)" for side in (left, right)]
                raise InvalidDump(f"cannot compare {names[0]} with {names[1]}")
            found = _compare(session, left, right, is_json)
    except CommandError as error:
        raise CommandError(FAILED, str(error)) from None
    except (InvalidDump, ClientError, BoltCorrupt, DecodeError) as error:
        raise CommandError(FAILED, str(error)) from None
    except OSError as error:
        text = f"{error.filename}: {error.strerror}" if error.filename else str(error)
        raise CommandError(FAILED, text) from None
    if found:
        raise Ended(DIFFERENT)


def _compare(session: Session, left: Side, right: Side, is_json: bool) -> bool:
    """Print the differences between the two inputs of `petcd diff`, and return whether there are
    any."""
    console, flags = session.console, session.flags
    bar = Bar(prints_lines=not flags.boolean("quiet"))
    counts = [0, 0, 0]
    write, has_summary = show_json if is_json else show, not (is_json or flags.boolean("quiet"))
    for each in differences(left.pairs, right.pairs, bar.step):
        if not any(counts) and has_summary:
            console.line(f"--- {left.name}  revision {left.revision}")
            console.line(f"+++ {right.name}  revision {right.revision}")
        counts[0 if each.right is None else 1 if each.left is None else 2] += 1
        if not flags.boolean("quiet"):
            write(session, each, flags.boolean("values"), left.api)
    bar.close()
    if any(counts) and has_summary:
        console.line(f"{counts[0]} only left, {counts[1]} only right, {counts[2]} changed")
    return any(counts)


def show(session: Session, found: Difference, values: bool, api: int) -> None:
    """Print a difference with its marker and, if `values` is set, both values."""
    sign = "-" if found.right is None else "+" if found.left is None else "!"
    session.console.line(f"{sign} {shown(found.key)}")
    if values:
        for side, value in (("-", found.left), ("+", found.right)):
            if value is not None:
                stored = v2_value(value) if api == 2 else value
                text = "(directory)" if stored is None else shown_value(stored)
                session.console.line(f"    {side} {text}")


def show_json(session: Session, found: Difference, values: bool, api: int) -> None:
    """Print a difference as one line of JSON."""
    change = "removed" if found.right is None else "added" if found.left is None else "changed"
    fields: dict[str, object] = {"key": found.key, "change": change}
    for side, value in (("left", found.left), ("right", found.right)):
        if values and value is not None:
            fields[side] = v2_value(value) if api == 2 else value
    session.console.line(json_record(fields))


def _open_side(session: Session, text: str, prefix: bytes, files: ExitStack) -> Side:
    """Open `text` as a file if that file exists, and as a list of endpoints otherwise.

    Opened files and connections are registered with `files`, which closes them. Raises InvalidDump,
    ClientError, CommandError or OSError.
    """
    if os.path.exists(text):
        return open_file(text, prefix, files, session.warn)
    if ":" not in text:
        raise InvalidDump(f"{text}: no such file; to compare a cluster, pass HOST:PORT or a URL")
    channel = session.open_channel(text.split(","))
    files.callback(channel.close)
    cluster = open_cluster(session, channel)
    revision = cluster.count(prefix).revision
    return Side(text, revision, 3, cluster.pairs(prefix, revision))


DIFF = Command(
    "diff <left> <right>",
    run,
    """
Compares the keys and values of <left> and <right>. Each is a cluster (comma-separated HOST:PORT
addresses or URLs), a file from `petcd dump` or `etcdctl get -w json`, or a snapshot from
`etcdctl snapshot save`. Each differing key is printed with a marker:

    - only in <left>        + only in <right>        ! different value

The exit code is 0 if the sides are equal, 1 if they differ, and 2 if the comparison fails.
Revisions and leases are not compared.""",
    (
        ("% diff 10.0.0.1:2379 10.0.0.9:2379", "compare two clusters"),
        ("% diff --prefix /app/ monday.jsonl backup.db", "compare a dump with a snapshot"),
    ),
    (
        Flag("prefix", STRING, "", "compare only the keys with this prefix", guard=None),
        Flag("values", BOOL, False, "also print the values of differing keys", guard=None),
        Flag(
            "quiet",
            BOOL,
            False,
            "print nothing; report the result only in the exit code",
            "q",
            guard=None,
        ),
        WRITE_OUT,
    ),
)
