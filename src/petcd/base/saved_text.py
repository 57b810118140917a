"""Decodes text files in the forms that editors, Windows and spreadsheets save them in.

    byte-order mark, UTF-16, UTF-32    the encoding is detected from the first bytes
    CRLF and CR                        treated as line endings
    a legacy code page                 rejected, naming the first line that is not UTF-8

A legacy code page is rejected because the bytes do not reveal which code page was used. Decoding
does not trim whitespace or interpret the text. `from_os` and `to_os` exchange arguments, paths and
environment variables with the operating system as UTF-8, whatever the locale is.
"""

import codecs
import os
from collections.abc import Iterator, Mapping
from io import BytesIO
lazy from typing import BinaryIO

_MARKS = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),  # its mark starts with UTF-16-LE's, so test it first
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
_WIDE_MARKS = tuple(mark for mark, _ in _MARKS[1:])
MARK = "\ufeff"


class UnreadableText(ValueError):
    """The bytes cannot be decoded without guessing their encoding."""


def decode(data: bytes) -> str:
    """Decode a file, drop its byte-order mark and normalize line endings. Raises UnreadableText."""
    encoding, body = encoding_of(data)
    try:
        text = body.decode(encoding)
    except UnicodeDecodeError as error:
        line = body.count(b"\n", 0, error.start) + 1
        raise UnreadableText(
            f"line {line} is not {encoding.upper()}; save the file as UTF-8"
        ) from None
    return text.replace("\r\n", "\n").replace("\r", "\n")


def variables(environment: Mapping[str, str], prefix: str) -> dict[str, str]:
    """Return the environment variables whose names start with `prefix`.

    An environment file from Windows leaves a byte-order mark before the first name and a carriage
    return after each value. Both are removed.
    """
    found = ((name.removeprefix(MARK), text.rstrip("\r")) for name, text in environment.items())
    return {name: text for name, text in found if name.startswith(prefix)}


def lines(stream: BinaryIO) -> Iterator[bytes]:
    """Yield the lines of a stream as they arrive, without their line endings.

    UTF-16 input is read completely and converted to UTF-8; other bytes pass through unchanged.
    A lone CR ends a line only if the stream has no LF, because a value may contain a CR.
    Raises UnreadableText.
    """
    first = stream.readline()
    if first.startswith(_WIDE_MARKS):
        stream = BytesIO(decode(first + stream.read()).encode())
        first = stream.readline()
    line = first.removeprefix(codecs.BOM_UTF8)
    if b"\n" not in line:
        yield from line.splitlines()
        return
    while line:
        yield line.rstrip(b"\r\n")
        line = stream.readline()


def encoding_of(data: bytes) -> tuple[str, bytes]:
    """Detect the encoding of `data`.

    Returns the name of the encoding, and `data` without its byte-order mark.
    """
    for mark, encoding in _MARKS:
        if data.startswith(mark):
            return encoding, data[len(mark) :]
    # Detect UTF-16 without a byte-order mark: if the text starts with two ASCII characters, every
    # second byte of the first four is zero.
    if data[1:4:2] == b"\0\0":
        return "utf-16-le", data
    if data[0:3:2] == b"\0\0":
        return "utf-16-be", data
    return "utf-8", data


def invisible_hint(text: str) -> str:
    """Return a hint to append to a syntax error if `text` has a no-break space, otherwise ""."""
    position = text.find("\xa0")
    if position < 0:
        return ""
    line = text.count("\n", 0, position) + 1
    return f"; line {line} contains a no-break space (U+00A0), replace it with a normal space"


def from_os(text: str) -> str:
    """Decode an argument, path or environment variable as UTF-8, whatever the locale is."""
    return os.fsencode(text).decode("utf-8", "surrogateescape")


def to_os(text: str) -> str:
    """Convert a path or command so that the OS receives it as UTF-8, whatever the locale is."""
    return os.fsdecode(text.encode("utf-8", "surrogateescape"))
