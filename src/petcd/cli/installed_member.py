"""Lets the commands that work on a member's files default to the member of this host's unit."""

import contextlib
import os
import pwd

from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.server.config.flag_texts import ConfigError
from petcd.tools.cluster_files.installed import (
    InstalledMember,
    Owner,
    make_owned,
    member_with,
    parse_variables,
    read_environment_file,
)
from petcd.tools.cluster_files.systemd_files import CONFIG_FILE, STATE_DIR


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
