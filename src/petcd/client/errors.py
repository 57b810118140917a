"""What can go wrong with a call: one tree of exceptions, a class per gRPC code.

```
ClientError
  Cancelled  Unknown  InvalidArgument  DeadlineExceeded  NotFound  AlreadyExists
  PermissionDenied  ResourceExhausted  FailedPrecondition  Aborted  OutOfRange
  Unimplemented  Internal  Unavailable  DataLoss  Unauthenticated
  OutcomeUnknown  ClientClosed  BadValue
```

`str(error)` is what a user sees.  Errors of a Python program name the call and where it was tried
(`ClientError.during`).  For `etcdctl` texts of etcd itself ("etcdserver: ...") stand alone, since
users and scripts know them; anything else is shown with its code, as Go clients show it.
"""

from __future__ import annotations

from petcd.transport.grpc_status import status_text

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    from typing import Self

    from petcd.transport.http2.client_call import ClientCall

CONTEXT_DEADLINE = "context deadline exceeded"

# Texts that the client acts on.
NO_LEADER = "etcdserver: no leader"
LEASE_NOT_FOUND = "etcdserver: requested lease not found"
COMPACTED = "etcdserver: mvcc: required revision has been compacted"
PERMISSION_DENIED = "etcdserver: permission denied"
AUTH_NOT_ENABLED = "etcdserver: authentication is not enabled"
INVALID_AUTH_TOKEN = "etcdserver: invalid auth token"
AUTH_OLD_REVISION = "etcdserver: revision of auth store is old"
ROOT_ROLE_NOT_GRANTED = "etcdserver: root user does not have root role"
USER_EMPTY = "etcdserver: user name is empty"
RESPONSE_LOST_PREFIX = "petcd: the write was applied, but its response was lost"
NOT_SUPPORTED_FOR_LEARNER = "etcdserver: rpc not supported for learner"


class ClientError(Exception):
    """A call that failed.  `code` is the gRPC code, `message` the server's or transport's text.

    `unprocessed` tells that the server certainly did not act on the call.  `call` says what was
    tried ("put 'a'") and `endpoint` where; both are empty in commands.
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
        """Code and text, as gRPC's status prints them."""
        return status_text(self.code, self.message)

    def during(self, call: str, endpoint: str = "") -> Self:
        """The same error, which now tells what was tried, and where unless it knows that."""
        self.call = call
        self.endpoint = self.endpoint or endpoint
        return self

    def explain(self) -> str:
        """The text for a program that knows the class already."""
        return self.message

    def __str__(self) -> str:
        if self.call:
            where = f" at {self.endpoint}" if self.endpoint else ""
            return f"{self.call}{where}: {self.explain()}"
        return self.message if self.message.startswith("etcdserver: ") else self.describe()


class Cancelled(ClientError):
    """The call was given up by its caller."""

    code = 1


class Unknown(ClientError):
    """Anything else, also answers that are not gRPC."""


class InvalidArgument(ClientError):
    """The request makes no sense, whatever the state."""

    code = 3

    def __str__(self) -> str:
        return self.message if self.unprocessed and not self.call else super().__str__()


class DeadlineExceeded(ClientError):
    """Not answered in time.  `local` when it was our own deadline that passed."""

    code = 4

    def __init__(self, message: str, code: int | None = None, local: bool = False) -> None:
        super().__init__(message, code)
        self.local = local

    def explain(self) -> str:
        """What came in the way, where that is known, without Go's words around it."""
        why = self.message.removesuffix(CONTEXT_DEADLINE).rpartition('desc = "')[2].rstrip('"')
        why = why.removeprefix("transport: ").removeprefix("Error while dialing ")
        return f"no answer in time: {why}" if why else "no answer in time"

    def __str__(self) -> str:
        return CONTEXT_DEADLINE if self.local and not self.call else super().__str__()


class NotFound(ClientError):
    """There is no such key, lease, member, ..."""

    code = 5


class AlreadyExists(ClientError):
    """What was to be made is there already."""

    code = 6


class PermissionDenied(ClientError):
    """The user may not do this."""

    code = 7


class ResourceExhausted(ClientError):
    """Out of space, or too large."""

    code = 8


class FailedPrecondition(ClientError):
    """Not in this state of the cluster."""

    code = 9


class Aborted(ClientError):
    """Interrupted; may be tried again."""

    code = 10


class OutOfRange(ClientError):
    """A revision that is compacted or in the future."""

    code = 11


class Unimplemented(ClientError):
    """The server does not know this call."""

    code = 12


class Internal(ClientError):
    """One side broke the protocol."""

    code = 13


class Unavailable(ClientError):
    """No connection, no leader, or the server is stopping; will often work again soon."""

    code = 14


class DataLoss(ClientError):
    """The server's data is damaged."""

    code = 15


class Unauthenticated(ClientError):
    """The token is missing or no longer valid."""

    code = 16


_CLASSES: list[type[ClientError]] = ClientError.__subclasses__()
_BY_CODE = {cls.code: cls for cls in _CLASSES}


class Compacted(OutOfRange):
    """The history that was asked for is gone.  `revision` is the oldest that is left, 0 when the
    server did not say."""

    revision = 0


class OutcomeUnknown(ClientError):
    """A write was sent, and no answer came: it may have happened or not, or may happen yet.

    It is never repeated by itself.  `__cause__` says what went wrong.
    """

    def explain(self) -> str:
        """With the way out."""
        return f"{self.message}; the write may have happened: read before you repeat it"


class ClientClosed(ClientError):
    """`close()` was called on this client."""

    def __init__(self, message: str = "the client is closed; make a new one") -> None:
        super().__init__(message, unprocessed=True)


class BadValue(ClientError, ValueError):
    """A key holds bytes that the client's codec cannot read."""

    def __str__(self) -> str:
        return self.message


def error_of(code: int, message: str, unprocessed: bool = False) -> ClientError:
    """The exception for a gRPC status that is not 0."""
    cls = Compacted if message == COMPACTED else _BY_CODE.get(code, ClientError)
    error = cls(message, code)
    error.unprocessed = unprocessed
    return error


def invalid(message: str) -> InvalidArgument:
    """What the client itself finds wrong with a call, which is not sent."""
    return InvalidArgument(message, unprocessed=True)


def out_of_time(message: str, unprocessed: bool, endpoint: str = "") -> DeadlineExceeded:
    """Our own deadline has passed."""
    error = DeadlineExceeded(message, local=True)
    error.unprocessed = unprocessed
    error.endpoint = endpoint
    return error


def raise_end(call: ClientCall) -> None:
    """Raise what a call ended with, unless it ended well."""
    if call.status:
        raise error_of(call.status, call.details, call.unprocessed)
