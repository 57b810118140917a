"""The production setup of a `petcd init` directory, in addition to the files of `folder`.

    backup.key                   encrypts the backup
    root-password                the password with which `petcd install --new-cluster` creates root
    etcdctl.env                  the variables that connect a shell to the cluster as root
    members/NAME/backup.key      copies of the two files above
                 root-password
                 root.pem        the client certificate of root on the member's host
    retired/NAME/                the files of a member that has left

Every member has `join`, and none has `bootstrap-expect`. A member that starts without data can
therefore never create a cluster, however many disks are lost or late, and however outdated its
`join` list is. Only `--bootstrap-only` creates a cluster, at an operator's request.

A member's `etcd.yaml` is never generated again: each operation edits only the keys that it is
about. An interrupted operation can be repeated.
"""

import glob
import os
import secrets
import shlex
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from petcd.base.saved_text import decode
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig, load_config
from petcd.storage.backup.encryption import create_key_file, load_keys
from petcd.storage.backup.errors import BackupError
from petcd.storage.files import OsFiles, make_directory, sync_directory
from petcd.tools.cluster_files.folder import (
    BACKUP_KEY,
    CONFIGURATION,
    JOIN_FILES,
    ROOT_CERTIFICATE,
    Folder,
    FolderError,
    read,
)
from petcd.tools.cluster_files.members import PlannedMember, directory_of, member_of
from petcd.tools.cluster_files.settings_file import SettingsFile, listed

ROOT_PASSWORD = "root-password"
SHELL_FILE = "etcdctl.env"
_RELOCATION = b"""# In Bash and Zsh, follow the directory if it has been moved or copied.
case ${BASH_SOURCE:-$0} in *etcdctl.env)
    petcd_dir=$(cd -- "$(dirname -- "${BASH_SOURCE:-$0}")" >/dev/null && pwd)
    if [ -e "$petcd_dir/clients/root.pem" ]; then
        ETCDCTL_CACERT=$petcd_dir/ca.pem ETCDCTL_CERT=$petcd_dir/clients/root.pem
        ETCDCTL_KEY=$ETCDCTL_CERT
    fi
    unset petcd_dir
esac
"""
_PLACES_OF_COPIES = ("members/*", "retired/*", "previous/*", "previous/*/*/*")
_BOOTSTRAP = ("initial-cluster", "initial-cluster-state", "bootstrap-expect")
_NOT_SHARED = (
    *("name", "data-dir", "wal-dir", "advertise-client-urls", "initial-advertise-peer-urls"),
    *("initial-cluster-token", "config-file"),
)
_ONE_TIME = (*_BOOTSTRAP, "bootstrap-only", "force-new-cluster")


def enable(folder: Folder, backup_dir: str) -> None:
    """Give every member a backup and self-replacement, unless it has those settings already."""
    files = _settings_files(folder)
    urls = ",".join(member_of(file.values).place.client_url for file in files.values())
    for file in files.values():
        if file.values.get("backup-dir", backup_dir) != backup_dir:
            raise FolderError(
                f"{file.path} already has the backup-dir {file.values['backup-dir']}; pass that "
                "directory, and then change it with --set backup-dir=DIRECTORY"
            )
        key_file = os.path.join(directory_of(file.values), BACKUP_KEY)
        for key, value in ("join", urls), ("backup-dir", backup_dir), ("backup-key-file", key_file):
            file.put(key, file.values.get(key) or value)
        if not {"join-cert-file", "join-user"} & set(file.values):
            for key in JOIN_FILES:
                file.put(key, os.path.join(directory_of(file.values), ROOT_CERTIFICATE))
        for key in _BOOTSTRAP:
            file.put(key, None)
    _save(folder, files)
    if not os.path.exists(folder.at(BACKUP_KEY)):
        create_key_file(folder.at(BACKUP_KEY))
        folder.written.append(BACKUP_KEY)
    if not folder.is_production and not os.path.exists(folder.at(ROOT_PASSWORD)):
        folder.write(ROOT_PASSWORD, secrets.token_hex(24).encode() + b"\n")


def add_backup_key(folder: Folder) -> None:
    """Encrypt new backup files with a new key, and keep the old keys for the existing files."""
    with tempfile.TemporaryDirectory(dir=folder.path) as work:
        create_key_file(path := os.path.join(work, BACKUP_KEY))
        folder.write(BACKUP_KEY, read(path) + decode(read(folder.at(BACKUP_KEY))).encode())


def check(folder: Folder) -> None:
    """Reject edits by hand that no host should get. Raises FolderError."""
    folder.member_lifetimes()  # parses each key and certificate
    for path, file in _settings_files(folder).items():
        checked_config(file, {})
        check_keeps_keys(folder.at(BACKUP_KEY), folder.at(f"{os.path.dirname(path)}/{BACKUP_KEY}"))
        for name in ("bootstrap-expect", "bootstrap-only", "force-new-cluster"):
            if file.values.get(name):
                raise FolderError(f"remove {name} from {file.path}: it can create a second cluster")
        if not file.values.get("join"):
            raise FolderError(f"{file.path} needs join, or a lost disk starts an empty cluster")


def change_settings(folder: Folder, changes: Mapping[str, str]) -> None:
    """Set flags of `etcd` for all members. An empty text removes the flag."""
    check_changes(changes)
    files = _settings_files(folder)
    for file in files.values():
        for name, text in changes.items():
            file.put_flag(name, text)
        checked_config(file, {})
    _save(folder, files)


def check_changes(changes: Mapping[str, str]) -> None:
    """Reject settings that are unknown, or that must not be the same on all members."""
    for name, text in changes.items():
        SettingsFile("", b"name: any\n").put_flag(name, text)
        if name in _NOT_SHARED:
            raise FolderError(f"cannot set {name} for all members; replace the member instead")
        if text and name in _ONE_TIME:
            raise FolderError(f"cannot set {name}: a restart could then create a second cluster")
        if not text and name == "join":
            raise FolderError("cannot remove join: a lost disk would then start an empty cluster")


def checked_config(file: SettingsFile, environment: Mapping[str, str]) -> ServerConfig:
    """Return the configuration that a member would read from `file`. Raises FolderError."""
    with tempfile.NamedTemporaryFile("w", encoding="utf-8") as copy:
        copy.write(file.text)
        copy.flush()
        try:
            config = load_config([], {**environment, "ETCD_CONFIG_FILE": copy.name})
            return replace(config, config_file=file.path)
        except ConfigError as error:
            text = str(error).replace(copy.name, file.path)
            raise FolderError(f"the member would not start: {text}") from None


def change_join(
    folder: Folder, *, add: Iterable[PlannedMember] = (), drop: Iterable[PlannedMember] = ()
) -> None:
    """Add and remove client URLs in every member's `join`, and keep any other URLs."""
    added = [member.place.client_url for member in add]
    dropped = {member.place.client_url for member in drop}.difference(added)
    files = _settings_files(folder)
    for file in files.values():
        urls = dict.fromkeys([*listed(file.values.get("join")), *added])
        remaining = [url for url in urls if url not in dropped]
        file.put("join", ",".join(remaining or [member_of(file.values).place.client_url]))
    _save(folder, files)


def retiring(folder: Folder, name: str) -> dict[str, Any]:
    """Return the settings of a present or retired member. Raises FolderError."""
    known = folder.configurations()
    if name not in known:
        if name in (gone := folder.configurations("retired")):
            # The printed commands find the member by its address.
            url = member_of(gone[name]).place.peer_url
            for other in (key for key in known if member_of(known[key]).place.peer_url == url):
                raise FolderError(f"{name} is already retired, and {other} now has its address")
            return gone[name]
        raise FolderError(f"{folder.path} has no member {name}; its members are {', '.join(known)}")
    return known[name]


def move_to_retired(folder: Folder, name: str) -> None:
    """Move a member's files to `retired`."""
    make_directory(folder.at("retired"))
    OsFiles().remove(folder.at(f"retired/{name}"))
    os.rename(folder.at(f"members/{name}"), folder.at(f"retired/{name}"))
    sync_directory(folder.at("members"))


def complete(folder: Folder) -> None:
    """Issue the missing certificates of root, and update the derived files."""
    known = folder.configurations()
    for path in ["clients/root.pem", *(f"members/{name}/{ROOT_CERTIFICATE}" for name in known)]:
        if not os.path.exists(folder.at(path)):
            folder.add_client("root", path)
    update_copies(folder)


def update_copies(folder: Folder) -> None:
    """Update the members' copies of the secrets, and the shell file."""
    known = folder.configurations()
    for name in known:
        check_keeps_keys(folder.at(BACKUP_KEY), folder.at(f"members/{name}/{BACKUP_KEY}"))
        for secret in BACKUP_KEY, ROOT_PASSWORD:
            if os.path.exists(folder.at(secret)):  # Only a new cluster needs the password.
                folder.write(f"members/{name}/{secret}", read(folder.at(secret)))
    if not os.path.exists(folder.at(ROOT_PASSWORD)):  # The operator keeps it elsewhere.
        for place in _PLACES_OF_COPIES:
            for path in glob.glob(f"{place}/{ROOT_PASSWORD}", root_dir=folder.path):
                os.remove(folder.at(path))
    urls = [url for values in known.values() for url in listed(values["advertise-client-urls"])]
    text = shell_file(urls, folder.at("ca.pem"), folder.at("clients/root.pem"))
    replace(folder, written=[]).write(SHELL_FILE, text + _RELOCATION)


def check_keeps_keys(new: str, old: str) -> None:
    """Raise FolderError if replacing the backup key file `old` with `new` would lose a key."""
    try:
        keys = set(load_keys(new).secrets)
        if os.path.exists(old) and not keys >= set(load_keys(old).secrets):
            raise FolderError(
                f"{old} has a backup key that {new} lacks; add that line to {BACKUP_KEY} in the "
                f"petcd init directory, or delete {old} if no backup needs the key"
            )
    except BackupError as error:
        raise FolderError(str(error)) from None


def shell_file(urls: Sequence[str], ca_file: str, pair_file: str) -> bytes:
    """Return the shell script that sets the connection variables of `etcdctl` and `petcd`."""
    values = {"ENDPOINTS": ",".join(urls), "CACERT": ca_file, "CERT": pair_file, "KEY": pair_file}
    lines = [f"export ETCDCTL_{name}={shlex.quote(value)}\n" for name, value in values.items()]
    return "".join(["# Generated by petcd. Load this file with: . FILE\n", *lines]).encode()


def _settings_files(folder: Folder) -> dict[str, SettingsFile]:
    names = [f"members/{name}/{CONFIGURATION}" for name in folder.configurations()]
    return {name: SettingsFile(folder.at(name), read(folder.at(name))) for name in names}


def _save(folder: Folder, files: Mapping[str, SettingsFile]) -> None:
    for name, file in files.items():
        folder.write(name, file.text.encode())
