"""`etcdutl completion`."""

from __future__ import annotations

from petcd.cli.ctl.completion import DESCRIPTION, show
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command


def run(session: Session) -> None:
    from petcd.cli.utl.table import ROOT

    show(session, ROOT)


COMPLETION = Command(
    "completion <bash|zsh|fish|powershell>",
    run,
    DESCRIPTION,
    (
        (
            "% completion bash > /etc/bash_completion.d/etcdutl",
            "install bash completion for all users",
        ),
    ),
)
