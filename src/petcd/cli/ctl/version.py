"""`version` and `options`, and the declaration of `help`, which `cli.etcdctl` runs."""

from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.help_text import flag_lines
from petcd.version import CLUSTER_VERSION, ETCD_VERSION, PETCD_VERSION

API_VERSION = CLUSTER_VERSION.rpartition(".")[0]


def _version(program: str) -> Command:
    def run(session: Session) -> None:
        session.console.line(f"{program} version: {ETCD_VERSION}")
        session.console.line(f"API version: {API_VERSION}")
        session.console.line(f"petcd version: {PETCD_VERSION}")

    text = f"the {program} version that this command is compatible with, and the petcd version"
    return Command("version", run, f"\nPrints {text}.")


def run_options(session: Session) -> None:
    session.console.line("The following options can be passed to any command:\n")
    for line in flag_lines(session.inherited):
        session.console.line(f"  {line}")


def _never(session: Session) -> None:
    raise AssertionError("help is shown by the program")


ETCDCTL, ETCDUTL = _version("etcdctl"), _version("etcdutl")
OPTIONS = Command(
    "options",
    run_options,
    "\nLists the flags that all commands accept.",
    (("% options", "list the global flags"),),
)
HELP = Command(
    "help [command]",
    _never,
    "",
    (("% help snapshot restore", "show the help of a command, as its --help flag does"),),
)
