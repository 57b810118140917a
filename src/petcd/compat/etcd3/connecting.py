"""Connects `Etcd3Client` to the cluster through a channel that fails fast.

Applications written for python-etcd3 expect `ConnectionFailedError` if no member can be reached,
and many set no timeout. petcd's own client would wait for a member to come back instead.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from math import inf
from os import PathLike
from typing import TypeVar

from petcd.client import errors as e
from petcd.client.blocking.calls import Calls
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.connection import Connection
from petcd.client.blocking.credentials import Credentials
from petcd.client.blocking.io import Io
from petcd.client.blocking.watches import Watches
from petcd.client.dialing import DialError
from petcd.client.endpoint import Endpoint
from petcd.client.protection import checked_access
from petcd.client.requests.call import Call
from petcd.client.settings import Tls, client_tls
from petcd.compat.etcd3.exceptions import translated
from petcd.wire.codec import Message

M = TypeVar("M", bound=Message)
CONNECT_S = 20.0
"""Time limit for connecting to a member. grpcio, which python-etcd3 uses, has the same limit."""
KEEPALIVE_S = 10.0


class FailFastIo(Io):
    """A variant of the client's I/O layer that fails a request if no member can be reached. The
    base class `Io` would keep trying to connect."""

    def connect(
        self, endpoints: Sequence[Endpoint], until: float | None, wanted: Callable[[], bool]
    ) -> Connection:
        """Try once to connect to any of the endpoints.

        Raises Unavailable if no member can be reached. If the request's deadline `until` has
        passed, the dial error (normally DialTimeout) propagates instead.
        """
        connect_deadline = self.now() + CONNECT_S
        try:
            until_s = connect_deadline if until is None else min(until, connect_deadline)
            return super().connect(endpoints, until_s, wanted)
        except DialError as error:
            if until is not None and self.now() >= until:
                raise
            raise e.Unavailable(str(error), unprocessed=True) from None


def check_optional(paths: Mapping[str, object], others: Mapping[str, object]) -> None:
    """Raise ValueError for a protective argument that is neither None nor a usable value."""
    for name, value in {**paths, **others}.items():
        if value is not None and not (value.strip() if isinstance(value, str) else value):
            raise ValueError(f"{name} is blank; give it a value, or pass None")
        if name in paths and not (value is None or isinstance(value, str | bytes | PathLike)):
            raise ValueError(f"{name} must be a path, not {type(value).__name__}")
        if name in paths and "-----BEGIN" in str(value):
            raise ValueError(f"{name} must be the path of a PEM file, not its content")


class Transport:
    """Holds the gRPC channels that carry one client's requests and watches. The constructor raises
    ValueError if the connection settings are invalid."""

    def __init__(
        self,
        endpoints: str | Sequence[str],
        *,
        tls: Tls | None,
        user: str | None,
        password: str | None,
        timeout: float | None,
    ) -> None:
        try:
            members, name, secret = checked_access(endpoints, tls=tls, user=user, password=password)
            context = client_tls(members, tls)
        except e.InvalidArgument as error:
            raise ValueError(str(error)) from None
        # With one endpoint, a request waits for a slow member, as it does in python-etcd3.
        fails_over = len(members) > 1
        fail_fast = FailFastIo(tls=context, keepalive_s=KEEPALIVE_S, checks_liveness=fails_over)
        reconnecting = Io(tls=context, keepalive_s=KEEPALIVE_S, checks_liveness=fails_over)
        credentials = Credentials(user=name, password=secret, io=fail_fast) if name else None
        self.calls = Calls(
            Channel(endpoints=members, io=fail_fast, credentials=credentials, dial_timeout_s=inf),
            inf if timeout is None else timeout,
        )
        self._watch_channel = Channel(
            endpoints=members, io=reconnecting, credentials=credentials, dial_timeout_s=inf
        )
        self.watches = Watches(self._watch_channel, recovers=False)

    def call(self, path: bytes, request: Message, response: type[M]) -> M:
        """Send a unary request and return its response. Raises Etcd3Exception.

        The request does not require the member to have a leader, so a member that has lost its
        leader still accepts it.
        """
        what = path.rpartition(b"/")[2].decode()
        call = Call(path, request.encode(), response.decode, what=what, leaderless=True)
        with translating():
            return self.calls.send(call)

    def close(self) -> None:
        """Cancel all watches and close both channels."""
        self.watches.close()
        self._watch_channel.close()
        self.calls.channel.close()


@contextmanager
def translating() -> Iterator[None]:
    """Convert any ClientError raised in the block to the matching python-etcd3 exception."""
    try:
        yield
    except e.ClientError as error:
        raise translated(error) from error
