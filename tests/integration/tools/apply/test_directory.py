"""The `petcd init` directory: edits by hand, copies in Git, and `--rebuild`."""

from pathlib import Path

import pytest

from petcd.tools.cluster_files import review
from tests.integration.tools.apply.conftest import Hosts


def edit(line: str, member: str = "m1", directory: str = "petcd-tls") -> None:
    path = Path(directory, "members", member, "etcd.yaml")
    path.write_text(f"{path.read_text()}{line}\n")


def contents() -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in Path("petcd-tls").rglob("*") if path.is_file()}


@pytest.mark.parametrize(
    ("line", "text"),
    [
        ("backup_retention: 30d", "did you mean backup-retention?"),
        ("  alowed-cn: x", "unknown setting"),
        ("tls:\n  colour: blue", "unknown setting tls.colour"),
        ("quota-backend-bytes: 8GB", "quota-backend-bytes"),
        ("log-level: loud", "invalid log-level"),
        ("tls-min-version: TLS9", "TLS9"),
        ("cipher-suites: [FOO]", "FOO"),
    ],
)
def test_a_wrong_setting_is_named_before_any_change(new: Hosts, line: str, text: str) -> None:
    if line.startswith(" "):
        path, section = Path("petcd-tls/members/m2/etcd.yaml"), "peer-transport-security:\n"
        path.write_text(path.read_text().replace(section, f"{section}{line}\n"))
    else:
        edit(line, "m2")
    before = contents()
    for command in "apply --yes", "init --retire m3", "init --commands":
        assert text in new.run(command, 1)
    assert contents() == before and not new.files


def test_set_rejects_an_invalid_value_and_corrects_one(new: Hosts) -> None:
    assert "log-level" in new.run("init other --member m1=h1 --backup-dir /b --set log-level=x", 1)
    assert "log-level" in new.run("init --set log-level=x", 1)
    edit("log-level: x\nx-limit: &limit 7\nsnapshot-count: *limit")
    assert "arning" not in new.run("init --set log-level=warn")


def test_an_unknown_setting_of_an_earlier_release_is_only_a_warning(hosts: Hosts) -> None:
    edit("colour: blue")
    with pytest.MonkeyPatch.context() as earlier:
        earlier.setattr(review, "check_settings", lambda *_: None)
        hosts.run("apply --yes")
    assert hosts.change("--renew --all").count("unknown setting colour") == 2
    edit("log-level: loud")
    assert "log-level" in hosts.run("apply --yes", 1)
