"""The client's exception hierarchy, with one class per gRPC status code.

```
ClientError
  Cancelled  Unknown  InvalidArgument  DeadlineExceeded  NotFound  AlreadyExists
  PermissionDenied  ResourceExhausted  FailedPrecondition  Aborted  OutOfRange
  Unimplemented  Internal  Unavailable  DataLoss  Unauthenticated
  OutcomeUnknown  ClientClosed  BadValue
  Compacted (an OutOfRange)  Overloaded (a ResourceExhausted)
```

`str(error)` is the message that users see. In the Python API, the message names the operation and
the endpoint, which `ClientError.during` records. In `etcdctl`, etcd's own messages ("etcdserver:
...") appear unchanged, because users and scripts match them. Other messages appear there in the Go
client's format: `rpc error: code = ... desc = ...`.
"""

lazy from typing import Self

from petcd.transport.grpc_status import NOT_APPLIED, status_text
lazy from petcd.client.failures import Failure, failure_in
lazy from petcd.transport.http2.client_call import ClientCall

CONTEXT_DEADLINE = "context deadline exceeded"

# Server messages that the client recognizes.
NO_LEADER = "etcdserver: no leader"
LEASE_NOT_FOUND = "etcdserver: requested lease not found"
COMPACTED = "etcdserver: mvcc: required revision has been compacted"
EVENTS_TOO_LARGE = "petcd: the events of revision "  # the start of a watch's cancel reason
NO_SPACE = "etcdserver: mvcc: database space exceeded"
PERMISSION_DENIED = "etcdserver: permission denied"
AUTH_NOT_ENABLED = "etcdserver: authentication is not enabled"
INVALID_AUTH_TOKEN = "etcdserver: invalid auth token"
AUTH_OLD_REVISION = "etcdserver: revision of auth store is old"
ROOT_ROLE_NOT_GRANTED = "etcdserver: root user does not have root role"
USER_EMPTY = "etcdserver: user name is empty"
_STALE_TOKEN_3_5 = ("auth: invalid auth token", "auth: user name is empty")  # maintenance calls
STALE_TOKEN = (INVALID_AUTH_TOKEN, AUTH_OLD_REVISION, USER_EMPTY, *_STALE_TOKEN_3_5)
"""The messages of the errors that a new login can resolve."""
NOT_SUPPORTED_FOR_LEARNER = "etcdserver: rpc not supported for learner"


class ClientError(Exception):
    """The base class of all errors from client requests.

    Attributes:
        message (str): The error message from the server or the transport.
        code (int): The gRPC status code.
        unprocessed (bool): Whether the server certainly did not apply the request, so that a retry
            is safe.
        call (str): The operation that failed, such as `"put 'a'"`. Empty if unknown.
        endpoint (str): The endpoint or endpoints that were tried. Empty if unknown.

    Example:
        ```python
        try:
            client.put("greeting", "hello")
        except petcd.errors.OutcomeUnknown:
            print("the write may have been applied")
        except petcd.errors.ClientError as error:
            print(error.call, "failed:", error.message)
        ```
    """

    code = 2
    call = ""
    endpoint = ""

    def __init__(self, message: str, code: int | None = None, unprocessed: bool = False) -> None:
        super().__init__(message)
        self.message = message
        self.unprocessed = unprocessed
        if code is not None:
            self.code = code

    def describe(self) -> str:
        """Return the status in gRPC's format: `rpc error: code = ... desc = ...`."""
        return status_text(self.code, self.message)

    def during(self, call: str, endpoint: str = "") -> Self:
        """Record which operation failed, for use in the error's message.

        Args:
            call: A description of the operation.
            endpoint: The endpoint that was tried. Ignored if the error already has an endpoint.

        Returns:
            This error.
        """
        self.call = call
        self.endpoint = self.endpoint or endpoint
        return self

    def explain(self) -> str:
        """Return the cause of the error, without the operation, endpoint or status code."""
        return self.message

    def __str__(self) -> str:
        if self.call:
            where = f" at {self.endpoint}" if self.endpoint else ""
            return f"{self.call}{where}: {self.explain()}"
        return self.message if self.message.startswith("etcdserver: ") else self.describe()


class Cancelled(ClientError):
    """The request or watch was cancelled."""

    code = 1


class Unknown(ClientError):
    """An error that fits no other class, including a response that is not valid gRPC."""


class InvalidArgument(ClientError):
    """The request is invalid regardless of the cluster's state, so a retry will not help."""

    code = 3

    def __str__(self) -> str:
        return self.message if self.unprocessed and not self.call else super().__str__()


class DeadlineExceeded(ClientError, TimeoutError):
    """The request timed out. This error is also a built-in `TimeoutError`.

    For a write, this error means that nothing was changed. A write that timed out after it was sent
    raises `OutcomeUnknown` instead.

    Attributes:
        local (bool): Whether the client's own deadline expired, rather than one on the server.
    """

    code = 4

    def __init__(self, message: str, code: int | None = None, local: bool = False) -> None:
        super().__init__(message, code)
        self.local = local

    def explain(self) -> str:
        """Return a timeout message that includes the last connection error, if there was one."""
        why = timeout_cause(self)
        return f"timed out: {why}" if why else "timed out"

    def __str__(self) -> str:
        return CONTEXT_DEADLINE if self.local and not self.call else super().__str__()


class NotFound(ClientError):
    """The requested lease, member or other resource does not exist."""

    code = 5


class AlreadyExists(ClientError):
    """The resource to be created already exists."""

    code = 6


class PermissionDenied(ClientError):
    """The user does not have permission for this operation."""

    code = 7


class ResourceExhausted(ClientError):
    """A limit was exceeded, such as the storage quota, a message size or a queue's capacity."""

    code = 8


class FailedPrecondition(ClientError):
    """The cluster's current state does not allow this operation."""

    code = 9


class Aborted(ClientError):
    """The operation was aborted and can be retried.

    As the `error` of a recipe, it means that the application's task, health check or callback has
    failed. `__cause__` holds the exception, if there was one.
    """

    code = 10


class OutOfRange(ClientError):
    """The requested revision is in the future or has been compacted."""

    code = 11


class Unimplemented(ClientError):
    """The server does not support this operation. A newer version might."""

    code = 12


class Internal(ClientError):
    """The client or the server violated the protocol, or had an internal error."""

    code = 13


class Unavailable(ClientError):
    """There is no connection or no leader, or the server is stopping. A retry often succeeds."""

    code = 14


class DataLoss(ClientError):
    """The server's data is corrupt."""

    code = 15


class Unauthenticated(ClientError):
    """The auth token is missing or no longer valid."""

    code = 16


_CLASSES: list[type[ClientError]] = ClientError.__subclasses__()
_BY_CODE = {cls.code: cls for cls in _CLASSES}


class Compacted(OutOfRange):
    """The requested revision has been compacted.

    Attributes:
        revision (int): The oldest revision still available, or 0 if the server did not report it.
    """

    revision = 0


class Overloaded(ResourceExhausted):
    """A petcd member rejected the request because of its current load or a rate limit.

    The request had no effect, so it is safe to retry after a pause, even if it is a write.
    """


class OutcomeUnknown(ClientError):
    """A write was sent but not confirmed. It may have been applied, or may be applied later.

    The client never retries such a write. Retry it yourself only if it is idempotent, or after
    reading the key to check whether the write was applied. `__cause__` holds the underlying error.

    etcd and petcd before 0.8.0 can apply a write and still report that the storage quota is
    exceeded. With these servers, that report is an `OutcomeUnknown` too.
    """

    def explain(self) -> str:
        """Return the cause of the error, followed by advice on retrying."""
        return f"{self.message}; the write may have been applied, so read before you retry"


class ClientClosed(ClientError):
    """The client has been closed. Create a new client."""

    def __init__(self, message: str = "the client is closed; create a new client") -> None:
        super().__init__(message, unprocessed=True)


class BadValue(ClientError, ValueError):
    """A stored value cannot be decoded. `KeyValue.raw_value` still has its bytes."""

    def __str__(self) -> str:
        return self.message


TRANSIENT = (Unavailable, DeadlineExceeded, OutcomeUnknown, Overloaded)
"""The classes of the errors after which a retry may succeed. `is_transient` is more exact."""


def timeout_cause(error: DeadlineExceeded) -> str:
    """Return the last connection error before a timeout, or "". The message has grpc-go's form."""
    why = error.message.removesuffix(CONTEXT_DEADLINE).rpartition('desc = "')[2].rstrip('"')
    return why.removeprefix("transport: ").removeprefix("Error while dialing ")


def is_transient(error: ClientError) -> bool:
    """Return whether a retry may succeed without a change of the configuration.

    A timeout is not transient if TLS or the protocol was the reason that no connection was made,
    and an unknown outcome is not transient if the storage quota was exceeded.
    """
    lasting = (Failure.TLS, Failure.NOT_GRPC, Failure.NO_SPACE)
    return isinstance(error, TRANSIENT) and failure_in(error.message) not in lasting


def error_of(code: int, message: str, unprocessed: bool = False) -> ClientError:
    """Build the exception for a non-zero gRPC status."""
    cls = Compacted if message == COMPACTED else _BY_CODE.get(code, ClientError)
    # Released members mark these errors only by their wording, so the wording is protocol.
    if cls is ResourceExhausted and message.startswith("petcd: "):
        cls, unprocessed = Overloaded if "retry later" in message else cls, True
    error = cls(message, code)
    error.unprocessed = unprocessed
    return error


_CLASS_BY_TEXT: dict[type[ClientError], tuple[str, ...]] = {
    InvalidArgument: (
        "too many operations in txn request",
        "request is too large",
        "key not found",
    ),
    NotFound: ("requested lease not found",),
    PermissionDenied: ("permission denied",),
    ResourceExhausted: ("mvcc: database space exceeded",),
    OutOfRange: ("mvcc: required revision is a future revision",),
    Unavailable: (
        *("no leader", "leader changed", "server stopped", "request timed out"),
        "request timed out, possibly due to previous leader failure",
        "request timed out, possibly due to connection lost",
        "request timed out, waiting for the applied index took too long",
    ),
}


def classified(error: ClientError) -> ClientError:
    """Return the error that a member sent, if etcd's gRPC proxy has replaced its code by Unknown.

    The Go client also recognizes these errors by their text. The result keeps the received code.
    """
    if type(error) is Unknown:
        for cls, texts in _CLASS_BY_TEXT.items():
            if any(error.message == f"etcdserver: {text}" for text in texts):
                return cls(error.message, error.code, error.unprocessed).during("", error.endpoint)
    return error


def invalid(message: str) -> InvalidArgument:
    """Build the error for a request that the client rejects without sending it."""
    return InvalidArgument(message, unprocessed=True)


def callback_failed(what: str, cause: BaseException) -> Aborted:
    """Build the `error` of a recipe in which `what`, a function of the application, has raised."""
    error = Aborted(f"raised {cause!r:.200}").during(what)
    error.__cause__ = cause
    return error


def out_of_time(message: str, unprocessed: bool, endpoint: str = "") -> DeadlineExceeded:
    """Build the error for an expired client-side deadline."""
    error = DeadlineExceeded(message, local=True)
    error.unprocessed = unprocessed
    error.endpoint = endpoint
    return error


def raise_end(call: ClientCall) -> None:
    """Raise the exception that corresponds to the gRPC status of a finished call. Do nothing if the
    status is OK."""
    if call.status:
        raise error_of(call.status, call.details, call.unprocessed or NOT_APPLIED in call.trailers)
