"""Finds a volume that should hold a path, but is not mounted.

Until its volume is mounted, a mount point is an ordinary directory on another disk. A member would
find no data there, or an outdated copy, and the mount would later hide whatever it wrote.

A volume counts if systemd's `RequiresMountsFor=` would count it: it has an entry in /etc/fstab or a
mount unit. That setting itself cannot follow the member's configuration, shows no reason while it
waits, and never starts the member once a mount has timed out.

An entry can also be unused: its device is gone, and the member's own files are in the mount point.
Those files look like the outdated copy that stays behind when an operator moves the data to a
volume. Each member therefore records the volumes that it has used, outside of those volumes. A new
volume has no record yet, so a member first waits a limited time for a volume that mounts at boot.

A name can contain any byte that is not a separator of its file's format. Python's `split()` and
`splitlines()` know more separators, so they must not be used on these files.

Sources: the manual pages fstab(5), systemd.mount(5), proc_pid_mountinfo(5) and sd_booted(3).
"""

import glob
import os
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from urllib.parse import quote

from petcd.storage.files import replace_file
from petcd.storage.old_data import has_old_data

USED_VOLUMES_DIR = "/var/lib/etcd-volumes"
"""Has an empty file for each volume that a member has used. The systemd unit creates it."""
_UNUSED = "unused-"  # before the name of a volume that did not appear
_UNIT_FILES = ("etc/systemd/system/*.mount", "run/systemd/system/*.mount")
_ESCAPE = re.compile(rb"\\([0-7]{3})")


def missing_volume(*paths: str, has_files: bool = False, root: str = "/") -> str:
    """Return the mount point of an unmounted volume that should hold one of `paths`, or "".

    With `has_files`, the caller has found its files at `paths`, and only a volume that
    `record_volumes` has seen counts. Always returns "" on a system without systemd, such as a
    container, which may ignore its fstab. `root` is the directory that contains `etc` and `proc`.
    """
    for target, is_mounted, _ in _volumes_of(paths, root):
        if not is_mounted and (not has_files or os.path.exists(_record_path(target, root))):
            return target
    return ""


def expected_volume(*paths: str, root: str = "/") -> str:
    """Return an unmounted volume of `paths` that mounts at boot, and has no record as unused."""
    for target, is_mounted, is_automatic in _volumes_of(paths, root):
        is_unused = os.path.exists(_record_path(target, root, _UNUSED))
        if is_automatic and not is_mounted and not is_unused:
            return target
    return ""


def record_volumes(*paths: str, root: str = "/") -> None:
    """Record which volumes of `paths` are used, if this process may write the record."""
    for target, is_mounted, is_automatic in _volumes_of(paths, root):
        path = _record_path(target, root, "" if is_mounted else _UNUSED)
        if (is_mounted or is_automatic) and not os.path.exists(path):
            with suppress(OSError):
                replace_file(path, b"")


def member_paths(data_dir: str, wal_dir: str) -> tuple[str, str]:
    """Return the directories of a member's database and WAL."""
    member = os.path.join(data_dir, "member")
    return os.path.join(member, "snap"), wal_dir or os.path.join(member, "wal")


def missing_member_volume(data_dir: str, wal_dir: str) -> str:
    """Return the mount point of an unmounted volume for a member's database or WAL, or ""."""
    snap, wal = member_paths(data_dir, wal_dir)
    has_data = os.path.exists(os.path.join(snap, "db")) and any(glob.iglob("*.wal", root_dir=wal))
    return missing_volume(snap, wal, has_files=has_data or has_old_data(data_dir))


def missing_backup_volume(directory: str) -> str:
    """Return the mount point of an unmounted volume for a backup directory, or ""."""
    return missing_volume(directory, has_files=any(glob.iglob("*/*", root_dir=directory)))


def mount_advice(volume: str) -> str:
    """Return what an operator can do about a missing volume."""
    return f"run `mount {volume}`, or remove its entry in /etc/fstab or its mount unit"


def _record_path(target: str, root: str, prefix: str = "") -> str:
    name = prefix + quote(os.fsencode(target), safe="")
    return os.path.join(root, USED_VOLUMES_DIR.lstrip("/"), name)


def _volumes_of(paths: Iterable[str], root: str) -> Iterator[tuple[str, bool, bool]]:
    """Yield each volume of a path: its mount point, and whether it is mounted and mounts at boot.

    Accesses no other volume, because a network file system can hang.
    """
    mount_table = _read(os.path.join(root, "proc/self/mountinfo"))
    if not (mount_table and os.path.isdir(os.path.join(root, "run/systemd/system"))):
        return
    forms = [f"{form(path)}/" for path in paths for form in (os.path.abspath, os.path.realpath)]
    mounted = set(_mount_points(mount_table))
    for target, source, is_automatic in sorted(_configured_volumes(root)):
        holds_path = target.startswith("/") and any(f.startswith(f"{target}/") for f in forms)
        if holds_path and source != target:
            yield target, os.path.realpath(target) in mounted, is_automatic


def _configured_volumes(root: str) -> Iterator[tuple[str, str, bool]]:
    """Yield the mount point and the source of each volume, and whether it may mount at boot."""
    for line in _read(os.path.join(root, "etc/fstab")).split("\n"):
        fields = [_unescape(each) for each in re.findall(r"[^ \t]+", line.removesuffix("\r"))]
        if len(fields) >= 2 and not line.lstrip(" \t").startswith("#"):
            options = "".join(fields[3:4]).split(",")
            yield _path(fields[1]), _path(fields[0]), "noauto" not in options
    for pattern in _UNIT_FILES:
        for name in glob.glob(pattern, root_dir=root):
            values = dict(_unit_settings(_read(os.path.join(root, name))))
            yield _path(values.get("Where", "")), _path(values.get("What", "")), True


def _unit_settings(text: str) -> Iterator[tuple[str, str]]:
    """Yield the names and values in a unit file, in which paths have no octal escapes."""
    for line in re.split(r"[\n\r\0]", text):
        name, _, value = line.partition("=")
        yield name.strip(" \t"), value.strip(" \t").replace("%%", "%")


def _mount_points(mount_table: str) -> Iterator[str]:
    """Yield the mount points, except directories that are bound onto themselves.

    systemd binds a service's writable directories onto themselves, with or without their volumes.
    A Btrfs subvolume can look the same, but is a volume.
    """
    lines = (line.split(" ") for line in mount_table.split("\n"))
    rows = {fields[0]: fields for fields in lines if len(fields) > 5 and all(fields[:5])}
    for _, parent_id, device, source, target, *options in rows.values():
        parent = rows.get(parent_id)
        is_subvolume = f"subvol={_unescape(source)}" in map(_unescape, options[-1].split(","))
        if parent and parent[2] == device and not is_subvolume:
            covered = os.path.join(parent[3], os.path.relpath(target, parent[4]))
            if os.path.normpath(covered) == source:
                continue
        yield _path(_unescape(target))


def _unescape(field: str) -> str:
    """Decode octal escapes, such as `\\040`, like mount(8): each is a byte, and NUL is the end."""
    data = _ESCAPE.sub(lambda code: bytes([int(code[1], 8) & 0xFF]), os.fsencode(field))
    return os.fsdecode(data.partition(b"\0")[0])


def _path(text: str) -> str:
    return os.path.normpath(text).replace("//", "/")  # `normpath` keeps two leading slashes.


def _read(path: str) -> str:
    try:
        with open(path, "rb") as file:
            return os.fsdecode(file.read())
    except OSError:
        return ""
