"""`etcdctl elect`: campaigns in a leader election, or observes the election."""

import os
import signal

from petcd.cli.ctl.exits import BAD_ARGUMENTS, ERROR, SUCCESS, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.ctl.waiting import SIGNALS, acquired
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, Flag
from petcd.tools.lock_queue import WatchLost, observe

TTL_S = 60
_EXPIRED = "elect: session expired"


def run(session: Session) -> None:
    listen = session.flags.boolean("listen")
    if len(session.args) not in (1, 2):
        raise CommandError(
            BAD_ARGUMENTS,
            "elect takes one election name argument and an optional proposal argument",
        )
    if len(session.args) == 2:
        if listen:
            raise CommandError(BAD_ARGUMENTS, "proposal given but -l is set")
        _campaign(session)
    elif listen:
        _observe(session)
    else:
        raise CommandError(BAD_ARGUMENTS, "no proposal argument but -l not set")


def _campaign(session: Session) -> None:
    with acquired(session, os.fsencode(session.args[1]), TTL_S, _EXPIRED) as ownership:
        session.printer.get(ownership.waiter.read())
        session.console.flush()
        if not ownership.hold():
            raise CommandError(ERROR, _EXPIRED)


def _observe(session: Session) -> None:
    channel = session.channel
    for number in SIGNALS:
        # Exiting without Python's cleanup loses nothing, because the output is already flushed.
        signal.signal(number, lambda *_: os._exit(SUCCESS))
    try:
        for leader in observe(channel, os.fsencode(session.args[0])):
            session.printer.get(leader)
            session.console.flush()
    except WatchLost:
        raise CommandError(ERROR, "elect: observer lost") from None


ELECT = Command(
    "elect <name> [proposal]",
    run,
    """
Campaigns in the election <name>. Once elected, prints the leader key and the proposal, and remains
the leader until Ctrl-C or SIGTERM. With --listen, only prints the leader and each change.""",
    (
        ("% elect scheduler $(hostname)", "campaign with the host name as the proposal"),
        ("% elect -l scheduler", "observe the election"),
    ),
    (Flag("listen", BOOL, False, "observe the election without campaigning", "l", guard=None),),
)
