"""The faults. A finding names a fault only if it has the right member and the right cause: "m2 does
not respond" does not name the full disk that ended m2."""

import os
import re
import shutil
import signal
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import NamedTuple

from faults.incidents.site import MARKER, Host, Json, Site
from faults.namespaces import fork, ip
from petcd.cli import etcd

Undo = Callable[[], object] | None
"""The manual work that ends a fault, or None if the advice's commands alone must end it."""


def _cut(host: Host, peers: list[Host]) -> Undo:
    pairs = [pair for peer in peers for pair in ((host, peer), (peer, host))]
    rules = [
        f"from {a.network.address} to {b.network.address} priority {host.name[1:]} blackhole"
        for a, b in pairs
    ]
    ip(*(f"rule add {rule}" for rule in rules))
    return partial(ip, *(f"rule delete {rule}" for rule in rules))


def _fill(directory: Path, left_bytes: int) -> Undo:
    with (directory / "filler").open("wb") as file:
        while (size := shutil.disk_usage(directory).free - left_bytes) > 0:
            with suppress(OSError):  # The member writes too.
                os.posix_fallocate(
                    file.fileno(), os.fstat(file.fileno()).st_size, min(size, 1 << 24)
                )
    return (directory / "filler").unlink


def _flip(path: Path) -> None:
    data = path.read_bytes()
    assert MARKER.encode() in data, path
    path.write_bytes(data.replace(MARKER.encode(), MARKER.capitalize().encode()))


def _roll_back(site: Site, host: Host) -> None:
    shutil.rmtree(host.data)
    shutil.copytree(host.folder / "old", host.data)


def _set_flag(host: Host, name: str, value: object) -> Undo:
    before = host.variables()[f"ETCD_{name.upper()}"]
    host.configure(**{name: value})
    return partial(host.configure, **{name: before})


def _reissue(site: Site, host: Host, use: str, *, is_expired: bool = True) -> Undo:
    site.issue(host, use, age_days=366 * is_expired, is_trusted=is_expired)
    return partial(site.issue, host, use)


def _wrong_backup_key(site: Site, host: Host) -> Undo:
    site.petcd("backup", "keygen", str(host.folder / "other.key"))
    return _set_flag(host, "backup_key_file", host.folder / "other.key")


def _unmount_backup(site: Site, host: Host) -> Undo:
    site.backup_volume.unmount()
    return site.backup_volume.mount


def _backup_snapshots(site: Site) -> list[Path]:
    paths = list(site.backup.glob("*/snapshot-*.backup"))
    assert paths, list(site.backup.glob("*/*"))
    return paths


def _corrupt_backup(site: Site, host: Host) -> None:
    for path in _backup_snapshots(site):
        data = bytearray(path.read_bytes())
        data[len(data) // 2] ^= 1
        path.write_bytes(data)


def _delete_backup_snapshots(site: Site, host: Host) -> None:
    for path in _backup_snapshots(site):
        path.unlink()


def _share_backup(site: Site, host: Host) -> None:
    """Let an unrelated, empty cluster write to the backup directory."""
    known = {path.parent for path in _backup_snapshots(site)}
    flags = [f"--backup-dir={site.backup}", f"--backup-key-file={site.backup_key}"]
    pid = fork(lambda: etcd.run([f"--data-dir={site.root}/other", "--log-level=fatal", *flags]))
    site.wait(lambda: {path.parent for path in _backup_snapshots(site)} - known)
    os.kill(pid, signal.SIGKILL)
    os.waitpid(pid, 0)


class Kind(NamedTuple):
    """A fault.

    Attributes:
        named_by: Matches the start of `CODE PROBLEM` of the findings that name the fault.
        traits: `stopped` if the member is killed for the injection and then started, `data` if the
            member no longer has its data, `shared` if the fault has no single victim, and `tls` or
            `backup` for the features that the fault needs.
    """

    inject: Callable[[Site, Host], Undo]
    named_by: str
    traits: str = ""
    weight: int = 1


_MISSING = "member_data_missing|member_repaired .* missing|(backup_)?other_history"
_CORRUPT = "member_data_corrupt|member_repaired .* corrupt"
_OUTDATED = "member_data_outdated|member_repaired .* outdated"
_CUT = "member_without_leader|link_broken|member_cannot_copy"
_FULL = "disk_nearly_full|member_disk_full"
_EXPIRED = "certificate_expired|member_tls_failed .* expired"
_BROKEN = "backup_not_restorable|backup_verification_failed"
_DATA, _BACKUP = "stopped data", "backup shared"

KINDS = {
    "kill": Kind(lambda s, h: h.stop(signal.SIGKILL), r"\w+_unreachable .* refused", weight=2),
    "pause": Kind(lambda s, h: h.send(signal.SIGSTOP), r"\w+_unreachable .*no response", weight=2),
    "partition": Kind(lambda s, h: _cut(h, [p for p in s.hosts if p is not h]), _CUT, weight=2),
    "lost-disk": Kind(lambda s, h: shutil.rmtree(h.data), _MISSING, _DATA, 4),
    "late-disk": Kind(lambda s, h: h.volume.unmount(), _MISSING, _DATA, 3),
    "full-disk": Kind(lambda s, h: _fill(h.volume.path, 0), _FULL),
    "nearly-full-disk": Kind(lambda s, h: _fill(h.volume.path, 1 << 20), _FULL),
    "corrupt-database": Kind(lambda s, h: _flip(h.data / "member/snap/db"), _CORRUPT, _DATA),
    "corrupt-wal": Kind(lambda s, h: _flip(min(h.data.glob("member/wal/*.wal"))), _CORRUPT, _DATA),
    "rolled-back-disk": Kind(_roll_back, _OUTDATED, _DATA, 2),
    "expired-certificate": Kind(lambda s, h: _reissue(s, h, "server"), _EXPIRED, "tls", 2),
    "expired-peer-certificate": Kind(
        lambda s, h: _reissue(s, h, "peer"), _EXPIRED, "tls stopped", 2
    ),
    "wrong-peer-key": Kind(
        lambda s, h: _reissue(s, h, "peer", is_expired=False), "peer_tls_failed", "tls stopped", 2
    ),
    "wrong-data-dir": Kind(lambda s, h: _set_flag(h, "data_dir", f"{h.data}2"), _MISSING, _DATA),
    "wrong-peer-port": Kind(
        lambda s, h: _set_flag(h, "listen_peer_urls", h.peer_url + "0"),
        "peer_url_unreachable",
        "stopped",
    ),
    "wrong-backup-key": Kind(_wrong_backup_key, "backup_key_mismatch", "backup stopped"),
    "unmounted-backup": Kind(_unmount_backup, "backup_unavailable", _BACKUP),
    "full-backup": Kind(lambda s, h: _fill(s.backup_volume.path, 0), "backup_disk_", _BACKUP),
    "corrupt-backup": Kind(_corrupt_backup, _BROKEN, _BACKUP),
    "incomplete-backup": Kind(_delete_backup_snapshots, _BROKEN, _BACKUP),
    "foreign-backup": Kind(_share_backup, _BROKEN, _BACKUP),
}


@dataclass(slots=True)
class Fault:
    """An injected fault. `undo` is None once it has run."""

    kind: Kind
    host: Host
    undo: Undo

    def is_undone_after(self, finding: Json) -> bool:
        """Whether the advice asks for the manual work that ends this fault."""
        if (
            finding["code"] in ("link_broken", "member_cannot_copy")
            and "peer" in self.kind.named_by
        ):
            return self._matches(finding, "")  # The advice lists peer URLs and certificates.
        # A member that has repaired itself has all data in its new place.
        return self.is_named_by(finding) and finding["code"] != "member_repaired"

    def is_named_by(self, finding: Json) -> bool:
        return self._matches(finding, self.kind.named_by)

    def _matches(self, finding: Json, pattern: str) -> bool:
        params = finding["params"]
        named = {
            name
            for key in ("member", "members", "peer")
            if key in params
            for name in params[key].split(", ")
        }
        is_about = "shared" in self.kind.traits or not named or bool(named & self.host.aliases)
        text = f"{finding['code']} {finding['problem']}"
        return is_about and re.match(pattern, text) is not None
