"""`petcd init --retire` for several members, and the members' SSH addresses."""

import datetime
import json
from pathlib import Path

import pytest
import yaml

from petcd.tools.cluster_files.folder import Folder
from tests.support.tools.petcd_commands import run_init

NOW = datetime.datetime.now(datetime.UTC)
ALL_LOST = "--retire m1,m2 --retire m3 --lost"


@pytest.fixture
def folder(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Path:
    """A directory that records a complete `petcd apply`."""
    words = "--member m1=h1,m2=h2,m3=h3 --backup-dir /b --data-dir /d --set snapshot-count=7"
    assert run(tmp_path, f"{words} --ssh m1=admin@one") == 0
    path = tmp_path / "cluster.json"
    path.write_text(json.dumps(json.loads(path.read_text()) | {"applied": ["m1", "m2", "m3"]}))
    capsys.readouterr()
    return tmp_path


def run(folder: Path, line: str) -> int:
    return run_init([str(folder), *line.split()])


def contents(folder: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def test_all_lost_members_are_replaced_by_members_with_their_settings(folder: Path) -> None:
    old = yaml.safe_load((folder / "members/m1/etcd.yaml").read_text())
    assert run(folder, f"{ALL_LOST} --member m1=h4,m5=h2,m6=h6") == 0
    assert sorted(path.name for path in (folder / "members").iterdir()) == ["m1", "m5", "m6"]
    for name in "m1", "m5", "m6":
        new = yaml.safe_load((folder / "members" / name / "etcd.yaml").read_text())
        for key in "backup-dir", "snapshot-count", "initial-cluster-token":
            assert new[key] == old[key]
        assert new["data-dir"] == f"/d/{name}.etcd"
        assert new["backup-key-file"] == f"/etc/etcd/{name}/backup.key"
        assert sorted(new["join"].split(",")) == [f"https://h{n}:2379" for n in (2, 4, 6)]


@pytest.mark.parametrize(
    ("lines", "recovers"),
    [
        (["--retire m3 --lost"], False),
        (["--retire m2,m3"], False),
        (["--retire m2", "--retire m3 --lost"], False),
        (["--retire m2,m3 --lost"], True),
        (["--retire m2 --lost", "--retire m3 --lost"], True),
        (["--member m4=h4", ALL_LOST], True),
    ],
)
def test_a_lost_majority_leads_to_a_recovery(
    folder: Path, capsys: pytest.CaptureFixture[str], lines: list[str], recovers: bool
) -> None:
    for line in lines:
        assert run(folder, line) == 0
    assert capsys.readouterr().out.endswith(f" apply {folder} --recover\n") == recovers


@pytest.mark.parametrize(
    ("line", "text"),
    [
        (ALL_LOST, "in the same command"),
        ("--retire m1,m2,m3 --member m4=h4", "the last members"),
        ("--retire m1,m9 --lost", "has no member m9"),
        ("--retire m1, --lost", "--retire is empty"),
        (f"{ALL_LOST} --member m4=h4,m5=0.0.0.0", "cannot be advertised"),
        (f"{ALL_LOST} --member m4=127.0.0.1", "loopback"),
        (f"{ALL_LOST} --member m4=h4 --ssh m5=five", "names no member"),
        ("--retire m1 --lost --member m1=h1", "needs no retirement"),
        ("--retire m1 --member m1=h4", "already exists"),
        ("--ssh m1=-oProxyCommand=x", "invalid SSH address"),
        ("--ssh admin", "expected --ssh NAME=DESTINATION"),
        ("--ssh m1=one --renew", "cannot be combined"),
    ],
)
def test_a_rejected_command_changes_nothing(
    folder: Path, capsys: pytest.CaptureFixture[str], line: str, text: str
) -> None:
    before = contents(folder)
    assert run(folder, line) in (1, 2)
    assert text in capsys.readouterr().err and contents(folder) == before


def test_the_last_holders_of_the_data_retire_only_as_lost(folder: Path) -> None:
    assert run(folder, "--member m4=h4") == 0
    assert run(folder, "--retire m1,m2,m3") == 1
    assert run(folder, ALL_LOST) == 0


def test_an_ssh_address_is_no_version_and_stays_with_its_host(folder: Path) -> None:
    stamp = (folder / "members/m2/stamp.json").read_bytes()
    addresses = Folder(str(folder), NOW)
    assert run_init([str(folder), "--ssh", "m2=two -p 22"]) == 1
    assert run(folder, "--ssh m2=two --ssh m3=three") == 0 and run(folder, "--ssh m3=") == 0
    assert [addresses.ssh_address(name) for name in ("m1", "m2", "m3")] == ["admin@one", "two", ""]
    assert (folder / "members/m2/stamp.json").read_bytes() == stamp
    assert run(folder, "--retire m1,m2 --lost --member m1=h4,m5=h5 --ssh m5=five") == 0
    assert [addresses.ssh_address(name) for name in ("m1", "m2", "m5")] == ["", "two", "five"]
    assert addresses.ssh_address("m1", "https://h1:2380") == "admin@one"
