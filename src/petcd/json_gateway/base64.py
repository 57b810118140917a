"""Decodes base64 in JSON requests with Go's rules and error messages.

Only the standard alphabet with padding is accepted. Line breaks are skipped, and unused bits after
the last byte are ignored. Source: the documented behaviour of Go's encoding/base64, checked against
an etcd server.
"""

from __future__ import annotations

import re
from binascii import a2b_base64
from typing import Final

_BREAKS: Final = b"\r\n"
_SPACE: Final = re.compile(rb"[\r\n]*")
_DIGITS: Final = re.compile(rb"[A-Za-z0-9+/\r\n]*")
_PAD: Final = 0x3D


class NotBase64(ValueError):
    """The input is not valid base64. The message matches Go's."""


def decode_base64(text: str) -> bytes:
    """Decode base64 text. Raises `NotBase64` if the text is invalid."""
    # Python's decoder accepts excess padding but Go's does not, so leave such text to
    # `_decode_slowly`, which follows Go's rules.
    if len(text) % 4 == 0 and not text.endswith("==="):
        try:
            return a2b_base64(text, strict_mode=True)
        except ValueError:
            pass
    return _decode_slowly(text.encode("utf-8", "replace"))


def _decode_slowly(text: bytes) -> bytes:
    """Decode base64 that the fast path rejected, because it contains line breaks or is invalid.

    If it is invalid, raise `NotBase64` with the offset of the first invalid byte.
    """
    at = _end_of(_DIGITS, text, 0)
    digits = text[:at].translate(None, _BREAKS)
    begun = len(digits) % 4
    if at < len(text):
        if text[at] != _PAD:
            raise _corrupt(at)
        _check_padding(text, at, begun)
        digits += b"=" * (4 - begun)
    elif begun:
        for _ in range(begun):  # move `at` back to where the last, incomplete group starts
            at = len(text[:at].rstrip(_BREAKS)) - 1
        raise _corrupt(at)
    return a2b_base64(digits)


def _check_padding(text: bytes, at: int, digits: int) -> None:
    """Validate the padding that starts at offset `at`. `digits` is the number of base64 characters
    that precede the padding in the last four-character group."""
    if digits < 2:
        raise _corrupt(at)
    end = _end_of(_SPACE, text, at + 1)
    if digits == 2:
        if end == len(text):
            raise _corrupt(end)
        if text[end] != _PAD:
            raise _corrupt(end - 1)
        end = _end_of(_SPACE, text, end + 1)
    if end < len(text):
        raise _corrupt(end)


def _end_of(run: re.Pattern[bytes], text: bytes, pos: int) -> int:
    """Match the regular expression `run` at offset `pos`, and return where the match ends."""
    found = run.match(text, pos)
    assert found is not None
    return found.end()


def _corrupt(at: int) -> NotBase64:
    return NotBase64(f"illegal base64 data at input byte {at}")
