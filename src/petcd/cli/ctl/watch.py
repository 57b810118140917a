"""`etcdctl watch`."""

lazy import os

from petcd.base.go_text.quoting import quote
from petcd.cli.ctl.exits import (
    BAD_ARGUMENTS,
    ERROR,
    INTERRUPTED,
    INVALID_INPUT,
    CommandError,
    Ended,
)
from petcd.cli.ctl.session import Session
from petcd.cli.ctl.v2_hints import hint_at_absolute_name, wants_hints
from petcd.cli.ctl.watch_input import (
    END_VARIABLE,
    FLAGS,
    KEY_VARIABLE,
    InvalidWatch,
    WatchLine,
    keys_from,
    watch_line,
)
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import HELP, FlagError, FlagSet
from petcd.client.blocking.watcher import Watcher
from petcd.client.log import silent
from petcd.client.readiness import READ, new_poll
from petcd.client.watch_session import Watch, WatchUpdate
from petcd.wire.kv import Event, EventType, KeyValue
lazy from petcd.cli.ctl.run_command import Failed, run_command
lazy from petcd.cli.ctl.txn_input import split_words

READ_BYTES = 64 << 10


class Watching:
    """The active watches of one invocation, each with the command to run for its events."""

    def __init__(self, session: Session) -> None:
        self.session = session
        self.watcher = Watcher(session.channel)
        session.channel.log = silent  # A history check expects some of its reads to fail.
        self.commands: dict[Watch, list[str]] = {}

    def add(self, line: WatchLine) -> None:
        """Start a watch."""
        self.commands[self.watcher.create(line.request)] = line.command

    def show(self, updates: list[WatchUpdate]) -> None:
        """Print the watch responses in `updates`.

        If a watch was given a command to execute, also run that command once for each of the
        watch's events. Raises Ended if the command fails.
        """
        console = self.session.console
        for update in updates:
            if update.canceled:
                console.error_line(f"watch was canceled ({update.reason})")
            if update.is_progress:
                console.line(f"progress notify: {update.header.revision}")
            self.session.printer.watch(update)
            console.flush()
            command = self.commands[update.watch]
            if command:
                for event in update.events or ():
                    self._execute(command, update.header.revision, event)
            if update.watch.ended:
                del self.commands[update.watch]

    def _execute(self, command: list[str], revision: int, event: Event) -> None:
        """Run `command` for one event and wait for it to exit."""
        pair = event.kv or KeyValue()
        variables = {
            "ETCD_WATCH_REVISION": str(revision),
            "ETCD_WATCH_EVENT_TYPE": quote(EventType.names().get(event.type, "")),
            "ETCD_WATCH_KEY": quote(pair.key),
            "ETCD_WATCH_VALUE": quote(pair.value),
        }
        try:
            run_command(command, variables)
        except Failed as failure:
            shown = " ".join([quote(word) for word in command])
            self.session.console.error_line(f"command [{shown}] error ({failure})")
            raise Ended(ERROR) from None


def run(session: Session) -> None:
    env_keys = keys_from(session.env)
    interactive = session.flags.boolean("interactive")
    line: WatchLine | None = None
    if not interactive:
        try:
            line = watch_line(session.flags, env_keys)
        except InvalidWatch as error:
            raise CommandError(BAD_ARGUMENTS, str(error)) from None
    session.prepare((KEY_VARIABLE, END_VARIABLE))
    watching = Watching(session)
    if line is None:
        _run_interactive(watching, env_keys)
        return
    watching.add(line)
    if wants_hints(session):
        watching.watcher.opened()  # The watch starts first, so that it misses no event.
        hint_at_absolute_name(session, line.request.key)
    while watching.commands:
        watching.show(watching.watcher.wait())
    raise CommandError(INTERRUPTED, "watch is canceled by the server")


# -- interactive -----------------------------------------------------------------------------------


def _run_interactive(watching: Watching, env_keys: list[str]) -> None:
    """Read commands from stdin while printing events. Raises CommandError at the end of input."""
    fd = watching.session.console.stdin.fileno()
    rest = b""
    while True:
        updates, ready = _wait_for_input(watching.watcher, fd)
        watching.show(updates)
        if not ready:
            continue
        data = os.read(fd, READ_BYTES)
        if not data:
            raise CommandError(INVALID_INPUT, "error reading watch request line: EOF")
        *lines, rest = (rest + data).split(b"\n")
        for line in lines:
            _execute_line(watching, line.decode("utf-8", "surrogateescape"), env_keys)


def _wait_for_input(watcher: Watcher, fd: int) -> tuple[list[WatchUpdate], bool]:
    """Wait until a watch response arrives or the file descriptor `fd` has input.

    Returns the watch responses received, and whether `fd` is readable.
    """
    if watcher.session.idle and not watcher.is_open:
        poll = new_poll()
        poll.register(fd, READ)
        return [], bool(poll.poll())
    while True:
        stream = watcher.opened()
        if stream is None:
            continue
        ready = watcher.is_idle(stream) and stream.connection.poll_once(None, fd)
        updates = watcher.check_history() if watcher.session.check else watcher.received(stream)
        if updates or ready:
            return updates, ready


def _execute_line(watching: Watching, text: str, env_keys: list[str]) -> None:
    """Execute one interactive line, which starts a watch or requests a progress notification."""
    console = watching.session.console
    words = split_words(text)
    if not words:
        console.error_line(f"Invalid command: {text} (watch and progress supported)")
    elif words[0] == "progress":
        watching.watcher.request_progress()
    elif words[0] != "watch":
        console.error_line(f"Invalid command {text} (only support watch)")
    elif len(words) < 2 and not env_keys:
        console.error_line(f"Invalid command {text} (command type or key is not provided)")
    else:
        flags = FlagSet([*FLAGS, HELP])
        try:
            flags.parse(words[1:])
            watching.add(watch_line(flags, env_keys))
        except FlagError as error:
            raise CommandError(BAD_ARGUMENTS, str(error)) from None
        except InvalidWatch as error:
            console.error_line(f"Invalid command {text} ({error})")


WATCH = Command(
    "watch [key] [range_end] [-- command [args]]",
    run,
    f"""
Prints the event type (PUT or DELETE), the key and the value of each change, until Ctrl-C.

If a command follows `--`, runs the command for each event and waits for it to exit. The
command's environment contains ETCD_WATCH_REVISION and, as quoted strings,
ETCD_WATCH_EVENT_TYPE, ETCD_WATCH_KEY and ETCD_WATCH_VALUE.

{KEY_VARIABLE} and {END_VARIABLE} can replace [key] and [range_end].
With -i, each line of stdin is `watch [options] key [range_end] [-- command]` or `progress`.""",
    (
        ("% watch foo", "watch one key for future changes"),
        ("% watch --prefix /jobs/", "watch all keys with the prefix /jobs/"),
        ("% watch foo --rev 1", "replay the key's history from revision 1, then keep watching"),
        ("% watch foo -- make deploy", "run a command for each change"),
    ),
    FLAGS,
)
