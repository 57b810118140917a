"""gRPC over HTTP/2: status codes, `grpc-message` escaping, `grpc-timeout`, metadata values.

Source: the specification "gRPC over HTTP2". The error texts match grpc-go's.
"""

from binascii import Error as Base64Error
from binascii import a2b_base64, b2a_base64

from petcd.transport.http2.frame_format import (
    CANCEL,
    ENHANCE_YOUR_CALM,
    ERROR_NAMES,
    FLOW_CONTROL_ERROR,
    INADEQUATE_SECURITY,
    REFUSED_STREAM,
)

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    from typing import Final

OK: Final = 0
CANCELLED: Final = 1
UNKNOWN: Final = 2
INVALID_ARGUMENT: Final = 3
DEADLINE_EXCEEDED: Final = 4
NOT_FOUND: Final = 5
ALREADY_EXISTS: Final = 6
PERMISSION_DENIED: Final = 7
RESOURCE_EXHAUSTED: Final = 8
FAILED_PRECONDITION: Final = 9
ABORTED: Final = 10
OUT_OF_RANGE: Final = 11
UNIMPLEMENTED: Final = 12
INTERNAL: Final = 13
UNAVAILABLE: Final = 14
DATA_LOSS: Final = 15
UNAUTHENTICATED: Final = 16

CODE_NAMES: Final = (
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
)
"""Go's names of the status codes, indexed by code. Error messages and metrics use them."""

_TIMEOUT_UNITS: Final = {
    ord("H"): 3600.0,
    ord("M"): 60.0,
    ord("S"): 1.0,
    ord("m"): 1e-3,
    ord("u"): 1e-6,
    ord("n"): 1e-9,
}
_TIMEOUT_S_MAX: Final = 292.0 * 365 * 86400
"""The longest timeout, about 292 years. It matches grpc-go, which stores timeouts as an int64 of
nanoseconds and reduces longer ones to that maximum."""
_PLAIN: Final = frozenset(range(0x20, 0x7F)) - {0x25}


def status_text(code: int, message: str) -> str:
    """Format a status as grpc-go prints it. etcd sends this form when it rejects a watch."""
    name = CODE_NAMES[code] if code < len(CODE_NAMES) else f"Code({code})"
    return f"rpc error: code = {name} desc = {message}"


def status_message(text: str) -> str:
    """Extract the message from a string formatted by `status_text`. Return any other string
    unchanged."""
    if text.startswith("rpc error: code = ") and " desc = " in text:
        return text.partition(" desc = ")[2]
    return text


def percent_encode(message: str) -> bytes:
    """Encode a `grpc-message` value as UTF-8 with percent-encoding.

    `%` and every byte that is not printable ASCII are written as %XX.
    """
    raw = message.encode("utf-8", "replace")
    if all(byte in _PLAIN for byte in raw):
        return raw
    return b"".join([bytes((b,)) if b in _PLAIN else b"%%%02X" % b for b in raw])


def percent_decode(value: bytes) -> str:
    """Decode a percent-encoded `grpc-message` value.

    A `%` that does not start a valid escape is kept, and invalid UTF-8 becomes U+FFFD.
    """
    if b"%" not in value:
        return value.decode("utf-8", "replace")
    head, *rest = value.split(b"%")
    out = [head]
    for piece in rest:
        try:
            out.append(
                bytes.fromhex(piece[:2].decode("ascii")) + piece[2:]
                if len(piece) > 1
                else b"%" + piece
            )
        except ValueError:
            out.append(b"%" + piece)
    return b"".join(out).decode("utf-8", "replace")


def parse_timeout(value: bytes) -> float:
    """Parse a `grpc-timeout` header value into seconds.

    For an invalid value, raises ValueError with the same message as grpc-go.
    """
    digits = value[:-1]
    if len(value) <= 9 and digits.isdigit():
        unit = _TIMEOUT_UNITS.get(value[-1])
        if unit is not None:
            return min(int(digits) * unit, _TIMEOUT_S_MAX)
    raise ValueError(_timeout_fault(value))


def _timeout_fault(value: bytes) -> str:
    text = value.decode("utf-8", "replace")
    if len(value) < 2:
        return f'transport: timeout string is too short: "{text}"'
    if len(value) > 9:
        return f'transport: timeout string is too long: "{text}"'
    if value[-1] not in _TIMEOUT_UNITS:
        return f'transport: timeout unit is not recognized: "{text}"'
    return f'strconv.ParseUint: parsing "{text[:-1]}": invalid syntax'


def format_timeout(seconds: float) -> bytes:
    """Format a `grpc-timeout` of at most eight digits. Rounding is upward, so that the call never
    times out early."""
    if seconds <= 0:
        return b"0n"
    seconds = min(seconds, 99_999_999 * 3600.0)
    for unit, size in ((b"u", 1e-6), (b"m", 1e-3), (b"S", 1.0), (b"M", 60.0)):
        count = int(seconds / size)
        if count * size < seconds:
            count += 1
        if count < 100_000_000:
            return b"%d%s" % (count, unit)
    return b"%dH" % min(int(seconds / 3600) + 1, 99_999_999)


def decode_binary(value: bytes) -> bytes:
    """Decode a `-bin` metadata value (base64 with or without padding). Raises ValueError."""
    try:
        return a2b_base64(value + b"=" * (-len(value) % 4), strict_mode=True)
    except Base64Error as error:
        raise ValueError(f"illegal base64 data: {error}") from None


def encode_binary(value: bytes) -> bytes:
    """Encode a `-bin` metadata value as base64 without padding."""
    return b2a_base64(value, newline=False).rstrip(b"=")


def is_grpc(content_type: bytes) -> bool:
    """Whether a content-type names gRPC: `application/grpc`, with an optional `+codec` or
    `;parameters`."""
    return content_type[:16] == b"application/grpc" and content_type[16:17] in (b"", b"+", b";")


_OF_HTTP: Final = {
    400: INTERNAL,
    401: UNAUTHENTICATED,
    403: PERMISSION_DENIED,
    404: UNIMPLEMENTED,
    429: UNAVAILABLE,
    502: UNAVAILABLE,
    503: UNAVAILABLE,
    504: UNAVAILABLE,
}
_OF_RESET: Final = {
    FLOW_CONTROL_ERROR: RESOURCE_EXHAUSTED,
    REFUSED_STREAM: UNAVAILABLE,
    CANCEL: CANCELLED,
    ENHANCE_YOUR_CALM: RESOURCE_EXHAUSTED,
    INADEQUATE_SECURITY: PERMISSION_DENIED,
}
# The trailer of an error whose message does not tell that the request had no effect.
NOT_APPLIED: Final = (b"petcd-applied", b"false")


def status_of_http(http_status: int) -> int:
    """Return the gRPC status code for a call whose response has an HTTP status other than 200."""
    return _OF_HTTP.get(http_status, UNKNOWN)


def status_of_reset(code: int) -> tuple[int, str]:
    """Return the gRPC status code and the HTTP/2 error name for a stream's RST_STREAM code."""
    return _OF_RESET.get(code, INTERNAL), ERROR_NAMES.get(code, str(code))
