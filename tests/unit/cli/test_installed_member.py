"""When the commands that default to the installed member must leave its data alone."""

import os
from functools import partial
from pathlib import Path

import pytest

from petcd.cli import etcdutl, installed_member, petcd_runner
from petcd.storage import volumes
from petcd.storage.datadir import DataDir
from petcd.tools.cluster_files.installed import member_with
from tests.support.tools.backup_histories import Backup, random_history
from tests.support.tools.commands import run


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return the root directory of a systemd host, whose member has a backup and no data."""
    files = {
        "etc/etcd.conf": f"ETCD_DATA_DIR={tmp_path}/data/m1\nETCD_BACKUP_DIR={tmp_path}/backup\n",
        "proc/self/mountinfo": "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n",
    }
    for name in "etc", "proc/self", "run/systemd/system", "data", "backup":
        (tmp_path / name).mkdir(parents=True)
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    Backup(tmp_path / "backup", random_history(5, 10)).snapshot(10)
    missing = partial(volumes.missing_volume, root=str(tmp_path))
    for module in volumes, installed_member:
        monkeypatch.setattr(module, "missing_volume", missing, raising=False)
    monkeypatch.setattr(installed_member, "CONFIG_FILE", str(tmp_path / "etc/etcd.conf"))
    monkeypatch.setattr(os, "geteuid", lambda: 1)  # Root would become the member's user.
    monkeypatch.chdir(tmp_path)
    return tmp_path


def test_set_aside_does_not_default_if_another_member_may_be_meant(host: Path) -> None:
    DataDir(path=str(host / "data/m1")).close()
    assert run(etcdutl, "set-aside", "other.etcd").code == 1
    assert run(etcdutl, "set-aside", env={"ETCD_DATA_DIR": "other.etcd"}).code == 1
    assert os.listdir(host / "data/m1") == ["member"]
    assert "Moved the member's data" in run(etcdutl, "set-aside").out


@pytest.mark.parametrize(
    ("volume", "command"),
    [
        ("data", "set-aside"),
        ("data", "recover"),
        ("data", "backup restore"),
        ("backup", "backup restore"),
        ("backup", "backup verify"),
    ],
)
def test_no_command_uses_a_bare_mount_point(host: Path, volume: str, command: str) -> None:
    (host / "etc/fstab").write_text(f"/dev/sdb {host}/{volume} ext4 nofail\n")
    ran = run(etcdutl if command == "set-aside" else petcd_runner, *command.split())
    assert ran.code == 1 and f"run `mount {host}/{volume}`" in ran.err
    assert not os.listdir(host / "data")


def test_the_installed_member_has_the_flags_of_debians_unit() -> None:
    assert member_with({"DAEMON_ARGS": "--data-dir '/my data'"}).data_dir == "/my data"
