"""`etcdctl compaction`."""

from petcd.base.go_text.numbers import NumberFault, parse_int
from petcd.cli.ctl.exits import BAD_ARGUMENTS, ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, Flag
from petcd.client import methods
from petcd.wire.kv import CompactionRequest, CompactionResponse

FLAGS = (
    Flag(
        "physical",
        BOOL,
        False,
        "wait until the old revisions are removed from the database",
        guard=None,
    ),
)


def run(session: Session) -> None:
    if len(session.args) != 1:
        raise CommandError(BAD_ARGUMENTS, "compaction command needs 1 argument")
    try:
        revision = parse_int(session.args[0])
    except NumberFault as error:
        raise CommandError(ERROR, str(error)) from None
    request = CompactionRequest(revision=revision, physical=session.flags.boolean("physical"))
    session.call(methods.COMPACT, request, CompactionResponse)
    session.console.line(f"compacted revision {revision}")


COMPACTION = Command(
    "compaction <revision>",
    run,
    """
Discards the history before <revision>. Earlier revisions can no longer be read or watched. The
current value of every key is retained. Run `defrag` afterwards to shrink the database file.""",
    (
        ("% compaction 1234", "discard the history before revision 1234"),
        ("% compaction --physical 1234", "compact, and wait until the old revisions are removed"),
    ),
    FLAGS,
)
