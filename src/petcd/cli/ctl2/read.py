"""`get` and `ls`."""

from petcd.cli.ctl2.exits import ERROR, CommandFailed
from petcd.cli.ctl2.output import show_event
from petcd.cli.ctl2.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, Flag

SORT = Flag("sort", BOOL, False, "sort the results by key", guard=None)
QUORUM = Flag(
    "quorum",
    BOOL,
    False,
    "read through the quorum, so that the result is never stale",
    "q",
    guard=None,
)
CONSISTENT = Flag("consistent", BOOL, False, "alias for --quorum", guard=None)


def run_get(session: Session) -> None:
    keys, flags = session.keys(), session.flags
    event = keys.get(
        session.key(),
        session.deadline(),
        sort=flags.boolean("sort"),
        quorum=flags.boolean("quorum") or flags.boolean("consistent"),
    )
    if event.node.is_dir:
        raise CommandFailed(f"{event.node.key}: is a directory", ERROR)
    show_event(session.console, event, session.output)


def run_ls(session: Session) -> None:
    keys, flags = session.keys(), session.flags
    event = keys.get(
        session.key() if session.args else "/",
        session.deadline(),
        recursive=flags.boolean("recursive"),
        sort=flags.boolean("sort"),
        quorum=flags.boolean("quorum"),
    )
    if session.output != "simple":
        show_event(session.console, event, session.output)
        return
    if not event.node.is_dir:
        session.console.line(event.node.key)
    slash = "/" if flags.boolean("p") else ""
    # Use an explicit stack, because directories can be nested deeper than the recursion limit.
    left = [*reversed(event.node.nodes or [])]
    while left:
        node = left.pop()
        session.console.line(node.key + (slash if node.is_dir else ""))
        left += reversed(node.nodes or [])


GET = Command("<key>", run_get, flags=(SORT, QUORUM, CONSISTENT))
LS = Command(
    "[key]",
    run_ls,
    flags=(
        SORT,
        Flag("recursive", BOOL, False, "also list the contents of subdirectories", "r", guard=None),
        Flag("p", BOOL, False, "append a slash to directory names", guard=None),
        QUORUM,
    ),
)
