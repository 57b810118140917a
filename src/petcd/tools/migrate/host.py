"""The migration checks that read a member's files on its host, while etcd keeps running."""

import os
import shutil
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from petcd.base.go_text.units import format_size
from petcd.server.config.etcd_access import V2_VERSION_MAX, reject_wider_access
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig, load_config
from petcd.server.config.sources import read_settings
from petcd.server.offline.etcd_v2_keys import read_v2_keys
from petcd.server.start.opening import DataUnusable
from petcd.storage.errors import StorageError
from petcd.storage.wal.reader import read_metadata
from petcd.tools import ToolError
from petcd.tools.migrate.cluster import (
    Finding,
    Level,
    check_command_line,
    rejected_flag,
    txn_depth_findings,
    v2_finding,
)
from petcd.tools.migrate.survey import Survey, SurveyedMember
from petcd.transport.tls import self_check
from petcd.transport.tls.cipher_suites import warnings_about
from petcd.transport.tls.settings import TlsError
from petcd.wire.codec import DecodeError
from petcd.wire.internal import Metadata


@dataclass(slots=True)
class HostReport:
    """The findings on a member's host. `has_v2_keys` is None if the v2 store was not read."""

    findings: list[Finding]
    has_v2_keys: bool | None = None


def check_host(
    member: SurveyedMember, arguments: list[str], env: Mapping[str, str], *, is_in_place: bool
) -> HostReport:
    """Check the member as petcd would start it with `arguments` and `env`.

    Raises ToolError if the configuration does not lead to this member's data directory.
    """
    name = member.name
    try:
        config = load_config(arguments, env)
        reject_wider_access(read_settings(arguments, env)[0], member.series)
    except ConfigError as error:
        return HostReport([rejected_flag(name, error)])
    wal_path = config.wal_dir or os.path.join(config.data_dir, "member", "wal")
    _require_owner(member, wal_path)
    report = HostReport(
        [
            *(Finding(Level.WARNING, "flags", f"{name}: {note}") for note in config.notes),
            *txn_depth_findings(name, config.max_txn_ops),
            Finding(Level.OK, "flags", f"{name}: petcd accepts the configuration"),
            *_certificates(name, config),
            _disk_space(member, config.data_dir, wal_path if is_in_place else ""),
        ]
    )
    if member.series <= V2_VERSION_MAX:
        try:
            report.has_v2_keys = bool(read_v2_keys(config.data_dir, config.wal_dir).keys)
        except (DataUnusable, StorageError, OSError) as error:
            text = f"{name}: cannot read the v2 store while etcd writes to it ({error}). Retry"
            report.findings.append(Finding(Level.UNCHECKED, "v2 keys", text))
    return report


def _require_owner(member: SurveyedMember, wal_path: str) -> None:
    try:
        owner = Metadata.decode(read_metadata(wal_path)).NodeID
    except (StorageError, OSError, DecodeError) as error:
        problem = str(error)
    else:
        if owner == member.member.ID:
            return
        problem = f"the WAL belongs to member {owner:x}"
    raise ToolError(
        f"cannot read the WAL of {member.name} in {wal_path}: {problem}. Run this command on the "
        "member's host, as the user that runs etcd, in etcd's working directory and with etcd's "
        "ETCD_* variables. To override etcd's command line, pass the flags after --",
    )


def _certificates(name: str, config: ServerConfig) -> Iterator[Finding]:
    client, peer = config.client_tls, config.peer_tls
    if not (client.cert_file or peer.cert_file):
        yield Finding(Level.OK, "certificates", f"{name}: no certificate files are configured")
        return
    try:
        problems = self_check.check_client_port(client) if client.cert_file else []
        problems += self_check.check_peers(peer, config.peer_client_tls) if peer.cert_file else []
    except TlsError as error:
        text = f"{name}: {error}. petcd would not start with this file"
        yield Finding(Level.BLOCKER, "certificates", text)
        return
    for problem in dict.fromkeys(problems):
        level = Level.BLOCKER if problem.is_unsupported else Level.WARNING
        yield Finding(level, "certificates", f"{name}: {problem}")
    for warning in warnings_about(client.cipher_suites):
        yield Finding(Level.WARNING, "certificates", f"{name}: {warning}")
    if not problems:
        yield Finding(Level.OK, "certificates", f"{name}: the certificates work with petcd")


def _disk_space(member: SurveyedMember, data_dir: str, wal_path: str) -> Finding:
    """Check for space for a copy of the database and, unless `wal_path` is "", of the WAL.

    For the value sizes that suit LMDB least, petcd's file is twice the size of etcd's.
    """
    size = member.status.dbSize
    try:
        segments = list(os.scandir(wal_path)) if wal_path else []
        needed = size + sum(each.stat().st_size for each in segments if each.name.endswith(".wal"))
        free = shutil.disk_usage(data_dir).free
    except OSError as error:
        return Finding(Level.UNCHECKED, "disk space", f"{member.name}: {error}. Retry")
    text = (
        f"{member.name}: the migration needs up to {format_size(needed + size)} in {data_dir}, "
        f"and {format_size(free)} are free"
    )
    if free < needed:
        return Finding(Level.BLOCKER, "disk space", f"{text}. Free up space")
    # A snapshot arrives in etcd's format, and is converted next to the member's database.
    if (missing := needed + 4 * size - free) > 0:
        advice = f"Free up {format_size(missing)} more, so that the member can receive a snapshot"
        return Finding(Level.WARNING, "disk space", f"{text}. {advice}")
    return Finding(Level.OK, "disk space", text)


def remote_findings(
    survey: Survey, local: SurveyedMember | None, has_v2_keys: bool | None
) -> Iterator[Finding]:
    """Check the members on other hosts, and list what is not visible from here."""
    remote = [each for each in survey.etcd_members if each is not local]
    for each in remote:
        if each.arguments is not None:
            yield from check_command_line(each.name, each.arguments, each.series)
    if has_v2_keys is not None:
        yield v2_finding(has_v2_keys)
    elif any(each.series <= V2_VERSION_MAX for each in survey.etcd_members):
        text = "the v2 API is disabled or denies access. --member reads the v2 keys from the disk"
        yield Finding(Level.UNCHECKED, "v2 keys", text)
    if hidden := [each.name for each in remote if each.arguments is None]:
        text = (
            f"the command line of {', '.join(hidden)} is not available at /debug/vars. Use "
            "--member NAME, and pass the member's flags after --"
        )
        yield Finding(Level.UNCHECKED, "flags", text)
    if remote:
        text = (
            "ETCD_* variables, configuration files, certificates and free disk space are not "
            "visible over the network. Repeat this command on each member's host, with etcd's "
            f"variables set, and add: {', '.join(f'--member {each.name}' for each in remote)}"
        )
        yield Finding(Level.UNCHECKED, "hosts", text)
