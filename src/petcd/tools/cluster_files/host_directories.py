"""Checks and creates the directories to which a member writes: for data, backups and logs.

`check` foresees the failures of `create`. The functions raise InstallError and OSError.
"""

import contextlib
import os

from petcd.storage.service_links import USER, resolve
from petcd.storage.volumes import missing_volume, mount_advice
from petcd.tools.cluster_files.host_system import run
from petcd.tools.cluster_files.installation import InstallError, Plan
from petcd.tools.cluster_files.installed import Owner, make_owned

_VOLATILE = "/run/"
"""A directory in /run would be gone at the next boot, so the unit must create it."""
_RESERVED = ("/boot/", "/etc/", "/root/", "/usr/")
"""Root trusts the files below these directories, so the service gets no new directory there."""


def check(plan: Plan, backup_dir: str, owner: Owner | None) -> None:
    """Refuse the data and backup directories that `create` could not prepare.

    `owner` is None if the service's user does not exist yet.
    """
    if backup_dir and not os.path.isdir(os.path.dirname(backup_dir)):
        raise InstallError(
            f"cannot create the backup directory {backup_dir}, because "
            f"{os.path.dirname(backup_dir)} does not exist; mount or create it first"
        )
    for path in _data_directories(plan, backup_dir):
        _check_no_file_in_the_way(path)
        if owner and not _is_unclaimed(path) and not _is_writable(path, owner):
            raise _unwritable(path, owner)


def check_logs(plan: Plan, owner: Owner | None) -> None:
    """Refuse log files that would keep the member from starting."""
    for path in _log_files(plan):
        directory = os.path.dirname(path)
        _check_no_file_in_the_way(directory)
        if os.path.isdir(path):
            raise InstallError(f"cannot write a log to {path}, which is a directory; name a file")
        if volume := missing_volume(directory, has_files=os.path.exists(path)):
            raise InstallError(f"the volume at {volume} is not mounted; {mount_advice(volume)}")
        if not os.path.exists(directory) and _is_reserved(directory):
            raise InstallError(
                f"not creating {directory} for the user {USER}, because it would be in a system "
                "directory; write the log below /var/log"
            )
        target = path if os.path.exists(path) else directory
        if owner and os.path.exists(target) and not _is_writable(target, owner):
            raise InstallError(
                f"the user {USER} cannot write the log {path}; give {target} to that user, or "
                "name a file in a new directory, which the installation creates"
            )


def unprepared(plan: Plan, backup_dir: str, owner: Owner) -> list[str]:
    """Return the directories that `create` would create, or give to the service."""
    paths = [path for path in _data_directories(plan, backup_dir) if not _is_writable(path, owner)]
    return paths + missing_log_directories(plan)


def create(plan: Plan, backup_dir: str, owner: Owner) -> None:
    """Create the directories to which the member writes."""
    # With an own parent, the member can create its data directory again after a disk loss.
    make_owned(os.path.dirname(plan.member.data_dir), owner)
    for path in _data_directories(plan, backup_dir):
        # A network file system may deny root what it allows the member's user.
        with contextlib.suppress(PermissionError):
            make_owned(path, owner)
        try:
            run("sh", "-c", 'mkdir -p -m 700 "$0" && test -w "$0" -a -r "$0"', path, owner=owner)
        except InstallError:
            raise _unwritable(path, owner) from None
    for path in missing_log_directories(plan):
        make_owned(path, owner)


def _data_directories(plan: Plan, backup_dir: str) -> list[str]:
    return [path for path in (plan.member.data_dir, plan.member.wal_dir, backup_dir) if path]


def _log_files(plan: Plan) -> list[str]:
    return [path for path in plan.outputs if not os.path.realpath(path).startswith(_VOLATILE)]


def missing_log_directories(plan: Plan) -> list[str]:
    """Return the directories of log files that `create` creates."""
    directories = dict.fromkeys(map(os.path.dirname, _log_files(plan)))
    missing = [path for path in directories if not os.path.exists(path)]
    allowed = [path for path in missing if not _is_reserved(path)]
    return [path for path in allowed if not missing_volume(path, has_files=False)]


def _is_reserved(directory: str) -> bool:
    return os.path.realpath(directory).startswith(_RESERVED)


def _check_no_file_in_the_way(directory: str) -> None:
    path = resolve(directory)  # Like `make_owned`, it refuses a link of the service's user.
    while not os.path.exists(path):
        path = os.path.dirname(path) or "/"
    if not os.path.isdir(path):
        raise InstallError(f"cannot create {directory}, because {path} is a file; move it away")


def _is_unclaimed(path: str) -> bool:
    """Whether `make_owned` would create a directory, or give it to the service."""
    try:
        return os.stat(path).st_uid == 0 and set(os.listdir(path)) <= {"lost+found"}
    except FileNotFoundError, PermissionError:
        return True


def _is_writable(path: str, owner: Owner) -> bool:
    try:
        run("test", "-w", path, owner=owner)
    except InstallError:
        return False
    return True


def _unwritable(path: str, owner: Owner) -> InstallError:
    return InstallError(
        f"the user {USER} (ID {owner.uid}) cannot write to {path}; change its owner; a shared "
        "backup directory needs the same user ID on all hosts"
    )
