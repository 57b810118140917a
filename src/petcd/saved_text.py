"""Text files as people save them: editors, Windows and spreadsheets each have their ways.

    byte-order mark, UTF-16, UTF-32    decoded by what the file itself marks
    CRLF and lone CR                   line ends like any other
    a legacy code page                 refused with the line, since nothing tells which one it is

It does not trim values or guess what they mean.
"""

from __future__ import annotations

import codecs
import os
from collections.abc import Iterator, Mapping
from io import BytesIO

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    from typing import BinaryIO

_MARKS = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),  # before UTF-16, whose mark it begins with
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
MARK = "\ufeff"


class UnreadableText(ValueError):
    """The bytes are no text that can be read without guessing."""


def decode(data: bytes) -> str:
    """The text without a byte-order mark, its lines ended by `\\n`. Raises UnreadableText."""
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
    """Variables whose names begin with `prefix`, without what a file of them may have left over:
    the mark before the first name, and a carriage return behind each value."""
    found = ((name.removeprefix(MARK), text.rstrip("\r")) for name, text in environment.items())
    return {name: text for name, text in found if name.startswith(prefix)}


def lines(stream: BinaryIO) -> Iterator[bytes]:
    """Lines of UTF-8 or other bytes as they come, without their ends. Text in UTF-16 is read whole.

    Raises UnreadableText.
    """
    first = stream.readline()
    if first.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        stream = BytesIO(decode(first + stream.read()).encode())
        first = stream.readline()
    line = first.removeprefix(codecs.BOM_UTF8)
    while line:
        yield line.rstrip(b"\r\n")
        line = stream.readline()


def encoding_of(data: bytes) -> tuple[str, bytes]:
    """The encoding, and the data without a byte-order mark."""
    for mark, encoding in _MARKS:
        if data.startswith(mark):
            return encoding, data[len(mark) :]
    # UTF-16 without a mark: every second byte of the first ASCII characters is zero.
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
