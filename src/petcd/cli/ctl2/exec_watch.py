"""`exec-watch`: runs a command for each change, without waiting for earlier runs to finish."""

import os
import signal
import subprocess
from collections.abc import Sequence
from contextlib import suppress

from petcd.cli.ctl2.exits import BAD_ARGUMENTS, ERROR, CommandFailed
from petcd.cli.ctl2.session import Session
from petcd.cli.ctl2.watch import AFTER_INDEX, end_on_interrupt, events
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, Flag
from petcd.client.v2.keys import Event


class Children:
    """The running child processes. A SIGCHLD handler reaps them, and reports their failures."""

    def __init__(self) -> None:
        self._running: dict[subprocess.Popen[bytes], str] = {}
        """The index of the change that each child handles."""
        signal.signal(signal.SIGCHLD, lambda number, frame: self._reap())

    def start(self, command: Sequence[str], env: dict[str, str]) -> None:
        """Start `command` in the background. Raises CommandFailed if it cannot be started."""
        try:
            child = subprocess.Popen(command, stdin=subprocess.DEVNULL, env=env)
        except OSError as error:
            raise CommandFailed(_not_started(command[0], error), ERROR) from None
        except ValueError:  # The key or the value contains a NUL character.
            raise CommandFailed(f"fork/exec {command[0]}: invalid argument", ERROR) from None
        self._running[child] = env["ETCD_WATCH_MODIFIED_INDEX"]
        self._reap()  # the child may have exited before it was recorded

    def _reap(self) -> None:
        # The handler can interrupt this loop or a buffered write, so use `pop` and `os.write`.
        for child in list(self._running):
            code = child.poll()
            if code is not None and (index := self._running.pop(child, None)) and code:
                how = f"exit status {code}" if code > 0 else f"signal {-code}"
                with suppress(OSError):
                    os.write(2, f"The command failed for index {index}: {how}\n".encode())


def _not_started(program: str, error: OSError) -> str:
    if isinstance(error, FileNotFoundError) and "/" not in program:
        return f'exec: "{program}": executable file not found in $PATH'
    return f"fork/exec {program}: {(error.strerror or '').lower()}"


def run(session: Session) -> None:
    keys = session.keys()
    key, command = _key_and_command(session.args)
    session.announce_key(key)
    end_on_interrupt()
    children = Children()
    after_index = session.flags.integer("after-index")
    for event in events(keys, key, after_index, session.flags.boolean("recursive")):
        if event.node.is_dir:
            session.console.error_line(f"Ignored dir {event.node.key} change")
            continue
        children.start(command, {**os.environ, **_variables(event)})


def _key_and_command(args: Sequence[str]) -> tuple[str, list[str]]:
    """Split the arguments `<key> -- <command>` into the key and the command.

    Without `--`, the last argument is the key and the arguments before it are the command, as in
    etcd.
    """
    if len(args) < 2:
        raise CommandFailed("Error:  key and command to exec required", BAD_ARGUMENTS)
    if "--" in args[1:]:
        command = list(args[2:])
        if not command:
            raise CommandFailed("Error:  key and command to exec required", BAD_ARGUMENTS)
        return args[0], command
    return args[-1], list(args[:-1])


def _variables(event: Event) -> dict[str, str]:
    return {
        "ETCD_WATCH_ACTION": event.action,
        "ETCD_WATCH_MODIFIED_INDEX": str(event.node.modified_index),
        "ETCD_WATCH_KEY": event.node.key,
        "ETCD_WATCH_VALUE": event.node.value,
    }


EXEC_WATCH = Command(
    "<key> -- <command> [args...]",
    run,
    """
Runs the command for each change, without waiting for earlier runs to finish. The command's
environment contains ETCD_WATCH_ACTION, ETCD_WATCH_MODIFIED_INDEX, ETCD_WATCH_KEY and
ETCD_WATCH_VALUE.

$ etcdctl exec-watch --recursive / -- sh -c 'echo $ETCD_WATCH_KEY'""",
    flags=(
        AFTER_INDEX,
        Flag("recursive", BOOL, False, "also watch all keys under <key>", "r", guard=None),
    ),
)
