"""Compares a member's directory from `petcd init` with this host, and writes the host's files.

    /etc/etcd/etcd.conf          names the configuration file
    /etc/etcd/etcdctl.env        connects root's shell to the cluster
    /etc/etcd/NAME/              etcd.yaml, the certificates and the backup key
    /etc/etcd/NAME/.installed/   the files as they were last installed
    DATA/.installed              the member and the cluster that the data belongs to

`plan` only reads, so a refused installation changes nothing. A difference between the host's file
and `.installed` is the operator's change: it is kept, or refused if the new files change the same
setting. `.installed` is written last, so repeating an interrupted installation completes it.
`service` handles everything that involves systemd or the cluster.
"""

import os
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from petcd.server.config.flag_table import FLAGS
from petcd.server.config.flag_texts import ConfigError
from petcd.storage.datadir import INSTALLED
from petcd.storage.files import make_directory, replace_file
from petcd.tools.cluster_files.authority import certificates_in, has_foreign_identity, is_foreign
from petcd.tools.cluster_files.folder import BACKUP_KEY, CONFIGURATION, ROOT_CERTIFICATE, read
from petcd.tools.cluster_files.installed import (
    InstalledMember,
    Owner,
    make_owned,
    make_shared,
    member_from,
    member_with,
    parse_variables,
    read_environment_file,
)
from petcd.tools.cluster_files.members import directory_of
from petcd.tools.cluster_files.production import (
    SHELL_FILE,
    check_keeps_keys,
    checked_config,
    shell_file,
)
from petcd.tools.cluster_files.settings_file import SettingsFile, merge
from petcd.tools.cluster_files.systemd_files import CONFIG_FILE

_BUNDLES = ("ca.pem", "peer-ca.pem")
_IDENTITIES = ("server.pem", "peer.pem", ROOT_CERTIFICATE)
_FILES = (*_BUNDLES, *_IDENTITIES, BACKUP_KEY, CONFIGURATION)
"""In the order of writing: a member must trust a CA before it presents that CA's certificate."""
_VARIABLE = "ETCD_CONFIG_FILE"
_RENDERED = frozenset(
    FLAGS[name].variable
    for name in (
        *("name", "data-dir", "listen-peer-urls", "listen-client-urls", "advertise-client-urls"),
        *("initial-advertise-peer-urls", "initial-cluster", "initial-cluster-token"),
        *("initial-cluster-state", "config-file"),
    )
)
"""The variables that the package and `petcd render` set."""


class InstallError(ValueError):
    """The member cannot be installed. The message says why, and what to do."""


@dataclass(slots=True)
class Plan:
    """What an installation will write, and what it has found.

    Attributes:
        source: The member's directory from `petcd init`.
        place: The directory from which the member reads its certificates.
        variables: The variables of the environment file, as they will be.
        member: The member as it will be configured.
        is_update: This host is already configured to run this member.
        files: The new content of each file that changes, in the order of writing.
        settings: The changed settings that take effect only with a restart.
        notes: One line for each change of the operator that is kept.
    """

    source: str
    place: str
    config_path: str
    environment_path: str
    variables: dict[str, str]
    member: InstalledMember
    is_update: bool
    files: dict[str, bytes] = field(default_factory=dict)
    settings: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)

    @property
    def shell_path(self) -> str:
        """The path of the file that connects a shell to the cluster."""
        return os.path.join(os.path.dirname(self.environment_path), SHELL_FILE)

    def put(self, path: str, content: bytes) -> None:
        """Plan to write a file, unless it has this content."""
        if _read_or_none(path) != content:
            self.files[path] = content


def plan(source: str, environment_path: str = CONFIG_FILE) -> Plan:
    """Check the member's directory `source` against this host. Raises ValueError and OSError."""
    new = _read_source(source)
    place, text = directory_of(new.values), read_environment_file(environment_path)
    variables = parse_variables(text)
    is_update = _is_same_member(variables.get(_VARIABLE, ""), new, source)
    path = variables[_VARIABLE] if is_update else os.path.join(place, CONFIGURATION)
    if not is_update:
        _check_unused(variables, new, environment_path)
        text = _naming(path, text, environment_path)
    is_known = is_update or _is_same_member(path, new, source)
    file = SettingsFile(path, read(path) if is_known else new.text.encode())
    variables = parse_variables(text)
    before = member_from(checked_config(file, variables)) if is_update else None
    settings, notes = _merged(file, new, place) if is_known else ([], [])
    member = member_from(checked_config(file, variables))
    _check_data(member, before, new.values)
    result = Plan(source, place, path, environment_path, variables, member, is_update)
    result.settings, result.notes = settings, notes
    for name in _FILES[:-1]:
        _plan_file(result, name, is_known)
    result.put(path, file.text.encode())
    if not is_update:
        result.put(environment_path, text.encode())
    result.notes += [
        f"kept {flag.variable} in {environment_path}, which overrides {name} in {CONFIGURATION}"
        for name, flag in FLAGS.items()
        if flag.variable in variables and flag.is_petcd_only and name in file.values
    ]
    urls = dict.fromkeys([*member.config.advertise_client_urls, *member.config.join.urls])
    pair = os.path.join(place, ROOT_CERTIFICATE)
    result.put(result.shell_path, shell_file(list(urls), os.path.join(place, "ca.pem"), pair))
    return result


def write_files(plan: Plan, owner: Owner) -> None:
    """Write the planned files. Each file is replaced atomically. Raises OSError."""
    make_shared(os.path.dirname(plan.place))
    make_shared(os.path.dirname(plan.environment_path))
    make_owned(plan.place, owner)
    for path, content in plan.files.items():
        replace_file(path, content)
    # A directory that was copied straight to its place belongs to root.
    for path in (plan.place, *(os.path.join(plan.place, name) for name in _FILES)):
        if os.path.exists(path) and _is_private_to_root(path):
            os.chown(path, *owner)


def mark_data(plan: Plan, owner: Owner) -> None:
    """Record in the data directory whose data it holds. Raises OSError."""
    path = os.path.join(plan.member.data_dir, INSTALLED)
    replace_file(path, _label(_read_source(plan.source).values))
    os.chown(path, *owner)


def record(plan: Plan) -> None:
    """Keep a copy of the installed files, as the base of the next comparison. Raises OSError."""
    make_directory(os.path.join(plan.place, INSTALLED))
    for name in (*_BUNDLES, CONFIGURATION):
        content = read(os.path.join(plan.source, name))
        replace_file(os.path.join(plan.place, INSTALLED, name), content)
    for name in _IDENTITIES:
        content = b"".join(certificates_in(read(os.path.join(plan.source, name))))
        replace_file(os.path.join(plan.place, INSTALLED, name), content)


def _read_source(source: str) -> SettingsFile:
    missing = [name for name in _FILES if not os.path.isfile(os.path.join(source, name))]
    if CONFIGURATION in missing:
        raise InstallError(
            f"{source} has no {CONFIGURATION}; pass a copy of members/NAME from the directory of "
            "`petcd init`"
        )
    if missing == [ROOT_CERTIFICATE, BACKUP_KEY]:
        raise InstallError(
            f"{source} has only the TLS setup; add the production setup with "
            "`petcd init --backup-dir DIRECTORY`, and run the commands that it prints"
        )
    if missing:
        raise InstallError(f"{source} lacks {', '.join(missing)}; copy the whole directory again")
    path = os.path.join(source, CONFIGURATION)
    new = SettingsFile(path, read(path))
    try:
        is_valid = bool(new.values["name"]) and os.path.isabs(directory_of(new.values))
    except (KeyError, TypeError):
        is_valid = False
    if not is_valid:
        raise InstallError(f"{path} lacks the member's name, or the path of its peer certificate")
    return new


def _is_same_member(path: str, new: SettingsFile, source: str) -> bool:
    """Whether the file at `path` configures the member of `source`, in the same cluster."""
    if not os.path.isfile(path):
        return False
    old = SettingsFile(path, read(path)).values
    if old.get("name") != new.values["name"]:
        return False
    if old.get("initial-cluster-token", "") == new.values.get("initial-cluster-token"):
        return True
    trusted = _read_or_none(os.path.join(directory_of(new.values), "peer-ca.pem")) or b""
    is_in_place = os.path.realpath(source) == os.path.realpath(directory_of(new.values))
    shared = set(certificates_in(trusted)) & set(certificates_in(read(f"{source}/peer-ca.pem")))
    return not is_in_place and not all(map(is_foreign, shared))


def _check_unused(variables: Mapping[str, str], new: SettingsFile, environment_path: str) -> None:
    """Refuse to take the unit away from a member that has data."""
    try:
        other = member_with(variables)
    except (ConfigError, ValueError) as error:
        if not os.path.exists(variables.get(_VARIABLE, environment_path)):
            return
        raise InstallError(
            f"cannot tell which member {environment_path} configures: {error}"
        ) from None
    if other.has_data:
        name = other.config.name
        whose = f"{name} of another cluster" if name == new.values["name"] else name
        raise InstallError(
            f"this host runs the member {whose}, which has data in {other.data_dir}; if that "
            "member is no longer needed, run `systemctl stop etcd && etcdutl set-aside` first"
        )


def _naming(path: str, text: str, environment_path: str) -> str:
    """Return the environment file that starts the member of the configuration file `path`."""
    variables = parse_variables(text)
    for name, flag in FLAGS.items():
        is_ignored = not flag.is_petcd_only and flag.variable not in _RENDERED
        if is_ignored and flag.variable in variables:
            raise InstallError(
                f"{environment_path} sets {flag.variable}, which the member would ignore; delete "
                f"that line, and use `petcd init --set {name}=VALUE` instead"
            )
    text = re.sub(rf"(?m)^[ \t]*(?=({'|'.join(_RENDERED)})[ \t]*=)", "#", text)
    return f'{text.rstrip()}\n\n{_VARIABLE}="{path}"\n'.lstrip()


def _merged(file: SettingsFile, new: SettingsFile, place: str) -> tuple[list[str], list[str]]:
    """Update `file`. Return the settings that need a restart, and the notes for the operator."""
    path = os.path.join(place, INSTALLED, CONFIGURATION)
    base = SettingsFile(path, read(path)).values if os.path.exists(path) else None
    changed, kept, conflicts = merge(file, new.values, base)
    if conflicts:
        raise InstallError(
            f"both this host and the petcd init directory have changed {', '.join(conflicts)}; "
            f"give both the same value, or delete the setting from {file.path}"
        )
    # An interrupted installation may have written the file without restarting the member.
    earlier = {} if base is None else {**base, **new.values}
    changed += [key for key in earlier if (base or {}).get(key) != new.values.get(key)]
    # Only a start reads `join`. With `join`, the member ignores the static member list.
    is_joining = base is not None and "join" in base
    idle = ("initial-cluster", "initial-cluster-state", *["join"] * is_joining)
    notes = [f"kept this host's own {key} in {file.path}" for key in kept if key not in idle[:2]]
    return [key for key in dict.fromkeys(changed) if key not in idle], notes


def _check_data(
    member: InstalledMember, before: InstalledMember | None, values: Mapping[str, Any]
) -> None:
    if before and before.has_data and before[1:] != member[1:] and not member.has_data:
        raise InstallError(
            f"the member's data is in {before.data_dir}, but the new settings name other "
            "directories; stop the member, and move the data first"
        )
    if before and before.has_data and not _has_same_urls(before, member):
        raise InstallError(
            f"this host's {member.config.name} has the peer URL "
            f"{before.config.initial_advertise_peer_urls[0]}, which an installation cannot change; "
            "retire that member, and add a new one"
        )
    label = _read_or_none(os.path.join(member.data_dir, INSTALLED))
    if member.has_data and label != _label(values) and (label or not before):
        whose = f"belongs to {label.decode(errors='replace').strip()}" if label else "is unknown"
        raise InstallError(
            f"{member.data_dir} has data that {whose}; to let {member.config.name} copy its "
            f"cluster's data instead, run `etcdutl set-aside --data-dir {member.data_dir}` first"
        )


def _has_same_urls(one: InstalledMember, other: InstalledMember) -> bool:
    return one.config.initial_advertise_peer_urls == other.config.initial_advertise_peer_urls


def _label(values: Mapping[str, Any]) -> bytes:
    return f"{values['name']} of the cluster {values.get('initial-cluster-token')}\n".encode()


def _plan_file(plan: Plan, name: str, is_known: bool) -> None:
    source, path = os.path.join(plan.source, name), os.path.join(plan.place, name)
    new, own = read(source), _read_or_none(path) or b""
    base = certificates_in(_read_or_none(os.path.join(plan.place, INSTALLED, name)) or b"")
    known = {*base, *certificates_in(new)}
    added = [each for each in certificates_in(own) if is_foreign(each) and each not in known]
    if name == BACKUP_KEY:
        check_keeps_keys(source, path)
        if own and own != new:
            plan.settings.append(BACKUP_KEY)
    elif is_known and added and name in _BUNDLES:
        plan.notes.append(f"kept this host's own CA certificates in {path}")
        new += b"".join(added)
    elif is_known and added and has_foreign_identity(own):
        plan.notes.append(f"kept this host's own certificate {path}")
        new = own
    plan.put(path, new)


def _is_private_to_root(path: str) -> bool:
    found = os.stat(path)
    return found.st_uid == 0 and not found.st_mode & 0o044


def _read_or_none(path: str) -> bytes | None:
    try:
        return read(path)
    except FileNotFoundError:
        return None
