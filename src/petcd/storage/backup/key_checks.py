"""Finds the files that a key file cannot decrypt, and decides whether a writer may use its keys.

One timeline can have files of several keys: during a key rotation, after writers with different
keys have started together on an empty directory, or because petcd 0.3.0 accepted a wrong key. Each
reader and writer then works with the files that it can decrypt (see `ancestry`), and never merges
or removes the other files.
"""

import os
from collections import Counter
from collections.abc import Iterable
from contextlib import suppress

from petcd.storage.backup.catalog import Timeline, read_catalog, read_timeline
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.errors import BackupError, KeyRejected, WrongKey
from petcd.storage.backup.framing import is_encrypted
from petcd.storage.backup.names import BackupFile
from petcd.storage.backup.reading import read_start


def unreadable_files(timeline: Timeline, keys: Keys | None) -> list[BackupFile]:
    """Return the files that `keys` cannot decrypt, sorted by their start. Raises OSError.

    A copy can have millions of segments, and a run normally has one key. The segments in the middle
    of a run are therefore opened only if its other files leave doubt. Readers must still expect
    WrongKey, because petcd 0.3.0 merged the segments of earlier runs with its current key.
    """
    found: list[BackupFile] = []
    for files in timeline.by_run().values():
        segments = [file for file in files if not file.is_snapshot]
        probes = {file for file in files if file.is_snapshot} | {*segments[:1], *segments[-1:]}
        results = {_can_decrypt(timeline.path(file), keys) for file in probes}
        if results == {False}:
            found += files
        elif results != {True}:
            each = {file: _can_decrypt(timeline.path(file), keys) for file in files}
            wrong = [file for file in files if each[file] is False]
            found += files if wrong and not any(each.values()) else wrong
    return sorted(found, key=BackupFile.order)


def name_unreadable(branch: Timeline, keys: Keys | None) -> list[str]:
    """Return one message for each run of which `keys` cannot decrypt some files."""
    why = "are encrypted, and there is no --key-file"
    if keys is not None:
        why = f"are encrypted with a key that is not in {keys.path}"
    counts = Counter(file.run for file in branch.unreadable)
    return [
        f"{count} files {os.path.join(branch.directory, branch.name)}/*-{run}*.backup {why}"
        for run, count in counts.items()
    ]


def has_current_key(path: str, keys: Keys | None) -> bool:
    """Return whether a file is encrypted as a new file would be. Raises BackupError, OSError."""
    if keys is None or not is_encrypted(path):
        return keys is None and not is_encrypted(path)
    return _can_decrypt(path, Keys(keys.path, keys.secrets[:1])) is not False


def check_writer_keys(directory: str, name: str, keys: Keys | None) -> None:
    """Raise KeyRejected unless a writer with `keys` may add files to the timeline `name`.

    A new timeline is judged by the other timelines, because a restore reads them together. A key
    can therefore enter an encrypted backup only in a key file that also has an earlier key. Also
    raises OSError.
    """
    own = read_timeline(directory, name)
    timelines = [own] if own.files else read_catalog(directory)
    results = {_has_key_of(timeline, keys) for timeline in timelines}
    if True in results or False not in results:
        return
    if keys is None:
        raise KeyRejected(
            f"cannot add unencrypted files to the encrypted backup in {directory}; pass its "
            "key file (--backup-key-file or --key-file), or back up to another directory"
        )
    raise KeyRejected(
        f"cannot add files to the backup in {directory}: it is encrypted with a key that is not in "
        f"{keys.path}; use the backup's key file, or back up to another directory. To rotate the "
        "key, keep the old key on the second line"
    )


def _has_key_of(timeline: Timeline, keys: Keys | None) -> bool | None:
    """Return whether `keys` decrypt the beginning or the end of a timeline. None: not encrypted.

    A key that decrypts only files in the middle was a mistake that has been corrected since. To
    require both ends would let one writer with a wrong key stop the writers with the right key.
    """
    unreadable = set(unreadable_files(timeline, keys))
    retained = [file for file in timeline.files if timeline.retains(file)]
    theirs = [file for file in retained if file in unreadable]
    ours = [file for file in retained if keys is not None and file not in unreadable]
    first = _first_decrypted(timeline, sorted(ours, key=BackupFile.order), keys)
    last = first and _first_decrypted(timeline, sorted(ours, key=lambda one: one.end)[::-1], keys)
    if first is None or last is None:
        return False if theirs else None
    return all(first.start <= file.start for file in theirs) or all(
        last.end.revision >= file.end.revision for file in theirs
    )


def _first_decrypted(
    timeline: Timeline, files: Iterable[BackupFile], keys: Keys | None
) -> BackupFile | None:
    for file in files:
        with suppress(BackupError, FileNotFoundError):
            if is_encrypted(path := timeline.path(file)) and _can_decrypt(path, keys):
                return file
    return None


def _can_decrypt(path: str, keys: Keys | None) -> bool | None:
    """Return None if the file is corrupt or has vanished, so that its key is unknown."""
    try:
        read_start(path, keys)
    except WrongKey:
        return False
    except BackupError, FileNotFoundError:
        return None
    return True
