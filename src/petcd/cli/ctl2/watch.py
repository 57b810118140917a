"""`watch`: prints the next change to a key, or all changes with `--forever`."""

import os
import signal
from collections.abc import Iterator

from petcd.cli.ctl2.exits import SUCCESS
from petcd.cli.ctl2.output import show_event
from petcd.cli.ctl2.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, INT, Flag
from petcd.client.v2.keys import Event, Keys

AFTER_INDEX = Flag(
    "after-index", INT, 0, "start after this index; 0 watches only future changes", guard=None
)


def run(session: Session) -> None:
    keys, key = session.keys(), session.key()
    recursive, forever = session.flags.boolean("recursive"), session.flags.boolean("forever")
    end_on_interrupt()
    for event in events(keys, key, session.flags.integer("after-index"), recursive):
        if event.node.is_dir:
            continue
        if recursive:
            session.console.line(f"[{event.action}] {event.node.key}")
        show_event(session.console, event, session.output)
        session.console.flush()
        if not forever:
            return


def events(keys: Keys, key: str, after_index: int, recursive: bool) -> Iterator[Event]:
    """Yield every change to `key` after the index `after_index`, indefinitely.

    If `after_index` is 0, yield only future changes. Raises V2Failure.
    """
    wait_index = after_index % (1 << 64)
    if wait_index:
        wait_index += 1
    while True:
        event = keys.next_event(key, wait_index, recursive)
        yield event
        wait_index = event.node.modified_index + 1


def end_on_interrupt() -> None:
    """Make Ctrl-C exit the process with code 0."""
    signal.signal(signal.SIGINT, lambda number, frame: os._exit(SUCCESS))


WATCH = Command(
    "<key>",
    run,
    flags=(
        Flag(
            "forever",
            BOOL,
            False,
            "keep watching until Ctrl-C instead of exiting after one change",
            "f",
            guard=None,
        ),
        AFTER_INDEX,
        Flag("recursive", BOOL, False, "also watch all keys under <key>", "r", guard=None),
    ),
)
