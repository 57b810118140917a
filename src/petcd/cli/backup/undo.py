"""`petcd backup restore --prefix`: puts a prefix of a live cluster back to its state in a backup.

The command prints the difference, asks for confirmation, and then writes the old values as new
revisions. `undo_plan` computes the difference, and `undo_writes` writes it.
"""

import os
import tempfile
from collections.abc import Callable, Iterator
from functools import lru_cache
from typing import Final

from petcd.cli.backup.undo_writes import Skipped, UndoWriter
from petcd.cli.ctl.console import Console
from petcd.cli.ctl.exits import ERROR, INTERRUPTED, CommandError
from petcd.cli.ctl.output.bar import Bar
from petcd.cli.ctl.session import Session
from petcd.cli.framework.flags import BOOL, STRING, UINT, Flag
from petcd.cli.keys.connection import open_cluster
from petcd.client.errors import ClientError
from petcd.core.mvcc.revision import row_key
from petcd.storage.backup.replay import State
from petcd.tools.keys.cluster import Cluster
from petcd.tools.keys.history import StoredKey, current_keys
from petcd.tools.keys.lines import Pair
from petcd.tools.keys.names import shown, shown_value
from petcd.tools.keys.undo_plan import Action, Plan, Step, compare
from petcd.wire.fast.hot import decode_kv_key_meta
from petcd.wire.ranges import FROM_KEY, prefix_end

CACHED_LEASES: Final = 100_000
"""The maximum number of lease lookups that the preview caches."""
_SIGNS: Final = {Action.CREATE: "+", Action.REPLACE: "!", Action.DELETE: "-"}
_REASONS: Final = {
    Action.SKIP_EXPIRED: "its lease has expired",
    Action.SKIP_LEASED: "it has a lease now, and would become permanent",
}

FLAGS: Final = (
    Flag(
        "prefix",
        STRING,
        "",
        "restore the keys with this prefix into the cluster at --endpoints",
        guard=None,
    ),
    Flag(
        "yes", BOOL, False, "with --prefix: write and delete keys without asking", "y", guard=None
    ),
    Flag("dry-run", BOOL, False, "with --prefix: only show the difference", guard=None),
    Flag(
        "keep-newer",
        BOOL,
        False,
        "with --prefix: keep the keys that were created later",
        guard=None,
    ),
    Flag(
        "values", BOOL, False, "with --prefix: also show the values of differing keys", guard=None
    ),
    Flag(
        "max-txn-ops",
        UINT,
        128,
        "with --prefix: maximum number of keys per transaction",
        guard=None,
    ),
)


def run_undo(session: Session, state: State, backup_read: Callable[[], None]) -> None:
    """Put the keys with `--prefix` back to `state`.

    `backup_read` is called once the backup has been read, before anything is printed. Raises
    BackupError, CommandError or OSError.
    """
    prefix = os.fsencode(session.flags.string("prefix"))
    try:
        cluster = open_cluster(session)
        warning = _other_cluster_warning(cluster, state, prefix)
        if warning and not (session.flags.string("timeline") or session.flags.boolean("dry-run")):
            advice = f"to use it anyway, pass --timeline {state.timeline}"
            raise CommandError(ERROR, f"{warning}. Nothing was changed; {advice}")
        backup = _backup_keys(state, prefix)
        backup_read()
        with tempfile.TemporaryFile() as file:
            plan = Plan(file)
            _preview(session, cluster, prefix, backup, plan)
            if warning:  # After the list of keys, where the user sees it next to the question.
                session.warn(warning)
            if actions := _confirmed_actions(session, plan):
                _write(session, cluster, plan, actions)
    except ClientError as error:
        raise CommandError(ERROR, f"{error}\nnothing was changed") from None


# -- preview ---------------------------------------------------------------------------------------


def _preview(
    session: Session, cluster: Cluster, prefix: bytes, backup: Iterator[StoredKey], plan: Plan
) -> None:
    """Print each differing key, and add its step to `plan`."""
    flags, console = session.flags, session.console
    current = cluster.versions(prefix, cluster.count(prefix).revision)
    is_alive = lru_cache(CACHED_LEASES)(lambda lease: cluster.lease(lease).remaining >= 0)
    bar = Bar(prints_lines=True)
    for step, found in compare(backup, current, is_alive, bar.step):
        if step.action is not Action.DELETE or not flags.boolean("keep-newer"):
            plan.add(step)
            _show(console, step, found, flags.boolean("values"))
    bar.close()
    counts = plan.counts
    console.line(
        f"{counts[Action.CREATE]} to recreate, {counts[Action.REPLACE]} to revert, "
        f"{counts[Action.DELETE]} to delete, {_skipped_count(plan)} skipped"
    )


def _backup_keys(state: State, prefix: bytes) -> Iterator[StoredKey]:
    # The v2 directories that enclose the prefix sort before the prefix, from "/" on.
    start, end = b"/" if prefix.startswith(b"/") else prefix, prefix_end(prefix)
    stored = state.keys(start, b"" if end == FROM_KEY else end)
    rows = ((row_key(decode_kv_key_meta(data)[2], 0), data) for data in stored)
    return current_keys(rows, state.rows(b"v2"), prefix)[1]


def _other_cluster_warning(cluster: Cluster, state: State, prefix: bytes) -> str:
    """Return a warning if the backup does not seem to be the cluster's own, or an empty string."""
    in_backup = {key.decode() for key, _ in state.rows(b"members")}
    if in_backup and in_backup.isdisjoint(f"{member:x}" for member in cluster.member_ids()):
        why = "none of the backup's members belongs to the cluster at --endpoints"
    elif (revision := cluster.count(prefix).revision) < state.revision:
        why = f"the cluster at --endpoints has reached only revision {revision}"
    else:
        return ""
    return f"the backup is of another cluster: {why}"


def _show(console: Console, step: Step, found: Pair | None, shows_values: bool) -> None:
    if step.action in _REASONS:
        console.line(f"skipping {shown(step.pair.key)}: {_REASONS[step.action]}")
        return
    lease = f"  (lease {step.pair.lease:x})" if step.pair.lease else ""
    console.line(f"{_SIGNS[step.action]} {shown(step.pair.key)}{lease}")
    if shows_values and found is not None:
        console.line(f"    - {shown_value(found.value)}")
    if shows_values and step.action is not Action.DELETE:
        console.line(f"    + {shown_value(step.pair.value)}")


def _skipped_count(plan: Plan) -> int:
    return sum(plan.counts[action] for action in _REASONS)


# -- confirmation ----------------------------------------------------------------------------------


def _confirmed_actions(session: Session, plan: Plan) -> list[Action]:
    """Return the actions to carry out. Raises CommandError if the user confirms none of them."""
    console, counts = session.console, plan.counts
    puts, deletes = counts[Action.CREATE] + counts[Action.REPLACE], counts[Action.DELETE]
    if not puts and not deletes:
        console.line("nothing to restore")
        return []
    if session.flags.boolean("dry-run"):
        return []
    if session.flags.boolean("yes"):
        return list(_SIGNS)
    if not console.stdin.isatty():
        text = "nothing was changed: there is no terminal to ask for confirmation"
        raise CommandError(ERROR, f"{text}; pass --yes to apply these changes")
    if puts and not console.confirm(f"Restore {puts} key(s)?"):
        raise CommandError(ERROR, "nothing was changed")
    if deletes and console.confirm(f"Delete {deletes} newer key(s)?"):
        return list(_SIGNS)
    if not puts:
        raise CommandError(ERROR, "nothing was changed")
    return [Action.CREATE, Action.REPLACE]


# -- writing ---------------------------------------------------------------------------------------


def _write(session: Session, cluster: Cluster, plan: Plan, actions: list[Action]) -> None:
    bar = Bar(sum(plan.counts[action] for action in actions))

    def report(step: Step, why: Skipped) -> None:
        bar.close()
        session.console.error_line(f"skipped {shown(step.pair.key)}: {why.value}")

    writer = UndoWriter(cluster, session.flags.integer("max-txn-ops"), report)
    try:
        # Deletes come last, so that an interrupted undo has removed as little as possible.
        writer.write(plan.steps(Action.CREATE, Action.REPLACE), bar.show)
        if Action.DELETE in actions:
            writer.write(plan.steps(Action.DELETE), bar.show)
    except (ClientError, KeyboardInterrupt) as error:
        text = f"{str(error) or 'interrupted'}\n{_summary(plan, writer)}"
        raise CommandError(INTERRUPTED, f"{text}\nRun the command again to resume.") from None
    finally:
        bar.close()
    session.console.line(_summary(plan, writer))
    if writer.skipped:
        text = f"{writer.skipped.total()} key(s) of the preview were skipped"
        raise CommandError(ERROR, f"{text}; run the command again to review those keys")


def _summary(plan: Plan, writer: UndoWriter) -> str:
    done, skipped = writer.done, _skipped_count(plan) + writer.skipped.total()
    return (
        f"{done[Action.CREATE]} recreated, {done[Action.REPLACE]} reverted, "
        f"{done[Action.DELETE]} deleted, {skipped} skipped"
    )
