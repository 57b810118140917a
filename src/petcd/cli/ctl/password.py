"""Reads passwords from stdin, with or without a prompt.

As in etcd's etcdctl, leading and trailing whitespace is not part of the password.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator

from petcd.base.go_text.strings import trim_space
from petcd.base.saved_text import UnreadableText, lines, to_os
from petcd.cli.ctl.console import Console
from petcd.cli.ctl.exits import BAD_ARGUMENTS, CommandError


def ask_password(console: Console, prompt: str = "Password: ") -> str:
    """Prompt for a password, without echo on a terminal. Return "" at the end of input."""
    console.write(prompt.encode())
    console.flush()
    with _without_echo(console):
        line = _read_line(console)
    console.line()
    return to_os(trim_space(line))


def read_password(console: Console) -> str:
    """Return the next line without prompting, or "" if there is none. Raises CommandError.

    A file gives the same password as in the server, which skips a byte-order mark and blank lines.
    """
    try:
        for line in lines(console.stdin):
            password = trim_space(line.decode("utf-8", "surrogateescape"))
            if password or console.stdin.isatty():
                return to_os(password)
    except UnreadableText as error:
        raise CommandError(BAD_ARGUMENTS, f"cannot read the password: {error}") from None
    return ""


def _read_line(console: Console) -> str:
    return console.stdin.readline().decode("utf-8", "surrogateescape")


@contextlib.contextmanager
def _without_echo(console: Console) -> Iterator[None]:
    try:
        fd = console.stdin.fileno()
        if not os.isatty(fd):
            raise OSError
    except OSError:
        yield
        return
    import termios

    old = termios.tcgetattr(fd)
    unseen = [*old]
    unseen[3] &= ~termios.ECHO
    termios.tcsetattr(fd, termios.TCSADRAIN, unseen)
    try:
        yield
    finally:
        termios.tcsetattr(fd, termios.TCSADRAIN, old)
