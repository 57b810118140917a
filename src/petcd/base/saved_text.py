"""Reads the text that users save: UTF-8, with or without a byte-order mark, and with any line
endings. Nothing here trims whitespace or interprets the text."""

import codecs
from collections.abc import Iterator, Mapping
from io import BytesIO, TextIOWrapper
lazy from typing import BinaryIO

MARK = "\ufeff"


class UnreadableText(ValueError):
    """The bytes are not UTF-8 text."""

    def __init__(self, line: int) -> None:
        super().__init__(f"line {line} is not UTF-8; save the file as UTF-8")


def decode(data: bytes, *, newline: str | None = None) -> str:
    """Return the text of a file. `newline` is as in `open`. Raises UnreadableText."""
    try:
        text = TextIOWrapper(BytesIO(data), "utf-8-sig", newline=newline).read()
    except UnicodeDecodeError as error:
        raise UnreadableText(error.object.count(b"\n", 0, error.start) + 1) from None
    if "\0" in text:  # UTF-16 without a byte-order mark can be valid UTF-8.
        raise UnreadableText(text.partition("\0")[0].count("\n") + 1)
    return text


def variables(environment: Mapping[str, str], prefix: str) -> dict[str, str]:
    """Return the environment variables whose names start with `prefix`.

    An environment file from Windows leaves a byte-order mark before the first name and a carriage
    return after each value. Both are removed.
    """
    found = ((name.removeprefix(MARK), text.rstrip("\r")) for name, text in environment.items())
    return {name: text for name, text in found if name.startswith(prefix)}


def lines(stream: BinaryIO) -> Iterator[bytes]:
    """Yield the lines of a stream as they arrive, without their line endings.

    The lines are bytes, because keys and values need not be text. A lone CR ends a line only if the
    stream has no LF, because a value may contain a CR. Raises UnreadableText for a UTF-16 or UTF-32
    file, which would otherwise become a wrong password or value.
    """
    line = stream.readline().removeprefix(codecs.BOM_UTF8)
    if line.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE, codecs.BOM_UTF32_BE)):
        raise UnreadableText(1)
    if b"\n" not in line:
        yield from line.splitlines()
        return
    while line:
        yield line.rstrip(b"\r\n")
        line = stream.readline()
