"""`etcdctl get`."""

import os
import time
from collections.abc import Iterator

from petcd.base.go_text.quoting import quote
from petcd.cli.ctl.exits import BAD_ARGUMENTS, BAD_FEATURE, CommandError
from petcd.cli.ctl.output.simple_format import SimplePrinter
from petcd.cli.ctl.session import Session, decode
from petcd.cli.ctl.v2_hints import hint_at_missing_key, wants_hints
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, INT, STRING, Flag, FlagSet
from petcd.client import methods
from petcd.wire.kv import (
    KeyValue,
    RangeRequest,
    RangeResponse,
    RangeStreamResponse,
    SortOrder,
    SortTarget,
)
from petcd.wire.ranges import FROM_KEY, prefix_end

FLAGS = (
    Flag(
        "consistency",
        STRING,
        "l",
        "l for a linearizable read, s for a serializable (possibly stale) read",
        guard=None,
    ),
    Flag("order", STRING, "", "sort order: ASCEND or DESCEND", guard=None),
    Flag(
        "sort-by", STRING, "", "field to sort by: CREATE, KEY, MODIFY, VALUE or VERSION", guard=None
    ),
    Flag("limit", INT, 0, "maximum number of keys to return; 0 means no limit", guard=None),
    Flag("prefix", BOOL, False, "read all keys that start with <key>", guard=None),
    Flag("from-key", BOOL, False, "read all keys greater than or equal to <key>", guard=None),
    Flag("rev", INT, 0, "revision to read at; 0 means the current revision", guard=None),
    Flag("keys-only", BOOL, False, "return keys without their values", guard=None),
    Flag(
        "count-only", BOOL, False, "return only the number of keys (requires -w fields)", guard=None
    ),
    Flag(
        "print-value-only",
        BOOL,
        False,
        "print values without their keys (requires -w simple)",
        guard=None,
    ),
    Flag(
        "min-create-rev", INT, 0, "return only keys created at or after this revision", guard=None
    ),
    Flag(
        "max-create-rev", INT, 0, "return only keys created at or before this revision", guard=None
    ),
    Flag(
        "min-mod-rev",
        INT,
        0,
        "return only keys last modified at or after this revision",
        guard=None,
    ),
    Flag(
        "max-mod-rev",
        INT,
        0,
        "return only keys last modified at or before this revision",
        guard=None,
    ),
    Flag(
        "stream",
        BOOL,
        False,
        "receive a large result in chunks (requires petcd, or etcd 3.7 or later)",
        guard=None,
    ),
)
_ORDERS = {"": SortOrder.NONE, "ASCEND": SortOrder.ASCEND, "DESCEND": SortOrder.DESCEND}
_TARGETS = {
    "": SortTarget.KEY,
    "CREATE": SortTarget.CREATE,
    "KEY": SortTarget.KEY,
    "MODIFY": SortTarget.MOD,
    "VALUE": SortTarget.VALUE,
    "VERSION": SortTarget.VERSION,
}


def key_range(flags: FlagSet, args: list[str]) -> tuple[bytes, bytes]:
    """Return the key and range end for `<key> [range_end]`, `--prefix` and `--from-key`.

    `args` has one or two items. Raises CommandError.
    """
    prefix, from_key = flags.boolean("prefix"), flags.boolean("from-key")
    key = os.fsencode(args[0])
    if len(args) > 1:
        if prefix or from_key:
            raise CommandError(
                BAD_ARGUMENTS,
                "too many arguments, only accept one argument when "
                "`--prefix` or `--from-key` is set",
            )
        return key, os.fsencode(args[1])
    if prefix and key:
        return key, prefix_end(key)
    if prefix or from_key:
        return key or b"\0", FROM_KEY
    return key, b""


def reject_both(flags: FlagSet, one: str, other: str) -> None:
    """Raise CommandError if two mutually exclusive flags are both set."""
    if flags.boolean(one) and flags.boolean(other):
        raise CommandError(
            BAD_ARGUMENTS, f"`--{one}` and `--{other}` cannot be set at the same time, choose one"
        )


def revision_bounds(flags: FlagSet, what: str) -> tuple[int, int]:
    """Return the values of `--min-<what>-rev` and `--max-<what>-rev`.

    `what` is "create" or "mod". Raises CommandError if both flags are set and the minimum exceeds
    the maximum.
    """
    low, high = (max(flags.integer(f"{end}-{what}-rev"), 0) for end in ("min", "max"))
    if low > high > 0:
        raise CommandError(
            BAD_FEATURE, f"--min-{what}-rev {low} is greater than --max-{what}-rev {high}"
        )
    return low, high


def range_request(flags: FlagSet, args: list[str]) -> RangeRequest:
    """Build the request for a `get` command line. Raises CommandError."""
    if not args:
        raise CommandError(
            BAD_ARGUMENTS,
            "get command needs one argument as key and an optional argument as range_end",
        )
    reject_both(flags, "prefix", "from-key")
    reject_both(flags, "keys-only", "count-only")
    consistency = flags.string("consistency")
    if consistency not in ("l", "s"):
        raise CommandError(BAD_FEATURE, f"unknown consistency flag {quote(consistency)}")
    key, end = key_range(flags, args)
    order = _ORDERS.get(flags.string("order").upper())
    if order is None:
        raise CommandError(BAD_FEATURE, f"bad sort order {flags.string('order')}")
    target = _TARGETS.get(flags.string("sort-by").upper())
    if target is None:
        raise CommandError(BAD_FEATURE, f"bad sort target {flags.string('sort-by')}")
    if target == SortTarget.KEY and order == SortOrder.ASCEND:
        order = SortOrder.NONE  # the server's default order, which needs no sorting
    created, changed = revision_bounds(flags, "create"), revision_bounds(flags, "mod")
    return RangeRequest(
        key=key,
        range_end=end,
        limit=flags.integer("limit"),
        revision=max(flags.integer("rev"), 0),
        sort_order=order,
        sort_target=target,
        serializable=consistency == "s",
        keys_only=flags.boolean("keys-only"),
        count_only=flags.boolean("count-only"),
        min_create_revision=created[0],
        max_create_revision=created[1],
        min_mod_revision=changed[0],
        max_mod_revision=changed[1],
    )


def streamed(session: Session, request: RangeRequest) -> Iterator[RangeResponse]:
    """Send the request with the RangeStream RPC, and yield the response in chunks.

    Only the last chunk has the `header`, `count` and `more` fields. `--command-timeout` applies to
    each chunk, not to the whole response.
    """
    until = time.monotonic() + session.timeout_s
    stream = session.channel.stream(methods.RANGE_STREAM, until=until)
    stream.send(request.encode(), last=True)
    while (message := stream.receive(session.timeout_s)) is not None:
        chunk = decode(RangeStreamResponse, message).range_response
        if chunk is not None:
            yield chunk


def joined(chunks: Iterator[RangeResponse]) -> RangeResponse:
    """Merge the chunks into one response."""
    kvs: list[KeyValue] = []
    response = RangeResponse()
    for response in chunks:
        kvs += response.kvs
    response.kvs = kvs
    return response


def run(session: Session) -> None:
    flags = session.flags
    request = range_request(flags, session.args)
    chunks: Iterator[RangeResponse]
    if flags.boolean("stream"):
        chunks = streamed(session, request)
    else:
        chunks = iter([session.call(methods.RANGE, request, RangeResponse, repeatable=True)])
    printer = session.printer
    if request.count_only and printer.name != "fields":
        raise CommandError(BAD_ARGUMENTS, "--count-only is only for `--write-out=fields`")
    if flags.boolean("print-value-only"):
        if not isinstance(printer, SimplePrinter):
            raise CommandError(BAD_ARGUMENTS, "print-value-only is only for `--write-out=simple`")
        printer.value_only = True
    if isinstance(printer, SimplePrinter):
        is_empty = True
        for chunk in chunks:
            printer.get(chunk)
            is_empty = is_empty and not chunk.kvs
        if is_empty and wants_hints(session):
            hint_at_missing_key(session)
    else:
        printer.get(joined(chunks))


GET = Command(
    "get <key> [range_end]",
    run,
    """
Prints each matching key and its value on separate lines, or nothing if no key matches. With
[range_end], reads the keys from <key> up to, but not including, [range_end].""",
    (
        ("% get foo", "read one key"),
        ("% get foo foz", "read the keys from foo up to, but not including, foz"),
        ("% get --prefix /jobs/ --limit 10", "read the first ten keys with the prefix /jobs/"),
        ('% get --prefix "" --keys-only', "list all keys"),
        ("% get foo --rev 42", "read a key as of revision 42"),
        ("% get foo --print-value-only", "print only the value"),
        (
            '% get --prefix "" --stream',
            "read all keys in chunks, with no limit on the response size",
        ),
        ('% get --prefix "" --count-only -w fields', "count all keys"),
    ),
    FLAGS,
)
