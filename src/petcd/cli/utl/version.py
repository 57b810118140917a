"""`etcdutl version`."""

from __future__ import annotations

from petcd.cli.ctl.session import Session
from petcd.cli.ctl.version import API_VERSION
from petcd.cli.framework.commands import Command
from petcd.version import ETCD_VERSION, PETCD_VERSION


def run(session: Session) -> None:
    session.console.line(f"etcdutl version: {ETCD_VERSION}")
    session.console.line(f"API version: {API_VERSION}")
    session.console.line(f"petcd version: {PETCD_VERSION}")


VERSION = Command(
    "version",
    run,
    "\nPrints the etcdutl version that this command is compatible with, and the petcd version.",
)
