"""`etcdctl get`."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator

from petcd.cli.commands import Command
from petcd.cli.ctl.exits import BAD_ARGUMENTS, BAD_FEATURE, CommandError
from petcd.cli.ctl.print_simple import SimplePrinter
from petcd.cli.ctl.session import Session, decode
from petcd.cli.flags import BOOL, INT, STRING, Flag, FlagSet
from petcd.client import methods
from petcd.client.ranges import FROM_KEY, prefix_end
from petcd.go_text.quoting import quote
from petcd.wire.kv import (
    KeyValue,
    RangeRequest,
    RangeResponse,
    RangeStreamResponse,
    SortOrder,
    SortTarget,
)

FLAGS = (
    Flag("consistency", STRING, "l", "l: agreed with the cluster; s: what the member knows"),
    Flag("order", STRING, "", "ASCEND or DESCEND"),
    Flag("sort-by", STRING, "", "CREATE, KEY, MODIFY, VALUE or VERSION"),
    Flag("limit", INT, 0, "at most so many keys"),
    Flag("prefix", BOOL, False, "all keys that begin with <key>"),
    Flag("from-key", BOOL, False, "all keys from <key> on"),
    Flag("rev", INT, 0, "as it was at this revision"),
    Flag("keys-only", BOOL, False, "leave the values out"),
    Flag("count-only", BOOL, False, "only count (with -w fields)"),
    Flag("print-value-only", BOOL, False, "leave the keys out (with -w simple)"),
    Flag("min-create-rev", INT, 0, "only keys created at this revision or later"),
    Flag("max-create-rev", INT, 0, "only keys created at this revision or before"),
    Flag("min-mod-rev", INT, 0, "only keys changed at this revision or later"),
    Flag("max-mod-rev", INT, 0, "only keys changed at this revision or before"),
    Flag("stream", BOOL, False, "in pieces, for long answers; etcd has it from 3.7 on"),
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


def refuse_both(flags: FlagSet, one: str, other: str) -> None:
    """Raise CommandError if two mutually exclusive flags are both set."""
    if flags.boolean(one) and flags.boolean(other):
        raise CommandError(
            BAD_ARGUMENTS, f"`--{one}` and `--{other}` cannot be set at the same time, choose one"
        )


def revision_bounds(flags: FlagSet, what: str) -> tuple[int, int]:
    """Return the values of `--min-<what>-rev` and `--max-<what>-rev`. Raises CommandError."""
    low, high = (max(flags.integer(f"{end}-{what}-rev"), 0) for end in ("min", "max"))
    if low > high > 0:
        raise CommandError(BAD_FEATURE, f"--min-{what}-rev {low} is above --max-{what}-rev {high}")
    return low, high


def range_request(flags: FlagSet, args: list[str]) -> RangeRequest:
    """Build the request for a `get` command line. Raises CommandError."""
    if not args:
        raise CommandError(
            BAD_ARGUMENTS,
            "get command needs one argument as key and an optional argument as range_end",
        )
    refuse_both(flags, "prefix", "from-key")
    refuse_both(flags, "keys-only", "count-only")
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
    """Yield the response in chunks. The last chunk has the `header`, `count` and `more` fields.

    The command timeout applies to each chunk, not to the whole response.
    """
    until = time.monotonic() + session.timeout_s
    stream = session.channel.stream(methods.RANGE_STREAM, until=until)
    stream.send(request.encode(), last=True)
    while (message := stream.receive(session.timeout_s)) is not None:
        piece = decode(RangeStreamResponse, message).range_response
        if piece is not None:
            yield piece


def joined(pieces: Iterator[RangeResponse]) -> RangeResponse:
    """Merge the chunks into one response."""
    kvs: list[KeyValue] = []
    answer = RangeResponse()
    for answer in pieces:
        kvs += answer.kvs
    answer.kvs = kvs
    return answer


def run(session: Session) -> None:
    flags = session.flags
    request = range_request(flags, session.args)
    pieces: Iterator[RangeResponse]
    if flags.boolean("stream"):
        pieces = streamed(session, request)
    else:
        pieces = iter([session.call(methods.RANGE, request, RangeResponse, repeatable=True)])
    printer = session.printer
    if request.count_only and printer.name != "fields":
        raise CommandError(BAD_ARGUMENTS, "--count-only is only for `--write-out=fields`")
    if flags.boolean("print-value-only"):
        if not isinstance(printer, SimplePrinter):
            raise CommandError(BAD_ARGUMENTS, "print-value-only is only for `--write-out=simple`")
        printer.value_only = True
    if isinstance(printer, SimplePrinter):
        for piece in pieces:
            printer.get(piece)
    else:
        printer.get(joined(pieces))


GET = Command(
    "get [options] <key> [range_end]",
    run,
    """
Prints each key and its value on a line of its own; nothing when there is none.

With [range_end] the keys from <key> up to, but not including, [range_end].""",
    (
        ("% get foo", "one key"),
        ("% get foo foz", "the keys from foo up to foz"),
        ("% get --prefix /jobs/ --limit 10", "ten keys below /jobs/"),
        ('% get --prefix "" --keys-only', "the names of all keys"),
        ("% get foo --rev 42", "as it was at revision 42"),
        ("% get foo --print-value-only", "the bare value, for scripts"),
        ('% get --prefix "" --stream', "everything, however much it is"),
        ('% get --prefix "" --count-only -w fields', "how many keys there are"),
    ),
    FLAGS,
)
