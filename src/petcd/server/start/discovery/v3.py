"""A discovery registry in v3 keys on any etcd or petcd, with the layout of etcd 3.6.

    /_etcd/registry/TOKEN/_config/size
    /_etcd/registry/TOKEN/members/MEMBER ID

Endpoints are tried in order until one responds. If a user is configured, each connection starts by
authenticating. If the auth token is rejected, the client reconnects to get a new token.
"""

import asyncio

from petcd.base.go_text.strings import trim_space
from petcd.client import methods
from petcd.client.aio.connection import Connection, connect
from petcd.client.endpoint import AddressError, parse_endpoint
from petcd.client.errors import AUTH_NOT_ENABLED
from petcd.client.tls import TlsError
from petcd.server.config.settings import DiscoveryConfig
from petcd.server.process.certificates import grpc_tls
from petcd.server.start.discovery.registry import (
    SIZE_NOT_FOUND,
    DiscoveryFailed,
    Entry,
    ServiceUnavailable,
)
from petcd.transport.dialing import Dialer
from petcd.transport.grpc_status import INVALID_ARGUMENT, UNAUTHENTICATED
from petcd.transport.http2.client_call import ClientCall
from petcd.version import PETCD_VERSION
from petcd.wire.auth import AuthenticateRequest, AuthenticateResponse
from petcd.wire.codec import DecodeError, Message
from petcd.wire.kv import PutRequest, PutResponse, RangeRequest, RangeResponse
from petcd.wire.ranges import prefix_end
from petcd.wire.watch import WatchCreateRequest, WatchRequest, WatchResponse

PREFIX = "/_etcd/registry"
USER_AGENT = f"petcd/{PETCD_VERSION}".encode()


class _StatusError(ServiceUnavailable):
    """A gRPC call to the discovery service ended with a status code, without a response message."""

    def __init__(self, code: int, details: str) -> None:
        super().__init__(f"{details or 'no response'} (code {code})")
        self.code = code
        self.details = details


class V3Registry:
    """A `registry.Registry` on the v3 API.

    Create the registry inside a running event loop, and call `close` when done.
    """

    def __init__(self, config: DiscoveryConfig) -> None:
        """Raises DiscoveryFailed if a certificate is unusable."""
        try:
            self._tls = grpc_tls(config.tls, verify=config.verify)
        except TlsError as error:
            raise DiscoveryFailed(f"discovery: {error}") from None
        self._config = config
        self._endpoints = list(config.endpoints)
        self._size_key = f"{PREFIX}/{config.token}/_config/size"
        self._members_prefix = f"{PREFIX}/{config.token}/members/"
        self._dialer = Dialer()
        self._login = AuthenticateRequest(name=config.user, password=config.password)
        self._metadata: tuple[tuple[bytes, bytes], ...] = ()
        self._connection: Connection | None = None

    async def close(self) -> None:
        """Close the connection."""
        if self._connection is not None:
            self._connection.close()
            await asyncio.sleep(0)

    async def size(self) -> str:
        """Return the value of the `_config/size` key."""
        request = RangeRequest(key=self._size_key.encode())
        answer = await self._unary(methods.RANGE, request, RangeResponse)
        if not answer.kvs:
            raise DiscoveryFailed(SIZE_NOT_FOUND)
        return answer.kvs[0].value.decode("utf-8", "replace")

    async def entries(self) -> tuple[list[Entry], int]:
        """Return the registered members and the revision of the response."""
        prefix = self._members_prefix.encode()
        request = RangeRequest(key=prefix, range_end=prefix_end(prefix))
        answer = await self._unary(methods.RANGE, request, RangeResponse)
        found = []
        for kv in answer.kvs:
            name = kv.key.removeprefix(prefix).decode("utf-8", "replace")
            peers = trim_space(kv.value.decode("utf-8", "replace"))
            if "=" in peers:
                found.append(Entry(name, peers, kv.create_revision))
        return found, answer.header.revision if answer.header is not None else 0

    async def register(self, member_id: str, peers: str) -> bool:
        """Put the member's key and return True.

        As in etcd, an existing key with this member ID is overwritten rather than reported as a
        duplicate.
        """
        key = f"{self._members_prefix}{member_id}".encode()
        request = PutRequest(key=key, value=peers.encode())
        await self._unary(methods.PUT, request, PutResponse)
        return True

    async def changed_since(self, index: int) -> None:
        """Watch the members prefix until it changes after revision `index`."""
        prefix = self._members_prefix.encode()
        create = WatchCreateRequest(
            key=prefix, range_end=prefix_end(prefix), start_revision=index + 1
        )
        call = (await self._connected()).engine.open(methods.WATCH, self._metadata)
        try:
            call.send(WatchRequest(create_request=create).encode())
            while True:
                answer = await _next(call, WatchResponse)
                # If the watch is canceled, its start revision has been compacted. The caller must
                # then read the registry again, as it does after an event.
                if answer.events or answer.canceled:
                    return
        finally:
            call.cancel()

    # -- calls -------------------------------------------------------------------------------------

    async def _unary[Response: Message](
        self, path: bytes, request: Message, answer: type[Response]
    ) -> Response:
        connection = await self._connected()
        try:
            return await self._request(connection, path, request, answer)
        except _StatusError as error:
            if error.code == UNAUTHENTICATED:
                connection.close()
            raise

    async def _request[Response: Message](
        self, connection: Connection, path: bytes, request: Message, answer: type[Response]
    ) -> Response:
        timeout_s = self._config.request_timeout_s
        call = connection.engine.unary(path, request.encode(), self._metadata, timeout_s)
        try:
            async with asyncio.timeout(timeout_s):
                return await _next(call, answer)
        except TimeoutError:
            call.cancel()
            raise ServiceUnavailable("the request timed out") from None

    async def _connected(self) -> Connection:
        if self._connection is not None and self._connection.usable:
            return self._connection
        faults = []
        for text in self._endpoints:
            endpoint = parse_endpoint(text)
            is_secure = endpoint.tls or (self._config.secure and endpoint.text == endpoint.address)
            tls = self._tls if is_secure else None
            try:
                self._connection = await connect(
                    endpoint, USER_AGENT, self._config.dial_timeout_s, self._dialer, tls
                )
                await self._log_in(self._connection)
                return self._connection
            except (OSError, AddressError, ServiceUnavailable) as error:
                faults.append(f"{text}: {error or type(error).__name__}")
        self._endpoints.append(self._endpoints.pop(0))
        raise ServiceUnavailable("; ".join(faults))

    async def _log_in(self, connection: Connection) -> None:
        """Get an auth token if a user is configured and authentication is enabled."""
        self._metadata = ()
        if not self._login.name:
            return
        try:
            answer = await self._request(
                connection, methods.AUTHENTICATE, self._login, AuthenticateResponse
            )
        except ServiceUnavailable as error:
            if isinstance(error, _StatusError) and error.details == AUTH_NOT_ENABLED:
                return
            connection.close()
            if isinstance(error, _StatusError) and error.code == INVALID_ARGUMENT:
                raise DiscoveryFailed(f"discovery: {error.details}") from None
            raise
        self._metadata = ((b"token", answer.token.encode()),)


async def _next[Response: Message](call: ClientCall, answer: type[Response]) -> Response:
    """Return the next message of a call. Raises ServiceUnavailable if the call ends first."""
    arrived = asyncio.Event()

    def take(message: bytes) -> None:
        call.messages.append(message)
        arrived.set()

    call.on_end = arrived.set
    call.on_message = take
    while not call.messages:
        if call.status is not None:
            raise _StatusError(call.status, call.details)
        arrived.clear()
        await arrived.wait()
    try:
        return answer.decode(call.messages.popleft())
    except DecodeError as error:
        raise ServiceUnavailable(str(error)) from None
