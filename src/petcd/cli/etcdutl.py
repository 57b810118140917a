"""The `etcdutl` program: runs the commands in `utl` with etcdctl's command runner."""

from collections.abc import Mapping, Sequence
from typing import NoReturn

from petcd.cli.ctl.console import Console
from petcd.cli.etcdctl import program, run_command
lazy from petcd.cli.utl.table import ROOT


def run(words: Sequence[str], env: Mapping[str, str], console: Console) -> int:
    """Run `etcdutl WORDS` and return the exit code."""
    return run_command(ROOT, words, env, console)


def main() -> NoReturn:
    """Run the command line in `sys.argv` and exit."""
    program(run)


if __name__ == "__main__":
    main()
