"""The `etcdctl` program: looks up the command, parses its flags and runs it.

`ETCDCTL_API` selects the v2 commands (`ctl2`) or the v3 commands (`ctl`). If the variable is not
set, v3 is used, unless the command, the first flag, or a flag of `get` or `watch` exists only in
v2, or the command is `member add NAME URL`. `ctl.exits` lists the v3 exit codes. Keep this module
and its imports small, because they add to the startup time of every invocation.
"""

import gc
import os
import sys

# `_signal` is imported instead of `signal`, because importing `signal` builds enums, which takes
# longer than running a short command.
from _signal import SIG_DFL, SIGINT, signal  # type: ignore[import-not-found]
from collections.abc import Callable, Mapping, Sequence
from io import BytesIO
lazy from signal import SIGPIPE
lazy from typing import BinaryIO, NoReturn

from petcd.base.saved_text import variables
from petcd.cli.ctl.console import Console
from petcd.cli.ctl.exits import BAD_ARGUMENTS, ERROR, IO_ERROR, SUCCESS, CommandError, Ended
from petcd.cli.framework.commands import Command, Entry, Found, Group, UnknownCommand, find
from petcd.cli.framework.flags import HELP, FlagError, FlagSet
lazy from petcd.cli.ctl.protection import check_unread_variables
lazy from petcd.cli.ctl.session import Session
lazy from petcd.cli.ctl.table import ROOT
lazy from petcd.cli.ctl2.program import command_words, uses_only_own_flags
lazy from petcd.cli.ctl2.program import run as run_set_2
lazy from petcd.cli.framework.help_text import Versions, help_of
lazy from petcd.client.errors import ClientError
lazy from petcd.tools import ToolError
lazy from petcd.version import CLUSTER_VERSION, ETCD_VERSION, PETCD_VERSION

SETS = ("", "2", "3")
"""Valid values of ETCDCTL_API."""
ONLY_IN_SET_2 = frozenset(
    (
        *("backup", "cluster-health", "exec-watch", "import", "ls", "mk", "mkdir", "rm", "rmdir"),
        *("set", "setdir", "update", "updatedir"),
    )
)
"""Commands that exist in the v2 API but not in v3."""
FLAGS_ONLY_IN_SET_2 = frozenset(
    (
        *("o", "output", "C", "peers", "endpoint", "no-sync", "timeout", "total-timeout"),
        *("u", "username", "cert-file", "key-file", "ca-file", "D"),
    )
)
"""Global flags that exist only in the v2 API, as in `etcdctl -o extended get /key`."""
READ_FLAGS_ONLY_IN_SET_2 = frozenset(
    ("recursive", "r", "forever", "f", "after-index", "sort", "quorum", "q", "consistent")
)
"""The flags of v2's `get` and `watch`, as in `etcdctl watch --recursive /`."""

GC_OBJECTS = 50_000
"""Garbage collection threshold. It exceeds the number of objects that a short command creates while
importing modules, so the imports trigger no collection."""

Run = Callable[[Sequence[str], Mapping[str, str], Console], int]


def main() -> NoReturn:
    """Run the command line in `sys.argv` and exit."""
    program(run)


def program(run: Run) -> NoReturn:
    """Call `run` with this process's arguments, environment and streams, then exit.

    Handles broken pipes and I/O errors. After flushing the output, the process exits with
    `os._exit`, because Python's module teardown takes as long as the rest of a short command.
    """
    signal(SIGINT, SIG_DFL)
    gc.set_threshold(GC_OBJECTS)
    console = Console(*_streams())
    try:
        code = run(sys.argv[1:], variables(os.environ, "ETCD"), console)
        console.flush()
    except BrokenPipeError:
        _die_of_broken_pipe()
    except (OSError, MemoryError) as error:
        reason = "out of memory" if isinstance(error, MemoryError) else error.strerror or error
        os.write(2, f"Error: {reason}\n".encode())
        code = IO_ERROR
    os._exit(code)


def _streams() -> tuple[BinaryIO, BinaryIO, BinaryIO]:
    """Return binary stdin, stdout and stderr. A closed stream is replaced by an empty buffer."""
    return (
        sys.stdin.buffer if sys.stdin is not None else BytesIO(),
        sys.stdout.buffer if sys.stdout is not None else BytesIO(),
        sys.stderr.buffer if sys.stderr is not None else BytesIO(),
    )


def run(words: Sequence[str], env: Mapping[str, str], console: Console) -> int:
    """Run `etcdctl WORDS` and return the exit code."""
    api = env.get("ETCDCTL_API", "")
    if api not in SETS:
        console.error_line(f"unsupported API version: {api}")
        return ERROR
    if api == "2" or (not api and _means_set_2(words)):
        return run_set_2(words, env, console)
    return run_command(ROOT, words, env, console)


def _means_set_2(words: Sequence[str]) -> bool:
    flags = [word.lstrip("-").partition("=")[0] if word[:1] == "-" else "" for word in words]
    in_front = not FLAGS_ONLY_IN_SET_2.isdisjoint(flags[:1])
    has_read_flag = not READ_FLAGS_ONLY_IN_SET_2.isdisjoint(flags)
    adds_member = _ends_in_member_add(words)
    if ONLY_IN_SET_2.isdisjoint(words) and not (in_front or has_read_flag or adds_member):
        return False
    name, *rest = command_words(words) or [""]
    if name in ONLY_IN_SET_2 or (in_front and name) or (adds_member and len(rest) == 3):
        return True
    return has_read_flag and name in ("get", "watch") and uses_only_own_flags(name, rest)


def _ends_in_member_add(words: Sequence[str]) -> bool:
    """Return whether the last words are `member add NAME URL`, which v3 rejects."""
    return (
        list(words[-4:-2]) == ["member", "add"]
        and not words[-2].startswith("-")
        and words[-1].startswith(("http://", "https://"))
    )


def run_command(root: Group, words: Sequence[str], env: Mapping[str, str], console: Console) -> int:
    """Run a command from the table `root`, and return the exit code.

    An error is printed to stderr as `Error: <message>`, in the format of cobra, the command-line
    library of etcd's tools.
    """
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
    execute(command, Session(flags, found.inherited(), env, console))
    return SUCCESS


def execute(command: Command, session: Session) -> None:
    """Run `command`, then close `session`. ClientError and ToolError become CommandError."""
    try:
        check_unread_variables(session.flags, session.env)
        session.report_mistakes()
        command.run(session)
    except (ClientError, ToolError) as error:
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
    versions = Versions(
        f"{ETCD_VERSION} (petcd {PETCD_VERSION})", CLUSTER_VERSION.rpartition(".")[0]
    )
    console.write(help_of(found, command, versions).encode() + b"\n")


def _die_of_broken_pipe() -> None:
    """Exit silently by SIGPIPE, as other programs do when the reader of their output is gone."""
    if sys.platform == "win32":  # Windows has no SIGPIPE.
        os._exit(IO_ERROR)
    signal(SIGPIPE, SIG_DFL)
    os.kill(os.getpid(), SIGPIPE)


if __name__ == "__main__":
    main()
