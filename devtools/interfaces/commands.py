"""Prints the commands and flags of the four programs, as their `--help` shows them."""

import os
import re
import sys
from collections.abc import Iterator
from importlib import import_module
from multiprocessing import get_context
from tempfile import TemporaryFile

# `etcd --help` omits its subcommands, as in etcd. "etcdctl2" is etcdctl with ETCDCTL_API=2.
ROOTS = ("petcd", "etcd", "etcd gateway", "etcd grpc-proxy", "etcdctl", "etcdctl2", "etcdutl")
ALIASES = ("petcd server", "petcd ctl", "petcd utl")
# Imported once, instead of by each forked process.
PRELOADED = ("petcd.cli.petcd_runner", "petcd.cli.framework.help_text", "petcd.server.server")

_COMMAND_SECTION = re.compile(
    r"^(?:[A-Z ]*COMMANDS|Available Commands):\n((?:[ \t].*\n)+)", re.MULTILINE
)
_COMMAND = re.compile(r"^\s{1,4}([a-z][\w-]*(?: [\w-]+)*)(?:, \w+)*(?:\t|  )", re.MULTILINE)
_FLAGS = re.compile(r"^[ \t]{1,8}(--?[a-zA-Z][\w-]*)(?:(?: value)?, (--?[\w-]+))?", re.MULTILINE)
_PROSE = re.compile(r"^(?:DESCRIPTION|EXAMPLES):\n(?:[ \t].*\n|\n)+", re.MULTILINE)


def _forbid_effects(event: str, arguments: object) -> None:
    if event in ("socket.connect", "socket.bind", "subprocess.Popen"):
        raise SystemExit(f"--help caused {event}")


def help_of(command: str) -> str:
    """Return a command's help. The command runs in a forked process, because it exits."""
    program, *words = command.split()
    entry_point = import_module(f"petcd.cli.{program.removesuffix('2')}").main

    def run() -> None:
        os.dup2(output.fileno(), 1)
        os.dup2(output.fileno(), 2)
        os.environ["ETCDCTL_API"] = "2" if program == "etcdctl2" else "3"
        sys.addaudithook(_forbid_effects)
        sys.argv = [program, *words, "--help"]
        entry_point()

    with TemporaryFile("w+") as output:
        child = get_context("fork").Process(target=run)
        child.start()
        child.join()
        output.seek(0)
        text = output.read()
    assert child.exitcode == 0, (command, text)
    return text


def describe(command: str) -> Iterator[str]:
    """Yield a line with the command's flags, and the lines of its subcommands."""
    text = "" if command in ALIASES or command.endswith(" help") else help_of(command)
    flags = {flag for pair in _FLAGS.findall(_PROSE.sub("", text)) for flag in pair if flag}
    yield f"command {command}: {' '.join(sorted(flags))}".rstrip(": ")
    children = _COMMAND.findall("".join(_COMMAND_SECTION.findall(text)))
    for child in {child.split()[0] for child in children}:
        yield from describe(f"{command} {child}")


if __name__ == "__main__":
    for module in PRELOADED:
        import_module(module)
    print("\n".join([line for root in ROOTS for line in describe(root)]))
