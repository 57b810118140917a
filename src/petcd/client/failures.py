"""Translates the error texts of servers and connections into types.

gRPC gives several failures one status code, and only the text tells them apart. The texts are
etcd's and grpc-go's, and differ in their prefixes between etcd's releases and its proxy. Pass an
error's `message`, never `str(error)`, which also has the caller's keys and endpoints.
"""

from enum import Enum, auto


class Failure(Enum):
    """Why a request has failed."""

    OTHER = auto()
    NO_SPACE = auto()
    TOO_MANY_OPERATIONS = auto()  # --max-txn-ops
    TOO_LARGE = auto()  # --max-request-bytes, or gRPC's limit
    UNHEALTHY_CLUSTER = auto()  # A membership change would endanger the quorum.
    RETIRED = auto()  # An operator has removed the member that wants to join.
    NO_USER = auto()
    WRONG_PASSWORD = auto()
    INVALID_TOKEN = auto()
    PERMISSION_DENIED = auto()
    REFUSED = auto()  # The host responds, but nothing listens at the port.
    TLS = auto()
    NOT_GRPC = auto()  # The server expects TLS, or another protocol.


# The first match counts. RETIRED quotes a name, and a TLS error may quote other errors.
_TEXTS = {
    Failure.RETIRED: ("an operator has removed this member",),
    Failure.TLS: ("x509: ", "tls: "),
    Failure.NOT_GRPC: ("the server speaks TLS", "the server does not speak HTTP/2"),
    Failure.NO_SPACE: ("database space exceeded",),
    Failure.TOO_MANY_OPERATIONS: ("too many operations",),
    Failure.TOO_LARGE: ("request is too large", "larger than max"),
    Failure.UNHEALTHY_CLUSTER: ("unhealthy cluster",),
    Failure.NO_USER: ("user name is empty", "user name not found"),
    Failure.WRONG_PASSWORD: ("authentication failed",),
    Failure.INVALID_TOKEN: ("invalid auth token",),
    Failure.PERMISSION_DENIED: ("permission denied",),
    Failure.REFUSED: ("refused",),
}


def failure_in(message: str) -> Failure:
    """Return the failure that the message of a status or of a connection error describes."""
    found = (each for each, texts in _TEXTS.items() if any(text in message for text in texts))
    return next(found, Failure.OTHER)


_LOST_PREFIXES = (
    "petcd: the write was applied, but its response was lost",
    "stream terminated by RST_STREAM",  # also from a proxy
    "context deadline exceeded",  # etcd sends its timeouts and cancellations with the code Unknown.
    "context canceled",
)


def is_response_lost(message: str) -> bool:
    """Return whether a request may have been applied, whatever the status code says."""
    return message.startswith(_LOST_PREFIXES)


class CertificateProblem(Enum):
    """What a failed TLS handshake shows about the certificates."""

    EXPIRED = auto()  # the server's certificate or the client's
    CLIENT_REJECTED = auto()


def certificate_problems_in(message: str) -> set[CertificateProblem]:
    """Return what the message of a connection error says about the certificates."""
    alert, found = message.partition("remote error: tls: ")[2], set()
    if "certificate" in alert or "unknown ca" in alert:
        found.add(CertificateProblem.CLIENT_REJECTED)
    if "expired" in message:
        found.add(CertificateProblem.EXPIRED)
    return found
