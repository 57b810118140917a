"""Connects `Etcd3Client` to the cluster through a channel that fails fast.

Applications written for python-etcd3 expect `ConnectionFailedError` if no member can be reached,
and many set no timeout. petcd's own client would wait for a member to come back instead.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from math import inf
from os.path import exists

from petcd.client import errors as e
from petcd.client.blocking.calls import Calls
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.connection import Connection
from petcd.client.blocking.credentials import Credentials
from petcd.client.blocking.io import Io
from petcd.client.dialing import DialError
from petcd.client.endpoint import Endpoint
from petcd.client.protection import checked_access
from petcd.client.requests.call import Call
from petcd.client.settings import Tls, client_tls
from petcd.compat.etcd3.arguments import ChannelOptions
from petcd.compat.etcd3.combined import combined
from petcd.compat.etcd3.exceptions import translated
from petcd.compat.etcd3.proxy import ProxiedRace
from petcd.compat.etcd3.watching import Watches
from petcd.wire.codec import Message
lazy from petcd.client.tls import ClientTls

CONNECT_S = 20.0
"""Time limit for connecting to a member. grpcio, which python-etcd3 uses, has the same limit."""


class ConfiguredIo(Io):
    """The I/O layer with the proxy, keepalive, size limit and headers of `grpc_options`."""

    def __init__(self, tls: ClientTls | None, options: ChannelOptions, *, fails_over: bool) -> None:
        super().__init__(
            tls=tls,
            keepalive_s=options.keepalive_time_ms / 1000,
            keepalive_timeout_s=options.keepalive_timeout_ms / 1000,
            checks_liveness=fails_over,
        )
        self._options = options
        if options.http_proxy or options.address_http_proxy or options.http_connect_server:
            self._new_race = partial(ProxiedRace, options)

    def connect(
        self, endpoints: Sequence[Endpoint], until: float | None, wanted: Callable[[], bool]
    ) -> Connection:
        """Connect as `Io` does, and set the connection's response size limit and headers."""
        connection = super().connect(endpoints, until, wanted)
        options, headers = self._options, connection.engine.request_headers
        if options.max_receive_message_length >= 0:
            connection.engine.max_message_bytes = options.max_receive_message_length
        tls_name = options.ssl_target_name_override if self.has_tls else ""
        headers.authority = (options.default_authority or tls_name).encode() or headers.authority
        first, last = options.primary_user_agent.encode(), options.secondary_user_agent.encode()
        headers.user_agent = b" ".join((first, headers.user_agent, last)).strip()
        return connection


class FailFastIo(ConfiguredIo):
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
            reason = str(error) or f"no response within {CONNECT_S:g} s"
            raise e.Unavailable(reason, unprocessed=True) from None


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
        options: ChannelOptions,
    ) -> None:
        try:
            members, name, secret = checked_access(endpoints, tls=tls, user=user, password=password)
        except e.InvalidArgument as error:
            raise ValueError(str(error)) from None
        context = _load_tls(members, tls, options.server_name)
        self._request_bytes_max = options.max_send_message_length
        # With one endpoint, a request waits for a slow member, as it does in python-etcd3.
        fails_over = len(members) > 1
        fail_fast = FailFastIo(context, options, fails_over=fails_over)
        reconnecting = ConfiguredIo(context, options, fails_over=fails_over)
        credentials = Credentials(user=name, password=secret, io=fail_fast) if name else None
        self.channel, watch_channel = (
            Channel(endpoints=members, io=io, credentials=credentials, dial_timeout_s=inf)
            for io in (fail_fast, reconnecting)
        )
        self.channel.dial_first_s = inf  # `FailFastIo` makes one attempt, with its own limit.
        self.watches = Watches(watch_channel)

    def call[M: Message](
        self, path: bytes, request: Message, response: type[M], timeout: float | None
    ) -> M:
        """Send a unary request and return its response. Raises Etcd3Exception.

        The request does not require the member to have a leader, so a member that has lost its
        leader still accepts it.
        """
        what = path.rpartition(b"/")[2].decode()
        call = Call(path, request.encode(), response.decode, what=what, leaderless=True)
        with translating():
            if 0 <= self._request_bytes_max < len(call.request):
                sizes = f"{len(call.request)} vs. {self._request_bytes_max}"
                raise e.ResourceExhausted(f"Sent message larger than max ({sizes})")
            return Calls(self.channel, inf if timeout is None else timeout).send(call)

    def close(self) -> None:
        """Cancel all watches and close both channels."""
        self.watches.close()
        self.channel.close()


def _load_tls(members: Sequence[Endpoint], tls: Tls | None, server_name: str) -> ClientTls | None:
    tls = tls or Tls()
    tls.server_name = server_name
    try:
        return client_tls(members, tls)
    except e.InvalidArgument as error:
        if all(exists(path) for path in (tls.ca, tls.cert, tls.key) if path):
            raise ValueError(str(error)) from None
        raise combined(ValueError, FileNotFoundError, str(error)) from None


@contextmanager
def translating() -> Iterator[None]:
    """Convert any ClientError raised in the block to the matching python-etcd3 exception."""
    try:
        yield
    except e.ClientError as error:
        raise translated(error) from error
