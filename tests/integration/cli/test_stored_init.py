"""The `petcd init` directory of each release keeps its cluster when this release changes it."""

import datetime
import json
from pathlib import Path

import pytest
import yaml
from cryptography import x509

from petcd.cli import init, petcd_runner
from tests.support.members.stored_data import extract, stored_names
from tests.support.tools.commands import run

SECRETS = ("ca.key", "ca.pem", "peer-ca.key", "backup.key", "root-password")


def petcd_init(*flags: str) -> str:
    ran = run(petcd_runner, "init", *flags)
    assert ran.code == 0, ran
    return ran.out


def certificate(path: Path) -> x509.Certificate:
    return x509.load_pem_x509_certificate(path.read_bytes())


def settings(directory: Path) -> dict[str, dict[str, object]]:
    files = sorted(directory.glob("members/*/etcd.yaml"))
    return {file.parent.name: yaml.safe_load(file.read_text()) for file in files}


@pytest.mark.parametrize("name", stored_names("init"))
def test_a_stored_directory_is_renewed_and_extended(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    extract(name, tmp_path)
    monkeypatch.chdir(tmp_path)
    directory = tmp_path / "petcd-tls"
    ca, before = certificate(directory / "ca.pem"), settings(directory)
    secrets = {
        path: path.read_bytes() for path in map(directory.joinpath, SECRETS) if path.exists()
    }
    now = ca.not_valid_before_utc + datetime.timedelta(days=300)
    monkeypatch.setattr(init, "now", lambda: now)

    listing = petcd_init("--list")
    assert all(word in listing for word in (*before, "app", "root")), listing
    petcd_init("--renew")
    petcd_init("--member", "m5=192.0.2.5")

    assert {path: path.read_bytes() for path in secrets} == secrets
    after = settings(directory)
    added = after.pop("m5")
    for member, values in before.items():
        changed = {key for key, value in values.items() if after[member][key] != value}
        assert changed <= {"join", "initial-cluster"}  # These list the new member.
    for key in ("initial-cluster-token", "backup-dir", "snapshot-count"):
        assert added.get(key) == before["m1"].get(key)
    for path in (*directory.glob("members/*/server.pem"), directory / "clients/app.pem"):
        certificate(path).verify_directly_issued_by(ca)
        assert certificate(path).not_valid_after_utc > now + datetime.timedelta(days=360)
    if "backup-dir" in added:
        description = json.loads((directory / "cluster.json").read_text())
        assert description["members"] == ["m1", "m2", "m4", "m5"]
        assert description["retired"] == [["m3", "https://192.0.2.3:2380"]]
