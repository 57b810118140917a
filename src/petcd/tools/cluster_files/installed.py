"""Finds the member that `etcd.service` runs on this host, from the unit's environment file.

Commands that work on a member's files use it if they are given no directory. Settings in a
systemd drop-in are not seen.
"""

import glob
import os
import pwd
import re
import shlex
from collections.abc import Mapping
from typing import NamedTuple

from petcd.base.saved_text import decode
from petcd.server.config.settings import ServerConfig, load_config
from petcd.storage.service_links import USER, opened_directory, resolve
from petcd.tools.cluster_files.systemd_files import CONFIG_FILE, STATE_DIR

_ASSIGNMENT = re.compile(r"""^[ \t]*(\w+)[ \t]*=[ \t]*(?:"(.*)"|'(.*)'|(.*?))[ \t\r]*$""", re.M)


class Owner(NamedTuple):
    """The user and the group that a member runs as."""

    uid: int
    gid: int


class InstalledMember(NamedTuple):
    """The configuration of this host's member. Its `data_dir` and `wal_dir` are absolute."""

    config: ServerConfig
    data_dir: str
    wal_dir: str

    @property
    def owner(self) -> Owner:
        """The owner of the member's data, or else the unit's user. Raises ValueError, OSError."""
        for path in sorted(glob.glob(os.path.join(glob.escape(self.data_dir), "member*"))):
            if (found := os.lstat(resolve(path))).st_uid or self._has_key_of_root():
                return Owner(found.st_uid, found.st_gid or _primary_group(found.st_uid))
        return service_user()

    def _has_key_of_root(self) -> bool:
        """Root owns the data if a drop-in sets `User=root`, but also after a restore by hand."""
        path = self.config.peer_tls.key_file
        return not os.path.exists(path) or os.lstat(resolve(path))[4:6] == (0, 0)  # user, group

    @property
    def has_data(self) -> bool:
        """Whether the member has a WAL or a database."""
        return has_data(self.data_dir, self.wal_dir)


def has_data(data_dir: str, wal_dir: str = "") -> bool:
    """Whether a petcd or etcd member has stored a WAL or a database in these directories."""
    wal_dir = wal_dir or os.path.join(data_dir, "member", "wal")
    has_wal = bool(glob.glob(os.path.join(glob.escape(wal_dir), "*.wal")))
    return has_wal or os.path.exists(os.path.join(data_dir, "member", "snap", "db"))


def service_user() -> Owner:
    """Return the unit's user. Raises ValueError."""
    try:
        entry = pwd.getpwnam(USER)
    except KeyError:
        raise ValueError(f"the user {USER} does not exist; run `petcd install` first") from None
    return Owner(entry.pw_uid, entry.pw_gid)


def _primary_group(uid: int) -> int:
    try:
        return pwd.getpwuid(uid).pw_gid
    except KeyError:
        return 0


def parse_variables(text: str) -> dict[str, str]:
    """Return the assignments of a systemd environment file."""
    return {name: "".join(values) for name, *values in _ASSIGNMENT.findall(text)}


def read_environment_file(path: str = CONFIG_FILE) -> str:
    """Return the text of the environment file, or "" if there is none. Raises OSError."""
    try:
        with open(resolve(path), "rb") as file:
            return decode(file.read())
    except FileNotFoundError:
        return ""


def member_with(variables: Mapping[str, str]) -> InstalledMember:
    """Return the member that the unit starts with these variables.

    `DAEMON_ARGS` has the flags of a member of Debian's etcd-server. Raises ConfigError, ValueError.
    """
    return member_from(load_config(shlex.split(variables.get("DAEMON_ARGS", "")), variables))


def member_from(config: ServerConfig) -> InstalledMember:
    """Resolve a configuration's directories as the unit does."""
    wal_dir = config.wal_dir and os.path.join(STATE_DIR, config.wal_dir)
    return InstalledMember(config, os.path.join(STATE_DIR, config.data_dir), wal_dir)


def make_owned(path: str, owner: Owner) -> None:
    """Create a directory for `owner`, or take over an empty one, such as a new mount point."""
    if os.path.isdir(resolve(path)) and os.stat(path).st_uid:
        return
    with opened_directory(path, 0o700) as fd:
        if os.fstat(fd).st_uid == 0 and set(os.listdir(fd)) <= {"lost+found"}:
            os.fchown(fd, *owner)


def give_tree(path: str, owner: Owner) -> None:
    """Change the owner of a directory and of everything in it, without following links."""
    with opened_directory(path) as top:
        os.fchown(top, *owner)
        for _, directories, files, fd in os.fwalk(dir_fd=top):
            directories[:] = [name for name in directories if name != "lost+found"]
            # A file with a second name may be another user's file from elsewhere.
            single = [name for name in files if os.lstat(name, dir_fd=fd).st_nlink == 1]
            for name in (*directories, *single):
                os.chown(name, *owner, dir_fd=fd, follow_symlinks=False)
