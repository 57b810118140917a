"""The record with which `petcd install` restores a host's previous files.

The record is durable before the first file changes, and is deleted when the member has passed its
checks, or runs with the previous files again. If a run finds a record, an earlier run was killed or
lost power. The record names files that root will write, so it is in a directory of its own, which
the service has never owned. The functions raise OSError.
"""

import json
import os
from collections.abc import Iterable
from dataclasses import asdict, dataclass

from petcd.tools.cluster_files import host_files
from petcd.tools.cluster_files.installed import Owner

RECORDS_DIR = "/var/lib/petcd"
PATH = f"{RECORDS_DIR}/rollback.json"


@dataclass(frozen=True, slots=True)
class Rollback:
    """The state before an installation.

    Attributes:
        files: By path, the hexadecimal content, mode, user and group, or None for a new file.
        restarts: The installation starts the member with the new files.
        took_writes: The cluster accepted writes, and so had no alarm.
    """

    files: dict[str, tuple[str, int, int, int] | None]
    restarts: bool
    took_writes: bool

    def restore_files(self) -> None:
        """Put the previous files back, in the reverse order of writing. Idempotent."""
        for path, saved in reversed(self.files.items()):
            if saved is None:
                host_files.delete(path)
            elif host_files.read_or_none(path) != (content := bytes.fromhex(saved[0])):
                host_files.write(path, content, saved[1], Owner(*saved[2:]))


def begin(paths: Iterable[str], *, restarts: bool, took_writes: bool) -> None:
    """Record the files that are about to change."""
    record = Rollback({path: _saved(path) for path in paths}, restarts, took_writes)
    host_files.write(PATH, json.dumps(asdict(record)).encode())


def pending() -> Rollback | None:
    """Return the record of an installation that has not ended."""
    data = host_files.read_or_none(PATH)
    return Rollback(**json.loads(data)) if data else None


def end() -> None:
    """Delete the record, with its copies of the previous keys."""
    host_files.delete(f"{PATH}.part")
    host_files.delete(PATH)


def _saved(path: str) -> tuple[str, int, int, int] | None:
    if (content := host_files.read_or_none(path)) is None:
        return None
    found = os.stat(path)
    return content.hex(), found.st_mode & 0o777, found.st_uid, found.st_gid
