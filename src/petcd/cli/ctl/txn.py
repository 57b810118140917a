"""`etcdctl txn`."""

from collections.abc import Callable, Iterator

from petcd.base.go_text.strings import trim_space
from petcd.base.saved_text import UnreadableText, lines
from petcd.cli.ctl.exits import BAD_ARGUMENTS, INVALID_INPUT, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.ctl.txn_input import parse_compare, parse_request
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, Flag
from petcd.client import methods
from petcd.wire.kv import TxnRequest, TxnResponse

FLAGS = (
    Flag("interactive", BOOL, False, "print a prompt before each block of input", "i", guard=None),
)


def read_block[Item](
    source: Iterator[bytes], parse: Callable[[str], Item], is_last: bool = False
) -> list[Item]:
    """Parse each line up to the next empty line. Raises CommandError.

    A transaction has three such blocks: comparisons, success requests and failure requests. Only
    the last block (`is_last`) may end at the end of input instead of at an empty line. If the input
    ends in an earlier block, the transaction is incomplete and is rejected.
    """
    items: list[Item] = []
    for raw in source:
        line = trim_space(raw.decode("utf-8", "surrogateescape"))
        if not line:
            return items
        items.append(parse(line))
    if is_last:
        return items
    hint = " (an empty line ends each of the three blocks)" if items else ""
    raise CommandError(INVALID_INPUT, f"EOF{hint}")


def run(session: Session) -> None:
    if session.args:
        raise CommandError(BAD_ARGUMENTS, "txn command does not accept argument")
    session.prepare()
    console = session.console
    source = lines(console.stdin)

    def prompt(text: str) -> None:
        if session.flags.boolean("interactive"):
            console.line(text)
            console.flush()

    prompt("compares:")
    try:
        compares = read_block(source, parse_compare)
    except UnreadableText as error:
        raise CommandError(INVALID_INPUT, f"stdin: {error}") from None
    prompt("success requests (get, put, del):")
    success = read_block(source, parse_request)
    prompt("failure requests (get, put, del):")
    failure = read_block(source, parse_request, is_last=True)
    request = TxnRequest(compare=compares, success=success, failure=failure)
    response = session.call(methods.TXN, request, TxnResponse)
    session.printer.txn(response)


TXN = Command(
    "txn",
    run,
    """
Reads three blocks from stdin: the comparisons, the requests to run if all comparisons are true,
and the requests to run otherwise. An empty line ends each block. The end of input also ends the
last block.

comparison   target("key") op "value"
    target   val (value), ver (version), c (create revision), m (mod revision), lease (hex ID)
    op       =  !=  <  >
request      get, put or del with their arguments and flags
quoting      plain, 'in single quotes', or "in double quotes" with escapes: \\n, \\", \\x00""",
    (
        ("% txn -i", "enter a transaction interactively"),
        (
            """printf 'ver("lock") = "0"\\n\\nput lock me\\n\\nget lock\\n\\n' | % txn""",
            'create the key "lock" if it does not exist; otherwise read it',
        ),
    ),
    FLAGS,
)
