"""`petcd load`: writes the keys of a dump or a snapshot to a cluster."""

import os
import time
from contextlib import ExitStack, suppress
from functools import partial
from typing import BinaryIO, Final

from petcd.base.go_text.units import SECOND, DurationFault, parse_duration
from petcd.cli.ctl.exits import BAD_ARGUMENTS, ERROR, INTERRUPTED, IO_ERROR, CommandError
from petcd.cli.ctl.output.bar import BYTES, Bar
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, STRING, UINT, Flag
from petcd.cli.keys.connection import open_cluster, open_keys
from petcd.client.errors import ClientError, PermissionDenied
from petcd.client.v2.errors import V2Failure
from petcd.client.v2.keys import Keys
from petcd.tools.keys.atomic import TooLarge
from petcd.tools.keys.etcdctl_json import LeasedKeys, Opened, open_dump
from petcd.tools.keys.file import Dump, InvalidDump, seekable
from petcd.tools.keys.lines import Node
from petcd.tools.keys.loader import Batches, Conflict, Loader, may_conflict, may_write_all
from petcd.tools.keys.snapshots import is_snapshot, snapshot_as_dump
from petcd.tools.keys.v2_tree import (
    check_conflicts,
    outcome_of,
    read_tree,
    restore_ttls,
    write_node,
)

EXISTING: Final = ("keep", "replace", "fail")


def run(session: Session) -> None:
    existing = session.flags.string("existing")
    if len(session.args) != 1:
        raise CommandError(BAD_ARGUMENTS, "load takes one file argument (- for standard input)")
    if existing not in EXISTING:
        text = f"invalid --existing {existing!r}: expected one of {', '.join(EXISTING)}"
        raise CommandError(BAD_ARGUMENTS, text)
    path, leased_keys = session.args[0], _leased_keys(session.flags.string("leased-keys"))
    with ExitStack() as files:
        try:
            file = session.console.stdin
            if path != "-":
                file = files.enter_context(open(path, "rb"))
            name = "standard input" if path == "-" else path
            dump, warnings = _open(session, files.enter_context(seekable(file)), name, leased_keys)
            files.callback(dump.close)
        except InvalidDump as error:
            raise CommandError(ERROR, f"{error}\nnothing was written") from None
        except OSError as error:
            raise CommandError(IO_ERROR, f"{path}: {error.strerror or error}") from None
        for warning in warnings:
            session.warn(warning)
        if dump.head.api == 2:
            if session.flags.string("prefix"):
                raise CommandError(BAD_ARGUMENTS, "--prefix cannot be used with a v2 dump")
            with open_keys(session) as keys:
                _load_nodes(session, keys, dump, existing)
            return
        _load(session, dump, existing)


def _open(session: Session, file: BinaryIO, name: str, leased_keys: LeasedKeys) -> Opened:
    """Open a dump, etcdctl's JSON output or a snapshot. Raises InvalidDump or OSError."""
    if is_snapshot(file):
        return Opened(snapshot_as_dump(file, name, os.fsencode(session.flags.string("prefix"))), [])
    allow_empty_values = session.flags.boolean("allow-empty-values")
    return open_dump(file, name, leased_keys=leased_keys, allow_empty_values=allow_empty_values)


def _leased_keys(text: str) -> LeasedKeys:
    """Parse the value of `--leased-keys`. Raises CommandError."""
    modes: dict[str, LeasedKeys] = {"fail": "fail", "skip": "skip", "permanent": "permanent"}
    if text in modes:
        return modes[text]
    with suppress(DurationFault):
        if (ttl_s := parse_duration(text) // SECOND) > 0:
            return ttl_s
    expected = "fail, skip, permanent or a TTL of at least 1s"
    raise CommandError(BAD_ARGUMENTS, f"invalid --leased-keys {text!r}: expected {expected}")


def _load(session: Session, dump: Dump, existing: str) -> None:
    cluster, dry_run = open_cluster(session), session.flags.boolean("dry-run")
    ops_max = session.flags.integer("max-txn-ops")
    new_loader = partial(Loader, cluster, dump, existing, ops_max=ops_max)
    loader = None if dry_run else _put_whole(session, dump, new_loader(dry_run=False))
    if loader is None:
        # A load in batches could stop halfway, so it is rehearsed unless it is sure to be accepted.
        if not dry_run and (
            (existing == "fail" and may_conflict(cluster, dump)) or not may_write_all(cluster, dump)
        ):
            _put_all(session, dump, new_loader(dry_run=True))
        loader = new_loader(dry_run=dry_run)
        _put_all(session, dump, loader)
    loader.renew()
    if loader.lost_leases:
        raise CommandError(
            ERROR,
            f"{loader.lost_leases} lease(s) expired during the load, which deleted their keys; "
            f"run the command again to load those keys\n{loader.counts.summary(dry_run)}",
        )
    session.console.line(loader.counts.summary(dry_run))


def _batches(session: Session, dump: Dump) -> Batches:
    return Batches(
        dump,
        ops_max=session.flags.integer("max-txn-ops"),
        first_line=session.flags.integer("from-line"),
        prefix=os.fsencode(session.flags.string("prefix")),
    )


def _put_whole(session: Session, dump: Dump, loader: Loader) -> Loader | None:
    """Load all keys in one revision. Returns None, and writes no key, if they do not fit."""
    batches = _batches(session, dump)
    if (whole := batches.whole()) is None:
        return None
    bar = Bar(dump.size, BYTES)
    try:
        bar.show(dump.position)
        loader.put(whole)
    except TooLarge:
        return None
    except (Conflict, PermissionDenied) as error:
        raise _refused(error) from None
    except (ClientError, KeyboardInterrupt) as error:
        text = f"{str(error) or 'interrupted'}\nEither all keys were loaded, or none"
        raise CommandError(INTERRUPTED, f"{text}. Run the command again.") from None
    finally:
        bar.close()
    loader.counts.expired = batches.expired
    return loader


def _refused(error: Exception, outcome: str = "nothing was written") -> CommandError:
    advice = "the user must be able to read and write the keys; select them with --prefix"
    if isinstance(error, Conflict):
        advice = "pass --existing=keep or --existing=replace"
    elif isinstance(error, TooLarge):
        advice = "raise that limit, or lower --max-txn-ops"
    return CommandError(ERROR, f"{error}; {outcome}; {advice}")


def _put_all(session: Session, dump: Dump, loader: Loader) -> None:
    """Load all batches. Raises a CommandError that explains how to go on."""
    batches, bar = _batches(session, dump), Bar(dump.size, BYTES)
    try:
        for batch in batches:
            loader.put(batch)
            bar.show(dump.position)
        loader.counts.expired = batches.expired
    except (Conflict, PermissionDenied, TooLarge) as error:
        bar.close()
        if loader.dry_run:
            raise _refused(error) from None
        raise _refused(error, loader.counts.summary(False)) from None
    except (ClientError, KeyboardInterrupt) as error:
        bar.close()
        why = str(error) or "interrupted"
        if loader.dry_run:
            raise CommandError(INTERRUPTED, f"{why}\nnothing was written") from None
        text = f"{why}\n{loader.counts.summary(False)}\nRun the command again to resume"
        # Suggest --from-line only if the dump has no leases. Keys with a lease may expire before
        # the next run, and --from-line would not load them again.
        if not dump.leases:
            text += f"; add --from-line {batches.next_line} to skip the keys already loaded"
        raise CommandError(INTERRUPTED, f"{text}.") from None
    bar.close()


def _load_nodes(session: Session, keys: Keys, dump: Dump, existing: str) -> None:
    """Write the nodes of `dump` that the cluster lacks. Raises CommandError.

    `existing` is the value of `--existing`, which selects how conflicts are handled.
    """
    flags = session.flags
    counts = dict.fromkeys(("new", "replaced", "unchanged", "kept"), 0)
    bar = Bar(dump.size, BYTES)
    number = 0
    expiring: list[tuple[Node, float]] = []
    try:
        current = read_tree(keys, "/", session.timeout_s)
        check_conflicts(dump, current, existing)
        for number, node in dump.entries():
            assert isinstance(node, Node), node
            if number < flags.integer("from-line"):
                continue
            what = outcome_of(node, current, existing)
            if what in ("new", "replaced") and not flags.boolean("dry-run"):
                if node.value is None and node.ttl:
                    expiring.append((node, time.monotonic() + node.ttl))
                what = write_node(keys, node, current, existing, session.timeout_s)
                if what == "kept" and existing != "keep":
                    bar.close()
                    text = f"line {number}: {node.key} was modified concurrently"
                    raise CommandError(ERROR, f"{text}; run the command again to resume")
            counts[what] += 1
            bar.show(dump.position)
        restore_ttls(keys, expiring, session.timeout_s)
    except (V2Failure, KeyboardInterrupt) as error:
        bar.close()
        text = f"{str(error) or 'interrupted'}\nRun the command again to resume; "
        text += f"add --from-line {number} to skip the keys already loaded."
        raise CommandError(ERROR, text) from None
    bar.close()
    summary = ", ".join(f"{count} {what}" for what, count in counts.items())
    session.console.line(f"{'would load' if flags.boolean('dry-run') else 'loaded'}: {summary}")


LOAD = Command(
    "load <file>",
    run,
    """
Writes the keys in <file> to a petcd or etcd cluster. <file> is the output of `petcd dump` or of
`etcdctl get -w json`, or a snapshot from `etcdctl snapshot save`; "-" is standard input. The whole
file is validated before the first write.

Keys that already exist with the same value and lease are left unchanged. If a key exists with a
different value or lease, --existing decides: "fail" aborts before writing anything, "keep" keeps
the cluster's value, and "replace" overwrites it.

Leases in a dump or snapshot are recreated with their original IDs and full TTLs. etcdctl does not
export TTLs, so its output needs --leased-keys if any key has a lease.

Keys that fit into one request (1.5 MiB by default) are loaded in one revision, or not at all. If a
larger load is interrupted, run the same command again to resume it.""",
    (
        ("% load --dry-run monday.jsonl", "preview the changes"),
        ("% load --existing=keep monday.jsonl", "load only the missing keys"),
        ("% load --prefix /app/ backup.db", "load one prefix from a snapshot"),
        ("zcat app.jsonl.gz | % load -", "read from standard input"),
        ("etcdctl get --prefix /app/ -w json | % load --leased-keys=skip -", "load etcdctl output"),
    ),
    (
        Flag(
            "existing",
            STRING,
            "fail",
            "action for conflicting keys: fail, keep or replace",
            guard=None,
        ),
        Flag("prefix", STRING, "", "load only the keys with this prefix", guard=None),
        Flag("dry-run", BOOL, False, "print the key counts without writing anything", guard=None),
        Flag(
            "from-line",
            UINT,
            0,
            "resume at this line number, as printed by an interrupted load",
            guard=None,
        ),
        Flag("max-txn-ops", UINT, 128, "the server's --max-txn-ops, if that is lower", guard=None),
        Flag(
            "leased-keys",
            STRING,
            "fail",
            "leased keys in etcdctl output: fail, skip, permanent or a TTL (60s)",
            guard=None,
        ),
        Flag(
            "allow-empty-values",
            BOOL,
            False,
            "accept etcdctl output whose values are all empty",
            guard=None,
        ),
    ),
)
