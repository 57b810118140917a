"""`petcd version`, and the help texts of `petcd help`, `server`, `ctl` and `utl`.

Those four commands are not run from this module: `petcd_runner` implements `petcd help`, and
`petcd.cli.petcd.main` starts the aliases `server`, `ctl` and `utl`.
"""

import sys

from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command, UsageError
from petcd.version import ETCD_VERSION, PETCD_VERSION
lazy from petcd.tools.compiling import fallback
lazy from petcd.tools.compiling.hot_modules import are_compiled


def version(session: Session) -> None:
    """Print the versions of petcd, etcd and Python, and whether petcd is compiled."""
    if session.args:
        raise UsageError(f"unexpected argument {session.args[0]!r}")
    session.console.line(f"petcd {PETCD_VERSION} (etcd {ETCD_VERSION})")
    modules = "compiled" if are_compiled() else "not compiled"
    session.console.line(f"Python {sys.version.split()[0]}, {modules}")
    if reason := fallback.fallback_reason():
        session.console.error_line(f"{fallback.NOTICE}: {reason}")
        session.console.error_line(f"To compile petcd, {fallback.ADVICE}.")


def _misplaced(session: Session) -> None:
    raise UsageError("the name of this command must be the first argument")


def _alias(name: str, program: str, example: str, purpose: str) -> Command:
    description = f"""
Runs {program} with the given arguments. The flags, output and exit codes are those of {program};
`petcd {name} --help` lists the flags."""
    examples = ((f"% {name} {example}", purpose),)
    return Command(f"{name} [{program} arguments]", _misplaced, description, examples)


SERVER = _alias("server", "etcd", "--data-dir ./data", "start a single-member cluster")
CTL = _alias("ctl", "etcdctl", "get --prefix /app/", "read the keys with a prefix")
UTL = _alias("utl", "etcdutl", "snapshot status backup.db", "inspect a snapshot")
VERSION = Command(
    "version",
    version,
    """
Prints the version of petcd, the etcd version that it is compatible with, the Python version, and
whether the request hot path is compiled.""",
    (("% version", "equivalent to petcd --version"),),
    flag_error_code=UsageError.EXIT_CODE,
)
HELP = Command(
    "help [command]",
    _misplaced,
    "\nShows the help of a command, or lists all commands.",
    (("% help queue push", "equivalent to petcd queue push --help"),),
    flag_error_code=UsageError.EXIT_CODE,
)
