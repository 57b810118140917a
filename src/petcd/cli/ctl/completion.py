"""The `completion` command of etcdctl, etcdutl and petcd."""

from functools import partial
from importlib import import_module

from petcd.cli.ctl.exits import BAD_ARGUMENTS, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.completion import SHELLS


def _run(table: str, session: Session) -> None:
    root = import_module(table).ROOT
    if len(session.args) != 1 or session.args[0] not in SHELLS:
        names = ", ".join(SHELLS)
        raise CommandError(
            BAD_ARGUMENTS, f"completion requires one argument, the name of a shell: {names}"
        )
    session.console.line(SHELLS[session.args[0]](root.name, root))


def _command(program: str, table: str) -> Command:
    example = f"% completion bash > /etc/bash_completion.d/{program}"
    return Command(
        "completion <bash|zsh|fish|powershell>",
        partial(_run, table),
        """
Prints a completion script for bash, zsh, fish or powershell. The first line of the script says
where to install it.""",
        ((example, "install bash completion for all users"),),
    )


ETCDCTL = _command("etcdctl", "petcd.cli.ctl.table")
ETCDUTL = _command("etcdutl", "petcd.cli.utl.table")
PETCD = _command("petcd", "petcd.cli.petcd_commands")
