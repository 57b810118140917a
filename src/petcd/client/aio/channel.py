"""Several endpoints used as one: choice, fail-over, retries, credentials.

```
channel = Channel(endpoints=[parse_endpoint("a:2379"), parse_endpoint("b:2379")], io=Io())
answer = await channel.unary(methods.RANGE, request, timeout_s=5.0, repeatable=True)
stream = await channel.stream(methods.WATCH)
await channel.close()
```

| outcome of a call | what happens |
| --- | --- |
| the server certainly did not see it | again at once on the next connection |
| no leader, and the call wants one | again on the next endpoint until its deadline |
| Unavailable, and the call only reads | again, up to `RETRIES_MAX` times, endpoint after endpoint |
| Unavailable, and the call writes | raised: it may have happened |
| token invalid or too old | a new token, then again; nobody logs in twice for one |
| anything else | raised |

A call waits for a connection until its deadline, as Go clients do, so a server that comes back in
time is not noticed. An endpoint that fails is left for the next by all calls that follow; calls
under way on it go on. A pause lies between rounds over a majority of the endpoints. Each failed
attempt is logged. A stream cannot be tried again by itself, so each begins with a new token.

How many calls share a connection is the pool's business. Does not: balance load. Source: etcd's
client/v3.

`petcd.client.blocking.channel` is generated from this file.
"""

from __future__ import annotations

from collections.abc import Sequence

from petcd.client import errors as e
from petcd.client import methods
from petcd.client.aio.connection import Connection, Stream
from petcd.client.aio.credentials import UNUSED_S, Credentials
from petcd.client.aio.io import Io
from petcd.client.aio.pool import Pool
from petcd.client.dialing import DialError, DialTimeout
from petcd.client.endpoint import Endpoint, parse_endpoint, target_authority
from petcd.client.log import Log, silent
from petcd.client.methods import Metadata
from petcd.version import CLUSTER_VERSION

RETRIES_MAX = 100
"""Attempts of one call, as etcd's client."""
BACKOFF_S = 0.025
BACKOFF_JITTER = 0.1
REDIAL_FIRST_S = 0.05
"""Pause after no endpoint could be connected; grows to `REDIAL_MAX_S`.  grpc-go begins with 1 s."""
REDIAL_GROWTH = 1.6
REDIAL_MAX_S = 1.0
DIAL_FIRST_S = 4.0
"""So long endpoints may stay silent before they are dialled anew: packets to a network that was
away are sent again ever more seldom. It doubles up to `DIAL_MAX_S`, grpc-go's patience."""
DIAL_MAX_S = 20.0
UNRESPONSIVE_S = 0.9
"""A member that leaves a call unanswered for as long, up to its deadline, is left for the next."""
EARLY_S = 0.1
"""A member may find a deadline passed so much before we do."""
INFINITE_S = float("inf")
"""Importing math would slow down every start of etcdctl."""
CALLER = "client/channel.py"

_API_VERSION = (b"client-api-version", CLUSTER_VERSION.rpartition(".")[0].encode())
_USUAL = (_API_VERSION, *methods.REQUIRE_LEADER)
"""The metadata of most calls: a connection knows the same tuple again at once."""
_STALE_TOKEN = (e.INVALID_AUTH_TOKEN, e.AUTH_OLD_REVISION, e.USER_EMPTY)


class _Failure:
    """Of a call on a connection, which had `left` seconds and the token of so many `logins`."""

    __slots__ = ("connection", "error", "left", "logins")

    def __init__(
        self, connection: Connection, error: e.ClientError, left: float | None, logins: int = 0
    ) -> None:
        self.connection = connection
        self.error = error
        self.left = left
        self.logins = logins


class Channel:
    """The way to a cluster.  `endpoints` is not empty; `dial_timeout_s` bounds logging in only, for
    calls without a deadline; it may be `math.inf`."""

    def __init__(
        self,
        *,
        endpoints: Sequence[Endpoint],
        io: Io | None = None,
        credentials: Credentials | None = None,
        dial_timeout_s: float = 2.0,
        log: Log = silent,
    ) -> None:
        assert endpoints
        self.endpoints = list(endpoints)
        self.io = Io() if io is None else io
        self.credentials = credentials
        self.dial_timeout_s = dial_timeout_s
        self.log = log
        self._order = list(endpoints)
        """The endpoints, beginning with the one to be tried first."""
        self._given = self._order if self._order[0].network == "srv" else []
        """The domain that names them, if a program has given one."""
        self._pool = Pool(self.io)
        self._last_connection_error = ""
        self._closed = False
        self._children: set[Channel] = set()
        """Those that end with this one."""
        self._parent: Channel | None = None

    # -- calls -------------------------------------------------------------------------------------

    async def unary(
        self,
        path: bytes,
        request: bytes,
        timeout_s: float | None = None,
        metadata: Metadata = (),
        repeatable: bool = False,
    ) -> bytes:
        """The response's bytes.  `repeatable`: the call only reads.  Raises ClientError."""
        until = None if timeout_s is None else self.io.now() + timeout_s
        logins = 0 if self.credentials is None else self.credentials.logins
        may_begin = (logins or self.credentials is None) and (timeout_s is None or timeout_s > 0)
        connection = self._pool.take() if may_begin else None
        if connection is None or not connection.usable:
            if connection is not None:
                self.leave(connection)
            return await self._call_with_retries(path, request, until, metadata, repeatable, None)
        try:  # most calls end here, without further coroutines
            response = await connection.unary(path, request, timeout_s, self._with_token(metadata))
        except e.ClientError as failure:
            first = _Failure(connection, failure, timeout_s, logins)
        except BaseException:
            self._pool.interrupted(connection)
            raise
        else:
            self._pool.give(connection)
            return response
        return await self._call_with_retries(path, request, until, metadata, repeatable, first)

    async def _call_with_retries(
        self,
        path: bytes,
        request: bytes,
        until: float | None,
        metadata: Metadata,
        repeatable: bool,
        first: _Failure | None,
    ) -> bytes:
        """`unary` with all its attempts; the `first` may have been made."""
        await self._log_in_first(until)
        error: e.ClientError | None = None
        for attempt in range(RETRIES_MAX):
            if attempt:
                await self._back_off(attempt, until)
            try:
                if first is not None and not attempt:
                    logins = first.logins
                    await self._failed(first, metadata, until)
                logins = 0 if self.credentials is None else self.credentials.logins
                return await self._attempt(path, request, until, self._with_token(metadata))
            except e.ClientClosed:
                raise
            except e.ClientError as failure:
                error = failure
                self._log_failure(attempt, failure)
            if not await self._may_retry(error, logins, until, repeatable):
                break
        assert error is not None
        timed_out = isinstance(error, e.DeadlineExceeded | e.Cancelled)
        if timed_out and until is not None and self.io.now() >= until - EARLY_S:
            raise e.out_of_time(error.message, error.unprocessed, error.endpoint) from None
        raise error

    async def _attempt(
        self, path: bytes, request: bytes, until: float | None, metadata: Metadata
    ) -> bytes:
        """The response's bytes of the first member that sees the call."""
        while True:
            connection = await self._connected(until)
            left = None if until is None else until - self.io.now()
            if left is not None and left <= 0:
                self._pool.give(connection)
                raise e.out_of_time(e.CONTEXT_DEADLINE, unprocessed=True)
            try:
                response = await connection.unary(path, request, left, metadata)
            except e.ClientError as error:
                failure = _Failure(connection, error, left)
            except BaseException:
                self._pool.interrupted(connection)
                raise
            else:
                self._pool.give(connection)
                return response
            await self._failed(failure, metadata, until)

    async def _failed(self, failure: _Failure, metadata: Metadata, until: float | None) -> None:
        """Let go of a connection whose call failed. Raises why, unless no member has seen it."""
        connection, error, left = failure.connection, failure.error, failure.left
        if error.message == e.NO_LEADER and methods.REQUIRE_LEADER[0] in metadata:
            error.unprocessed = True  # refused at the door
        hangs = (
            isinstance(error, e.DeadlineExceeded) and left is not None and left >= UNRESPONSIVE_S
        )
        serves = not isinstance(error, e.Unavailable) and not hangs
        error.endpoint = connection.endpoint.text if connection.endpoint else ""
        if serves and error.message != e.NOT_SUPPORTED_FOR_LEARNER:
            self._pool.give(connection)
        else:
            self.leave(connection)
        if not (isinstance(error, e.Unavailable) and error.unprocessed):
            raise error
        self._last_connection_error = f"transport: {error.message}"
        await self._pause(REDIAL_FIRST_S, until)  # a server that is stopping says so at once

    async def stream(
        self,
        path: bytes,
        metadata: Metadata = (),
        until: float | None = None,
        *,
        shares_token: bool = False,
    ) -> Stream:
        """A new stream; waits for a connection, and for a token, until a time of the clock.

        `cancel` it at the end.  With `shares_token` it may begin with one that another stream has
        just begun with: the caller says `distrust_token` when it is refused.  Raises ClientError.
        """
        await self._log_in_first(until)
        if self._token():
            await self._begin_with_new_token(until)
            if not shares_token:
                self.distrust_token()
        connection = await self._connected(until)
        return connection.stream(path, self._with_token(metadata))

    def _token(self) -> bytes:
        return self.credentials.token if self.credentials is not None else b""

    def _with_token(self, metadata: Metadata) -> Metadata:
        if self.credentials is None:
            return _USUAL if metadata is methods.REQUIRE_LEADER else (_API_VERSION, *metadata)
        token = self.credentials.token
        return (_API_VERSION, (b"token", token), *metadata) if token else (_API_VERSION, *metadata)

    async def _may_retry(
        self, error: e.ClientError, logins: int, until: float | None, repeatable: bool
    ) -> bool:
        if isinstance(error, e.DeadlineExceeded | e.Cancelled):
            in_time = until is not None and self.io.now() < until
            return repeatable and in_time and not _is_local(error)
        if self.credentials is not None and error.message in _STALE_TOKEN:
            await self._renew(logins, until)
            return self.credentials.logins > logins  # without a token once users are off
        if error.message == e.NOT_SUPPORTED_FOR_LEARNER:
            return len(self.endpoints) > 1
        return repeatable and isinstance(error, e.Unavailable)

    async def _back_off(self, attempt: int, until: float | None) -> None:
        if attempt % (len(self.endpoints) // 2 + 1):
            return
        pause = BACKOFF_S * (1 + BACKOFF_JITTER * (2 * self.io.chance() - 1))
        if until is not None and self.io.now() + pause >= until:
            await self.io.sleep(until - self.io.now())
            raise e.out_of_time(e.CONTEXT_DEADLINE, unprocessed=True)
        await self.io.sleep(pause)

    def _log_failure(self, attempt: int, error: e.ClientError) -> None:
        authority = target_authority(self.endpoints[0].text)
        fields: dict[str, str | int] = {
            "target": f"etcd-endpoints://{id(self):#x}/{authority}",
            "attempt": attempt,
            "error": error.describe(),
        }
        self.log("warn", CALLER, "retrying of unary invoker failed", fields)

    # -- connections -------------------------------------------------------------------------------

    async def _connected(self, until: float | None) -> Connection:
        """A connection for one more call.  Raises DeadlineExceeded (local) at `until`."""
        while (connection := self._pool.take()) is not None:
            if connection.usable:
                return connection
            self.leave(connection)
        if self._closed:
            raise e.ClientClosed()
        made = await self._pool.dial(self._dial, until)
        if self._closed:
            if made is not None:
                self._pool.drop(made)
            raise e.ClientClosed()
        if made is None:
            raise self._deadline_error()
        return made

    def _is_open(self) -> bool:
        return not self._closed

    async def _dial(self, until: float | None) -> Connection:
        pause, dial_s = REDIAL_FIRST_S, DIAL_FIRST_S
        while not self._closed:
            era = self._pool.era
            given_up = self.io.now() + dial_s
            given_up = given_up if until is None else min(until, given_up)
            try:
                if self._order[0].network == "srv":
                    self._order = await self._members_of(self._order[0], given_up)
                    self.endpoints = list(self._order)
                connection = await self.io.connect(self._order, given_up, self._is_open)
            except DialTimeout as error:
                self._last_connection_error = _dial_text(error) or self._last_connection_error
                dial_s = min(dial_s * 2, DIAL_MAX_S)
            except DialError as error:
                self._last_connection_error = _dial_text(error)
                self._order = self._given or self._order
            else:
                connection.era = era
                return connection
            await self._pause(pause, until)
            pause = min(pause * REDIAL_GROWTH, REDIAL_MAX_S)
        raise e.ClientClosed()

    async def _members_of(self, domain: Endpoint, until: float) -> list[Endpoint]:
        """Ask DNS, once more when none of those can be reached that it has named.  Raises
        DialError."""
        from petcd.client.srv import endpoints_of_domain  # seldom needed, as in commands

        timeout_s = max(until - self.io.now(), 0.0)
        try:
            return await self.io.ask(
                lambda: endpoints_of_domain(
                    domain.address, only_tls=domain.tls, timeout_s=timeout_s
                )
            )
        except OSError as error:
            raise DialError(str(error)) from None

    def add_endpoints(self, texts: Sequence[str]) -> None:
        """Know further endpoints, which are tried after the others.  Those whose kind (with TLS or
        without) none of the present ones has are left out: there are no settings for them."""
        known = {endpoint.address for endpoint in self.endpoints}
        kinds = {endpoint.tls for endpoint in self.endpoints}
        for endpoint in map(parse_endpoint, texts):
            if endpoint.address not in known and endpoint.tls in kinds:
                known.add(endpoint.address)
                self.endpoints.append(endpoint)
                self._order = [*self._order, endpoint]

    def leave(self, connection: Connection) -> None:
        """Use the next endpoint from now on, unless others have decided so already."""
        if connection.era == self._pool.era:
            self._pool.era += 1
            self._order = _rotated_after(self._order, connection.endpoint)
        self._pool.drop(connection)

    async def _pause(self, pause: float, until: float | None) -> None:
        if until is not None and self.io.now() + pause >= until:
            await self.io.sleep(until - self.io.now())
            raise self._deadline_error()
        await self.io.sleep(pause)

    def _deadline_error(self) -> e.DeadlineExceeded:
        """The error of a call that no member has seen."""
        if not self._last_connection_error:
            return e.out_of_time(e.CONTEXT_DEADLINE, unprocessed=True)
        text = f'last connection error: connection error: desc = "{self._last_connection_error}"'
        return e.out_of_time(f"latest balancer error: {text}", unprocessed=True)

    def child(self, endpoints: Sequence[Endpoint]) -> Channel:
        """A channel with connections of its own, which ends with this one.  Raises ClientClosed."""
        other = Channel(
            endpoints=endpoints,
            io=self.io,
            credentials=self.credentials,
            dial_timeout_s=self.dial_timeout_s,
        )
        other._parent = self
        self._children.add(other)
        if self._closed:  # looked at last: `close` of another thread may have missed it
            self._children.discard(other)
            raise e.ClientClosed()
        return other

    async def close(self) -> None:
        """Close all connections: calls under way end, and no further one can be made."""
        self._closed = True
        for other in self._children.copy():
            await other.close()
        if self._parent is not None:
            self._parent._children.discard(self)
        await self._pool.close()

    # -- credentials -------------------------------------------------------------------------------

    async def _log_in_first(self, until: float | None) -> None:
        if self.credentials is not None and not self.credentials.logins:
            await self._renew(0, until)

    async def _begin_with_new_token(self, until: float | None) -> None:
        credentials = self.credentials
        assert credentials is not None
        while self.io.now() > credentials.unused_until:
            self._pool.give(await self._connected(until))
            try:
                await self._renew(credentials.logins, until)
            except (e.Unavailable, e.DeadlineExceeded):  # a restart, or an election
                await self._pause(REDIAL_FIRST_S, until)
            else:
                break

    def distrust_token(self) -> None:
        """The next stream begins with another token."""
        if self.credentials is not None:
            self.credentials.unused_until = 0.0

    async def _renew(self, logins: int, until: float | None) -> None:
        """Log in again, unless somebody has done so after that many times."""
        credentials = self.credentials
        assert credentials is not None
        if not await credentials.renewing.acquire(until):
            raise self._deadline_error()
        try:
            if credentials.logins == logins:
                await self._log_in_until(until)
        except e.ClientError as error:
            error.unprocessed = True  # the call that needs the token was not sent
            raise
        finally:
            credentials.renewing.release()

    async def _log_in_until(self, until: float | None) -> None:
        """Log in, again and again through a restart or an election."""
        while True:
            try:
                return await self.log_in(until)
            except e.Unavailable as error:
                if error.unprocessed:  # an `Io` that gives up connecting
                    raise
                await self._pause(REDIAL_FIRST_S, until)

    async def log_in(self, until: float | None = None) -> None:
        """Get a token for the credentials.  None is needed while authentication is off."""
        credentials = self.credentials
        if credentials is None or not credentials.user or not credentials.password:
            return
        from petcd.wire.auth import AuthenticateRequest, AuthenticateResponse

        if until is None and self.dial_timeout_s != INFINITE_S:
            until = self.io.now() + self.dial_timeout_s
        request = AuthenticateRequest(
            name=credentials.user, password=credentials.current_password()
        )
        try:
            response = await self._attempt(
                methods.AUTHENTICATE, request.encode(), until, (_API_VERSION,)
            )
        except e.ClientError as error:
            self._log_failure(0, error)
            if error.message != e.AUTH_NOT_ENABLED:
                raise
            credentials.token = b""
            credentials.logins += 1
            return
        credentials.token = AuthenticateResponse.decode(response).token.encode()
        credentials.logins += 1
        credentials.unused_until = self.io.now() + UNUSED_S


def _rotated_after(order: list[Endpoint], left: Endpoint | None) -> list[Endpoint]:
    """The endpoints, beginning with the one behind that which is left."""
    for at, endpoint in enumerate(order, 1):
        if endpoint is left:
            return order[at:] + order[:at]
    return order


def _is_local(error: e.ClientError) -> bool:
    return isinstance(error, e.DeadlineExceeded) and error.local


def _dial_text(error: DialError) -> str:
    reason = str(error)
    if error.in_handshake:
        return f"transport: authentication handshake failed: {reason}"
    if error.connected:
        return f"transport: {reason}"
    return f"transport: Error while dialing {reason}" if reason else ""
