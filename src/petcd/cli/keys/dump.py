"""`petcd dump`: exports keys as JSON Lines, all read at the same revision."""

import os
import time
from collections.abc import Iterator
from datetime import UTC, datetime

from petcd.cli.ctl.exits import BAD_ARGUMENTS, ERROR, IO_ERROR, CommandError
from petcd.cli.ctl.output.bar import Bar
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, INT, STRING, UINT, Flag
from petcd.cli.keys.connection import open_cluster, open_keys
from petcd.client.errors import Compacted, OutOfRange
from petcd.client.results import Page
from petcd.client.v2.errors import V2Failure
from petcd.tools.keys.cluster import Cluster
from petcd.tools.keys.file import create_dump
from petcd.tools.keys.lines import End, Head, Line, Node, Pair, written
from petcd.tools.keys.v2_tree import (
    nodes_below,
)
from petcd.tools.special_files import is_stdout

API = Flag("api", UINT, 3, "API version of the keys to export: 3 or 2", guard=None)


def run(session: Session) -> None:
    if len(session.args) > 1:
        raise CommandError(BAD_ARGUMENTS, "dump takes at most one file argument")
    path = session.args[0] if session.args else "-"
    if path == "-":
        for line in _lines(session):
            session.console.write(written(line))
        return
    try:
        with create_dump(path, replace=session.flags.boolean("overwrite")) as new:
            keys, revision = 0, 0
            for line in _lines(session):
                new.file.write(written(line))
                keys += isinstance(line, Pair | Node)
                revision = line.revision if isinstance(line, Head) else revision
            new.publish()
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
    revision = session.flags.integer("rev")
    if not 0 <= revision < 1 << 63:
        raise CommandError(BAD_ARGUMENTS, f"invalid --rev {revision}: expected a revision")
    if api == 2 and revision:
        text = "--rev cannot be used with --api 2, because the v2 API cannot read past revisions"
        raise CommandError(BAD_ARGUMENTS, text)
    if api == 2:
        return _dumped_nodes(session, os.fsdecode(prefix), now())
    if api != 3:
        raise CommandError(BAD_ARGUMENTS, f"invalid --api {api}: expected 2 or 3")
    return dumped_pairs(session, prefix, revision)


def now() -> str:
    """Return the current UTC time, formatted for the header of a dump."""
    return datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def dumped_pairs(session: Session, prefix: bytes, revision: int = 0) -> Iterator[Line]:
    """Yield the lines of a v3 dump at `revision`, or at the current revision if it is 0.

    Each lease precedes the first key that is attached to it.
    """
    cluster = open_cluster(session)
    counted = _count(cluster, prefix, revision)
    revision = revision or counted.revision
    bar = Bar(counted.count)
    yield Head(3, revision, now())
    is_expired, expired_keys = {0: False}, 0
    for pair in cluster.pairs(prefix, revision):
        if pair.lease not in is_expired:
            lease = cluster.lease(pair.lease)
            is_expired[lease.id] = lease.remaining < 0
            yield lease
        expired_keys += is_expired[pair.lease]
        yield pair
        bar.step()
    yield End()
    bar.close()
    if expired_keys:
        session.warn(
            f"the lease of {expired_keys} key(s) has expired; `petcd load` skips such keys"
        )


def _count(cluster: Cluster, prefix: bytes, revision: int) -> Page[bytes]:
    """Count the keys to export. Raises CommandError if the cluster does not have `revision`."""
    try:
        return cluster.count(prefix, revision)
    except Compacted:
        text = "it has been compacted; use a later revision, or `petcd backup restore`"
    except OutOfRange:
        text = f"the cluster is at revision {cluster.count(prefix).revision}"
    raise CommandError(ERROR, f"cannot read revision {revision}: {text}")


def _dumped_nodes(session: Session, directory: str, time_now: str) -> Iterator[Line]:
    """Yield the lines of a v2 dump of `directory`. Raises CommandError."""
    until = time.monotonic() + session.timeout_s
    try:
        with open_keys(session) as keys:
            event = keys.get(directory or "/", until, True, True, True)
    except V2Failure as error:
        raise CommandError(ERROR, str(error)) from None
    yield Head(2, event.index, time_now)
    yield from nodes_below(event.node)
    yield End()


DUMP = Command(
    "dump [file]",
    run,
    """
Exports keys, values and leases as JSON Lines, for `petcd load`, `petcd diff` and other tools. All
keys are read at the same revision. Without a file, the dump goes to standard output. A file is
created atomically, and an existing file is replaced only with --overwrite.

With --rev, exports the keys as they were at a past revision, if it has not been compacted.

With --api 2, exports the v2 keys and directories with their remaining TTLs.""",
    (
        ("% dump monday.jsonl", "export all keys to a file"),
        ("% dump --prefix /app/ | gzip > app.jsonl.gz", "export a prefix to standard output"),
        ("% dump --rev 4711 before.jsonl", "export the keys as they were at revision 4711"),
    ),
    (
        API,
        Flag(
            "prefix",
            STRING,
            "",
            "export only the keys with this prefix (--api 2: directory)",
            guard=None,
        ),
        Flag(
            "rev",
            INT,
            0,
            "export the keys at this revision instead of the current revision",
            guard=None,
        ),
        Flag("overwrite", BOOL, False, "replace the output file if it exists", guard=None),
    ),
)
