"""Runs all commands of a page in order, on reserved loopback ports and in a temporary directory.

    with follow("operating/PAGE.md", tmp_path) as page:
        page.start_member()           # what the page assumes
        page.run_until("petcd dns")   # the commands before that one
        page.start("serving")         # a command that keeps running
                                      # the end of the block runs the remaining commands

A test can add steps, but can neither skip nor reorder the page's commands.
"""

import contextlib
import os
import sys
from collections import deque
from collections.abc import Iterator, Mapping
from pathlib import Path

import petcd
from testkit.polling import wait_until
from testkit.ports import free_port
from tests.support.docs.examples import COMMAND_TIMEOUT_S, DOCS, Shell, examples, section

READY = "ready to serve client requests"
BIN = Path(sys.executable).parent
# The client ports of the local test cluster, and the other addresses that stand for each member.
MEMBERS = {
    12379: ("10.0.0.1", "127.0.0.1", "localhost"),
    22379: ("10.0.0.2",),
    32379: ("10.0.0.3",),
    14379: ("10.0.0.8",),
    15379: ("10.0.0.9",),
    16379: ("10.0.0.10",),
}
DIRECTORIES = ("/var/lib/", "/var/backups/", "/srv/", "/root/", "/etc/default/")
# These scripts move the commands' default addresses to the ports of the first member.
_CLIENT = """
case "$*" in *--endpoints*) ;; *) export ETCDCTL_ENDPOINTS=http://127.0.0.1:2379;; esac
"""
_SERVER = """
case "$*" in *--listen-client-urls*|*--config-file*|*--listen-addr*) ;; *)
    export ETCD_{LISTEN,ADVERTISE}_CLIENT_URLS=http://127.0.0.1:2379;; esac
case "$*" in *--listen-peer-urls*|*--config-file*|*--listen-addr*|*--proxy*) ;; *)
    export ETCD_{LISTEN,INITIAL_ADVERTISE}_PEER_URLS=http://127.0.0.1:2380
    export ETCD_INITIAL_CLUSTER=default=http://127.0.0.1:2380;; esac
"""


class Page:
    """The commands of one page that have not run yet, and the shell that runs them."""

    def __init__(self, text: str, shell: Shell, directory: Path) -> None:
        self.text = text
        self.shell = shell
        self._directory = directory
        self._remaining = deque(examples(text))
        self._started = 0

    def run_until(self, text: str | None) -> None:
        """Run the commands before the next one that contains `text`, or all for `None`."""
        while self._remaining and (text is None or text not in self._remaining[0].command):
            self.shell.check_example(self._remaining.popleft())
        assert text is None or self._remaining, f"no further command contains {text!r}"

    def start(self, prints: str = READY, *, after: str = "") -> str:
        """Start the page's next command as `spawn` does, and return the command."""
        command = self._remaining.popleft().command
        self.spawn(command, prints, after=after)
        return command

    def spawn(self, command: str, prints: str = READY, *, after: str = "") -> None:
        """Start `command` in the background, and repeat `after` until the output has `prints`."""
        self._started += 1
        log = self._directory / f"background-{self._started}.log"
        log.touch()
        self.do(f'{{ exec {command}\n}} >{log} 2>&1 & STARTED="$STARTED $!"')

        def has_printed() -> bool:
            if after:
                self.do(after)
            return prints in log.read_text()

        wait_until(has_printed, log.read_text, timeout_s=COMMAND_TIMEOUT_S, interval_s=0.3)

    def stop(self) -> None:
        """Stop all background commands with SIGTERM, and wait for them."""
        self.do(
            "for pid in $STARTED; do kill $pid; while kill -0 $pid; do sleep 0.1; done; done\n"
            "STARTED="
        )

    def do(self, command: str) -> str:
        """Run a step that the page describes in words, or a check, and return its output."""
        code, output = self.shell.run(command)
        assert code == 0, f"$ {command}\n{output}"
        return output

    def wait_for(self, command: str) -> None:
        self.do(f"until {command}; do sleep 0.5; done")

    def start_member(self, flags: str = "") -> None:
        self.spawn(f"etcd --bcrypt-cost 4 {flags}")

    def embed_member(self) -> None:
        """Start a member in the test's process, which saves the time of a process start."""
        port = int(self.shell.replaced("12379"))
        self.shell.cleanup.enter_context(petcd.Server(port=port))

    def start_cluster(self) -> None:
        clusters = (DOCS / "operating/cluster.md").read_text()
        self.shell.check(section(clusters, "Start a local test cluster"))


@contextlib.contextmanager
def follow(name: str, directory: Path, replace: Mapping[str, str] | None = None) -> Iterator[Page]:
    """Yield the page `name`, with the texts in `replace` replaced, and then run its rest."""
    text = (DOCS / name).read_text()
    for old, new in (replace or {}).items():
        assert old in text, f"{name} no longer has {old!r}"
        text = text.replace(old, new)
    places = {f" {path}": f" {directory}{path}" for path in DIRECTORIES}
    for path in (*DIRECTORIES, "/bin"):
        Path(f"{directory}{path}").mkdir(parents=True)
    for port, hosts in MEMBERS.items():
        free = free_port(row=2)
        for offset in (0, 1):
            places[str(port + offset)] = str(free + offset)
            places |= {f"{host}:{2379 + offset}": f"127.0.0.1:{free + offset}" for host in hosts}
    environment = {"PATH": os.pathsep.join([str(directory / "bin"), str(BIN), os.environ["PATH"]])}
    with Shell(directory, replace=places, environment=environment) as shell:
        for program, defaults in ("etcd", _SERVER), ("etcdctl", _CLIENT), ("petcd", _CLIENT):
            script = directory / "bin" / program
            script.write_text(f'#!/bin/bash{shell.replaced(defaults)}exec {BIN / program} "$@"\n')
            script.chmod(0o755)
        for module in ("pytest", "uvicorn"):  # The wheel's environment lacks their commands.
            script = directory / "bin" / module
            script.write_text(f'#!/bin/sh\nexec {sys.executable} -m {module} "$@"\n')
            script.chmod(0o755)
        page = Page(text, shell, directory)
        yield page
        page.run_until(None)
