"""The exceptions of python-etcd3, and the mapping from petcd's exceptions to them."""

import sys
from enum import Enum, IntEnum

from petcd.client import errors as e
from petcd.compat.etcd3.combined import combined


class Etcd3Exception(Exception):
    """The base class of all errors from `Etcd3Client` requests."""


class WatchTimedOut(Etcd3Exception):
    """A watch was not created, or received no event, within its timeout."""


class LockTimedOut(Etcd3Exception, TimeoutError):
    """A `with` statement did not acquire its lock in time. python-etcd3 has no such exception."""


class InternalServerError(Etcd3Exception):
    """The client or the server violated the protocol, or had an internal error."""


class ConnectionFailedError(Etcd3Exception):
    """No member could be reached, or the connection was lost during the request."""

    def __str__(self) -> str:
        return "etcd connection failed"


class ConnectionTimeoutError(Etcd3Exception):
    """The request timed out."""

    def __str__(self) -> str:
        return "etcd connection timeout"


class PreconditionFailedError(Etcd3Exception):
    """The cluster's current state does not allow this operation."""


class RevisionCompactedError(Etcd3Exception):
    """A watch needs history that has been compacted.

    Attributes:
        compacted_revision (int): The oldest revision still available.
    """

    def __init__(self, compacted_revision: int) -> None:
        self.compacted_revision = compacted_revision
        super().__init__()

    def __reduce__(self) -> tuple[object, ...]:
        return type(self), (self.compacted_revision,), vars(self)


class StatusCode(IntEnum):
    """The gRPC status codes, which equal the members of `grpc.StatusCode` with the same names."""

    CANCELLED = 1
    UNKNOWN = 2
    INVALID_ARGUMENT = 3
    DEADLINE_EXCEEDED = 4
    NOT_FOUND = 5
    ALREADY_EXISTS = 6
    PERMISSION_DENIED = 7
    RESOURCE_EXHAUSTED = 8
    FAILED_PRECONDITION = 9
    ABORTED = 10
    OUT_OF_RANGE = 11
    UNIMPLEMENTED = 12
    INTERNAL = 13
    UNAVAILABLE = 14
    DATA_LOSS = 15
    UNAUTHENTICATED = 16

    def __eq__(self, other: object) -> bool:
        if isinstance(other, Enum) and type(other).__name__ == "StatusCode":
            return other.name == self.name
        return int.__eq__(self, other)

    def __ne__(self, other: object) -> bool:
        return not self == other

    __hash__ = int.__hash__


class RpcError(Etcd3Exception):
    """A server error that has no more specific exception class in this module.

    python-etcd3 raises `grpc.RpcError` for these errors. If the application has imported grpcio,
    the raised exception is an instance of both classes.
    """

    def __init__(self, error: e.ClientError) -> None:
        super().__init__(str(error))
        self._error = error

    def code(self) -> StatusCode:
        """Return the gRPC status code."""
        known = self._error.code in StatusCode._value2member_map_
        return StatusCode(self._error.code) if known else StatusCode.UNKNOWN

    def details(self) -> str:
        """Return the server's error message."""
        return self._error.message


_BY_CODE: dict[int, type[Etcd3Exception]] = {
    e.DeadlineExceeded.code: ConnectionTimeoutError,
    e.FailedPrecondition.code: PreconditionFailedError,
    e.Internal.code: InternalServerError,
    e.Unavailable.code: ConnectionFailedError,
}


def translated(error: e.ClientError) -> Exception:
    """Return the python-etcd3 exception that corresponds to `error`."""
    if isinstance(error, e.Compacted) and error.revision:
        return RevisionCompactedError(error.revision)
    if isinstance(error, e.ClientClosed):
        return combined(RpcError, ValueError, error)
    if error.code in _BY_CODE:
        return _BY_CODE[error.code](str(error))
    grpc_error = getattr(sys.modules.get("grpc"), "RpcError", None)
    return (
        combined(RpcError, grpc_error, error) if isinstance(grpc_error, type) else RpcError(error)
    )
