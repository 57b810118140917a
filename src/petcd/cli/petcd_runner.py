"""Finds and runs the subcommands of `petcd`.

The subcommands share etcdctl's flag syntax, help layout and `ETCDCTL_*` variables. petcd's etcdctl
must behave exactly like the Go etcdctl. The `petcd` subcommands need not, and differ from etcdctl
in four ways:

* An unknown subcommand is always an error, even inside a group such as `petcd queue`.
* Without connection settings, they use the member that is installed on this host.
* A mistake in a TLS flag is an error if the connection would be unprotected. etcdctl only warns.
* A failure prints only `Error: <message>`, without the help text or JSON log lines. The message
  of a connection error names the endpoint and the cause.
"""

import signal
import sys
from collections.abc import Mapping, Sequence
from typing import Final, NoReturn

from petcd.cli.ctl import environment
from petcd.cli.ctl.console import Console
from petcd.cli.ctl.exits import ERROR, SUCCESS, CommandError, Ended
from petcd.cli.ctl.session import Session
from petcd.cli.ctl.table import ROOT as ETCDCTL
from petcd.cli.etcdctl import execute, program
from petcd.cli.framework.commands import (
    Entry,
    Found,
    Group,
    UnknownCommand,
    UsageError,
    find_strictly,
)
from petcd.cli.framework.flags import HELP, Flag, FlagError, FlagSet
from petcd.cli.installed_connection import use_installed_member
from petcd.cli.petcd_commands import ROOT
from petcd.client.blocking.channel import Channel
from petcd.client.errors import ClientError, DeadlineExceeded, Unavailable
from petcd.client.log import Log, silent
from petcd.version import CLUSTER_VERSION, ETCD_VERSION, PETCD_VERSION
lazy from petcd.cli.framework.help_text import Versions, help_of

INTERRUPTED: Final = 130
"""The exit code that shells report after Ctrl-C."""


class PetcdSession(Session):
    """The session of a `petcd` subcommand. Unlike in etcdctl, failed attempts are not logged."""

    MISTAKE_CODE = UsageError.EXIT_CODE

    def is_error(self, flag: Flag) -> bool:
        """Return whether a mistake stops the command, as it does if the connection would be
        unprotected. A missing password or client certificate only makes the server deny access."""
        if flag not in self.inherited or (flag.guard is not None and flag.guard.is_secret):
            return super().is_error(flag)
        if flag.name in ("cert", "key"):
            texts = self.endpoint_texts
            return not (texts and all(self.parsed(text).tls for text in texts))
        return True

    def channel_log(self, logger: str) -> Log:
        """Return a log that discards the client's messages about failed attempts. If the last
        attempt fails too, the command prints that error itself."""
        return silent

    def add_endpoint(self, error: ClientError, operation: str, channel: Channel) -> None:
        """Make the message of a connection error name the operation, endpoint and cause."""
        if isinstance(error, DeadlineExceeded | Unavailable):
            error.during(operation, ", ".join(each.text for each in channel.endpoints))

    def read_variables(self, known_variables: Sequence[str]) -> None:
        """Set the connection flags that are not on the command line from their `ETCDCTL_*`
        environment variables, or else from the installed member."""
        known = [*known_variables, *(environment.variable_of(flag.name) for flag in ETCDCTL.flags)]
        for warning in environment.apply_as_defaults(self.flags, self.inherited, self.env, known):
            self.warn(warning)
        if self.may_use_installed:
            use_installed_member(self)


def run(words: Sequence[str], env: Mapping[str, str], console: Console) -> int:
    """Run `petcd WORDS` and return the exit code."""
    if words and words[0] in ("--version", "-version"):
        words = ["version"]
    try:
        _run(words, env, console)
    except CommandError as error:
        console.error_line(f"Error: {error}")
        return error.code
    except Ended as end:
        return end.code
    return SUCCESS


def _run(words: Sequence[str], env: Mapping[str, str], console: Console) -> None:
    found = _find(words)
    target = found.target
    command = target.load() if isinstance(target, Entry) else None
    own = found.groups[-1].flags if command is None else command.flags
    flags = FlagSet([*found.inherited(), *own, HELP])
    try:
        flags.parse(found.words)
    except FlagError as error:
        group_code = UsageError.EXIT_CODE if target is ROOT else ERROR
        code = group_code if command is None else command.flag_error_code
        raise _with_hint(code, error, found.command_line()) from None
    # The command line names a group, but none of its commands. Positional arguments can remain here
    # in only two cases: one is an empty string, or the command name came after "--".
    if command is None and flags.args:
        problem = UsageError(f"expected a command, got {flags.args[0]!r}")
        raise _with_hint(UsageError.EXIT_CODE, problem, found.command_line())
    if command is None or flags.boolean("help"):
        _show_help(found, console)
    elif target is ROOT.child("help"):
        _show_help(_find(flags.args), console)
    else:
        try:
            execute(command, PetcdSession(flags, found.inherited(), env, console))
        except UsageError as error:
            raise _with_hint(UsageError.EXIT_CODE, error, found.command_line()) from None


def _find(words: Sequence[str]) -> Found:
    try:
        return find_strictly(ROOT, words, [("ctl", ETCDCTL)])
    except UnknownCommand as error:
        raise CommandError(UsageError.EXIT_CODE, str(error)) from None


def _with_hint(code: int, error: Exception, command_line: str) -> CommandError:
    return CommandError(code, f"{error}; see '{command_line} --help'")


def _show_help(found: Found, console: Console) -> None:
    command = None if isinstance(found.target, Group) else found.target.load()
    versions = Versions(
        f"{PETCD_VERSION} (etcd {ETCD_VERSION})", CLUSTER_VERSION.rpartition(".")[0]
    )
    console.write(help_of(found, command, versions).encode() + b"\n")


def _run_with_cleanup(words: Sequence[str], env: Mapping[str, str], console: Console) -> int:
    """Turn SIGINT and SIGTERM into exceptions, so that commands delete their partial files.

    SIGTERM gives exit code 130 for commands that connect to a cluster, and 143 for the others.
    """
    entry = ROOT.child(words[0]) if words else None
    signal.signal(signal.SIGINT, signal.default_int_handler)
    if isinstance(entry, Entry) and entry.inherits == ():
        signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(128 + number))
    else:
        signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        return run(words, env, console)
    except KeyboardInterrupt:
        return INTERRUPTED


def main() -> NoReturn:
    """Run the command line in `sys.argv` and exit."""
    program(_run_with_cleanup)
