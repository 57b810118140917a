"""`rm` and `rmdir`."""

from petcd.cli.ctl2.output import show_event
from petcd.cli.ctl2.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, INT, STRING, Flag
from petcd.client.v2.keys import Event


def run_rm(session: Session) -> None:
    keys, flags = session.keys(), session.flags
    event = keys.delete(
        session.key(),
        session.deadline(),
        is_dir=flags.boolean("dir"),
        recursive=flags.boolean("recursive"),
        prev_value=flags.string("with-value"),
        prev_index=flags.integer("with-index"),
    )
    _show(session, event)


def run_rmdir(session: Session) -> None:
    _show(session, session.keys().delete(session.key(), session.deadline(), is_dir=True))


def _show(session: Session, event: Event) -> None:
    if not event.node.is_dir or session.output != "simple":
        show_event(session.console, event, session.output)


RM = Command(
    "<key>",
    run_rm,
    flags=(
        Flag("dir", BOOL, False, "allow removing an empty directory", guard=None),
        Flag("recursive", BOOL, False, "remove a directory and all its contents", "r", guard=None),
        Flag("with-value", STRING, "", "remove the key only if it has this value", guard=None),
        Flag(
            "with-index",
            INT,
            0,
            "remove the key only if its modified index equals this value",
            guard=None,
        ),
    ),
)
RMDIR = Command("<key>", run_rmdir)
