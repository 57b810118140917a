"""Prepares a host for its member: the user and the systemd units.

The functions raise InstallError and OSError.
"""

import contextlib
import errno
import grp
import hashlib
import json
import os
import pwd
import re
import subprocess
import time
from collections.abc import Sequence
from pathlib import PurePath

from petcd.storage.datadir import INSTALLED
from petcd.storage.service_links import USER
from petcd.storage.volumes import (
    member_paths,
    missing_backup_volume,
    missing_member_volume,
    mount_advice,
)
from petcd.tools.cluster_files.folder import read
from petcd.tools.cluster_files.host_files import read_or_none
from petcd.tools.cluster_files.installation import InstallError, Plan
from petcd.tools.cluster_files.installed import Owner, service_user
from petcd.tools.cluster_files.systemd_files import (
    GUARD_DATA,
    STATE_DIR,
    VOLUME_UNIT_PATHS,
    VOLUMES_UNIT,
    unit,
    volume_units,
)

UNIT_PATH = "/etc/systemd/system/etcd.service"
PACKAGE_DIR = "/usr/lib/petcd/"
_STOP_TIMEOUT_S = 300.0
_NOBODY = Owner(65534, 65534)
_RENDERED_UNITS = ("d81ebd00dcdc2386",)
"""The `_digest` of the unit that `petcd render` of 0.4.0 wrote."""


def run(*words: str, owner: Owner | None = None, variables: dict[str, str] | None = None) -> str:
    """Run a command, as `owner` if given, and return its output. Raises InstallError."""
    environment = {key: text for key, text in os.environ.items() if not key.startswith("ETCD")}
    done = subprocess.run(
        words,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        errors="replace",
        check=False,
        cwd="/",
        env=environment | (variables or {}),
        user=owner.uid if owner else None,
        group=owner.gid if owner else None,
        extra_groups=_groups(owner) if owner else None,
    )
    if done.returncode:
        reason = (done.stderr.strip().splitlines() or [f"exit code {done.returncode}"])[-1]
        with contextlib.suppress(ValueError, LookupError, TypeError):
            reason = json.loads(reason)["error"]  # from a log line of etcd
        raise InstallError(f"{os.path.basename(words[0])} failed: {reason}")
    return done.stdout.rstrip()


def _groups(owner: Owner) -> Sequence[int]:
    with contextlib.suppress(KeyError):
        return os.getgrouplist(pwd.getpwuid(owner.uid).pw_name, owner.gid)
    return []


def state() -> dict[str, str]:
    """Return the properties of etcd.service."""
    names = ["MainPID", "SubState", "StatusText", "Job", "InvocationID", "UnitFileState"]
    names += ["LoadState", "User", "Group", "ExecStart"]
    lines = run("systemctl", "show", "etcd", f"--property={','.join(names)}").splitlines()
    return dict.fromkeys(names, "") | dict(line.split("=", 1) for line in lines if "=" in line)


def is_running() -> bool:
    """Whether etcd.service has a process."""
    return state()["MainPID"] != "0"


def restart() -> None:
    """Start a new process. systemd completes the restart even if this command is killed."""
    before = state()
    with contextlib.suppress(InstallError):
        run("systemctl", "reset-failed", "etcd")  # ends the limit on the rate of starts
    run("systemctl", "start" if before["SubState"] == "dead" else "restart", "--no-block", "etcd")
    until_s = time.monotonic() + _STOP_TIMEOUT_S
    while (now := state())["Job"] and now["InvocationID"] in (before["InvocationID"], ""):
        if time.monotonic() > until_s:
            raise InstallError("systemd has not started etcd.service; see `systemctl list-jobs`")
        time.sleep(0.1)


def service_owner() -> Owner:
    """Return the unit's user and group, which a drop-in may have changed. Raises ValueError."""
    found = state()
    if found["LoadState"] != "loaded":
        return service_user()
    name, group = found["User"] or "root", found["Group"]
    try:
        user = pwd.getpwuid(int(name)) if name.isdecimal() else pwd.getpwnam(name)
        group = group or str(user.pw_gid)
        return Owner(user.pw_uid, int(group) if group.isdecimal() else grp.getgrnam(group).gr_gid)
    except KeyError:
        raise InstallError(f"the user {name} of etcd.service, or its group, is missing") from None


def existing_owner() -> Owner | None:
    """Return `service_owner`, or None if `add_user` has yet to create it. Raises ValueError."""
    found = state()
    uses_default = found["LoadState"] != "loaded" or found["User"] == USER
    return None if uses_default and not has_user() else service_owner()


def has_backup(directory: str) -> bool:
    """Whether a backup directory has files. A network file system may deny root, or hang."""
    words = ("env", "LC_ALL=C", "timeout", "--signal=KILL", "10", "ls", directory)
    try:
        names = run(*words)
    except InstallError as error:
        if os.strerror(errno.ENOENT) in str(error):
            return False
        try:
            names = run(*words, owner=service_owner())
        except ValueError as again:
            return os.strerror(errno.ENOENT) not in str(again)  # A backup cannot be ruled out.
    return bool(set(names.split()) - {"lost+found"})


def check_volumes(plan: Plan, *, creates: bool) -> str:
    """Return the backup directory, or "" if its volume is missing. Raises InstallError.

    Without its volume, the data would seem to be missing, and so would the backup that forbids a
    new cluster. An outage of the backup's volume must not prevent a renewal or a replacement.
    """
    member, backup = plan.member, plan.member.config.backup
    backup_volume = missing_backup_volume(backup.directory) if backup else ""
    volume = missing_member_volume(member.data_dir, member.wal_dir)
    if volume := volume or (backup_volume if creates else ""):
        raise InstallError(f"the volume at {volume} is not mounted; {mount_advice(volume)}")
    if backup_volume:
        plan.notes.append(f"no backup until {backup_volume} is mounted; then repeat this command")
    return backup.directory if backup and not backup_volume else ""


def has_user() -> bool:
    """Whether the user that `add_user` creates exists."""
    with contextlib.suppress(KeyError):
        return bool(pwd.getpwnam(USER))
    return False


def add_user() -> None:
    """Create the service's user, unless it exists."""
    if not has_user():
        run("groupadd", "--force", "--system", USER)
        options = ("--home-dir", STATE_DIR.rstrip("/"), "--shell", "/usr/sbin/nologin")
        run("useradd", "--system", "--gid", USER, "--no-create-home", *options, USER)


def check_program(program: str, owner: Owner | None) -> None:
    """Refuse a program that the service, or a user that is yet to be created, could not run."""
    try:
        run(program, "--version", owner=owner or _NOBODY)
    except InstallError, OSError:
        raise InstallError(
            f"the user {USER} cannot run {program}; install petcd in a directory that all users "
            "can read, such as /opt/petcd"
        ) from None


def plan_units(plan: Plan, program: str) -> None:
    """Add the changed systemd files to `plan`."""
    if text := _new_unit(plan, program):
        plan.put(UNIT_PATH, text.encode())
        plan.records[os.path.join(plan.place, INSTALLED, "etcd.service")] = text.encode()
        plan.settings.append("etcd.service")
    member, config = plan.member, plan.member.config
    paths = [*member_paths(*member[1:]), plan.place, *plan.outputs]
    paths += [os.path.join(STATE_DIR, config.backup.directory)] if config.backup else []
    forms = {
        PurePath(form(path)) for path in paths for form in (os.path.normpath, os.path.realpath)
    }
    points = sorted({str(point) for path in forms for point in (path, *path.parents)} - {"/"})
    mounts = []
    for point in points:
        with contextlib.suppress(InstallError):  # The path is too long for a unit's name.
            mounts.append(run("systemd-escape", "--path", "--suffix=mount", point))
    for path, text in zip(VOLUME_UNIT_PATHS, volume_units(mounts), strict=True):
        plan.put(path, text.encode())


def enable() -> None:
    """Load the units, start the member at boot, and keep Debian's etcd from undoing that."""
    run("sh", "-ec", GUARD_DATA)
    run("systemctl", "enable", "etcd")  # This command also reloads the units.
    run("systemctl", "start", "--job-mode=ignore-dependencies", VOLUMES_UNIT)


def _new_unit(plan: Plan, program: str) -> str:
    """Return the unit to write, or "" if the package has the unit or the operator has edited it."""
    if os.path.realpath(program).startswith(PACKAGE_DIR):
        return ""
    text = unit(program)
    if not os.path.exists(UNIT_PATH):
        return text
    found, record = read(UNIT_PATH).decode(), os.path.join(plan.place, INSTALLED, "etcd.service")
    if _digest(found) == _digest(text):
        return ""
    if _digest(found) in _RENDERED_UNITS or read_or_none(record) == found.encode():
        return text
    plan.notes.append(f"kept the edited {UNIT_PATH}; delete it to get the current unit")
    return ""


def _digest(text: str) -> str:
    """Identify a unit, apart from the directory of its program."""
    neutral = re.sub(r"(?m)^ExecStart=\S*/etcd$", "", text)
    return hashlib.sha256(neutral.encode()).hexdigest()[:16]
