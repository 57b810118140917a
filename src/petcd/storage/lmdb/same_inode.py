"""Opens a database that has replaced an open one, although both have the same inode number.

That happens where inode numbers derive from paths. py-lmdb 3 then takes the new file for the old
one, and rejects it as already open. The old file must stay open for its views, and py-lmdb has no
option for this case, so its private function that identifies files is replaced during one retry.
The new file then has no protection against a second open, like every file in py-lmdb 1.
"""

import sys
import threading
from collections.abc import Callable
from typing import Any, Final

from petcd.storage.errors import DataDirUnusable
from petcd.storage.lmdb.database_file import LOCK

_RETRYING: Final = threading.Lock()


def open_replacement[T](path: str, open_file: Callable[[], T]) -> T:
    """Return `open_file()`. The caller has just replaced the database `path` and its lock file."""
    identities: Any = sys.modules.get("lmdb._envid")
    try:
        return open_file()
    except DataDirUnusable as error:
        if "is already open" not in str(error) or not hasattr(identities, "_file_key"):
            raise
    with _RETRYING:
        key_of = identities._file_key
        identities._file_key = lambda name: None if name in (path, path + LOCK) else key_of(name)
        try:
            return open_file()
        finally:
            identities._file_key = key_of
