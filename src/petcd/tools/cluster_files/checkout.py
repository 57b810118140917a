"""Handles what Git does to a `petcd init` directory: conflicts, file modes and line endings."""

import glob
import os
import re
import shlex
import stat

from petcd.storage.files import replace_file
from petcd.tools.cluster_files.folder import DESCRIPTION, Folder, FolderError, read

_SECRETS = ("*.key", "root-password", "clients/*.pem", "members/*/peer.pem")
_MERGED = (DESCRIPTION, "ca.pem", "*.key", "clients/*.pem", "members/*/*.yaml", "members/*/*.pem")
"""The files that a merge must resolve. Each command regenerates the other files."""
_CONFLICT = re.compile(rb"^<{7} ", re.MULTILINE)
_ATTRIBUTES = ".gitattributes"


def check_merged(folder: Folder) -> None:
    """Raise FolderError if a file has conflict markers."""
    names = [name for name in _files(folder, _MERGED) if _CONFLICT.search(read(folder.at(name)))]
    if names:
        raise FolderError(
            f"{folder.path} has unresolved merge conflicts in {', '.join(names)}. If the branches "
            f"changed only settings, resolve each etcd.yaml, and take {DESCRIPTION} from the "
            "branch that was applied last. Otherwise, abort the merge, and repeat the other "
            "branch's `petcd init` commands on that branch"
        )


def exposed_secrets(folder: Folder) -> list[str]:
    """Return a warning if all users can read secrets. Git does not record a private mode."""
    if not os.stat(folder.path).st_mode & stat.S_IXOTH:
        return []
    for name in _files(folder, _SECRETS):
        if os.stat(folder.at(name)).st_mode & stat.S_IROTH:
            command = f"chmod 700 {shlex.quote(folder.path)}"
            return [f"other users can read {name} and other secrets; run `{command}`"]
    return []


def keep_line_endings(folder: Folder) -> None:
    """Keep Git from checking files out with CRLF, which a shell rejects in `etcdctl.env`."""
    if not os.path.lexists(folder.at(_ATTRIBUTES)):
        replace_file(folder.at(_ATTRIBUTES), b"etcdctl.env eol=lf\n")


def _files(folder: Folder, patterns: tuple[str, ...]) -> list[str]:
    names = (name for each in patterns for name in sorted(glob.glob(each, root_dir=folder.path)))
    return [name for name in names if os.path.isfile(folder.at(name))]
