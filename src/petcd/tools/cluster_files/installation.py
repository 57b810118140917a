"""Compares a member's directory from `petcd init` with this host, and writes the host's files.

    /etc/etcd/etcd.conf          names the configuration file
    /etc/etcd/etcdctl.env        connects root's shell to the cluster
    /etc/etcd/NAME/              etcd.yaml, the certificates and the backup key
    /etc/etcd/NAME/.installed/   the files as they were last installed, and their `stamp`
    DATA/.installed              the member and the cluster that the data belongs to

`plan` only reads, so a refused installation changes nothing. A difference between the host's file
and `.installed` is the operator's change: it is kept, or refused if the new files change the same
setting, unless the installation discards such edits. `.installed` is written last, so repeating an
interrupted installation completes it. `decision` and `service` handle systemd and the cluster.
"""

import os
import re
import shutil
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from petcd.server.config.flag_table import FLAGS
from petcd.server.config.flag_texts import ConfigError
from petcd.storage.datadir import INSTALLED, RETIRED_URLS
from petcd.storage.service_links import check_tree, opened_directory, resolve
from petcd.tools.cluster_files import host_edits, host_files
from petcd.tools.cluster_files.authority import certificates_in, has_foreign_identity, is_foreign
from petcd.tools.cluster_files.folder import BACKUP_KEY, CONFIGURATION, ROOT_CERTIFICATE, read
from petcd.tools.cluster_files.host_files import read_or_none
from petcd.tools.cluster_files.installed import (
    InstalledMember,
    Owner,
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
from petcd.tools.cluster_files.settings_file import SettingsFile, differences, merge
from petcd.tools.cluster_files.stamp import STAMP, Stamp
from petcd.tools.cluster_files.systemd_files import CONFIG_FILE, UNITS_DIR
from petcd.transport.tls.contexts import TlsError, TlsSettings
from petcd.transport.tls.self_check import handshake_failure

_BUNDLES = ("ca.pem", "peer-ca.pem")
_IDENTITIES = ("server.pem", "peer.pem", ROOT_CERTIFICATE)
FILES = (*_BUNDLES, *_IDENTITIES, BACKUP_KEY, CONFIGURATION)
"""In the order of writing: a member must trust a CA before it presents that CA's certificate."""
HAS_RUN = "has-run"
"""A file in `.installed` that shows that the member has had data."""
RECEIVED_DIR = "/run/petcd-install"
"""Holds a member's directory from the standard input while `petcd install` runs."""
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
        before: The member as it is configured, or None if it is new on this host.
        files: The new content of each file that changes, in the order of writing.
        records: The same for the files in `.installed`.
        differences: One line for each setting that changes.
        settings: The changed settings that take effect only with a restart.
        adopted: The changed settings that the host's file already has, after an edit or an
            interrupted installation. The member may or may not run with them.
        edits: One line for each setting that will still differ from the directory.
        notes: One line for each other change of the operator that is kept.
        lost_settings: The last installed settings, if they replace a lost or invalid file.
    """

    source: str
    place: str
    config_path: str
    environment_path: str
    variables: dict[str, str]
    member: InstalledMember
    before: InstalledMember | None
    files: dict[str, bytes] = field(default_factory=dict)
    records: dict[str, bytes] = field(default_factory=dict)
    differences: list[str] = field(default_factory=list)
    settings: list[str] = field(default_factory=list)
    adopted: list[str] = field(default_factory=list)
    edits: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    lost_settings: bytes = b""

    @property
    def shell_path(self) -> str:
        """The path of the file that connects a shell to the cluster."""
        return os.path.join(os.path.dirname(self.environment_path), SHELL_FILE)

    @property
    def outputs(self) -> list[str]:
        """The log files that the member writes."""
        config = self.member.config
        paths = filter(os.path.isabs, (config.audit_log, *config.log_outputs))
        return [path for path in paths if not path.startswith(("/dev/", "/proc/"))]

    @property
    def changes(self) -> list[str]:
        """One line for each changed setting or other file. No line contains a secret."""
        if not self.before:
            return [f"install {self.member.config.name}"]
        paths = [path for path in self.files if path != self.config_path or not self.differences]
        return [*self.differences, *(f"write {path}" for path in paths)]

    def put(self, path: str, content: bytes) -> None:
        """Plan to write a file, unless it has this content."""
        if read_or_none(path) != content:
            self.files[path] = content


def plan(source: str, environment_path: str = CONFIG_FILE, *, discards_edits: bool = False) -> Plan:
    """Check the member's directory `source` against this host. Raises ValueError and OSError.

    With `discards_edits`, the host's settings become those of `source`.
    """
    new = read_source(source)
    place = directory_of(new.values)
    check_tree(place)
    old_text = read_environment_file(environment_path)
    text = host_edits.without_overrides(old_text, new.values) if discards_edits else old_text
    path = parse_variables(text).get(_VARIABLE, "")
    file = _own_settings(path, new, source, discards_edits=discards_edits)
    before = member_from(checked_config(file, parse_variables(text))) if file else None
    if not file:
        path = os.path.join(place, CONFIGURATION)
        _check_unused(parse_variables(old_text), new, environment_path)
        text = _naming(path, text, environment_path)
        file = _own_settings(path, new, source, discards_edits=discards_edits)
    _check_version(source, new, place, is_known=file is not None)
    merged = _merged(file, new, place, discards_edits=discards_edits) if file else new.text
    planned = SettingsFile(path, merged.encode())
    variables = parse_variables(text)
    member = member_from(checked_config(planned, variables))
    _check_data(member, before, new.values)
    _check_rclone(member, before)
    result = Plan(source, place, path, environment_path, variables, member, before)
    _plan_keys(result, is_known=file is not None)
    result.put(path, planned.text.encode())
    if file:
        _plan_restart(result, file, planned)
        _plan_lost_settings(result, file)
    if text != old_text:
        result.put(environment_path, text.encode())
        result.settings.append(environment_path)
    result.edits = host_edits.in_file(planned, new.values)
    result.edits += host_edits.in_environment(environment_path, text, new.values)
    _plan_shell_file(result)
    _plan_retired_urls(result)
    _plan_records(result)
    return result


def _plan_keys(plan: Plan, *, is_known: bool) -> None:
    for name in FILES[:-1]:
        _plan_file(plan, name, is_known)
    _check_certificates(plan)


def _plan_restart(plan: Plan, old: SettingsFile, planned: SettingsFile) -> None:
    """Record which settings change, and which of them take effect only with a restart."""
    base = _installed_settings(plan.place)
    idle = set(host_edits.UNUSED_KEYS)
    if base and "join" in base:
        idle.add("join")  # Only a start reads it.
    plan.differences = differences(old.values, planned.values)
    described = read_source(plan.source).values
    for key in {**planned.values, **old.values, **(base or {})}:
        value = planned.values.get(key)
        if key in idle:
            continue
        if value != old.values.get(key):
            plan.settings.append(key)
        elif base and value != base.get(key) and value == described.get(key):
            plan.adopted.append(key)


def _plan_lost_settings(plan: Plan, old: SettingsFile) -> None:
    content = read_or_none(plan.config_path)
    if not content or (content != old.text.encode() and not _is_valid(old.path, content)):
        plan.lost_settings = old.text.encode()
        if content:  # A member that cannot read its file does not report its pending changes.
            plan.settings.append(plan.config_path)


def _plan_shell_file(plan: Plan) -> None:
    config = plan.member.config
    urls = list(dict.fromkeys([*config.advertise_client_urls, *config.join.urls]))
    pair = os.path.join(plan.place, ROOT_CERTIFICATE)
    plan.put(plan.shell_path, shell_file(urls, os.path.join(plan.place, "ca.pem"), pair))


def _plan_retired_urls(plan: Plan) -> None:
    """The member looks for a second cluster at these URLs, and may not read the stamp."""
    stamp = stamp_in(plan.source)
    retired = stamp.description.get("retired", ()) if stamp else ()
    path = os.path.join(os.path.dirname(plan.config_path), RETIRED_URLS)
    if retired or os.path.exists(path):
        plan.put(path, "".join(sorted({f"{url}\n" for _, url in retired})).encode())


def _plan_records(plan: Plan) -> None:
    for name, content in _records(plan.source).items():
        if read_or_none(path := os.path.join(plan.place, INSTALLED, name)) != content:
            plan.records[path] = content


def current(environment_path: str = CONFIG_FILE) -> tuple[InstalledMember, str] | None:
    """Return the member that runs from files of `petcd init`, and its certificates' directory.

    If the configuration file is damaged, the last installed one counts. Raises OSError.
    """
    variables = parse_variables(read_environment_file(environment_path))
    if not (path := variables.get(_VARIABLE)):
        return None
    for candidate in path, os.path.join(os.path.dirname(path), INSTALLED, CONFIGURATION):
        with suppress(ValueError, KeyError, TypeError):
            file = SettingsFile(path, read_or_none(candidate) or b"")
            return member_from(checked_config(file, variables)), directory_of(file.values)
    return None


def required() -> tuple[InstalledMember, str]:
    """Like `current`, but raises InstallError if there is no such member."""
    if found := current():
        return found
    raise InstallError("no member of `petcd init` is installed on this host")


def stamp_in(directory: str) -> Stamp | None:
    """Return a directory's stamp. Those of petcd 0.5.0 have none. Raises ValueError, OSError."""
    data = read_or_none(path := os.path.join(directory, STAMP))
    return None if data is None else Stamp.parse(data, path)


def exposed(plan: Plan, owner: Owner) -> Iterator[tuple[str, int]]:
    """Yield each path of the configuration whose access is wrong, and its right mode."""
    secrets = [plan.place, plan.config_path, *(os.path.join(plan.place, name) for name in FILES)]
    shared = os.path.dirname(plan.environment_path)
    for directory in shared, plan.place, os.path.join(plan.place, INSTALLED):
        yield from host_files.exposed(directory, owner, secrets, plan.outputs)


def protect(plan: Plan, owner: Owner) -> bool:
    """Keep the service from changing its configuration. Return whether anything has changed."""
    has_changed = False
    for path, mode in exposed(plan, owner):  # A directory is protected before it is listed.
        host_files.protect(path, mode, owner)
        has_changed = True
    return has_changed


def replace_lost_settings(plan: Plan, owner: Owner) -> None:
    """Put a lost configuration file back, so that a rollback has settings to return to."""
    if plan.before and plan.lost_settings:
        reader = Owner(os.geteuid(), owner.gid)
        host_files.write(plan.config_path, plan.lost_settings, host_files.FOR_GROUP, reader)


def write_files(plan: Plan, owner: Owner) -> None:
    """Write the planned files. Each file is replaced atomically. Raises OSError."""
    with opened_directory(os.path.dirname(plan.environment_path), 0o755):
        host_files.protect(plan.place, 0o750, owner)
    for path, content in plan.files.items():
        if path.startswith(UNITS_DIR):
            host_files.write(path, content, host_files.PUBLIC)
        elif path in (plan.environment_path, plan.shell_path):
            host_files.write(path, content)
        else:
            host_files.write(path, content, host_files.FOR_GROUP, Owner(os.geteuid(), owner.gid))


def mark_data(plan: Plan, owner: Owner) -> None:
    """Record in the data directory whose data it holds. Raises OSError."""
    label = _label(read_source(plan.source).values)
    if _read_label(plan.member) != label:
        host_files.write(os.path.join(plan.member.data_dir, INSTALLED), label, owner=owner)


def record(plan: Plan) -> None:
    """Keep a copy of the installed files, as the base of the next comparison. Raises OSError."""
    for path, content in plan.records.items():
        host_files.write(path, content)


def _records(source: str) -> dict[str, bytes]:
    """Return the files for `.installed`, which has no private key."""
    found = {STAMP: stamp.encode()} if (stamp := stamp_in(source)) else {}
    for name in _IDENTITIES:
        found[name] = b"".join(certificates_in(read(os.path.join(source, name))))
    return found | {name: read(os.path.join(source, name)) for name in (*_BUNDLES, CONFIGURATION)}


def _check_version(source: str, new: SettingsFile, place: str, *, is_known: bool) -> None:
    """Refuse files that would undo a change of another copy of the `petcd init` directory."""
    directory = os.path.join(place, INSTALLED)
    stamp, installed = stamp_in(source), stamp_in(directory)
    if not installed:
        return
    if not is_known and installed.cluster != new.values.get("initial-cluster-token"):
        return
    relation = stamp.relation_to(installed) if stamp else "stale"
    if relation in ("same", "newer"):
        return
    base = read_or_none(path := os.path.join(directory, CONFIGURATION))
    lines = differences(SettingsFile(path, base).values if base else {}, new.values)
    lines += [
        f"{name} differs"
        for name, content in _records(source).items()
        if name.endswith(".pem") and read_or_none(os.path.join(directory, name)) != content
    ]
    if stamp:
        lines += [
            f"lacks version {each}" for each in installed.history if each not in stamp.history
        ]
    if lines or stamp:
        state = "is outdated" if relation == "stale" else "has diverged"
        raise InstallError(
            f"this copy of the petcd init directory {state}; use the current directory, or update "
            "this one with `petcd init --rebuild HOST`. Compared with this host:\n  "
            + "\n  ".join(lines)
        )


def _check_certificates(plan: Plan) -> None:
    """Refuse unusable certificates. A running member would keep its old ones until a restart."""
    config = plan.member.config

    def planned(path: str) -> str:
        new = os.path.join(plan.source, os.path.basename(path))
        return new if path in plan.files else path

    for tls, client in (
        (config.peer_tls, config.peer_client_tls),
        (config.client_tls, config.join.tls),
    ):
        changed = sorted({*tls.files(), *client.files()} & set(plan.files))
        if not changed or any(plan.files[path] != read(planned(path)) for path in changed):
            continue  # The host has its own CA, which the new files alone do not trust.
        server, dialing = (
            TlsSettings(
                cert_file=planned(each.cert_file),
                key_file=planned(each.key_file),
                trusted_ca_file=planned(each.trusted_ca_file),
            )
            for each in (tls, client)
        )
        try:
            failure = handshake_failure(server, dialing) if dialing.cert_file else None
        except TlsError as error:
            failure = str(error)
        if failure:
            names = ", ".join(map(os.path.basename, changed))
            raise InstallError(f"the member could not use the new {names}: {failure}")


def read_source(source: str) -> SettingsFile:
    """Return the settings of a member's directory, if it is complete. Raises ValueError."""
    check_tree(source)
    missing = [name for name in FILES if not os.path.isfile(os.path.join(source, name))]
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
    except KeyError, TypeError:
        is_valid = False
    if not is_valid:
        raise InstallError(f"{path} lacks the member's name, or the path of its peer certificate")
    return new


def _own_settings(
    path: str, new: SettingsFile, source: str, *, discards_edits: bool
) -> SettingsFile | None:
    """Return the host's file at `path`, if it configures the member of `source`.

    The last installed file replaces one that is lost or empty, or invalid and to be discarded.
    """
    if not path:
        return None
    installed = read_or_none(os.path.join(os.path.dirname(path), INSTALLED, CONFIGURATION))
    content = read_or_none(path) or installed
    if not content:
        return None
    if discards_edits and installed and not _is_valid(path, content):
        content = installed
    file = SettingsFile(path, content)
    return file if _is_same_member(file.values, new, source) else None


def _is_valid(path: str, content: bytes) -> bool:
    with suppress(ValueError):
        checked_config(SettingsFile(path, content), {})
        return True
    return False


def _is_same_member(old: Mapping[str, Any], new: SettingsFile, source: str) -> bool:
    """Whether the settings `old` configure the member of `source`, in the same cluster."""
    if old.get("name") != new.values["name"]:
        return False
    if old.get("initial-cluster-token", "") == new.values.get("initial-cluster-token"):
        return True
    trusted = read_or_none(os.path.join(directory_of(new.values), "peer-ca.pem")) or b""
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
        if name == new.values["name"]:
            raise InstallError(
                f"this host runs the member {name} of another cluster; use that cluster's petcd "
                "init directory, or restore a lost one with `petcd init --rebuild HOST`; to give "
                f"that member up, run `petcd install --retire {name}`"
            )
        raise InstallError(
            f"this host runs the member {name}, which has data in {other.data_dir}; if that "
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


def _installed_settings(place: str) -> dict[str, Any] | None:
    path = os.path.join(place, INSTALLED, CONFIGURATION)
    return SettingsFile(path, read(path)).values if os.path.exists(path) else None


def _merged(own: SettingsFile, new: SettingsFile, place: str, *, discards_edits: bool) -> str:
    """Return the text of the host's file `own` with the changes of the directory."""
    file = SettingsFile(own.path, own.text.encode())
    if discards_edits:
        host_edits.discard(file, new.values)
    elif conflicts := merge(file, new.values, _installed_settings(place)).conflicts:
        raise InstallError(
            f"both this host and the petcd init directory have changed {', '.join(conflicts)}; "
            f"give both the same value, delete the setting from {file.path}, or pass "
            "--discard-edits to use the directory's settings"
        )
    return file.text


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
    label = _read_label(member)
    if member.has_data and label != _label(values) and (label or not before):
        whose = f"belongs to {label.decode(errors='replace').strip()}" if label else "is unknown"
        raise InstallError(
            f"{member.data_dir} has data that {whose}; to let {member.config.name} copy its "
            f"cluster's data instead, run `etcdutl set-aside --data-dir {member.data_dir}` first"
        )


def _check_rclone(member: InstalledMember, before: InstalledMember | None) -> None:
    """Refuse only a new destination, so that a lost rclone never blocks a renewal or a repair."""
    backup, old = member.config.backup, before.config.backup if before else None
    if backup and backup.remote and not (old and old.remote) and not shutil.which("rclone"):
        raise InstallError("backup-remote needs rclone; install this host's rclone package")


def _has_same_urls(one: InstalledMember, other: InstalledMember) -> bool:
    return one.config.initial_advertise_peer_urls == other.config.initial_advertise_peer_urls


def _read_label(member: InstalledMember) -> bytes | None:
    path = os.path.join(resolve(member.data_dir), INSTALLED)
    return None if os.path.islink(path) else read_or_none(path)


def _label(values: Mapping[str, Any]) -> bytes:
    return f"{values['name']} of the cluster {values.get('initial-cluster-token')}\n".encode()


def _plan_file(plan: Plan, name: str, is_known: bool) -> None:
    source, path = os.path.join(plan.source, name), os.path.join(plan.place, name)
    new, own = read(source), read_or_none(path) or b""
    base = certificates_in(read_or_none(os.path.join(plan.place, INSTALLED, name)) or b"")
    known = {*base, *certificates_in(new)}
    added = [pem for pem in certificates_in(own) if is_foreign(pem) and pem not in known]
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
