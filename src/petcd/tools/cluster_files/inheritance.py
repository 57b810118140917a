"""Decides which of the existing members' settings a new member gets.

The operator may have edited one member, so no single member is the model. A new member gets each
setting that all members have, with the value that most of them have. This module does no I/O.
"""

import os
from collections.abc import Mapping, Sequence
from typing import Any

from petcd.tools.cluster_files.members import directory_of, member_of

_OWN_FILES = ("join-cert-file", "join-key-file", "backup-key-file")
"""The settings that `production` points to a file in each member's own directory."""


def majority(values: Sequence[Any]) -> Any:
    """Return the value that more than half of `values` equal, or None."""
    return next((each for each in values if 2 * values.count(each) > len(values)), None)


def inherited(others: Sequence[dict[str, Any]], own: dict[str, Any]) -> dict[str, Any]:
    """Return a new member's `own` settings, with those that it gets from the `others`."""
    moved = [_moved_files(each, directory_of(own)) for each in others]
    values = _with_shared([each | files for each, files in zip(others, moved, strict=True)], own)
    del values["initial-cluster"], values["initial-cluster-state"]
    values["join"] = values.get("join") or ",".join(
        member_of(each).place.client_url for each in others
    )
    for files in moved:
        for key, path in files.items():
            if key != "backup-key-file" or "backup-dir" in values:
                values.setdefault(key, path)
    return values


def _moved_files(values: Mapping[str, Any], directory: str) -> dict[str, str]:
    """Return the paths that a member's own files would have in `directory`."""
    paths = {key: os.path.split(str(values.get(key, ""))) for key in _OWN_FILES}
    return {
        key: os.path.join(directory, name)
        for key, (parent, name) in paths.items()
        if parent == directory_of(values) and name in ("root.pem", "backup.key")
    }


def _with_shared(others: Sequence[Any], own: dict[str, Any]) -> dict[str, Any]:
    values = dict(own)
    for key in others[0] if others else ():
        found = [each.get(key) for each in others]
        if isinstance(own.get(key), dict) and all(isinstance(each, dict) for each in found):
            values[key] = _with_shared(found, own[key])
        elif key not in own and None not in found and (value := majority(found)) is not None:
            values[key] = value
    return values
