"""`petcd completion`: prints a shell completion script for `petcd`."""

from __future__ import annotations

from petcd.cli.ctl.completion import DESCRIPTION, show
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command


def run(session: Session) -> None:
    from petcd.cli.petcd_commands import ROOT

    show(session, ROOT)


COMPLETION = Command(
    "completion <bash|zsh|fish|powershell>",
    run,
    DESCRIPTION,
    (("% completion bash > /etc/bash_completion.d/petcd", "enable completion for all bash users"),),
)
