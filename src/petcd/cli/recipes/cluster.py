"""Creates the client for the recipe commands, and validates their common arguments."""

import os
from collections.abc import Iterator
from math import ceil

import petcd.client.errors as e
from petcd.base.saved_text import UnreadableText, lines
from petcd.cli.ctl.exits import BAD_ARGUMENTS, BAD_CONNECTION, CommandError
from petcd.cli.ctl.session import Session
from petcd.client.blocking.client import Client
from petcd.client.codecs import BYTES
from petcd.client.requests.view import View


class SessionClient(Client[bytes]):
    """A client that connects with the endpoints, TLS settings and credentials of a session."""

    def __init__(self, session: Session) -> None:
        """Open a channel to the session's endpoints. Raises CommandError or ClientError."""
        channel = session.open_channel(session.endpoint_texts, "")
        self._begin(channel, View(BYTES, b""), session.timeout_s)


def open_client(session: Session, prefix: str) -> Client[bytes]:
    """Return a client, after checking that the cluster responds to a read of `prefix`.

    Recipes such as queues retry their requests indefinitely, so without this check a wrong endpoint
    would hang the command. Pass a `prefix` that the command reads anyway, so that the check needs
    no additional permission. Raises CommandError or ClientError.
    """
    try:
        client = SessionClient(session)
        try:
            client.range(prefix=prefix, count_only=True)
        except BaseException:
            client.close()
            raise
    except (e.Unavailable, e.DeadlineExceeded) as error:
        raise CommandError(BAD_CONNECTION, str(error)) from None
    return client


def name_of(session: Session, what: str) -> str:
    """Return the first argument, which is a name. Raises CommandError if it is missing.

    `what` is the kind of object that is named, for the error message.
    """
    if not session.args or not session.args[0]:
        raise CommandError(BAD_ARGUMENTS, f"the name of the {what} is missing")
    return session.args[0]


def seconds(session: Session, name: str) -> int:
    """Return a duration flag, rounded up as in the client. Raises CommandError below 1s."""
    exact = session.flags.seconds(name)
    value = ceil(exact)
    if exact < 1:
        raise CommandError(BAD_ARGUMENTS, f"--{name} must be at least 1s")
    if value != exact:
        session.console.error_line(f"Warning: --{name} is rounded up to {value}s")
    return value


def optional_seconds(session: Session, name: str) -> int | None:
    """Like `seconds`, but return None if the flag is 0, which means no limit."""
    return seconds(session, name) if session.flags.seconds(name) else None


def limit(session: Session, name: str) -> int:
    """Return an integer flag. Raises CommandError if it is less than 1."""
    value = session.flags.integer(name)
    if value < 1:
        raise CommandError(BAD_ARGUMENTS, f"--{name} must be at least 1")
    return value


def values(session: Session) -> Iterator[bytes]:
    """Yield the arguments that follow the queue or topic name or, if there are none, the non-empty
    lines of stdin."""
    if session.args[1:]:
        yield from map(os.fsencode, session.args[1:])
        return
    try:
        yield from filter(None, lines(session.console.stdin))
    except UnreadableText as error:
        raise CommandError(BAD_ARGUMENTS, f"stdin: {error}") from None
