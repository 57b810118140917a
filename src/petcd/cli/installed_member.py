"""Lets the commands that work on a member's files default to the member of this host's unit."""

import contextlib
import os
import pwd

from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.server.config.flag_texts import ConfigError
from petcd.storage.volumes import missing_member_volume, missing_volume, mount_advice
from petcd.tools.cluster_files.installed import (
    InstalledMember,
    Owner,
    make_owned,
    member_with,
    parse_variables,
    read_environment_file,
)
from petcd.tools.cluster_files.systemd_files import CONFIG_FILE, STATE_DIR

MEMBER_VARIABLES = frozenset(("ETCD_CONFIG_FILE", "ETCD_DATA_DIR", "ETCD_NAME"))
"""The variables with which a shell names a member."""


def find_member() -> InstalledMember | None:
    """Return this host's member, or None if none is installed. Raises CommandError."""
    try:
        variables = parse_variables(read_environment_file(CONFIG_FILE))
        return member_with(variables) if variables else None
    except PermissionError:
        text = f"only root can read the installed member's {CONFIG_FILE}; use sudo"
        raise CommandError(ERROR, text) from None
    except (ConfigError, OSError, ValueError) as error:
        raise CommandError(ERROR, f"cannot read the installed member's settings: {error}") from None


def find_readable_member() -> InstalledMember | None:
    """Return this host's member, or None if there is none or its settings cannot be read."""
    try:
        return find_member()
    except CommandError:
        return None


def is_member_path(given: str, configured: str) -> bool:
    """Return whether a path on the command line is a path in the member's settings."""
    return os.path.realpath(given) == os.path.realpath(os.path.join(STATE_DIR, configured))


def check_data_volumes(member: InstalledMember) -> None:
    """Raise CommandError if a later mount would hide a command's changes to the member's data."""
    _reject_missing(missing_member_volume(member.data_dir, member.wal_dir))


def check_backup_volume(directory: str) -> None:
    """Raise CommandError if `directory` is in a bare mount point, with at best outdated files."""
    _reject_missing(missing_volume(directory))


def _reject_missing(volume: str) -> None:
    if volume:
        text = f"the volume at {volume} is not mounted; {mount_advice(volume)}"
        raise CommandError(ERROR, text)


def owner_of(member: InstalledMember) -> Owner:
    """Return the user that the member runs as. Raises CommandError."""
    try:
        return member.owner
    except (ValueError, OSError) as error:
        raise CommandError(ERROR, str(error)) from None


def become_owner(member: InstalledMember) -> None:
    """Continue as the member's user, in the unit's working directory. Raises CommandError.

    New files then get the right owner, and a network file system that denies root is readable.
    """
    if os.geteuid():
        return
    owner = owner_of(member)
    with contextlib.suppress(OSError):
        make_owned(STATE_DIR.rstrip("/"), owner)
        os.chdir(STATE_DIR)
    with contextlib.suppress(KeyError):
        os.initgroups(pwd.getpwuid(owner.uid).pw_name, owner.gid)
    os.setgid(owner.gid)
    os.setuid(owner.uid)
