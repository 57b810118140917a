"""`etcdctl del`."""

from petcd.cli.ctl.exits import BAD_ARGUMENTS, CommandError
from petcd.cli.ctl.get import key_range, reject_both
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, Flag, FlagSet
from petcd.client import methods
from petcd.wire.kv import DeleteRangeRequest, DeleteRangeResponse

FLAGS = (
    Flag("prefix", BOOL, False, "delete all keys that start with <key>", guard=None),
    Flag("prev-kv", BOOL, False, "also print the deleted keys and values", guard=None),
    Flag("from-key", BOOL, False, "delete all keys greater than or equal to <key>", guard=None),
    Flag(
        "range",
        BOOL,
        False,
        "accepted for compatibility; [range_end] works without this flag",
        guard=None,
    ),
)


def delete_request(flags: FlagSet, args: list[str]) -> DeleteRangeRequest:
    """Build the request for a `del` command line. Raises CommandError."""
    if not 1 <= len(args) <= 2:
        raise CommandError(
            BAD_ARGUMENTS,
            "del command needs one argument as key and an optional argument as range_end",
        )
    reject_both(flags, "prefix", "from-key")
    key, end = key_range(flags, args)
    return DeleteRangeRequest(key=key, range_end=end, prev_kv=flags.boolean("prev-kv"))


def run(session: Session) -> None:
    request = delete_request(session.flags, session.args)
    response = session.call(methods.DELETE_RANGE, request, DeleteRangeResponse)
    session.printer.delete(response)


DELETE = Command(
    "del <key> [range_end]",
    run,
    """
Deletes <key> and prints the number of deleted keys. With [range_end], deletes the keys from
<key> up to, but not including, [range_end].""",
    (
        ("% del foo", "delete one key"),
        ("% del --prefix /jobs/", "delete all keys with the prefix /jobs/"),
        ("% del foo foz --range", "delete the keys from foo up to, but not including, foz"),
        ("% del foo --prev-kv", "delete a key and print its last value"),
    ),
    FLAGS,
)
