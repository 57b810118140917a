"""Finds the key in the first bytes of a request, which may be truncated or malformed.

Each function is a `transport.call_meter.Describe`: it returns the key, which is empty if the
request has none, and whether the request is a write.
"""

from typing import Final
from urllib.parse import unquote_to_bytes

from petcd.wire.codec import DecodeError
from petcd.wire.varint import read_varint

_V2_KEYS: Final = b"/v2/keys"
# Field numbers of TxnRequest, Compare and RequestOp.
_COMPARE: Final = 1
_COMPARE_KEY: Final = 3
_RANGE: Final = 1
_TXN: Final = 4


def _fields(head: bytes) -> list[tuple[int, bytes]]:
    """Return the number and content of each length-delimited field. The last may be truncated."""
    found: list[tuple[int, bytes]] = []
    pos = 0
    try:
        while pos < len(head) and head[pos] & 7 in (0, 2):
            tag, pos = read_varint(head, pos)
            number, pos = read_varint(head, pos)
            if tag & 7:
                end = min(pos + number, len(head))
                found.append((tag >> 3, head[pos:end]))
                pos = end
    except IndexError, DecodeError:
        pass
    return found


def _field(head: bytes, wanted: int) -> bytes:
    for number, content in _fields(head):
        if number == wanted:
            return content
    return b""


def keyless_read(head: bytes) -> tuple[bytes, bool]:
    """Describe a request that has no key and writes nothing."""
    return b"", False


def keyless_write(head: bytes) -> tuple[bytes, bool]:
    """Describe a write that names no key."""
    return b"", True


def read(head: bytes) -> tuple[bytes, bool]:
    """Describe a read whose first field is a key, or the name of an election."""
    return _field(head, 1), False


def write(head: bytes) -> tuple[bytes, bool]:
    """Describe a write whose first field is a key, or the name of a lock or an election."""
    return _field(head, 1), True


def leader_write(head: bytes) -> tuple[bytes, bool]:
    """Describe a write whose first field is the LeaderKey of an election."""
    return _field(_field(head, 1), 1), True


def txn(head: bytes) -> tuple[bytes, bool]:
    """Describe a transaction by its first write, or else by its first read or comparison."""
    compared = first_read = b""
    for number, content in _fields(head):
        if number == _COMPARE:
            compared = compared or _field(content, _COMPARE_KEY)
            continue
        for kind, operation in _fields(content):
            if kind == _RANGE:
                first_read = first_read or _field(operation, 1)
            else:
                key = b"" if kind == _TXN else _field(operation, 1)
                # The head may end inside the key, which is usually also the compared key.
                return compared if compared.startswith(key) else key, True
    return first_read or compared, not first_read


def v2_read(target: bytes) -> tuple[bytes, bool]:
    """Describe a v2 GET by its URL."""
    path = target.partition(b"?")[0]
    return unquote_to_bytes(path[len(_V2_KEYS) :]) if path.startswith(_V2_KEYS) else b"", False


def v2_write(target: bytes) -> tuple[bytes, bool]:
    """Describe a v2 PUT, POST or DELETE by its URL."""
    return v2_read(target)[0], True
