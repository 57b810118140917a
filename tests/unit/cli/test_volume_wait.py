"""How long a member waits for a volume that /etc/fstab lists, and which directory that is."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from petcd.cli import etcd_member
from petcd.server.config.settings import default_config
from petcd.tools.cluster_files.installed import member_with

MOUNTED_AT_S = 600
DATABASE, WAL = "member/snap/db", "member/wal/0000000000000000-0000000000000000.wal"


@pytest.mark.parametrize(
    ("files", "waited_s"),
    [
        ((), MOUNTED_AT_S),
        ((DATABASE,), MOUNTED_AT_S),
        ((WAL,), MOUNTED_AT_S),
        ((DATABASE, WAL), 60),
    ],
)
def test_only_complete_data_in_the_mount_point_ends_the_wait(
    tmp_path, monkeypatch, files, waited_s
):
    for name in files:
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).touch()
    pauses: list[float] = []
    clock = SimpleNamespace(monotonic=lambda: sum(pauses), sleep=pauses.append)
    monkeypatch.setattr(etcd_member, "time", clock)
    monkeypatch.setattr(
        etcd_member, "missing_member_volume", lambda *_: "/mnt" * (sum(pauses) < MOUNTED_AT_S)
    )
    etcd_member.wait_for_volumes(default_config(str(tmp_path)), Mock())
    assert sum(pauses) == pytest.approx(waited_s, abs=1)


def test_the_installed_member_has_the_flags_of_debians_unit():
    assert member_with({"DAEMON_ARGS": "--data-dir '/my data'"}).data_dir == "/my data"
