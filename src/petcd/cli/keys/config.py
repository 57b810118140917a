"""`petcd config diff`, `apply` and `rollback`: the interface of `petcd.tools.config_sync`."""

import os
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Final

from petcd.cli.ctl.exits import ERROR, CommandError, Ended
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command, UsageError
from petcd.cli.framework.flags import BOOL, STRING, UINT, Flag
from petcd.cli.framework.listings import WRITE_OUT, json_record, wants_json
from petcd.cli.keys.connection import open_cluster
from petcd.cli.keys.diff import DIFFERENT, FAILED, show, show_json
from petcd.client.errors import (
    ClientError,
    Compacted,
    OutcomeUnknown,
    OutOfRange,
    PermissionDenied,
)
from petcd.tools.config_sync.changes import LeasedKey, State, changes_to, read_state, write
from petcd.tools.config_sync.files import BadFiles, read_keys
from petcd.tools.keys.atomic import TooLarge
from petcd.tools.keys.cluster import Cluster
from petcd.tools.keys.lines import Pair
from petcd.tools.keys.names import shown
from petcd.tools.keys.sources import Difference
lazy from petcd.cli.backup.times import parse_time
lazy from petcd.tools.config_sync.past import UnknownPast, at_time, before_last_change

ATTEMPTS_MAX: Final = 10
"""How often a write is tried while other clients keep changing the prefix."""


def diff(session: Session) -> None:
    prefix, is_json = _prefix(session), wants_json(session.flags)
    with _reported(FAILED, prefix):
        wanted = _read_files(session, prefix)
        state = read_state(open_cluster(session), prefix)
        changes = changes_to(state, wanted)
    if is_json:
        for each in changes:
            show_json(session, each, session.flags.boolean("values"), 3)
        session.console.line(json_record({"revision": state.revision, "changes": len(changes)}))
    else:
        _show(session, state, changes)
    if changes:
        raise Ended(DIFFERENT)


def apply(session: Session) -> None:
    prefix, flags = _prefix(session), session.flags
    if "if-revision" in flags.given and not flags.integer("if-revision"):
        raise UsageError("--if-revision must be the revision that `petcd config diff` printed")
    with _reported(ERROR, prefix):
        wanted, cluster = _read_files(session, prefix), open_cluster(session)
        state = read_state(cluster, prefix)
        reviewed = flags.integer("if-revision")
        if reviewed and changes_to(state, wanted):
            _check_unchanged(cluster, state, reviewed)
        _make_equal(session, cluster, state, wanted, is_bound=bool(reviewed), retry="")


def rollback(session: Session) -> None:
    prefix, text = _prefix(session), session.flags.string("to").strip()
    if session.args or ("to" in session.flags.given and not text.strip("0")):
        raise UsageError("expected --to REVISION, --to TIME, or neither to undo the last change")
    with _reported(ERROR, prefix):
        cluster = open_cluster(session)
        state = read_state(cluster, prefix)
        target = _target(session, cluster, state, text)
        session.console.line(f"returning to revision {target.revision}")
        retry = f" with --to {target.revision}"
        _make_equal(session, cluster, state, target.pairs, is_bound=not text, retry=retry)


def _target(session: Session, cluster: Cluster, state: State, text: str) -> State:
    """Return the state that `text`, the value of `--to`, selects."""
    if not text:
        if (target := before_last_change(cluster, session.channel, state)) is None:
            raise CommandError(ERROR, f"{shown(state.prefix)} has no change to undo")
        return target
    if text.isascii() and text.isdigit():
        if int(text) > state.revision:
            raise UsageError(f"--to {text} is after the current revision, {state.revision}")
        return read_state(cluster, state.prefix, int(text))
    time_ms = parse_time(text, time.time_ns() // 1_000_000, "--to")
    return at_time(cluster, state.prefix, time_ms)


def _prefix(session: Session) -> bytes:
    """Return `--prefix` with a final slash, so that `/app` does not include `/apple`."""
    text = session.flags.string("prefix")
    if not text.strip("/ "):
        raise UsageError("--prefix is required, and must name a folder such as /config/app/")
    return os.fsencode(text.removesuffix("/") + "/")


def _read_files(session: Session, prefix: bytes) -> list[Pair]:
    if not session.args or not all(session.args):
        raise UsageError("expected the names of files or folders")
    return read_keys(session.args, prefix, session.warn)


def _check_unchanged(cluster: Cluster, state: State, reviewed: int) -> None:
    try:
        if read_state(cluster, state.prefix, reviewed).pairs == state.pairs:
            return
        why = f"{shown(state.prefix)} has changed since revision {reviewed}"
    except OutOfRange:
        why = f"revision {reviewed} is compacted, or is not from this cluster"
    raise CommandError(ERROR, f"{why}; nothing was written; review `petcd config diff` again")


def _make_equal(
    session: Session,
    cluster: Cluster,
    state: State,
    wanted: Sequence[Pair],
    *,
    is_bound: bool,
    retry: str,
) -> None:
    """Show, confirm and write the changes from `state` to `wanted`.

    If another client changes the prefix meanwhile, the changes are computed again, unless they are
    bound to `state` by `is_bound` or by the user's answer. `retry` ends the advice to repeat.
    """
    flags, approved = session.flags, None
    for _ in range(ATTEMPTS_MAX):
        changes = changes_to(state, wanted)
        if state.pairs != approved:
            if approved is not None and (is_bound or not flags.boolean("yes")):
                break
            _show(session, state, changes)
            if not changes or flags.boolean("dry-run"):
                return
            _confirm(session)
            approved = state.pairs
        try:
            revision = write(cluster, state, changes, ops_max=flags.integer("max-txn-ops"))
        except (OutcomeUnknown, KeyboardInterrupt) as error:
            why = f"{str(error) or 'interrupted'}\neither all changes were written, or none"
            raise CommandError(ERROR, f"{why}; run the command again{retry}") from None
        if revision is not None:
            session.console.line(f"applied at revision {revision}")
            return
        state = read_state(cluster, state.prefix)
    why = f"another client changed {shown(state.prefix)} meanwhile"
    raise CommandError(ERROR, f"{why}; nothing was written")


def _show(session: Session, state: State, changes: Sequence[Difference]) -> None:
    has_values = session.flags.boolean("values")
    for each in changes:
        show(session, each, has_values, 3)
    added, deleted = sum(x.left is None for x in changes), sum(x.right is None for x in changes)
    counts = f"{added} to add, {len(changes) - added - deleted} to change, {deleted} to delete"
    kept = f"; {len(state.leased)} leased key(s) are kept" if state.leased else ""
    where = f"{shown(state.prefix)} at revision {state.revision}"
    session.console.line(f"{where}: {counts if changes else 'no changes'}{kept}")


def _confirm(session: Session) -> None:
    if session.flags.boolean("yes"):
        return
    if not session.console.stdin.isatty():
        text = "nothing was written: there is no terminal to ask for confirmation"
        raise CommandError(ERROR, f"{text}; pass --yes to apply these changes")
    if not session.console.confirm("Apply these changes?"):
        raise CommandError(ERROR, "nothing was written")


@contextmanager
def _reported(code: int, prefix: bytes) -> Iterator[None]:
    """Turn each failure into a CommandError with `code`."""
    try:
        yield
    except TooLarge as error:
        advice = "apply the subfolders one by one, each with its own --prefix, or raise that limit"
        raise CommandError(code, f"{error}; nothing was written; {advice}") from None
    except Compacted:
        why = f"that state of {shown(prefix)} is no longer in the history, which was compacted"
        advice = "apply the earlier files, or use `petcd backup restore`"
        raise CommandError(code, f"{why}; nothing was written; {advice}") from None
    except PermissionDenied:
        needed = f"the user must be able to read {shown(prefix)}, and to write the changed keys"
        raise CommandError(code, f"permission denied: {needed}; nothing was written") from None
    except (BadFiles, LeasedKey, UnknownPast, ClientError, CommandError) as error:
        raise CommandError(code, str(error)) from None


_PREFIX = Flag("prefix", STRING, "", "folder of keys, such as /config/app/ (required)", guard=None)
_VALUES = Flag(
    "values", BOOL, True, "print the values; pass --values=false for secrets", guard=None
)
_WRITE_FLAGS = (
    _PREFIX,
    _VALUES,
    Flag("yes", BOOL, False, "do not ask for confirmation", "y", guard=None),
    Flag("dry-run", BOOL, False, "print the changes and write nothing", guard=None),
    Flag("max-txn-ops", UINT, 128, "the server's --max-txn-ops, if that is lower", guard=None),
)

DIFF = Command(
    "diff <file or folder>...",
    diff,
    """
Prints what `petcd config apply` would change, and the revision for its --if-revision:

    + key to add        ! key to change        - key to delete

The exit code is 0 if the prefix equals the files, 1 if it differs, and 2 on a failure.""",
    (("% config diff --prefix /config/ config/", "compare a folder with the cluster"),),
    (_PREFIX, _VALUES, WRITE_OUT),
    flag_error_code=FAILED,
)

APPLY = Command(
    "apply <file or folder>...",
    apply,
    """
Makes the keys under --prefix equal to YAML, JSON, TOML and .env files. Prints the changes, asks for
confirmation, and writes all of them in one revision. Keys that the files lack are deleted, except
for keys with a lease.

Nested names and list positions become key paths, and values are stored as they were typed. In a
folder, a file's path comes first: `port` in pay/db.yaml is PREFIX/pay/db/port.""",
    (
        ("% config apply --prefix /config/pay/ pay.yaml", "apply one file"),
        ("% config apply --prefix /config/ --if-revision 42 -y config/", "apply a reviewed diff"),
    ),
    (
        *_WRITE_FLAGS,
        Flag("if-revision", UINT, 0, "fail if the prefix changed after this revision", guard=None),
    ),
)

ROLLBACK = Command(
    "rollback",
    rollback,
    """
Undoes the last change of the keys under --prefix, or returns them to an earlier revision or time.
Prints the changes, asks for confirmation, and writes all of them in one new revision. Keys with a
lease are left alone. A rollback is itself a change, so a second rollback undoes the first.""",
    (
        ("% config rollback --prefix /config/pay/", "undo the last change"),
        ("% config rollback --prefix /config/pay/ --to 42", "return to a revision"),
        ("% config rollback --prefix /config/pay/ --to '10m ago'", "return to a time (only petcd)"),
    ),
    (*_WRITE_FLAGS, Flag("to", STRING, "", "revision or time to return to", guard=None)),
)
