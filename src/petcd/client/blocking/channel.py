# Generated from petcd/client/aio/channel.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""A connection to a cluster, with failover, retries and token refresh.

```
channel = Channel(endpoints=[parse_endpoint("a:2379"), parse_endpoint("b:2379")], io=Io())
response = channel.unary(methods.RANGE, request, timeout_s=5.0, repeatable=True)
stream = channel.stream(methods.WATCH)
channel.close()
```

| Failure | Action |
| --- | --- |
| The server certainly did not process the request | Retry on the next connection |
| No leader, and the request requires one | Retry on the next endpoint until the deadline |
| Unavailable, for a read | Retry up to `RETRIES_MAX` times, rotating through the endpoints |
| Unavailable, for a write | Raise, because the write may have been applied |
| An `idempotent` request waits on a partitioned member | Treat it as Unavailable |
| The token is invalid or outdated | Log in once for all affected requests, then retry |
| Any other error | Raise |

As in the Go client, a request waits for a connection until its deadline, so the request succeeds if
a restarting server is back before that deadline. After an endpoint fails, new requests use the next
endpoint, while requests in flight on the failed endpoint continue. With N endpoints, the channel
pauses, as `backoff` defines, after every N // 2 + 1 failed attempts of a request. It logs every
failed attempt. The channel does not retry streams: see `stream` for how they get a valid token.

The connection pool decides how many requests share a connection. The channel does not balance load.
Source: the behavior of etcd's client/v3.
"""

from collections.abc import Callable, Sequence

from petcd.client import errors as e
from petcd.client import methods
from petcd.client.backoff import Backoff
from petcd.client.blocking.connection import Connection, Stream
from petcd.client.blocking.credentials import UNUSED_S, Credentials
from petcd.client.blocking.io import Io
from petcd.client.blocking.isolation import Isolation
from petcd.client.blocking.pool import WANTED_CHECK_S, Pool
from petcd.client.dialing import DialError, DialTimeout
from petcd.client.endpoint import Endpoint, parse_endpoint, target_authority
from petcd.client.liveness import Check, LongPoll
from petcd.client.log import Log, silent
from petcd.client.methods import Metadata
from petcd.version import CLUSTER_VERSION
lazy from petcd.client.blocking.monitor import Monitor

RETRIES_MAX = 100
"""Maximum attempts per request, as in etcd's Go client."""
REDIAL_MAX_S = 1.0
"""The longest pause before redialing. It is short because new requests wait for the same dial."""
DIAL_FIRST_S = 4.0
"""Initial time limit for a connection attempt. The limit is short because, after a network outage,
a new attempt connects sooner than an old attempt whose TCP retransmissions have backed off. The
limit doubles after each timeout up to `DIAL_MAX_S`, which is grpc-go's connect timeout."""
DIAL_MAX_S = 20.0
UNRESPONSIVE_S = 0.9
"""If a request times out after waiting at least this many seconds for its response, the channel
treats the endpoint as hung and fails over to the next endpoint."""
STAY_FIRST_S, STAY_MAX_S = 0.25, 3.0
"""If a failover from a member without a leader ends at that member again, no reachable member has
a leader. Retries then reuse their connections for a time that doubles between these limits."""
EARLY_S = 0.1
"""The server may report an expired deadline slightly before the client's own timer fires. A
deadline or cancellation error that arrives within this many seconds of the deadline counts as a
timeout of the request."""
INFINITE_S = float("inf")
"""Used instead of `math.inf`, because importing `math` would slow down every start of etcdctl."""
CALLER = "client/channel.py"

_API_VERSION = (b"client-api-version", CLUSTER_VERSION.rpartition(".")[0].encode())
_USUAL = (_API_VERSION, *methods.REQUIRE_LEADER)
"""The gRPC metadata that most requests carry. Those requests share this one tuple object, so a
connection can use a cheap `is` comparison to detect that a request has the same metadata as the
previous request."""


def _always() -> bool:
    return True


class _Failure:
    """A failed attempt to send a request.

    `left` is the attempt's time limit in seconds. `logins` is the value of `Credentials.logins`
    when the attempt was made. If that counter has grown since, the attempt's token has already been
    replaced.
    """

    __slots__ = ("connection", "error", "left", "logins")

    def __init__(
        self, connection: Connection, error: e.ClientError, left: float | None, logins: int = 0
    ) -> None:
        self.connection = connection
        self.error = error
        self.left = left
        self.logins = logins


class DialFailure:
    """An attempt to connect that reached no endpoint."""

    __slots__ = ("cause",)

    def __init__(self, cause: str) -> None:
        self.cause = cause


class Channel:
    """A connection to a cluster, with failover, retries and token refresh.

    `endpoints` must not be empty. `dial_timeout_s` is the time limit for logging in on behalf of a
    request that has no deadline, and may be `math.inf`. For any other request, the request's own
    deadline limits the login. `monitor` logs connections, failovers and retries.
    """

    def __init__(
        self,
        *,
        endpoints: Sequence[Endpoint],
        io: Io | None = None,
        credentials: Credentials | None = None,
        dial_timeout_s: float = 2.0,
        log: Log = silent,
        monitor: Monitor | None = None,
    ) -> None:
        assert endpoints
        self.endpoints = list(endpoints)
        self.io = Io() if io is None else io
        self.credentials = credentials
        self.dial_timeout_s = dial_timeout_s
        self.log = log
        self.monitor = monitor
        self._order = list(endpoints)
        """The endpoints in the order in which to try them."""
        self._given = self._order if self._order[0].network == "srv" else []
        """The configured `srv://` endpoints, kept so that the channel can repeat the DNS lookup if
        all the discovered endpoints fail. Empty if DNS discovery is not used."""
        self._pool = Pool(self.io)
        self._last_connection_error = ""
        self.dial_failure: DialFailure | None = None
        """The latest attempt that reached no endpoint. Each attempt is a new object."""
        self._stays: dict[str, tuple[float, float]] = {}
        """When the channel last left each endpoint for lack of a leader, and how long it stays."""
        self._outage = Backoff(self.io)
        """Shared by all rejected requests, so that a new request does not restart the schedule."""
        self._isolations: dict[str, Isolation] = {}
        self.dial_first_s = DIAL_FIRST_S
        self._closed = False
        self._children: set[Channel] = set()
        """Channels created by `child`, which are closed together with this channel."""
        self._parent: Channel | None = None
        self._polls: dict[Channel | None, int] = {None: 0}
        """The numbers of long polls in flight on this channel (None) and on its children."""

    # -- calls -------------------------------------------------------------------------------------

    def unary(
        self,
        path: bytes,
        request: bytes,
        timeout_s: float | None = None,
        metadata: Metadata = (),
        repeatable: bool = False,
        idempotent: bool | LongPoll = False,
    ) -> bytes:
        """Send a request and return the encoded response. Raises ClientError.

        Set `repeatable` for read-only requests, which are always safe to retry. Set `idempotent`
        if the channel or the caller retries the request, so that it leaves a partitioned member.
        A `LongPoll` is such a request.
        """
        until = None if timeout_s is None else self.io.now() + timeout_s
        if isinstance(idempotent, LongPoll) and self.io.shares_connections:
            return self._poll(path, request, until, metadata, repeatable, idempotent)
        logins = self.logins
        may_begin = (logins or self.credentials is None) and (timeout_s is None or timeout_s > 0)
        connection = self._pool.take() if may_begin else None
        first = None
        if connection is not None and connection.usable:
            check = self.check_of(connection, timeout_s, idempotent) if idempotent else None
            try:  # Fast path: most requests succeed here, without entering the retry loop.
                sent = self._with_token(metadata)
                response = connection.unary(path, request, timeout_s, sent, check)
            except e.ClientError as failure:
                first = _Failure(connection, failure, timeout_s, logins)
            except BaseException:
                self._pool.interrupted(connection)
                raise
            else:
                self._pool.give(connection)
                return response
        elif connection is not None:
            self.leave(connection)
        return self._call_with_retries(
            path, request, until, metadata, first, repeatable=repeatable, idempotent=idempotent
        )

    def _poll(
        self,
        path: bytes,
        request: bytes,
        until: float | None,
        metadata: Metadata,
        repeatable: bool,
        poll: LongPoll,
    ) -> bytes:
        """Send a long poll so that it cannot delay other requests.

        A member or a proxy can limit the streams of a connection, and further requests then wait
        in the client. Polls therefore take at most half of the streams. The others go to child
        channels, which stay open for reuse. All watches, and so all locks, share one stream.
        """
        polls, child = self._polls, None
        streams_max = (self._connected(until)).engine.max_streams
        if polls[None] >= streams_max // 2:
            free = (each for each in polls if each is not None and polls[each] < streams_max)
            child = next(free, None) or self.child(self._order)
            if set(child.endpoints) != set(self.endpoints):
                child.endpoints, child._order = list(self.endpoints), self._order
        polls[child] = polls.get(child, 0) + 1
        try:
            return (child or self)._call_with_retries(
                path, request, until, metadata, None, repeatable=repeatable, idempotent=poll
            )
        finally:
            polls[child] -= 1

    def _call_with_retries(
        self,
        path: bytes,
        request: bytes,
        until: float | None,
        metadata: Metadata,
        first: _Failure | None,
        *,
        repeatable: bool,
        idempotent: bool | LongPoll,
    ) -> bytes:
        """Run the retry loop of `unary`. `first` is the failed first attempt, if one was made."""
        self._log_in_first(until)
        error: e.ClientError | None = None
        backoff = Backoff(self.io)
        for attempt in range(RETRIES_MAX):
            if error is not None and not attempt % (len(self.endpoints) // 2 + 1):
                self._pause(backoff, until, error)
            try:
                if first is not None and not attempt:
                    logins = first.logins
                    self._failed(path, first, metadata, until, 1)
                logins = self.logins
                sent = self._with_token(metadata)
                return self._attempt(path, request, until, sent, idempotent)
            except e.ClientClosed:
                raise
            except e.ClientError as failure:
                error = failure
                self._log_failure(attempt, failure)
            if not self._may_retry(error, logins, until, repeatable):
                break
            if self.monitor is not None:
                self.monitor.retrying(path, error)
        assert error is not None
        timed_out = isinstance(error, e.DeadlineExceeded | e.Cancelled)
        if timed_out and until is not None and self.io.now() >= until - EARLY_S:
            raise e.out_of_time(error.message, error.unprocessed, error.endpoint) from None
        raise error

    def _attempt(
        self,
        path: bytes,
        request: bytes,
        until: float | None,
        metadata: Metadata,
        idempotent: bool | LongPoll,
    ) -> bytes:
        """Send a request and return the encoded response.

        If a member is unavailable and certainly did not process the request, resend the request on
        another connection. Raise any other error.
        """
        rejected_by: Endpoint | None = None
        rejections = 0
        while True:
            connection = self._connected(until)
            left = None if until is None else until - self.io.now()
            if left is not None and left <= 0:
                self._pool.give(connection)
                raise self._deadline_error(tells_why=rejected_by is not None)
            check = self.check_of(connection, left, idempotent) if idempotent else None
            try:
                response = connection.unary(path, request, left, metadata, check)
            except e.ClientError as error:
                if rejected_by == connection.endpoint and isinstance(error, e.DeadlineExceeded):
                    error.message = self._deadline_error().message
                failure = _Failure(connection, error, left)
            except BaseException:
                self._pool.interrupted(connection)
                raise
            else:
                self._pool.give(connection)
                return response
            rejections += 1
            self._failed(path, failure, metadata, until, rejections)
            rejected_by = connection.endpoint

    def _failed(
        self, path: bytes, failure: _Failure, metadata: Metadata, until: float | None, count: int
    ) -> None:
        """Release a failed attempt's connection, and usually raise the attempt's error.

        If the error is Unavailable and no member processed the request, return instead of raising,
        so that the caller can resend the request. `count` is the number of its failed attempts.
        """
        connection, error, left = failure.connection, failure.error, failure.left
        if error.message == e.NO_LEADER and methods.REQUIRE_LEADER[0] in metadata:
            error.unprocessed = True  # The member rejected the request before processing it.
        hangs = (
            isinstance(error, e.DeadlineExceeded) and left is not None and left >= UNRESPONSIVE_S
        )
        serves = not isinstance(error, e.Unavailable) and not hangs
        error.endpoint = _text_of(connection)
        serves = serves and error.message != e.NOT_SUPPORTED_FOR_LEARNER
        if serves or self._awaits_leader(connection, error):
            self._pool.give(connection)
        else:
            self.leave(connection, error.message)
        if not (isinstance(error, e.Unavailable) and error.unprocessed):
            raise error
        self._last_connection_error = f"transport: {error.message}"
        if self.monitor is not None:
            self.monitor.retrying(path, error)
        # The first failovers need no pause, because another member may be healthy.
        if count >= len(self.endpoints) or connection.generation == self._pool.generation:
            self._pause(self._outage, until)

    def check_of(
        self, connection: Connection, timeout_s: float | None, poll: object = None
    ) -> Check | None:
        """Return the check that ends a request on a partitioned member, if there are others."""
        if isinstance(poll, LongPoll):
            return poll.around(self.check_of(connection, timeout_s))
        if len(self.endpoints) < 2 or (member := connection.endpoint) is None:
            return None

        def check(waited_s: float) -> None:
            new = Isolation(self.io, member, lambda some: self.child(some, logs_in=False))
            isolation = self._isolations.setdefault(member.text, new)
            metadata = self._with_token(methods.REQUIRE_LEADER)[1:]
            isolation.check(self._order, metadata, timeout_s or INFINITE_S, waited_s)

        return check

    def stream(
        self,
        path: bytes,
        metadata: Metadata = (),
        until: float | None = None,
        *,
        shares_token: bool = False,
        wanted: Callable[[], bool] = _always,
    ) -> Stream:
        """Open a stream, waiting for a connection and a token until the deadline `until`.

        The caller must `cancel` the stream when done. Raises ClientError. The wait for a connection
        also ends, with DeadlineExceeded, soon after `wanted()` becomes false.

        With `shares_token`, the stream uses the current token. If the server rejects that token,
        the caller must call `distrust_token` and open a new stream. Without `shares_token`, the
        stream gets a new token, unless the current token is at most `UNUSED_S` seconds old and no
        earlier stream has used it.
        """
        if self._needs_login(shares_token):
            self._log_in_for_stream(shares_token, until, wanted)
        if self.credentials is not None and not shares_token:
            self.credentials.unused_until = 0.0
        connection = self._connected(until, wanted)
        return connection.stream(path, self._with_token(metadata))

    @property
    def logins(self) -> int:
        """The number of completed logins, which identifies the current token."""
        return 0 if self.credentials is None else self.credentials.logins

    def _with_token(self, metadata: Metadata) -> Metadata:
        if self.credentials is None:
            return _USUAL if metadata is methods.REQUIRE_LEADER else (_API_VERSION, *metadata)
        token = self.credentials.token
        return (_API_VERSION, (b"token", token), *metadata) if token else (_API_VERSION, *metadata)

    def _may_retry(
        self, error: e.ClientError, logins: int, until: float | None, repeatable: bool
    ) -> bool:
        if isinstance(error, e.DeadlineExceeded | e.Cancelled):
            in_time = until is not None and self.io.now() < until
            return repeatable and in_time and not _is_local(error)
        if self.credentials is not None and error.message in e.STALE_TOKEN:
            self._renew(logins, until)
            # Retry if a login has completed since the failed attempt. This includes a login that
            # returned no token because authentication is now disabled.
            return self.credentials.logins > logins
        if error.message == e.NOT_SUPPORTED_FOR_LEARNER:
            return len(self.endpoints) > 1
        return repeatable and isinstance(error, e.Unavailable)

    def _log_failure(self, attempt: int, error: e.ClientError) -> None:
        authority = target_authority(self.endpoints[0].text)
        fields: dict[str, str | int] = {
            "target": f"etcd-endpoints://{id(self):#x}/{authority}",
            "attempt": attempt,
            "error": error.describe(),
        }
        self.log("warn", CALLER, "retrying of unary invoker failed", fields)

    # -- connections -------------------------------------------------------------------------------

    def connect(self, until: float | None, wanted: Callable[[], bool] = _always) -> None:
        """Wait until there is a connection. Raises ClientError, as `_connected` does."""
        self._pool.give(self._connected(until, wanted))

    def prepare(self, until: float | None) -> None:
        """Connect and log in, so that the next request is sent immediately. Raises ClientError."""
        self._log_in_first(until)
        self.connect(until)

    def _connected(self, until: float | None, wanted: Callable[[], bool] = _always) -> Connection:
        """Return a connection for one request.

        Raises DeadlineExceeded with `local=True` if the deadline `until` passes first, or if
        `wanted()` becomes false.
        """
        while (connection := self._pool.take()) is not None:
            if connection.usable:
                return connection
            self.leave(connection)
        if self._closed:
            raise e.ClientClosed()
        made = self._pool.dial(self._dial, until, wanted)
        if self._closed:
            if made is not None:
                self._pool.drop(made)
            raise e.ClientClosed()
        if made is None:
            raise self._deadline_error()
        return made

    def _dial(self, until: float | None, wanted: Callable[[], bool]) -> Connection:
        def is_needed() -> bool:
            return not self._closed and wanted()

        backoff, dial_s = Backoff(self.io, REDIAL_MAX_S), self.dial_first_s
        while is_needed():
            generation = self._pool.generation
            given_up = self.io.now() + dial_s
            given_up = given_up if until is None else min(until, given_up)
            try:
                if self._order[0].network == "srv":
                    self._order = self._members_of(self._order[0], given_up)
                    self.endpoints = list(self._order)
                connection = self.io.connect(self._order, given_up, is_needed)
            except DialTimeout as error:
                self._last_connection_error = _dial_text(error) or self._last_connection_error
                dial_s = min(dial_s * 2, DIAL_MAX_S)
                if given_up != until:
                    self._report_unreachable("no endpoint responds")
            except DialError as error:
                self._last_connection_error = _dial_text(error)
                self._order = self._given or self._order
                if is_needed():
                    self._report_unreachable(str(error))
            else:
                connection.generation = generation
                if self.monitor is not None and generation == self._pool.generation:
                    self.monitor.connected(_text_of(connection))
                return connection
            self._pause(backoff, until, wanted=wanted)
        raise e.ClientClosed() if self._closed else self._deadline_error()

    def _report_unreachable(self, cause: str) -> None:
        self.dial_failure = DialFailure(cause)
        if self.monitor is not None:
            if self.monitor.state == "connected":  # Only a new connection restores that state.
                self._pool.generation += 1
            self.monitor.unreachable(cause)

    def _members_of(self, domain: Endpoint, until: float) -> list[Endpoint]:
        """Resolve the domain's SRV records to endpoints. Raises DialError.

        This runs again whenever none of the previously discovered endpoints can be reached.
        """
        from petcd.client.srv import endpoints_of_domain  # Imported lazily: rarely needed.

        timeout_s = max(until - self.io.now(), 0.0)
        try:
            return self.io.ask(
                lambda: endpoints_of_domain(
                    domain.address, only_tls=domain.tls, timeout_s=timeout_s
                )
            )
        except OSError as error:
            raise DialError(str(error)) from None

    def add_endpoints(self, texts: Sequence[str]) -> None:
        """Add endpoints, to be tried after the existing ones.

        A TLS endpoint is skipped if no existing endpoint uses TLS. Likewise, a plaintext endpoint
        is skipped if all existing endpoints use TLS. In both cases, the channel is not configured
        for that kind of connection.
        """
        known = {endpoint.address for endpoint in self.endpoints}
        kinds = {endpoint.tls for endpoint in self.endpoints}
        for endpoint in map(parse_endpoint, texts):
            if endpoint.address not in known and endpoint.tls in kinds:
                known.add(endpoint.address)
                self.endpoints.append(endpoint)
                self._order = [*self._order, endpoint]

    def stream_failed(self, connection: Connection, error: e.ClientError) -> None:
        """Fail over after a stream's error, unless another member would respond alike."""
        is_rejected = isinstance(error, e.PermissionDenied | e.Unauthenticated)
        if not is_rejected and not self._awaits_leader(connection, error):
            self.leave(connection, error.message)

    def _awaits_leader(self, connection: Connection, error: e.ClientError) -> bool:
        if error.message != e.NO_LEADER or connection.generation != self._pool.generation:
            return False
        now, endpoint = self.io.now(), _text_of(connection)
        left_at, stay_s = self._stays.get(endpoint, (-INFINITE_S, 0.0))
        if now < left_at + stay_s:
            return True
        is_same_outage = now < left_at + 2 * STAY_MAX_S
        self._stays[endpoint] = now, min(2 * stay_s, STAY_MAX_S) if is_same_outage else STAY_FIRST_S
        return False

    def leave(
        self,
        connection: Connection,
        cause: str = "the connection was closed",
        *,
        in_use: bool = False,
    ) -> None:
        """Stop using `connection`, and fail over: make new requests try the next endpoint first.

        If the channel has already failed over since `connection` was opened, it only drops the
        connection and does not skip another endpoint. With `in_use`, its stream stays open.
        """
        if connection.generation == self._pool.generation:
            self._pool.generation += 1
            self._order = _rotated_after(self._order, connection.endpoint)
            if self.monitor is not None and not self._closed:
                self.monitor.left(_text_of(connection), cause, self._order[0].text)
        if self.io.shares_connections or not in_use:
            self._pool.drop(connection)

    def interrupted(self, connection: Connection) -> None:
        """Report that a signal or a cancellation interrupted a stream on `connection`."""
        self._pool.interrupted(connection)

    def sleep_until(self, moment: float, wanted: Callable[[], bool] = _always) -> None:
        """Sleep until `moment`, or until the channel is closed or `wanted()` becomes false."""
        while not self._closed and wanted() and (left := moment - self.io.now()) > 1e-6:
            self.io.sleep(min(left, WANTED_CHECK_S))

    def _pause(
        self,
        backoff: Backoff,
        until: float | None,
        cause: e.ClientError | None = None,
        wanted: Callable[[], bool] = _always,
    ) -> None:
        """Pause before a retry. Raises DeadlineExceeded if the deadline comes first."""
        resume_at = self.io.now() + backoff.pause_s(until)
        self.sleep_until(resume_at if until is None else min(resume_at, until), wanted)
        if until is not None and resume_at >= until and not self._closed:
            raise self._deadline_error() if cause is None else e.out_of_time(cause.message, True)

    def _deadline_error(self, *, tells_why: bool = True) -> e.DeadlineExceeded:
        """Build the timeout error for a request that no member has processed."""
        if not (tells_why and self._last_connection_error):
            return e.out_of_time(e.CONTEXT_DEADLINE, unprocessed=True)
        text = f'last connection error: connection error: desc = "{self._last_connection_error}"'
        return e.out_of_time(f"latest balancer error: {text}", unprocessed=True)

    def child(self, endpoints: Sequence[Endpoint], *, logs_in: bool = True) -> Channel:
        """Create a channel with its own connections. Raises ClientClosed.

        Closing this channel also closes the new channel.
        """
        other = Channel(
            endpoints=endpoints,
            io=self.io,
            credentials=self.credentials if logs_in else None,
            dial_timeout_s=self.dial_timeout_s,
        )
        other._parent = self
        self._children.add(other)
        # Check `_closed` only after adding the new channel to `_children`. If `close` runs
        # concurrently, either it finds the new channel and closes it, or this check sees that
        # `_closed` is set.
        if self._closed:
            self._children.discard(other)
            raise e.ClientClosed()
        return other

    def close(self) -> None:
        """Close all connections. Requests in flight fail, and no new requests can be made."""
        self._closed = True
        for other in self._children.copy():
            other.close()
        if self._parent is not None:
            self._parent._children.discard(self)
        self._pool.close()
        for isolation in self._isolations.copy().values():
            isolation.join()

    # -- credentials -------------------------------------------------------------------------------

    def _log_in_first(self, until: float | None) -> None:
        if self.credentials is not None and not self.credentials.logins:
            self._renew(0, until)

    def _needs_login(self, shares_token: bool) -> bool:
        credentials = self.credentials
        if credentials is None or not credentials.user or not credentials.password:
            return False
        if credentials.logins <= credentials.rejected:
            return True
        is_used = self.io.now() > credentials.unused_until
        return not shares_token and is_used and bool(credentials.token)

    def _log_in_for_stream(
        self, shares_token: bool, until: float | None, wanted: Callable[[], bool]
    ) -> None:
        logins = self.logins
        if not logins and not shares_token:  # As in the Go client, the dial timeout applies.
            self._renew(0, until)
        while self.logins == logins:
            self.connect(until, wanted)
            try:
                self._renew(logins, until)
            # The member is restarting, or an election is in progress.
            except e.Unavailable, e.DeadlineExceeded:
                self._pause(self._outage, until, wanted=wanted)

    def distrust_token(self, logins: int) -> None:
        """Report that the server rejected a stream's token, which `logins` identifies.

        The next stream logs in again, unless that token has already been replaced.
        """
        if self.credentials is not None:
            self.credentials.rejected = max(self.credentials.rejected, logins)

    def _renew(self, logins: int, until: float | None) -> None:
        """Log in again, unless another request has already done so.

        `logins` is the value of `Credentials.logins` that the caller saw with the old token. If the
        counter has changed, the token has already been replaced.
        """
        credentials = self.credentials
        assert credentials is not None
        holder = object()
        try:
            if not credentials.renewing.acquire(until, holder):
                raise self._deadline_error()
            if credentials.logins == logins:
                self._log_in_until(until)
            # `finally` alone is not enough: a signal handler can raise at the start of `release`.
            credentials.renewing.release(holder)
        except e.ClientError as error:
            error.unprocessed = True  # The request that needs the token was never sent.
            raise
        finally:
            credentials.renewing.release(holder)

    def _log_in_until(self, until: float | None) -> None:
        """Log in, retrying through a restart or an election until the deadline."""
        while True:
            try:
                return self.log_in(until, is_retried=True)
            except e.Cancelled as error:  # etcd resets the stream when the deadline passes.
                if until is None or self.io.now() < until - EARLY_S:
                    raise
                raise e.out_of_time(error.message, True, error.endpoint) from None
            except e.Unavailable as error:
                # If the error has `unprocessed` set, the channel's `Io` object has given up
                # connecting, so do not retry the login. For example,
                # `compat.etcd3.connecting.FailFastIo` gives up after one connection attempt.
                if error.unprocessed:
                    raise
                self._pause(self._outage, until)

    def log_in(self, until: float | None = None, *, is_retried: bool = False) -> None:
        """Get a token for the credentials. The token is empty if authentication is disabled."""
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
            response = self._attempt(
                methods.AUTHENTICATE, request.encode(), until, (_API_VERSION,), is_retried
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
        if self.monitor is not None:
            self.monitor.logged_in(credentials.user)


def _rotated_after(order: list[Endpoint], left: Endpoint | None) -> list[Endpoint]:
    """Rotate `order` so that it starts with the endpoint that follows `left`, the endpoint that the
    channel has just stopped using."""
    for at, endpoint in enumerate(order, 1):
        if endpoint is left:
            return order[at:] + order[:at]
    return order


def _text_of(connection: Connection) -> str:
    return connection.endpoint.text if connection.endpoint else ""


def _is_local(error: e.ClientError) -> bool:
    return isinstance(error, e.DeadlineExceeded) and error.local


def _dial_text(error: DialError) -> str:
    reason = str(error)
    if error.in_handshake:
        return f"transport: authentication handshake failed: {reason}"
    if error.connected:
        return f"transport: {reason}"
    return f"transport: Error while dialing {reason}" if reason else ""
