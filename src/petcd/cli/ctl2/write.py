"""`set`, `mk` and `update` for keys; `mkdir`, `setdir` and `updatedir` for directories."""

from petcd.cli.ctl2.output import show_event
from petcd.cli.ctl2.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, INT, STRING, Flag
from petcd.client.v2.errors import KeysError
from petcd.client.v2.keys import Event

KEY_NOT_FOUND, NOT_A_FILE = 100, 102
TTL = Flag("ttl", INT, 0, "time to live in seconds; 0 means no expiry", guard=None)
DASHES = """
If <value> is omitted, all of stdin is used as the value. If the value starts with a dash, put
`--` before the key so that the value is not parsed as a flag:

$ etcdctl {name} -- <key> <value>"""


def run_set(session: Session) -> None:
    keys, flags = session.keys(), session.flags
    event = keys.set(
        session.key(),
        session.value(),
        session.deadline(),
        ttl_s=flags.integer("ttl"),
        prev_value=flags.string("swap-with-value"),
        prev_index=flags.integer("swap-with-index"),
    )
    show_event(session.console, event, session.output)


def run_mk(session: Session) -> None:
    keys, ttl_s = session.keys(), session.flags.integer("ttl")
    key, value = session.key(), session.value()
    if session.flags.boolean("in-order"):
        event = keys.create_in_order(key, value, session.deadline(), ttl_s)
    else:
        event = keys.set(key, value, session.deadline(), ttl_s, prev_exist=False)
    show_event(session.console, event, session.output)


def run_update(session: Session) -> None:
    keys, ttl_s = session.keys(), session.flags.integer("ttl")
    key, value = session.key(), session.value()
    event = keys.set(key, value, session.deadline(), ttl_s, prev_exist=True)
    show_event(session.console, event, session.output)


def run_mkdir(session: Session) -> None:
    _write_directory(session, prev_exist=False)


def run_setdir(session: Session) -> None:
    keys, ttl_s = session.keys(), session.flags.integer("ttl")
    key, until = session.key(), session.deadline()
    exists = False
    while True:  # The directory can expire between two requests. The deadline ends the loop.
        try:
            _show_directory(session, keys.set(key, None, until, ttl_s, exists or None))
            return
        except KeysError as error:
            expected = KEY_NOT_FOUND if exists else NOT_A_FILE
            if "ttl" not in session.flags.given or error.code != expected:
                raise
        exists = not exists


def run_updatedir(session: Session) -> None:
    _write_directory(session, prev_exist=True)


def _write_directory(session: Session, prev_exist: bool) -> None:
    keys, ttl_s = session.keys(), session.flags.integer("ttl")
    _show_directory(session, keys.set(session.key(), None, session.deadline(), ttl_s, prev_exist))


def _show_directory(session: Session, event: Event) -> None:
    if session.output != "simple":
        show_event(session.console, event, session.output)


SET = Command(
    "<key> <value>",
    run_set,
    DASHES.format(name="set"),
    flags=(
        TTL,
        Flag(
            "swap-with-value",
            STRING,
            "",
            "write only if the key has this value (compare-and-swap)",
            guard=None,
        ),
        Flag(
            "swap-with-index",
            INT,
            0,
            "write only if the key's modified index equals this value",
            guard=None,
        ),
    ),
)
MK = Command(
    "<key> <value>",
    run_mk,
    DASHES.format(name="mk"),
    flags=(
        Flag(
            "in-order",
            BOOL,
            False,
            "create a key with an increasing name in the directory <key>",
            guard=None,
        ),
        TTL,
    ),
)
UPDATE = Command("<key> <value>", run_update, DASHES.format(name="update"), flags=(TTL,))
MKDIR = Command("<key>", run_mkdir, flags=(TTL,))
SETDIR = Command("<key>", run_setdir, flags=(TTL,))
UPDATEDIR = Command("<key>", run_updatedir, flags=(TTL,))
