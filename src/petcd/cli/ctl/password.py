"""Reads passwords from stdin, with or without a prompt.

As in etcd's etcdctl, leading and trailing whitespace is not part of the password.
"""

import contextlib
import os
from collections.abc import Callable, Iterator
from itertools import islice
lazy import termios
lazy import threading

from petcd.base.go_text.strings import trim_space
from petcd.base.saved_text import UnreadableText, lines
from petcd.cli.ctl.console import Console
from petcd.cli.ctl.exits import BAD_ARGUMENTS, CommandError

BLANK_PASSWORD = (
    "empty password; give a password, or use `user add --no-password` (v3) for a user who "
    "authenticates only with a client certificate"
)
"""An empty password lets anyone log in as a new user, and locks an existing user out."""
END_OF_INPUT_S = 1.0
"""How long to wait for more lines after a new password. A program may leave its pipe open, because
etcd's etcdctl reads only one line."""
OTHER_LINES_MAX = 4096
"""How many lines to read after a new password. The output of `yes PASSWORD` never ends."""


def ask_password(console: Console, prompt: str = "Password: ") -> str:
    """Prompt for a password, without echo on a terminal. Return "" at the end of input.

    Raises CommandError.
    """
    return _ask(console, prompt, _lines(console))


def ask_new_password(console: Console, prompt: str) -> str:
    """Prompt once for a password to set, which must be the only input. Raises CommandError."""
    given = _lines(console)
    password = _ask(console, prompt, given)
    _reject_other_lines(console, password, given)
    return password


def read_new_password(console: Console, read_login: Callable[[], None]) -> str:
    """Read a password to set without prompting. Return "" if there is none. Raises CommandError.

    A file gives the same password as in the server, which skips a byte-order mark and blank lines,
    and rejects several lines. `read_login` may consume the next line as the password for `--user`.
    """
    given = _lines(console)
    password = next((line for line in given if line or console.stdin.isatty()), "")
    read_login()
    _reject_other_lines(console, password, given)
    return password


def _ask(console: Console, prompt: str, given: Iterator[str]) -> str:
    console.write(prompt.encode())
    console.flush()
    with _without_echo(console):
        password = next(given, "")
    console.line()
    return password


def _lines(console: Console) -> Iterator[str]:
    try:
        for line in lines(console.stdin):
            yield trim_space(line.decode("utf-8", "surrogateescape"))
    except UnreadableText as error:
        raise CommandError(BAD_ARGUMENTS, f"cannot read the password: {error}") from None


def _reject_other_lines(console: Console, password: str, rest: Iterator[str]) -> None:
    """Raise CommandError if a file or pipe has more than the password, which it may repeat."""
    if console.stdin.isatty():
        return
    found = threading.Event()

    def read_rest() -> None:
        if any(line not in ("", password) for line in islice(rest, OTHER_LINES_MAX)):
            found.set()

    reader = threading.Thread(target=read_rest, daemon=True)
    reader.start()
    reader.join(END_OF_INPUT_S)
    if found.is_set() or "\r" in password:
        raise CommandError(
            BAD_ARGUMENTS,
            "stdin must contain only the password, on one line, but has several lines; "
            "decrypt the file if it is encrypted, or remove the other lines",
        )


@contextlib.contextmanager
def _without_echo(console: Console) -> Iterator[None]:
    try:
        fd = console.stdin.fileno()
        if not os.isatty(fd):
            raise OSError
    except OSError:
        yield
        return
    old = termios.tcgetattr(fd)
    unseen = [*old]
    unseen[3] &= ~termios.ECHO
    termios.tcsetattr(fd, termios.TCSADRAIN, unseen)
    try:
        yield
    finally:
        termios.tcsetattr(fd, termios.TCSADRAIN, old)
