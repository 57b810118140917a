"""`etcdctl version`, and the declaration of `etcdctl help`, which `cli.etcdctl` implements."""

from __future__ import annotations

from petcd.cli.commands import Command
from petcd.cli.ctl.session import Session
from petcd.version import CLUSTER_VERSION, ETCD_VERSION, PETCD_VERSION

API_VERSION = CLUSTER_VERSION.rpartition(".")[0]


def run(session: Session) -> None:
    session.console.line(f"etcdctl version: {ETCD_VERSION}")
    session.console.line(f"API version: {API_VERSION}")
    session.console.line(f"petcd version: {PETCD_VERSION}")


def _never(session: Session) -> None:
    raise AssertionError("help is shown by the program")


VERSION = Command(
    "version",
    run,
    "\nPrints the etcdctl version that this command is compatible with, and the petcd version.",
)
HELP = Command(
    "help [command]",
    _never,
    "",
    (("% help snapshot restore", "show the help of a command, as its --help flag does"),),
)
