"""Decides whether a writer whose key file setting has a mistake may continue a backup."""

import os

from petcd.storage.backup.catalog import read_catalog
from petcd.storage.backup.errors import BackupError
from petcd.storage.backup.framing import is_encrypted


def is_unencrypted_backup(directory: str) -> bool:
    """Return whether the newest backup file in `directory` is readable and not encrypted.

    Only then does a writer without a key expose nothing that the directory does not expose already.
    """
    try:
        newest = read_catalog(directory)[-1:]
        return any(
            not is_encrypted(os.path.join(directory, each.name, each.last_file.name))
            for each in newest
            if each.last_file is not None
        )
    except OSError, BackupError:
        return False
