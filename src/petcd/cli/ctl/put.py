"""`etcdctl put`."""

import os

from petcd.base.go_text.numbers import NumberFault, parse_int
from petcd.cli.ctl.console import Console
from petcd.cli.ctl.exits import BAD_ARGUMENTS, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, STRING, Flag, FlagSet
from petcd.client import methods
from petcd.wire.kv import PutRequest, PutResponse

FLAGS = (
    Flag(
        "lease",
        STRING,
        "0",
        "hexadecimal ID of the lease to attach the key to; 0 means none",
        guard=None,
    ),
    Flag("prev-kv", BOOL, False, "also print the previous key and value", guard=None),
    Flag("ignore-value", BOOL, False, "keep the key's current value", guard=None),
    Flag("ignore-lease", BOOL, False, "keep the key's current lease", guard=None),
)
_NEEDS = "put command needs 1 argument and input from stdin or 2 arguments"


def put_request(flags: FlagSet, args: list[str], console: Console | None) -> PutRequest:
    """Build the request for a `put` command line. Raises CommandError.

    If the value is omitted and `console` is given, the value is read from stdin.
    """
    if not args:
        raise CommandError(BAD_ARGUMENTS, _NEEDS)
    keep_value = flags.boolean("ignore-value")
    if keep_value and len(args) > 1:
        raise CommandError(
            BAD_ARGUMENTS, "put command needs only 1 argument when 'ignore-value' is set"
        )
    value = b""
    if not keep_value:
        if len(args) > 1:
            value = os.fsencode(args[1])
        elif console is not None:
            value = console.stdin.read()
        if len(args) < 2 and not value:
            raise CommandError(BAD_ARGUMENTS, _NEEDS)
    try:
        lease = parse_int(flags.string("lease"), 16)
    except NumberFault as error:
        raise CommandError(BAD_ARGUMENTS, f"bad lease ID ({error}), expecting ID in Hex") from None
    return PutRequest(
        key=os.fsencode(args[0]),
        value=value,
        lease=lease,
        prev_kv=flags.boolean("prev-kv"),
        ignore_value=keep_value,
        ignore_lease=flags.boolean("ignore-lease"),
    )


def run(session: Session) -> None:
    request = put_request(session.flags, session.args, session.console)
    response = session.call(methods.PUT, request, PutResponse)
    session.printer.put(response)


PUT = Command(
    "put <key> [value]",
    run,
    """
Sets <key> to [value]. If [value] is omitted, all of stdin is used as the value. Put `--` before
a key or value that starts with a dash.""",
    (
        ("% put foo bar", "write a key"),
        ("% put config < settings.json", "use the contents of a file as the value"),
        ("% put foo -- -5", "write a value that starts with a dash"),
        (
            "% put node1 up --lease 694d81417a8e3f0b",
            "write a key that is deleted when the lease expires",
        ),
        ("% put foo bar --prev-kv", "write a key and print its previous value"),
    ),
    FLAGS,
)
