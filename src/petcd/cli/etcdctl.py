"""The `etcdctl` command: finds the command that is meant, reads its flags, runs it.

`ETCDCTL_API` chooses the set of commands: 2 (`ctl2`) or 3 (`ctl`).  Without it the set is 3, but
names and leading flags that only 2 has choose 2.  Exit codes of set 3 are in `ctl.exits`.  This
module and what it imports stay small, for every call of the program pays for them.
"""

from __future__ import annotations

import gc
import os
import sys

# `signal` would wrap them in enumerations, which takes longer than the whole command.
from _signal import SIG_DFL, SIGINT, SIGPIPE, signal  # type: ignore[import-not-found]
from collections.abc import Callable, Mapping, Sequence
from io import BytesIO

from petcd.cli.commands import Command, Entry, Found, Group, UnknownCommand, find
from petcd.cli.ctl.console import Console
from petcd.cli.ctl.exits import BAD_ARGUMENTS, ERROR, IO_ERROR, SUCCESS, CommandError, Ended
from petcd.cli.flags import HELP, FlagError, FlagSet
from petcd.saved_text import variables

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    from typing import BinaryIO, NoReturn

    from petcd.cli.ctl.session import Session

SETS = ("", "2", "3")
"""Values of ETCDCTL_API."""
ONLY_IN_SET_2 = frozenset(
    (
        *("backup", "cluster-health", "exec-watch", "import", "ls", "mk", "mkdir", "rm", "rmdir"),
        *("set", "setdir", "update", "updatedir"),
    )
)
"""Commands of API 2 that API 3 has not."""
FLAGS_ONLY_IN_SET_2 = frozenset(
    (
        *("o", "output", "C", "peers", "endpoint", "no-sync", "timeout", "total-timeout"),
        *("u", "username", "cert-file", "key-file", "ca-file", "D"),
    )
)
"""Flags in front of a command that API 3 has not, as in `etcdctl -o extended get /key`."""

GC_OBJECTS = 50_000
"""New objects before the collector looks: more than the imports of a short command make."""

Run = Callable[[Sequence[str], Mapping[str, str], Console], int]


def main() -> NoReturn:
    """The program."""
    program(run)


def program(run: Run) -> NoReturn:
    """A program around `run`: streams, signals, output that nobody takes.

    It ends at once when all is written: Python would first take down every module, which takes as
    long as the rest of a short command.
    """
    signal(SIGINT, SIG_DFL)
    gc.set_threshold(GC_OBJECTS)
    console = Console(*_streams())
    try:
        code = run(sys.argv[1:], variables(os.environ, "ETCDCTL_"), console)
        console.flush()
    except BrokenPipeError:
        _die_of_broken_pipe()
    except (OSError, MemoryError) as error:
        reason = "out of memory" if isinstance(error, MemoryError) else error.strerror or error
        os.write(2, f"Error: {reason}\n".encode())
        code = IO_ERROR
    os._exit(code)


def _streams() -> tuple[BinaryIO, BinaryIO, BinaryIO]:
    """stdin, stdout, stderr as bytes; a stream that was closed is empty, or swallows."""
    return (
        sys.stdin.buffer if sys.stdin is not None else BytesIO(),
        sys.stdout.buffer if sys.stdout is not None else BytesIO(),
        sys.stderr.buffer if sys.stderr is not None else BytesIO(),
    )


def run(words: Sequence[str], env: Mapping[str, str], console: Console) -> int:
    """One command line; the exit code."""
    api = env.get("ETCDCTL_API", "")
    if api not in SETS:
        console.error_line(f"unsupported API version: {api}")
        return ERROR
    if api == "2" or (not api and _means_set_2(words)):
        from petcd.cli.ctl2.program import run as run_set_2

        return run_set_2(words, env, console)
    from petcd.cli.ctl.table import ROOT

    return run_command(ROOT, words, env, console)


def _means_set_2(words: Sequence[str]) -> bool:
    first = words[0] if words else ""
    in_front = first[:1] == "-" and first.lstrip("-").partition("=")[0] in FLAGS_ONLY_IN_SET_2
    if ONLY_IN_SET_2.isdisjoint(words) and not in_front:
        return False
    from petcd.cli.ctl2.program import command_name

    name = command_name(words)
    return name in ONLY_IN_SET_2 or bool(in_front and name)


def run_command(root: Group, words: Sequence[str], env: Mapping[str, str], console: Console) -> int:
    """A command line for the commands below `root`; the exit code."""
    try:
        return _run(root, words, env, console)
    except CommandError as error:
        console.error_line(f"Error: {error}")
        return error.code
    except Ended as end:
        return end.code


def _run(root: Group, words: Sequence[str], env: Mapping[str, str], console: Console) -> int:
    try:
        found = find(root, words)
    except UnknownCommand as error:
        console.error_line(f"Error: {error}")
        console.error_line(f"Run '{root.name} --help' for usage.")
        console.error_line(f"Error: {error}")
        return ERROR
    target = found.target
    command = target.load() if isinstance(target, Entry) else None
    own = command.flags if command is not None else ()
    groups = [flag for group in found.groups for flag in group.flags]
    flags = FlagSet([*groups, *own, HELP])
    try:
        flags.parse(found.words)
    except FlagError as error:
        console.error_line(f"Error: {error}")
        _show_help(found, command, console)
        console.error_line("")
        console.error_line(f"Error: {error}")
        return ERROR
    if command is None or flags.boolean("help"):
        _show_help(found, command, console)
        return SUCCESS
    if target.name == "help" and len(found.path) == 2:
        return _help(root, flags.args, console)
    from petcd.cli.ctl.session import Session

    execute(command, Session(flags, found.inherited(), env, console))
    return SUCCESS


def execute(command: Command, session: Session) -> None:
    """Run `command` and close `session`. Client errors are raised as CommandError."""
    from petcd.client.errors import ClientError

    try:
        command.run(session)
    except ClientError as error:
        raise CommandError(ERROR, str(error)) from None
    except UnicodeEncodeError:
        raise CommandError(BAD_ARGUMENTS, "names and passwords must be valid UTF-8") from None
    finally:
        session.close()


def _help(root: Group, topic: Sequence[str], console: Console) -> int:
    try:
        found = find(root, topic)
    except UnknownCommand:
        console.error_line(f"Unknown help topic [{' '.join([f'`{word}`' for word in topic])}]")
        found = Found([root], [])
    target = found.target
    _show_help(found, target.load() if isinstance(target, Entry) else None, console)
    return SUCCESS


def _show_help(found: Found, command: Command | None, console: Console) -> None:
    from petcd.cli.help_text import Edition, help_of
    from petcd.version import CLUSTER_VERSION, ETCD_VERSION, PETCD_VERSION

    edition = Edition(f"{ETCD_VERSION} (petcd {PETCD_VERSION})", CLUSTER_VERSION.rpartition(".")[0])
    console.write(help_of(found, command, edition).encode() + b"\n")


def _die_of_broken_pipe() -> None:
    """Whoever read our output is gone: end as other programs do, without a word."""
    signal(SIGPIPE, SIG_DFL)
    os.kill(os.getpid(), SIGPIPE)


if __name__ == "__main__":
    main()
