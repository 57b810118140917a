"""A dump on its way to a file, whole or not there; and a dump that is read, checked first.

Dumps are read twice: `Dump` goes over all lines before anybody acts on one. What comes from a pipe
is kept in a temporary file for that. Byte-order marks, UTF-16, CRLF, empty lines and a last line
without an end are read as what they mean.
"""

from __future__ import annotations

import codecs
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import suppress
from typing import BinaryIO, Final, Self

from petcd.cli.keys.lines import Damaged, End, Head, Lease, Line, Node, Pair, read
from petcd.cli.special_files import is_stream
from petcd.storage.files import sync_directory

DAMAGED_SHOWN: Final = 10
"""Damaged lines that are named; more are counted."""
_UTF_16: Final = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)


class NoDump(Exception):
    """A file that cannot be used; the text says why, and names the lines."""


class NewFile:
    """Written beside `path`, which appears with `finish`. For `with`, which cleans up.

    What goes to a device or a pipe is written there at once.
    """

    def __init__(self, path: str, replaces: bool) -> None:
        """`replaces`: also when there is a file already. Raises OSError."""
        self._path = path
        self._replaces = replaces
        self._part = ""
        if is_stream(path):
            self.file: BinaryIO = open(path, "wb", 1 << 20)  # noqa: SIM115
            return
        self._refuse_other()
        folder, name = os.path.split(path)
        fd, self._part = tempfile.mkstemp(prefix=f".{name}.", suffix=".part", dir=folder or ".")
        self.file = os.fdopen(fd, "wb", 1 << 20)

    def _refuse_other(self) -> None:
        if not self._replaces and os.path.lexists(self._path):
            raise FileExistsError(17, "file exists", self._path)

    def finish(self) -> None:
        """Put the file in its place. Raises OSError, FileExistsError when one came meanwhile."""
        self.file.flush()
        if not self._part:
            return
        os.fsync(self.file.fileno())
        if self._replaces:
            os.replace(self._part, self._path)
        else:
            self._link()
        sync_directory(os.path.dirname(self._path))

    def _link(self) -> None:
        """Unlike `replace` it never takes the place of a file, but not all file systems have it."""
        try:
            os.link(self._part, self._path)
        except FileExistsError:
            raise
        except OSError:
            self._refuse_other()
            os.replace(self._part, self._path)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.file.close()
        if self._part:
            with suppress(FileNotFoundError):
                os.unlink(self._part)


class Dump:
    """A dump whose every line makes sense.

    `head` is its first line, `leases` those that its keys may have. `keys` counts them, `size` is
    in bytes, `is_sorted` tells whether each key stands behind those before it; they lie between
    `first` and `last`.
    """

    def __init__(self, file: BinaryIO, name: str) -> None:
        """Raises NoDump, OSError."""
        self._file = seekable(file)
        self.name = name
        self.head = Head(3, 0, "")
        self.leases: dict[int, Lease] = {}
        self.keys = 0
        self.is_sorted = True
        self.first = self.last = b""
        self._check()
        self.size = self._file.tell()

    def close(self) -> None:
        """Give the file back."""
        self._file.close()

    @property
    def position(self) -> int:
        """How many bytes the walk through the lines has read."""
        return self._file.tell()

    def entries(self) -> Iterator[tuple[int, Pair | Node]]:
        """The keys with the numbers of their lines."""
        for number, text in self._texts():
            line = read(text, self.head.api)
            if isinstance(line, Pair | Node):
                yield number, line

    def _texts(self) -> Iterator[tuple[int, str | bytes]]:
        """Lines that are not empty, numbered from 1."""
        self._file.seek(0)
        start = self._file.read(3)
        self._file.seek(3 if start == codecs.BOM_UTF8 else 0)
        lines: Iterator[str | bytes] = iter(self._file.readline, b"")
        if start[:2] in _UTF_16:
            lines = _from_utf_16(self._file)
        for number, text in enumerate(lines, 1):
            if text.strip():
                yield number, text

    def _check(self) -> None:
        complaints: list[str] = []
        before, number, more = b"", 0, 0
        line: Line | None = None
        for number, text in self._texts():
            first, behind_end = line is None, isinstance(line, End)
            try:
                line = read(text, self.head.api)
                if behind_end:
                    raise Damaged("it stands behind the end of the dump")
                self._note(line, first)
            except Damaged as error:
                if first:
                    raise NoDump(f"{self.name} is no dump: line {number}: {error}") from None
                more += 1
                if more <= DAMAGED_SHOWN:
                    complaints.append(f"line {number}: {error}")
                continue
            if isinstance(line, Pair | Node):
                key = line.key if isinstance(line, Pair) else line.key.encode()
                self.is_sorted = self.is_sorted and key > before
                self.first = min(self.first or key, key)
                self.last = max(self.last, key)
                before = key
        if line is None:
            raise NoDump(f"{self.name} is empty")
        if more > DAMAGED_SHOWN:
            complaints.append(f"and {more - DAMAGED_SHOWN} more")
        if complaints:
            raise NoDump(f"{self.name} is damaged:\n  " + "\n  ".join(complaints))
        if not isinstance(line, End):
            text = f"{self.name} is cut off behind line {number}; if that is all you want of it"
            raise NoDump(f'{text}, append the line {{"end":true}}')

    def _note(self, line: Line, first: bool) -> None:
        """Take in one line. Raises Damaged."""
        if isinstance(line, Head) != first:
            raise Damaged("the head of a dump is missing" if first else "another head")
        if isinstance(line, Head):
            self.head = line
        elif isinstance(line, Lease):
            self.leases[line.id] = line
        elif not isinstance(line, End):
            self.keys += 1
            if isinstance(line, Pair) and line.lease and line.lease not in self.leases:
                raise Damaged(f"lease {line.lease:x} is in no line before")


def seekable(file: BinaryIO) -> BinaryIO:
    """Return `file`, or a temporary copy of its content if `file` is a pipe."""
    if file.seekable():
        return file
    copy = tempfile.TemporaryFile()  # noqa: SIM115
    shutil.copyfileobj(file, copy)
    return copy


def _from_utf_16(file: BinaryIO) -> Iterator[str]:
    """The file is read on with each line, so that its position tells how far this is."""
    decode = codecs.getincrementaldecoder("utf-16")("replace").decode
    rest = ""
    while piece := file.read(1 << 16):
        *lines, rest = (rest + decode(piece)).split("\n")
        yield from lines
    yield rest
