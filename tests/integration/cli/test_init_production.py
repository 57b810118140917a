"""`petcd init --backup-dir`: the production setup, and the operations that edit its files."""

import datetime
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from petcd.server.config.settings import ServerConfig, load_config
from petcd.storage.backup.encryption import create_key_file
from petcd.tools.cluster_files.authority import SERVER, Authority
from tests.support.harness.external_tools import require_tool
from tests.support.tools.petcd_commands import run_init

THREE = "--member=m1=10.0.0.1,m2=10.0.0.2,m3=10.0.0.3"
URLS = tuple(f"https://10.0.0.{number}:2379" for number in (1, 2, 3))
NOW = datetime.datetime.now(datetime.UTC)


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    assert run_init([str(tmp_path / "tls"), THREE, "--backup-dir=/b/etcd", "--data-dir=/d"]) == 0
    return tmp_path / "tls"


def run(folder: Path, *words: str) -> int:
    return run_init([str(folder), *words])


def config(folder: Path, name: str) -> ServerConfig:
    return load_config([f"--config-file={folder}/members/{name}/etcd.yaml"], {})


def values(folder: Path, name: str) -> Any:
    return yaml.safe_load((folder / "members" / name / "etcd.yaml").read_text())


def contents(folder: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def test_an_operators_backup_key_does_not_turn_on_the_production_setup(tmp_path: Path) -> None:
    assert run(tmp_path / "tls", THREE) == 0
    create_key_file(str(key := tmp_path / "tls/backup.key"))
    secret = key.read_bytes()
    assert run(key.parent, "--renew", "--all") == 0
    assert not (key.parent / "members/m1/backup.key").exists()
    assert run(key.parent, "--backup-dir=/b/etcd") == 0
    assert (key.parent / "members/m1/backup.key").read_bytes() == secret


def test_members_join_and_back_up_but_never_bootstrap_by_themselves(
    capsys: pytest.CaptureFixture[str], folder: Path
) -> None:
    assert f"petcd apply {folder} --yes  # runs petcd install " in capsys.readouterr().out
    member = config(folder, "m2")
    assert member.join.urls == URLS and not member.bootstrap_expect and not member.errors
    assert member.backup and member.backup.key_file == "/etc/etcd/m2/backup.key"
    assert (folder / "members/m2/backup.key").read_text() == (folder / "backup.key").read_text()
    assert {path.stat().st_mode & 0o777 for path in contents(folder)} == {0o600}
    for words in ["--commands"], ["--member=m4=10.0.0.4"], ["--renew", "--all"], ["--retire=m1"]:
        assert run(folder, *words) == 0
        output = capsys.readouterr().out
        command = "petcd install" if words == ["--commands"] else "petcd apply"
        assert command in output and "--new-cluster" not in output
        assert ("rotate the CA" in output) == (words == ["--retire=m1"])
    assert run(folder, "--new-ca") == 0
    commands = [line for line in capsys.readouterr().out.splitlines() if line.startswith("  ")]
    assert all("petcd apply" in line for line in commands)


def test_a_tls_directory_gains_the_setup_and_keeps_the_operator_s_edits(tmp_path: Path) -> None:
    assert run(tmp_path, THREE, "--client=alice") == 0
    assert run(tmp_path, "--set=snapshot-count=5") == 1
    path = tmp_path / "members/m1/etcd.yaml"
    path.write_text(path.read_text() + "# ours\nbackup-key-file: /k  # mine\n")
    certificate = (tmp_path / "members/m1/peer.pem").read_text()
    assert run(tmp_path, "--backup-dir=/b/etcd") == 0
    assert "# ours\nbackup-key-file: /k  # mine\n" in path.read_text()
    assert config(tmp_path, "m1").join.urls == URLS
    assert "initial-cluster" not in values(tmp_path, "m1")
    assert (tmp_path / "members/m1/peer.pem").read_text() == certificate
    assert (tmp_path / "clients/root.pem").exists()
    before = contents(tmp_path)
    assert run(tmp_path, "--backup-dir=/b/etcd") == 0 and run(tmp_path, "--backup-dir=/c") == 1
    assert contents(tmp_path) == before


def test_a_setting_reaches_all_members_and_later_members(folder: Path) -> None:
    path = folder / "members/m1/etcd.yaml"
    path.write_text(path.read_text() + "leader-priority: 5\n")
    words = ["--set=user-rate-limits=a=1,b=2", "--set=snapshot-count=7", "--set=peer-crl-file=/r"]
    assert run(folder, *words) == 0 and run(folder, "--member=m4=10.0.0.4") == 0
    for name in "m1", "m4":
        member = config(folder, name)
        assert member.user_rate_limits == {"a": 1, "b": 2} and member.snapshot_count == 7
        assert member.peer_tls.crl_file == "/r" and member.data_dir == f"/d/{name}.etcd"
        assert member.peer_tls.cert_file == f"/etc/etcd/{name}/peer.pem"
        assert member.backup and member.backup.key_file == f"/etc/etcd/{name}/backup.key"
        assert member.join.urls == (*URLS, "https://10.0.0.4:2379")
        assert member.leader_priority == (5 if name == "m1" else 1)
    assert run(folder, "--set=snapshot-count=") == 0
    assert "snapshot-count" not in values(folder, "m2")


@pytest.mark.parametrize(
    ("words", "text"),
    [
        ("--set=quota-backend-bytes=8GB", "the member would not start"),
        ("--set=quota-backend-byte=1", "did you mean quota-backend-bytes?"),
        ("--set=pre-vote", "expected --set NAME=VALUE"),
        ("--set=data-dir=/x", "cannot set data-dir for all members"),
        ("--set=bootstrap-expect=3", "could then create a second cluster"),
        ("--set=force-new-cluster=true", "could then create a second cluster"),
        ("--set=join=", "cannot remove join"),
        ("--set=snapshot-count=7 --client=root", "already exists"),
        ("--member=m4=10.0.0.3", "10.0.0.3 would run two members"),
        ("--member=m4=127.0.0.1", "cannot reach a loopback address"),
        ("--client=app --grant=", "--grant is empty"),
        ("--client=app --grant-read=/a/,", "--grant-read is empty"),
        ("--client=app --grant=/a/,/b/ --grant-read=/b/", "/b/ is in both"),
        ("--grant=/app/", "requires one --client"),
        ("--retire=m9", "has no member m9"),
        ("--retire=", "--retire is empty"),
        ("--backup-dir=b", "must be an absolute path"),
    ],
)
def test_a_rejected_operation_changes_nothing(
    folder: Path, capsys: pytest.CaptureFixture[str], words: str, text: str
) -> None:
    before = contents(folder)
    assert run(folder, *words.split()) in (1, 2)
    assert text in capsys.readouterr().err and contents(folder) == before


def test_a_rejected_setting_creates_no_directory(tmp_path: Path) -> None:
    assert run(tmp_path / "tls", THREE, "--backup-dir=/b", "--set=election-timeout=1") == 1
    assert not list(tmp_path.iterdir())


def test_a_retired_address_leaves_every_list_and_returns_with_member_add(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    folder = tmp_path / "tls"
    assert run(folder, THREE.replace("=10.", "=127."), "--backup-dir=/b") == 0
    for _ in range(2):  # The second run prints the commands again.
        assert run(folder, "--retire=m3") == 0
        assert "grep -F https://127.0.0.3:2380," in capsys.readouterr().out
    assert config(folder, "m1").join.urls == ("https://127.0.0.1:2379", "https://127.0.0.2:2379")
    assert "127.0.0.3" not in (folder / "etcdctl.env").read_text()
    assert run(folder, "--member=m3=127.0.0.3") == 0
    assert "member add m3 --peer-urls https://127.0.0.3:2380" in capsys.readouterr().out
    assert [run(folder, f"--retire={name}") for name in ("m1", "m2", "m3")] == [0, 0, 1]


def test_a_repeated_retirement_spares_the_successor_at_the_same_address(
    folder: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(folder, "--retire=m3") == run(folder, "--member=m5=10.0.0.3") == 0
    capsys.readouterr()
    assert run(folder, "--retire=m3") == 1
    printed = capsys.readouterr()
    assert not printed.out and "m5 now has its address" in printed.err


def test_a_rotation_keeps_the_operator_s_own_certificates(folder: Path) -> None:
    own = Authority.make("company CA", NOW)
    lifetime = datetime.timedelta(days=1)
    pair = own.sign("m1", hosts=["10.0.0.1"], uses=SERVER, lifetime=lifetime, now=NOW).pem()
    bundle, server = folder / "members/m1/ca.pem", folder / "members/m1/server.pem"
    bundle.write_bytes(bundle.read_bytes() + own.trusted())
    server.write_bytes(pair)
    root = (folder / "members/m1/root.pem").read_bytes()
    assert run(folder, "--new-ca") == 0 and run(folder, "--end-old-ca") == 0
    assert bundle.read_bytes() == (folder / "members/m2/ca.pem").read_bytes() + own.trusted()
    assert server.read_bytes() == pair and (folder / "members/m1/root.pem").read_bytes() != root


def test_a_backup_key_is_never_dropped(folder: Path) -> None:
    key = folder / "backup.key"
    old, new = key.read_text(), "A" * 43 + "=\n"
    key.write_text(new)
    assert run(folder, "--commands") == 1
    key.write_text(new + old)
    assert run(folder, "--commands") == 0
    assert (folder / "members/m1/backup.key").read_text() == new + old
    assert run(folder, "--new-backup-key") == 0
    assert (folder / "members/m1/backup.key").read_text().partition("\n")[2] == new + old


def test_renewing_a_tls_directory_copies_no_configuration(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(tmp_path, "--member=m1=10.0.0.1") == 0
    capsys.readouterr()
    assert run(tmp_path, "--renew", "--all") == 0
    commands = [line for line in capsys.readouterr().out.splitlines() if line.startswith("  ")]
    assert commands == [f"  scp {tmp_path}/members/m1/*.pem root@10.0.0.1:/etc/etcd/m1/"]


def test_the_shell_file_follows_a_moved_directory(folder: Path) -> None:
    require_tool("bash")
    moved = folder.rename(folder.with_name("new place"))
    words = ["bash", "-euc", ". 'new place/etcdctl.env'; printenv ETCDCTL_KEY"]
    output = subprocess.check_output(words, cwd=folder.parent, text=True)
    assert output == f"{moved}/clients/root.pem\n"
