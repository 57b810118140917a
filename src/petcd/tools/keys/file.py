"""Writes dump files atomically, and validates dump files before they are used.

A dump is read twice: `Dump` validates every line before the caller acts on any line. Input from a
pipe is therefore copied to a temporary file. The reader accepts a byte-order mark, CRLF,
empty lines and a missing final newline.
"""

import codecs
import shutil
import tempfile
from collections.abc import Iterator
from typing import BinaryIO, Final

from petcd.base.output_file import OutputFile, Staging
from petcd.tools.keys.lines import End, Head, InvalidLine, Lease, Line, Node, Pair, read
from petcd.tools.special_files import is_stream

INVALID_LINES_SHOWN: Final = 10
"""Maximum number of invalid lines that an error lists. Further invalid lines are only counted."""


class InvalidDump(Exception):
    """The file is not a usable dump. The message gives the cause and the line numbers."""


def create_dump(path: str, *, replace: bool) -> OutputFile:
    """Open a new dump. Raises OSError, without `replace` also if `path` is an existing file."""
    staging = Staging.NONE if is_stream(path) else Staging.UNIQUE
    return OutputFile(path, staging, replace=replace, buffer_bytes=1 << 20)


class Dump:
    """A dump in which every line has been validated.

    `head` is the header line, and `leases` holds the lease lines by ID. `keys` is the number of
    keys, and `size` is the file size in bytes. `is_sorted` is True if the keys are strictly
    ascending. `first` and `last` are the smallest and largest key.
    """

    def __init__(self, file: BinaryIO, name: str) -> None:
        """Validate `file`, which errors refer to as `name`. Raises InvalidDump or OSError."""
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
        """Close the file."""
        self._file.close()

    @property
    def position(self) -> int:
        """The number of bytes of the file that `entries` has read so far, for showing progress."""
        return self._file.tell()

    def entries(self) -> Iterator[tuple[int, Pair | Node]]:
        """Yield each key-value pair or v2 node with its line number."""
        for number, text in self._texts():
            line = read(text, self.head.api)
            if isinstance(line, Pair | Node):
                yield number, line

    def _texts(self) -> Iterator[tuple[int, bytes]]:
        """Yield each non-empty line with its line number, counted from 1."""
        self._file.seek(0)
        lines = (line for text in iter(self._file.readline, b"") for line in text.splitlines())
        for number, text in enumerate(lines, 1):
            if text := text.removeprefix(codecs.BOM_UTF8).strip():
                yield number, text

    def _check(self) -> None:
        problems: list[str] = []
        before, number, more = b"", 0, 0
        line: Line | None = None
        for number, text in self._texts():
            first, after_end = line is None, isinstance(line, End)
            try:
                line = read(text, self.head.api)
                if after_end:
                    raise InvalidLine("unexpected line after the end marker")
                self._record(line, first)
            except InvalidLine as error:
                if first:
                    why = f"{self.name} is not a dump or the output of `etcdctl get -w json`"
                    raise InvalidDump(f"{why}: line {number}: {error}") from None
                more += 1
                if more <= INVALID_LINES_SHOWN:
                    problems.append(f"line {number}: {error}")
                continue
            if isinstance(line, Pair | Node):
                key = line.key if isinstance(line, Pair) else line.key.encode()
                self.is_sorted = self.is_sorted and key > before
                self.first = min(self.first or key, key)
                self.last = max(self.last, key)
                before = key
        if line is None:
            raise InvalidDump(f"{self.name} is empty")
        if more > INVALID_LINES_SHOWN:
            problems.append(f"and {more - INVALID_LINES_SHOWN} more")
        if problems:
            raise InvalidDump(f"{self.name} has invalid lines:\n  " + "\n  ".join(problems))
        if not isinstance(line, End):
            why = f"{self.name} is truncated after line {number}; to use the partial dump anyway"
            raise InvalidDump(f'{why}, append the line {{"end":true}}')

    def _record(self, line: Line, first: bool) -> None:
        """Check that `line` is valid after the preceding lines, and update the dump's header,
        leases or key statistics from it. `first` is true for the first line of the file. Raises
        InvalidLine."""
        if isinstance(line, Head) != first:
            raise InvalidLine("the header line is missing" if first else "duplicate header line")
        if isinstance(line, Head):
            self.head = line
        elif isinstance(line, Lease):
            self.leases[line.id] = line
        elif not isinstance(line, End):
            self.keys += 1
            if isinstance(line, Pair) and line.lease and line.lease not in self.leases:
                raise InvalidLine(f"lease {line.lease:x} is not defined on an earlier line")


def seekable(file: BinaryIO) -> BinaryIO:
    """Return `file`, or a temporary copy of its content if `file` is a pipe."""
    if file.seekable():
        return file
    copy = tempfile.TemporaryFile()  # noqa: SIM115
    shutil.copyfileobj(file, copy)
    return copy
