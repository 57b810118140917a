"""`etcdctl completion`. `etcdutl completion` shares this implementation."""

from __future__ import annotations

from petcd.cli.ctl.exits import BAD_ARGUMENTS, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command, Group


def show(session: Session, root: Group) -> None:
    """Print the completion script of `root` for the shell named by the argument."""
    from petcd.cli.framework.completion import SHELLS

    if len(session.args) != 1 or session.args[0] not in SHELLS:
        names = ", ".join(SHELLS)
        raise CommandError(
            BAD_ARGUMENTS, f"completion requires one argument, the name of a shell: {names}"
        )
    session.console.line(SHELLS[session.args[0]](root.name, root))


def run(session: Session) -> None:
    from petcd.cli.ctl.table import ROOT

    show(session, ROOT)


DESCRIPTION = """
Prints a completion script for bash, zsh, fish or powershell. The first line of the script says
where to install it."""

COMPLETION = Command(
    "completion <bash|zsh|fish|powershell>",
    run,
    DESCRIPTION,
    (
        (
            "% completion bash > /etc/bash_completion.d/etcdctl",
            "install bash completion for all users",
        ),
    ),
)
