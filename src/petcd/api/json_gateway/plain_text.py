"""Converts between bytes and their JSON form in plain mode, where keys and values are text.

    valid UTF-8       "config/colour"
    anything else     {"base64":"/wA="}

Requests may use either form. A JSON string is never interpreted as base64, so each byte string has
exactly one form in responses, and a client can write back whatever it reads.
"""

import json
from binascii import b2a_base64
from typing import Any, Final

from petcd.api.json_gateway.base64 import decode_base64

_quote: Final = json.JSONEncoder(ensure_ascii=False).encode
MARK: Final = "base64"


class NotPlain(ValueError):
    """The JSON value is neither valid text nor a base64 object. The message is for the client."""

    def __init__(self) -> None:
        super().__init__('expected text, or {"base64":"..."} for bytes that are not UTF-8')


def write_plain(raw: bytes) -> bytes:
    """Encode bytes as a JSON string, or as a base64 object if they are not UTF-8."""
    try:
        return _quote(raw.decode()).encode()
    except UnicodeDecodeError:
        return b'{"base64":"%b"}' % b2a_base64(raw, newline=False)


def read_plain(value: Any) -> bytes:
    """Return the bytes that a JSON value represents. Raises `NotPlain` or `NotBase64`."""
    try:
        if type(value) is str:
            return value.encode()
    except UnicodeEncodeError:  # an unpaired surrogate, or a byte that is not UTF-8
        raise NotPlain from None
    if type(value) is dict and list(value) == [MARK] and type(value[MARK]) is str:
        return decode_base64(value[MARK])
    raise NotPlain
