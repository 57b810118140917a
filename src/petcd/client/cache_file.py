"""The file in which a cache keeps its last good values.

    petcd cache 1\\n
    {"prefix": BASE64, "revision": N, "time": UNIX_SECONDS, "pairs": [[KEY, CREATE_REVISION,
     REVISION, VERSION, VALUE, LEASE], ...]}            keys and values are in base64

The first line keeps a mistyped path from overwriting another program's file. The functions block.
"""

import json
import os
import stat
from base64 import b64decode, b64encode
from typing import Final, NamedTuple

from petcd.base.output_file import OutputFile, Staging
from petcd.client.errors import invalid
from petcd.wire.fast.hot_client import Pair

_MAGIC: Final = b"petcd cache "
_FIRST_LINE: Final = _MAGIC + b"1\n"


class Saved(NamedTuple):
    """A cache's pairs at `revision`, which were current at the Unix time `time_s`."""

    pairs: list[Pair]
    revision: int
    time_s: float


class Unusable(Exception):
    """A cache must not start from the file, but may replace it."""


def read_file(path: str, prefix: bytes) -> Saved | None:
    """Return the contents that were saved for `prefix`, or None if there is no file.

    Raises Unusable, or InvalidArgument if the file must not be replaced.
    """
    try:
        status = os.stat(path)
        if not stat.S_ISREG(status.st_mode):
            raise invalid(f"file={path!r} is not a regular file")
        with open(path, "rb") as file:
            status, first = os.fstat(file.fileno()), file.readline(len(_FIRST_LINE))
            if not _MAGIC.startswith(first[: len(_MAGIC)]):
                raise invalid(f"file={path!r} exists and is not a cache file; choose another path")
            data = file.read()
    except FileNotFoundError:
        return None
    except OSError as error:
        raise invalid(f"file={path!r} cannot be read: {error.strerror}") from None
    if not first:
        return None
    is_posix = os.name == "posix"
    if is_posix and (status.st_uid not in (0, os.geteuid()) or status.st_mode & stat.S_IWOTH):
        raise Unusable("another user can change it")
    if first != _FIRST_LINE:
        raise Unusable("it has an unknown format")
    try:
        return _decode(data, prefix)
    except ValueError, TypeError, KeyError, OverflowError:
        raise Unusable("it is corrupt") from None


def _decode(data: bytes, prefix: bytes) -> Saved:
    fields = json.loads(data)
    if _bytes(fields["prefix"]) != prefix:
        raise Unusable("it has the keys of another prefix; give each cache its own file")
    pairs = [
        (_bytes(key), int(created), int(revision), int(version), _bytes(value), int(lease))
        for key, created, revision, version, value, lease in fields["pairs"]
    ]
    return Saved(pairs, int(fields["revision"]), float(fields["time"]))


def write_file(path: str, prefix: bytes, saved: Saved) -> None:
    """Replace the file atomically and durably. Only its owner can read it. Raises OSError."""
    pairs = [
        (_text(key), created, revision, version, _text(value), lease)
        for key, created, revision, version, value, lease in saved.pairs
    ]
    fields = {"prefix": _text(prefix), "revision": saved.revision, "time": saved.time_s}
    os.makedirs(os.path.dirname(path), 0o700, exist_ok=True)
    with OutputFile(path, Staging.UNIQUE) as output:  # Several processes may share the file.
        output.file.write(_FIRST_LINE + json.dumps({**fields, "pairs": pairs}).encode())
        output.publish()


def _text(data: bytes) -> str:
    return b64encode(data).decode()


def _bytes(text: str) -> bytes:
    return b64decode(text, validate=True)
