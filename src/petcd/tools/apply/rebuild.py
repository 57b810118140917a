"""Restores a lost, damaged or outdated `petcd init` directory from the hosts, which it only reads.

No host has a CA's key. A CA that the directory lacks is therefore replaced, and the old CA cannot
cross-sign the new one. The members keep their certificates, and at first only trust the new CA.
The usual two steps of a rotation follow.

The new history contains the histories of all hosts, so all of them accept it, even if they have
diverged. The description is written last, and an interrupted rebuild can be repeated.
"""

import contextlib
import os
import shutil
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple, cast
from urllib.parse import urlsplit

from cryptography import x509

from petcd.base.saved_text import decode
from petcd.storage.files import OsFiles, make_directory
from petcd.tools import ToolError
from petcd.tools.apply import remote
from petcd.tools.apply.ssh import Login
from petcd.tools.cluster_files import description as descriptions
from petcd.tools.cluster_files import production
from petcd.tools.cluster_files.authority import Authority, Identity, certificates_in, is_foreign
from petcd.tools.cluster_files.description import Description
from petcd.tools.cluster_files.folder import (
    BACKUP_KEY,
    CONFIGURATION,
    DESCRIPTION,
    ROLES,
    ROOT_CERTIFICATE,
    SSH_ADDRESS,
    Folder,
    Role,
    read,
)
from petcd.tools.cluster_files.members import (
    LOCAL,
    checked_name,
    checked_ssh_address,
    member_of,
    ssh_addresses_from,
)
from petcd.tools.cluster_files.settings_file import SettingsFile, listed
from petcd.tools.cluster_files.stamp import STAMP, Stamp
from petcd.tools.cluster_files.versions import KEY_FILES, Version, member_version, settings_of

_PREVIOUS = "previous"
Report = Callable[[str], None]


class Export(NamedTuple):
    """The files of one host. A host that 0.5.0 has installed has no stamp."""

    files: Mapping[str, bytes]

    @property
    def values(self) -> dict[str, Any]:
        return SettingsFile(CONFIGURATION, self.files[CONFIGURATION]).values

    @property
    def cluster(self) -> str:
        return str(self.values.get("initial-cluster-token", ""))

    @property
    def stamp(self) -> Stamp:
        return Stamp.parse(self.files[STAMP]) if STAMP in self.files else Stamp(self.cluster, ())

    @property
    def hosts(self) -> dict[str, str]:
        """The hosts of all members, as far as this host knows them, and each member's name."""
        if members := self.stamp.description.get("members"):
            return {member_of(settings_of(each)).place.host: name for name, each in members.items()}
        urls = listed(self.values.get("join"))
        own = member_of(self.values).place
        return {urlsplit(url).hostname or "": "" for url in urls} | {own.host: own.name}


def recorded_addresses(folder: Folder) -> dict[str, str]:
    """Return the SSH addresses by host, as far as the directory is intact."""
    found = {}
    for group in "retired", "members":
        for path in Path(folder.at(group)).glob(f"*/{SSH_ADDRESS}"):
            with contextlib.suppress(ValueError, KeyError, OSError):
                values = SettingsFile("", path.with_name(CONFIGURATION).read_bytes()).values
                address = checked_ssh_address(decode(path.read_bytes()).strip())
                found[member_of(values).place.host] = address
    return found


def collect(
    login: Login, recorded: Mapping[str, str], given: Sequence[str], report: Report
) -> tuple[list[Export], dict[str, str]]:
    """Read one host, and the other hosts of its cluster. Raises ToolError and ValueError.

    `recorded` has SSH addresses by host, and `given` has the values NAME=DESTINATION of --ssh.
    Returns the hosts' files, and the SSH address of each host that has one.
    """
    named = ssh_addresses_from(given, [word.partition("=")[0] for word in given])
    first = named.get(login.host) or recorded.get(login.host, "")
    found = [_export(replace(login, address=first))]
    host = member_of(found[0].values).place.host
    addresses, seen = dict(recorded), {host}
    if login.host not in (host, *LOCAL):
        addresses.setdefault(host, first or checked_ssh_address(login.host))
    while True:
        hosts = _newest(found).hosts
        addresses |= {host: named[name] for host, name in hosts.items() if name in named}
        if not (remaining := hosts.keys() - seen):
            break
        seen.add(host := min(remaining))
        try:
            other = _export(replace(login, host=host, address=addresses.get(host, "")))
            if other.cluster != found[0].cluster:
                raise ToolError(f"{host} belongs to another cluster")
            found.append(other)
        except ToolError as error:
            report(f"skipped a host: {error}")
    ssh_addresses_from(given, [name for name in hosts.values() if name])  # Rejects other names.
    return found, addresses


def _export(login: Login) -> Export:
    status = remote.status(login)
    if not status.name:
        raise ToolError(f"{login.host} has no installed member")
    files = remote.export(login)
    if missing := {CONFIGURATION, *KEY_FILES} - files.keys():
        raise ToolError(f"{login.host} lacks {', '.join(sorted(missing))}")
    return Export(files)


def _newest(exports: Sequence[Export]) -> Export:
    def rank(export: Export) -> tuple[int, int, tuple[str, ...]]:
        history = export.stamp.history
        older = [each for each in exports if set(each.stamp.history[-1:]) <= set(history)]
        return len(older), len(history), history

    return max(exports, key=rank)


def rebuild(
    folder: Folder, exports: Sequence[Export], addresses: Mapping[str, str], report: Report
) -> bool:
    """Write the directory. Return whether it has new CAs. Raises ToolError, ValueError, OSError."""
    newest = _newest(exports)
    exports = sorted(exports, key=lambda each: each is not newest)
    by_name = {str(each.values["name"]): each for each in reversed(exports)}
    members = {name: member_version(each.files) for name, each in by_name.items()}
    version = cast(Version, newest.stamp.description) or Version(days=0, members={}, retired=[])
    # A host at the newest version may also have an edit that `petcd install` alone has applied.
    current = [name for name in members if by_name[name].stamp.history == newest.stamp.history]
    members = version["members"] | {name: members[name] for name in current}
    make_directory(folder.path)
    with folder.locked():
        description = Description(own_days=_keep_previous(folder, newest.cluster, report))
        is_new = [_restore_authority(folder, role, newest) for role in ROLES]
        _restore_backup_key(folder, exports)
        folder.days = version["days"] or folder.days
        OsFiles().remove(folder.at("members"))
        for name, member in members.items():
            values, place = settings_of(member), f"members/{checked_name(name)}"
            folder.add_member(replace(member_of(values), hosts=tuple(member["hosts"])), values)
            folder.write(f"{place}/{CONFIGURATION}", member["configuration"].encode())
            if address := addresses.get(member_of(values).place.host):
                folder.write(f"{place}/{SSH_ADDRESS}", f"{address}\n".encode())
            for file in KEY_FILES if name in by_name else ():
                folder.write(f"{place}/{file}", by_name[name].files[file])
        folder.write("ca.pem", newest.files["ca.pem"])
        for role in ROLES:
            folder.update_bundles(role)
        if is_new[0]:
            make_directory(folder.at("clients"))
            folder.write("clients/root.pem", newest.files[ROOT_CERTIFICATE])
        else:
            folder.renew_future_clients()
        production.complete(folder)
        descriptions.adopt_members(folder, description)
        description.days = version["days"] or descriptions.issued_days(folder)
        description.retired, description.to_clean = version["retired"], version["retired"]
        history = (entry for each in exports for entry in each.stamp.history)
        description.history = list(dict.fromkeys(history))
        if tuple(description.history) == newest.stamp.history:
            description.latest = version  # Without a difference, other copies stay current.
        description.has_run, description.applied = True, sorted(description.members)
        description.awaits_apply = True
        descriptions.revise(folder, description, "rebuilt from the hosts")
        descriptions.save(folder, description)
    return any(is_new)


def _keep_previous(folder: Folder, cluster: str, report: Report) -> dict[str, int]:
    """Copy the directory's present files to a subdirectory, and return its `own_days`."""
    names = set(os.listdir(folder.path)) - {"lost+found"}
    if not names:
        return {}
    if not folder.exists and "members" not in names:
        raise ToolError(f"{folder.path} is not empty: choose another directory")
    old, tokens = Description(), set()
    with contextlib.suppress(ValueError, OSError):
        old = descriptions.parse(folder.at(DESCRIPTION))
    with contextlib.suppress(ValueError):
        tokens = {each.get("initial-cluster-token") for each in folder.configurations().values()}
    if (tokens := (tokens | {old.cluster}) - {""}) and cluster not in tokens:
        raise ToolError(f"{folder.path} describes another cluster: choose another directory")
    make_directory(folder.at(_PREVIOUS))
    copy = folder.at(f"{_PREVIOUS}/{folder.now:%Y%m%dT%H%M%S.%f}")
    shutil.copytree(folder.path, copy, ignore=shutil.ignore_patterns(_PREVIOUS, ".*", "lost+found"))
    report(f"kept the previous files in {copy}")
    return old.own_days


def _restore_authority(folder: Folder, role: Role, newest: Export) -> bool:
    """Keep the directory's CA if it is the hosts' CA or its successor. Return whether it is new."""
    bundle = certificates_in(newest.files[os.path.basename(role.trusted[0])])
    trusted = [x509.load_pem_x509_certificate(each) for each in bundle if not is_foreign(each)]
    authority, is_new = Authority.make(role.title, folder.now), True
    with contextlib.suppress(ValueError, FileNotFoundError):
        old = Authority(Identity.read(pem := read(folder.at(role.key))))
        is_usable = old.identity.is_valid_at(folder.now)
        if not is_usable and old.identity.certificate not in trusted:  # The clock was wrong.
            old = old.predecessor(pem) or old
        vouching = old.former if old.cross_certificates and is_usable else ()
        if {old.identity.certificate, *vouching}.issuperset(trusted[:1]):
            authority, is_new = old, False
    former = [each for each in trusted if each != authority.identity.certificate]
    others = (*authority.cross_certificates, *former) if former else ()
    folder.write(role.key, authority.identity._replace(others=others).pem())
    return is_new


def _restore_backup_key(folder: Folder, exports: Sequence[Export]) -> None:
    """Take the newest key file, and add the keys that only other hosts have."""
    content = exports[0].files[BACKUP_KEY]
    for each in exports:
        for line in decode(each.files[BACKUP_KEY]).splitlines():
            if line.partition("#")[0].strip() not in decode(content):
                content = f"{decode(content).rstrip()}\n{line}\n".encode()
    folder.write(BACKUP_KEY, content)
