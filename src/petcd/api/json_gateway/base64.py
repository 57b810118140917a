"""Decodes base64 in JSON requests with Go's rules and error messages.

Only the standard alphabet with padding is accepted. Line breaks are skipped, and unused bits after
the last byte are ignored. Source: the documented behaviour of Go's encoding/base64, checked against
an etcd server.
"""

import re
from binascii import a2b_base64
from collections.abc import Generator
from typing import Final

from petcd.base.steps import finish

_BREAKS: Final = b"\r\n"
_SPACE: Final = re.compile(rb"[\r\n]*")
_DIGITS: Final = re.compile(rb"[A-Za-z0-9+/\r\n]*")
_PAD: Final = 0x3D
_CHUNK_BYTES: Final = 64 << 10


class NotBase64(ValueError):
    """The input is not valid base64. The message matches Go's."""


def decode_base64(text: str) -> bytes:
    """Decode base64 text. Raises `NotBase64` if the text is invalid."""
    # Python's decoder accepts excess padding but Go's does not, so leave such text to
    # `base64_steps`, which follows Go's rules.
    if len(text) % 4 == 0 and not text.endswith("==="):
        try:
            return a2b_base64(text, strict_mode=True)
        except ValueError:
            pass
    return finish(base64_steps(text.encode("utf-8", "replace")))


def base64_steps(text: bytes) -> Generator[None, None, bytes]:
    """Decode base64 of any length in short steps, and skip line breaks.

    If the text is invalid, raise `NotBase64` with the offset of the first invalid byte.
    """
    decoded, digits = bytearray(), b""
    at = group_at = 0  # `digits` is the incomplete last group, which starts at `group_at`
    while (stop := _end_of(_DIGITS, text, at)) > at:
        run, had = text[at:stop], len(digits)
        digits += run.translate(None, _BREAKS)
        whole = len(digits) // 4 * 4
        decoded += a2b_base64(digits[:whole])
        digits = digits[whole:]
        if whole or not had:
            for _ in digits:
                run = run.rstrip(_BREAKS)[:-1]
            group_at = at + len(run)
        at = stop
        yield
    if at < len(text):
        if text[at] != _PAD:
            raise _corrupt(at)
        yield from _check_padding(text, at, len(digits))
        decoded += a2b_base64(digits + b"==")
    elif digits:
        raise _corrupt(group_at)
    return bytes(decoded)


def _check_padding(text: bytes, at: int, digits: int) -> Generator[None]:
    """Validate the padding that starts at offset `at`. `digits` is the number of base64 characters
    that precede the padding in the last four-character group."""
    if digits < 2:
        raise _corrupt(at)
    end = yield from _skip_breaks(text, at + 1)
    if digits == 2:
        if end == len(text):
            raise _corrupt(end)
        if text[end] != _PAD:
            raise _corrupt(end - 1)
        end = yield from _skip_breaks(text, end + 1)
    if end < len(text):
        raise _corrupt(end)


def _skip_breaks(text: bytes, pos: int) -> Generator[None, None, int]:
    while (stop := _end_of(_SPACE, text, pos)) > pos:
        pos = stop
        yield
    return pos


def _end_of(run: re.Pattern[bytes], text: bytes, pos: int) -> int:
    """Match `run` against one chunk at offset `pos`, and return where the match ends."""
    found = run.match(text, pos, pos + _CHUNK_BYTES)
    assert found is not None
    return found.end()


def _corrupt(at: int) -> NotBase64:
    return NotBase64(f"illegal base64 data at input byte {at}")
