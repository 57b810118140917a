"""The `petcd init` directory: edits by hand, copies in Git, and `--rebuild`."""

import datetime
import shutil
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from petcd.cli import init
from petcd.tools.apply import remote
from petcd.tools.apply.ssh import Login
from petcd.tools.cluster_files import review
from petcd.tools.cluster_files.authority import Identity
from petcd.tools.cluster_files.stamp import STAMP, Stamp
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


def clone(source: str = "petcd-tls", target: str = "clone") -> str:
    shutil.rmtree(target, ignore_errors=True)
    return shutil.copytree(source, target)


def test_a_job_applies_each_commit_from_a_new_clone(hosts: Hosts) -> None:
    for line in "log-level: warn", "snapshot-count: 7":
        edit(line)
        hosts.run(f"apply {clone()} --yes")
        assert "nothing to change" in hosts.run(f"apply {clone()} --yes")
    assert "log-level: warn on the hosts" in hosts.run("apply copy --yes", 1)
    edit("max-txn-ops: 7", directory="copy")
    assert "has diverged" in hosts.run("apply copy --yes", 1)
    hosts.change("--renew --all")
    assert "is outdated" in hosts.run("apply clone --yes", 1)


def test_a_host_of_0_6_0_accepts_the_history_of_a_copy_with_the_same_change(hosts: Hosts) -> None:
    hosts.change("--set snapshot-count=7")
    installed = Stamp.parse(hosts.files["h1"][STAMP])
    for count in 7, 8:
        hosts.run(f"init copy --set snapshot-count={count}")
    assert Stamp.parse(Path("copy/members/m1", STAMP).read_text()).relation_to(installed) == "newer"
    hosts.run("apply copy --yes")
    assert installed.history[-1] in Stamp.parse(hosts.files["h1"][STAMP]).history


def test_a_copy_from_before_a_setting_was_taken_back_is_outdated(hosts: Hosts) -> None:
    hosts.change("--set snapshot-count=7")
    clone()
    hosts.change("--set snapshot-count=")
    assert "is outdated" in hosts.run("apply clone --yes", 1)
    assert "nothing to change" in hosts.run("apply copy --yes")


@pytest.mark.parametrize("words", ["--retire m3", "--new-ca", "--new-backup-key", "--member m4=h4"])
def test_an_edited_copy_undoes_no_change_of_members_or_keys(hosts: Hosts, words: str) -> None:
    for directory in "petcd-tls", "copy":
        edit("log-level: warn", directory=directory)
    hosts.change(words)
    output = hosts.run("apply copy --yes", 1)
    assert "has diverged" in output and "git checkout" not in output


def test_a_reverted_setting_is_applied_as_the_error_advises(hosts: Hosts) -> None:
    hosts.change("--set snapshot-count=7")
    assert "git checkout COMMIT -- cluster.json" in hosts.run("apply copy --yes", 1)
    shutil.copy("petcd-tls/cluster.json", "copy")
    hosts.run("apply copy --yes")
    assert b"snapshot-count" not in hosts.files["h1"]["etcd.yaml"]


def test_a_checkout_with_crlf_is_the_same_version_and_its_modes_are_reported(hosts: Hosts) -> None:
    for path, content in contents().items():
        path.write_bytes(content.replace(b"\n", b"\r\n"))
        path.chmod(0o644)
    assert "chmod" not in hosts.run("apply --dry-run")
    Path("petcd-tls").chmod(0o755)
    output = hosts.run("apply --yes")
    assert "nothing to change" in output and "chmod 700" in output
    assert b"\r" not in Path("petcd-tls/etcdctl.env").read_bytes()
    assert "no certificate expires soon" in hosts.run("init --renew")


@pytest.mark.parametrize("name", ["cluster.json", "members/m1/etcd.yaml", "members/m2/peer.pem"])
def test_a_merge_conflict_is_named(new: Hosts, name: str) -> None:
    text = (path := Path("petcd-tls", name)).read_text()
    path.write_text(f"<<<<<<< HEAD\n{text}=======\n{text}>>>>>>> other\n")
    for command in "apply --yes", "init --renew":
        assert f"merge conflicts in {name}" in new.run(command, 1)


def replace_text(member: str, old: str, new: str) -> None:
    text = (path := Path("petcd-tls/members", member, "etcd.yaml")).read_text()
    assert old in text
    path.write_text(text.replace(old, new))


def test_a_new_member_gets_no_edit_of_a_single_member(new: Hosts) -> None:
    new.run("init --set snapshot-count=7")
    replace_text("m1", "advertise-client-urls: ", "advertise-client-urls:\n  - ")
    replace_text("m1", "backup-dir: /b", "backup-dir: /only-m1")
    replace_text("m1", "snapshot-count: 7", "snapshot-count: 8\nleader-priority: 5")
    replace_text("m1", "/etc/etcd/m1/backup.key", "/own.key")
    new.run("init --member m4=h4")
    values = yaml.safe_load(Path("petcd-tls/members/m4/etcd.yaml").read_text())
    assert (values["backup-dir"], values["snapshot-count"]) == ("/b", 7)
    assert values["backup-key-file"] == "/etc/etcd/m4/backup.key"
    assert "leader-priority" not in values


def test_without_a_common_backup_directory_a_new_member_needs_its_own(new: Hosts) -> None:
    for name in "m1", "m2":
        replace_text(name, "backup-dir: /b", f"backup-dir: /{name}")
    before = contents()
    assert "with --backup-dir" in new.run("init --retire m3 --member m4=h4", 1)
    assert contents() == before
    new.run("init --retire m3 --member m4=h4 --backup-dir /m4")
    for name in "m1", "m4":
        assert f"backup-dir: /{name}" in Path(f"petcd-tls/members/{name}/etcd.yaml").read_text()


def test_no_copy_of_the_root_password_stays_when_it_is_moved_away(hosts: Hosts) -> None:
    hosts.change("--retire m3")
    hosts.run("init --rebuild h1")
    password = Path("petcd-tls/root-password").rename("vault").read_bytes()
    hosts.run("apply --yes")
    assert [path for path, content in contents().items() if password in content] == []


@pytest.mark.parametrize("words", ["--rebuild h1", "--new-ca"])
def test_a_rotation_with_a_wrong_clock_can_be_undone_or_repeated(hosts: Hosts, words: str) -> None:
    now, old = init.now(), Identity.read(Path("petcd-tls/ca.key").read_bytes())
    with pytest.MonkeyPatch.context() as wrong:
        wrong.setattr(init, "now", lambda: now + datetime.timedelta(days=1))
        hosts.run("init --new-ca")
    assert "directory has new CAs" not in hosts.change(words)
    for name in "ca.key", "peer-ca.key", "clients/root.pem", "members/m1/peer.pem":
        assert Identity.read(Path("petcd-tls", name).read_bytes()).is_valid_at(now)
    if words != "--new-ca":
        hosts.change("--new-ca")
    assert Identity.read(Path("petcd-tls/ca.key").read_bytes()).others[-1] == old.certificate
    hosts.change("--end-old-ca")
    assert old.key_pem() not in Path("petcd-tls/ca.key").read_bytes()


@pytest.fixture
def destinations(monkeypatch: pytest.MonkeyPatch, hosts: Hosts) -> set[str]:
    """Records where `remote.status` logs in. The alias `first` stands for h1."""
    found: set[str] = set()

    def resolved(login: Login) -> Login:
        found.add(login.destination)
        return replace(login, host="h1") if login.host == "first" else login

    monkeypatch.setattr(remote, "status", lambda to, *_, **__: hosts.status(resolved(to)))
    monkeypatch.setattr(remote, "export", lambda to: hosts.export(resolved(to)))
    return found


def test_a_rebuild_uses_and_keeps_the_ssh_addresses(hosts: Hosts, destinations: set[str]) -> None:
    hosts.run("init --ssh m1=one --ssh m2=two --retire m2")
    hosts.run("init --rebuild h1")
    assert "names no member" in hosts.run("init --rebuild h1 --ssh m9=nine", 1)
    hosts.run("apply --yes")
    assert destinations == {"one", "two", "h3"}
    destinations.clear()
    hosts.run("init lost --rebuild first --ssh m3=three")
    hosts.run("apply lost --yes")
    assert destinations == {"first", "h2", "three"}


def test_a_lost_host_keeps_its_ssh_address_if_its_name_is_reused(
    hosts: Hosts, destinations: set[str]
) -> None:
    hosts.run("init --ssh m3=old")
    hosts.run("init --retire m3 --lost --member m3=h4 --ssh m3=new")
    hosts.run("apply --dry-run", None)
    assert destinations == {"h1", "h2", "old", "new"}
