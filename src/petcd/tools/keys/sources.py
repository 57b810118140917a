"""The inputs of `petcd diff`: a cluster, a dump or a snapshot, each read in key order."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from typing import Final, NamedTuple

from petcd.storage.bbolt.page import BoltCorrupt
from petcd.tools.keys.etcdctl_json import open_dump
from petcd.tools.keys.file import Dump, InvalidDump
from petcd.tools.keys.lines import Node, Pair
from petcd.tools.keys.snapshots import open_snapshot, read_snapshot
from petcd.tools.keys.sorting import sorted_rows

_DUMP_STARTS: Final = (b"{", b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff")
_DIRECTORY: Final = b"d"
_FILE: Final = b"f"


class Side(NamedTuple):
    """One input of a comparison.

    `api` is 2 for a v2 dump and 3 otherwise. In the `pairs` of a v2 dump, a directory has the value
    `d`, and a file's value is prefixed with `f`, so a directory never equals a file.
    """

    name: str
    revision: int
    api: int
    pairs: Iterator[Pair]


def open_file(path: str, prefix: bytes, files: ExitStack, warn: Callable[[str], None]) -> Side:
    """Open a dump or a snapshot, which `files` closes. Raises InvalidDump or OSError."""
    file = files.enter_context(open(path, "rb"))  # noqa: SIM115
    if file.peek(3).lstrip().startswith(_DUMP_STARTS):
        dump, warnings = open_dump(file, path, leased_keys="permanent", allow_empty_values=True)
        files.callback(dump.close)
        for warning in warnings:
            warn(warning)
        return Side(path, dump.head.revision, dump.head.api, _dumped(dump, prefix))
    if not file.seekable():
        raise InvalidDump(f"{path} is not a dump, and a snapshot cannot be read from a pipe")
    return _snapshot(path, prefix, files)


def _snapshot(path: str, prefix: bytes, files: ExitStack) -> Side:
    try:
        file = files.enter_context(open_snapshot(path))
    except BoltCorrupt as error:
        raise InvalidDump(f"{path} is neither a dump nor a snapshot: {error.why}") from None
    try:
        revision, keys = read_snapshot(file, prefix)
    except BoltCorrupt as error:
        raise InvalidDump(f"{path} is a corrupt snapshot: {error.why}") from None
    return Side(path, revision, 3, (key.pair for key in keys))


def _dumped(dump: Dump, prefix: bytes) -> Iterator[Pair]:
    pairs = (_as_pair(entry) for _, entry in dump.entries())
    wanted = (pair for pair in pairs if pair.key.startswith(prefix))
    if dump.is_sorted:
        return wanted
    rows = sorted_rows((pair.key, pair.value) for pair in wanted)
    return (Pair(key, value) for key, value in rows)


def _as_pair(entry: Pair | Node) -> Pair:
    if isinstance(entry, Pair):
        return entry
    value = _DIRECTORY if entry.value is None else _FILE + entry.value.encode()
    return Pair(entry.key.encode(), value)


def v2_value(tagged: bytes) -> bytes | None:
    """Return the value of a v2 key as the user wrote it, or None for a directory.

    `tagged` is a value from `Side.pairs` of a v2 dump: either `d` for a directory, or `f` followed
    by the key's value.
    """
    return None if tagged == _DIRECTORY else tagged.removeprefix(_FILE)


class Difference(NamedTuple):
    """A key that differs between the two inputs of `petcd diff`. `left` and `right` are the key's
    values in these inputs, or None if that input lacks the key."""

    key: bytes
    left: bytes | None
    right: bytes | None


def differences(
    left: Iterator[Pair], right: Iterator[Pair], seen: Callable[[], None] = lambda: None
) -> Iterator[Difference]:
    """Merge two sorted inputs and yield their differences. Calls `seen` once for each key."""
    one, other = next(left, None), next(right, None)
    while one is not None or other is not None:
        seen()
        if other is None or (one is not None and one.key < other.key):
            assert one is not None
            yield Difference(one.key, one.value, None)
            one = next(left, None)
        elif one is None or other.key < one.key:
            yield Difference(other.key, None, other.value)
            other = next(right, None)
        else:
            if one.value != other.value:
                yield Difference(one.key, one.value, other.value)
            one, other = next(left, None), next(right, None)
