"""Reads the records of a snapshot or segment, one record at a time."""

import os
from collections.abc import Callable, Generator
from contextlib import closing

from petcd.storage.backup import records
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.errors import CorruptFile
from petcd.storage.backup.framing import read_messages
from petcd.storage.backup.names import SPARES
from petcd.storage.backup.records import End, Record, Start


def read_records(
    path: str,
    keys: Keys | None = None,
    *,
    with_rows: bool = True,
    on_read: Callable[[int], None] = lambda size: None,
) -> Generator[Record]:
    """Yield the records of a backup file. The file is only known to be intact after the last one.

    Args:
        path: A spare file, or a file with its original name in its timeline's directory.
        keys: The keys for an encrypted file.
        with_rows: If false, `Rows` records are checked but neither decoded nor yielded.
        on_read: Called with the size of each record in bytes.

    Raises CorruptFile, WrongKey, BackupError for a newer format, and OSError.
    """
    record: Record | None = None
    with closing(read_messages(path, keys)) as messages:
        for message in messages:
            on_read(len(message))
            if isinstance(record, End):
                raise CorruptFile(path, "there are records after the end record")
            if with_rows or not records.is_rows(message):
                record = _decode(path, message)
                yield record
    if not isinstance(record, End):
        raise CorruptFile(path, "the end record is missing")
    parent, name = os.path.abspath(path).split(os.sep)[-2:]
    if (parent, name) != (record.timeline, record.name) and not parent.startswith(SPARES):
        raise CorruptFile(path, f"the contents belong to {record.timeline}/{record.name}")


def read_start(path: str, keys: Keys | None) -> Start:
    """Read only the start record, which is empty for format 1. Raises as `read_records` does."""
    with closing(read_records(path, keys)) as found:
        first = next(found)
    return first if isinstance(first, Start) else Start()


def _decode(path: str, message: bytes) -> Record:
    try:
        return records.decode(message)
    except ValueError as error:
        raise CorruptFile(path, f"a record is malformed ({error})") from None
