"""`petcd dump`: exports keys as JSON Lines, all read at the same revision."""

from __future__ import annotations

import os
from collections.abc import Iterator
from datetime import UTC, datetime

from petcd.cli.commands import Command
from petcd.cli.ctl.exits import BAD_ARGUMENTS, IO_ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.flags import BOOL, STRING, UINT, Flag
from petcd.cli.keys.bar import Bar
from petcd.cli.keys.cluster import Cluster
from petcd.cli.keys.file import NewFile
from petcd.cli.keys.lines import End, Head, Line, Node, Pair, written
from petcd.cli.special_files import is_stdout

API = Flag("api", UINT, 3, "API version of the keys to export: 3 or 2")


def run(session: Session) -> None:
    if len(session.args) > 1:
        raise CommandError(BAD_ARGUMENTS, "dump takes at most one file argument")
    path = session.args[0] if session.args else "-"
    if path == "-":
        for line in _lines(session):
            session.console.write(written(line))
        return
    try:
        with NewFile(path, session.flags.boolean("overwrite")) as new:
            keys, revision = 0, 0
            for line in _lines(session):
                new.file.write(written(line))
                keys += isinstance(line, Pair | Node)
                revision = line.revision if isinstance(line, Head) else revision
            new.finish()
    except FileExistsError:
        raise CommandError(
            IO_ERROR, f"{path} already exists; pass --overwrite to replace it"
        ) from None
    except OSError as error:
        raise CommandError(IO_ERROR, f"{path}: {error.strerror or error}") from None
    report = session.console.error_line if is_stdout(path) else session.console.line
    report(f"saved {keys} keys at revision {revision} to {path}")


def _lines(session: Session) -> Iterator[Line]:
    prefix, api = os.fsencode(session.flags.string("prefix")), session.flags.integer("api")
    if api == 2:
        from petcd.cli.keys.nodes import dumped_nodes

        return dumped_nodes(session, os.fsdecode(prefix), now())
    if api != 3:
        raise CommandError(BAD_ARGUMENTS, f"invalid --api {api}: expected 2 or 3")
    return dumped_pairs(session, prefix)


def now() -> str:
    """Return the current UTC time, formatted for the header of a dump."""
    return datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def dumped_pairs(session: Session, prefix: bytes) -> Iterator[Line]:
    """Yield the lines of a v3 dump. Each lease precedes the first key that is attached to it."""
    cluster = Cluster(session)
    counted = cluster.count(prefix)
    bar = Bar(session.console, counted.count)
    yield Head(3, counted.revision, now())
    leases: set[int] = set()
    for pair in cluster.pairs(prefix, counted.revision):
        if pair.lease and pair.lease not in leases:
            leases.add(pair.lease)
            yield cluster.lease(pair.lease)
        yield pair
        bar.step()
    yield End()
    bar.finish()


DUMP = Command(
    "dump [file]",
    run,
    """
Exports keys, values and leases as JSON Lines, for `petcd load`, `petcd diff` and other tools. All
keys are read at the same revision. Without a file, the dump goes to standard output. A file is
created atomically, and an existing file is replaced only with --overwrite.

With --api 2, exports the v2 keys and directories with their remaining TTLs.""",
    (
        ("% dump monday.jsonl", "export all keys to a file"),
        ("% dump --prefix /app/ | gzip > app.jsonl.gz", "export a prefix to standard output"),
    ),
    (
        API,
        Flag("prefix", STRING, "", "export only the keys with this prefix (--api 2: directory)"),
        Flag("overwrite", BOOL, False, "replace the output file if it exists"),
    ),
)
