"""Describes this host to `petcd apply`. The functions raise ValueError and OSError."""

import os
from contextlib import suppress
from dataclasses import asdict
from typing import Any

from petcd.base.saved_text import decode
from petcd.storage.datadir import INSTALLED
from petcd.storage.old_data import has_old_data
from petcd.storage.volumes import missing_backup_volume, missing_member_volume
from petcd.tools.cluster_files import host_system, installation, retirement, rollback
from petcd.tools.cluster_files.folder import CONFIGURATION
from petcd.tools.cluster_files.host_files import read_or_none
from petcd.tools.cluster_files.installation import FILES, HAS_RUN
from petcd.tools.cluster_files.installed import InstalledMember, member_from
from petcd.tools.cluster_files.live_cluster import LiveCluster
from petcd.tools.cluster_files.production import checked_config
from petcd.tools.cluster_files.stamp import STAMP
from petcd.version import PETCD_VERSION


def status(source: str = "") -> dict[str, Any]:
    """Describe the installed member. Without one, look for the data of the member in `source`."""
    member, place = installation.current() or (None, "")
    retired = None if member else retirement.last_stamp()
    stamp = installation.stamp_in(os.path.join(place, INSTALLED)) if member else retired
    members, write_error = [], "the member does not serve clients"
    healthy: list[str] = []
    broken_links: list[tuple[str, str]] = []
    if member:
        cluster = LiveCluster(member.config, place)
        if members := cluster.serving([cluster.own_url]).get(cluster.own_url, []):
            write_error = cluster.write_error(cluster.own_url)
            healthy, broken_links = cluster.health()
    planned = None
    if source and not member:
        planned = member_from(checked_config(installation.read_source(source), {}))
    return {
        "version": PETCD_VERSION,
        "name": member.config.name if member else "",
        "token": member.config.initial_cluster_token if member else "",
        "peer_url": member.config.initial_advertise_peer_urls[0] if member else "",
        "stamp": stamp and asdict(stamp),
        "retired": bool(retired),
        "running": host_system.is_running(),
        "serving": bool(members),
        "write_error": write_error,
        "interrupted": bool(rollback.pending()),
        "was_member": bool(member) and os.path.exists(os.path.join(place, INSTALLED, HAS_RUN)),
        "members": [asdict(listed) | {"id": f"{listed.id:x}"} for listed in members],
        "healthy_voters": healthy,
        "broken_links": broken_links,
        **_storage(member or planned),
    }


def export() -> dict[str, str]:
    """Return the files of members/NAME as they were last installed, with the private keys."""
    _, place = installation.required()
    record, texts = rollback.pending(), {}
    for name in (*FILES, STAMP):
        paths = [] if name == STAMP else [os.path.join(place, name)]
        if name in (CONFIGURATION, STAMP):
            paths.append(os.path.join(place, INSTALLED, name))
        for path in paths:
            saved = record and record.files.get(path)
            if content := bytes.fromhex(saved[0]) if saved else read_or_none(path):
                texts[name] = decode(content)
    return texts


def _storage(member: InstalledMember | None) -> dict[str, Any]:
    volume, has_backup = missing_member_volume(*member[1:]) if member else "", False
    if backup := member and member.config.backup:
        volume = volume or missing_backup_volume(backup.directory)
        has_backup = host_system.has_backup(backup.directory)
    return {
        "has_data": bool(member and member.has_data),
        "has_old_data": bool(member and has_old_data(member.data_dir)),
        "has_backup": has_backup,
        "missing_volume": volume,
        "database_bytes": _database_bytes(member) if member else 0,
    }


def _database_bytes(member: InstalledMember) -> int:
    """The file's size is known even while the member is stopped."""
    with suppress(OSError):
        return os.path.getsize(os.path.join(member.data_dir, "member", "snap", "db"))
    return 0
