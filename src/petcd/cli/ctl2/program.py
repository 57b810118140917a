"""Looks up the v2 command on a command line, parses its flags and runs it.

Global flags must precede the command name. The names of v2 commands, unlike those of v3 commands,
cannot be abbreviated.
"""

from collections.abc import Mapping, Sequence

from petcd.cli.ctl.console import Console
from petcd.cli.ctl2 import go_flags, help
from petcd.cli.ctl2.connection import misplaced_flag
from petcd.cli.ctl2.exits import ERROR, NO_SUCH_COMMAND, SERVER_ERROR, SUCCESS, CommandFailed
from petcd.cli.ctl2.table import HELP, ROOT
from petcd.cli.framework.commands import Command, Entry, Group
from petcd.cli.framework.flags import FlagError, FlagSet
from petcd.version import ETCD_VERSION
lazy from petcd.cli.ctl2.session import Session
lazy from petcd.client.v2.errors import ClusterUnavailable, V2Failure

HELP_NAMES = ("help", "h")


def command_words(words: Sequence[str]) -> list[str]:
    """Return the words after the v2 global flags, or none if those flags cannot be parsed."""
    flags = FlagSet(ROOT.flags)
    try:
        go_flags.read(flags, words)
    except FlagError:
        return []
    return flags.args


def uses_only_own_flags(name: str, words: Sequence[str]) -> bool:
    """Return whether `words` contain a flag of the v2 command `name`, and no other flag.

    The command would ignore any other flag that follows the key, even `--endpoints`.
    """
    entry = _child(ROOT, name)
    assert isinstance(entry, Entry), name
    flags = FlagSet([*entry.load().flags, HELP])
    try:
        go_flags.read(flags, go_flags.flags_first(flags, words))
    except FlagError:
        return False
    return bool(flags.given) and not any(word.startswith("-") for word in flags.args)


def run(words: Sequence[str], env: Mapping[str, str], console: Console) -> int:
    """Run a command line and return the exit code."""
    flags = FlagSet(ROOT.flags)
    try:
        go_flags.read(flags, words)
    except FlagError as error:
        _show(console, f"Incorrect Usage. {error}\n\n" + help.of_program(ROOT))
        console.error_line(str(error))
        return ERROR
    if flags.boolean("help") or (not flags.args and not flags.boolean("version")):
        _show(console, help.of_program(ROOT))
        return SUCCESS
    if flags.boolean("version"):
        console.line(f"etcdctl version: {ETCD_VERSION}")
        console.line("API version: 2")
        return SUCCESS
    return _run_in([ROOT], flags.args, flags, env, console)


def _run_in(
    path: list[Group],
    words: Sequence[str],
    global_flags: FlagSet,
    env: Mapping[str, str],
    console: Console,
) -> int:
    """Run the subcommand that the first of `words` names, and return the exit code.

    `path` lists the command groups named so far on the command line, such as the root and `role`.
    The subcommand is looked up in the last of these groups.
    """
    name, *rest = words
    if name in HELP_NAMES:
        return _help(path, rest, console)
    child = _child(path[-1], name)
    if child is None:
        console.error_line(f"No help topic for '{name}'")
        return NO_SUCH_COMMAND
    if isinstance(child, Entry):
        return _run_command([*path, child], rest, global_flags, env, console)
    flags = FlagSet([HELP])
    try:
        go_flags.read(flags, rest)
    except FlagError as error:
        _show(console, f"Incorrect Usage. {error}\n\n" + help.of_group(ROOT, child, HELP))
        console.error_line(str(error))
        return ERROR
    if flags.boolean("help") or not flags.args:
        _show(console, help.of_group(ROOT, child, HELP))
        return SUCCESS
    return _run_in([*path, child], flags.args, global_flags, env, console)


def _run_command(
    path: Sequence[Group | Entry],
    words: Sequence[str],
    global_flags: FlagSet,
    env: Mapping[str, str],
    console: Console,
) -> int:
    entry = path[-1]
    assert isinstance(entry, Entry)
    command = entry.load()
    flags = FlagSet([*command.flags, HELP])
    try:
        go_flags.read(flags, go_flags.flags_first(flags, words))
    except FlagError as error:
        _show(console, f"Incorrect Usage: {error}\n\n" + help.of_command(path, command))
        console.error_line(str(error))
        return ERROR
    if flags.boolean("help"):
        _show(console, help.of_command(path, command))
        return SUCCESS
    if misplaced := misplaced_flag(entry.name, flags.args, env):
        console.error_line(f"Error:  a v2 command ignores {misplaced} here; put it first")
        return ERROR
    return _execute(command, flags, global_flags, env, console)


def _execute(
    command: Command,
    flags: FlagSet,
    global_flags: FlagSet,
    env: Mapping[str, str],
    console: Console,
) -> int:
    session = Session(flags=flags, global_flags=global_flags, env=env, console=console)
    try:
        command.run(session)
    except CommandFailed as problem:
        if str(problem):
            console.error_line(str(problem))
        return problem.code
    except V2Failure as failure:
        console.error_line(f"Error:  {failure}")
        if isinstance(failure, ClusterUnavailable):
            console.error_line(failure.detail())
        return SERVER_ERROR
    finally:
        session.close()
    return SUCCESS


def _help(path: Sequence[Group], topic: Sequence[str], console: Console) -> int:
    if not topic:
        group = path[-1]
        shown = help.of_program(ROOT) if group is ROOT else help.of_group(ROOT, group, HELP)
    else:
        child = _child(path[-1], topic[0])
        if child is None:
            console.error_line(f"No help topic for '{topic[0]}'")
            return NO_SUCH_COMMAND
        if isinstance(child, Group):
            shown = help.of_group(ROOT, child, HELP)
        else:
            shown = help.of_command([*path, child], child.load())
    _show(console, shown)
    return SUCCESS


def _child(group: Group, name: str) -> Entry | Group | None:
    return next((entry for entry in group.entries if entry.name == name), None)


def _show(console: Console, text: str) -> None:
    console.write(text.encode())
