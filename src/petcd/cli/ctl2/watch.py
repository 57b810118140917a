"""`watch`: prints the next change to a key, or all changes with `--forever`."""

import os
import signal
from collections.abc import Iterator

from petcd.cli.ctl2.exits import SUCCESS
from petcd.cli.ctl2.output import show_event
from petcd.cli.ctl2.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, INT, Flag
from petcd.client.v2.errors import KeysError, Refused
from petcd.client.v2.exchange import Response
from petcd.client.v2.keys import Event, Keys

REPLACED = "the cluster's history was replaced, as by a restore; read the keys again"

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


class _Behind(Exception):
    """A member has a lower index than the watch has seen."""


class _History:
    """The cluster and the highest index that a watch has seen. A restore reuses indexes."""

    def __init__(self) -> None:
        self.index = 0
        self._cluster_id = ""

    def check(self, head: Response) -> None:
        """Check the headers of a poll. Raises Refused or _Behind."""
        cluster_id, index = head.headers.get("x-etcd-cluster-id"), head.headers.get("x-etcd-index")
        if head.status != 200 or not cluster_id or not index or not index.isdecimal():
            return
        self._cluster_id = self._cluster_id or cluster_id
        if cluster_id != self._cluster_id:
            raise Refused(REPLACED)
        if int(index) < self.index:
            raise _Behind
        self.index = int(index)


def _current_index(keys: Keys, key: str) -> int:
    try:
        return keys.get(key, None, quorum=True).index
    except KeysError as error:
        if not error.index:  # Other errors, such as a missing key, include the index.
            raise
        return error.index


def events(keys: Keys, key: str, after_index: int, recursive: bool) -> Iterator[Event]:
    """Yield every change to `key` after the index `after_index`, indefinitely.

    If `after_index` is 0, yield only future changes. Raises V2Failure.
    """
    wait_index = after_index % (1 << 64)
    if wait_index:
        wait_index += 1
    history = _History()
    while True:
        try:
            event = keys.next_event(key, wait_index, recursive, on_head=history.check)
        except _Behind:  # A member that only lags catches up before it serves a quorum read.
            if _current_index(keys, key) < history.index:
                raise Refused(REPLACED) from None
            continue
        history.index = max(history.index, event.node.modified_index)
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
