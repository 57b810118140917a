"""`petcd init` and `petcd apply` on real directories, with hosts that only store their files.

The lifecycle test runs the same commands on real hosts.
"""

import contextlib
import datetime
import json
import shutil
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from petcd.cli import init
from petcd.tools import ToolError
from petcd.tools.apply import remote, steps
from petcd.tools.apply.ordering import Program
from petcd.tools.apply.packages import Comparison, Package
from petcd.tools.apply.remote import Files, Status
from petcd.tools.apply.ssh import Login, LoginDenied, SudoDenied
from petcd.tools.cluster_files.stamp import STAMP
from petcd.transport.tls.contexts import TlsSettings
from petcd.transport.tls.self_check import handshake_failure
from tests.integration.tools.apply.conftest import Hosts


def test_nothing_changes_without_a_confirmation_or_a_difference(new: Hosts) -> None:
    assert "create the cluster" in new.run("apply --dry-run --yes")
    assert "no terminal" in new.run("apply", 1) and not new.files
    new.run("apply --yes")
    assert "nothing to change" in new.change("--client app")


def test_neither_the_directory_nor_its_first_copy_recreates_a_lost_cluster(hosts: Hosts) -> None:
    hosts.lose()
    assert "petcd backup restore" in hosts.run("apply --yes --new-cluster", 1)
    shutil.rmtree("petcd-tls")
    shutil.copytree("copy", "petcd-tls", symlinks=True)
    assert "petcd backup restore" in hosts.run("apply --yes", 1)
    assert len(hosts.files) == 3 and not hosts.voters


def test_an_old_directory_creates_its_cluster_only_on_request(
    new: Hosts, monkeypatch: pytest.MonkeyPatch
) -> None:
    later = init.now() + datetime.timedelta(days=2)
    monkeypatch.setattr(init, "now", lambda: later)
    assert "--new-cluster" in new.run("apply --yes", 1) and not new.voters
    new.run("apply --yes --new-cluster")


def test_an_outdated_copy_is_refused_until_it_is_rebuilt(hosts: Hosts) -> None:
    hosts.change("--set snapshot-count=77 --set backup-hook=/secret")
    before, key = dict(hosts.files), Path("copy/ca.key").read_bytes()
    assert "is outdated" in hosts.run("apply copy --yes", 1)
    hosts.run("init copy --renew --all")
    output = hosts.run("apply copy --yes", 1)
    assert "has diverged" in output and "snapshot-count: 77 on the hosts, not set here" in output
    assert "/secret" not in output
    hosts.run("init copy --rebuild h2")
    assert "nothing to change" in hosts.run("apply copy --yes")
    assert hosts.files == before and Path("copy/ca.key").read_bytes() == key


def test_an_edit_by_hand_becomes_a_version(hosts: Hosts) -> None:
    path = Path("petcd-tls/members/m2/etcd.yaml")
    path.write_text(path.read_text() + "leader-priority: 5\n")
    hosts.run("apply --yes")
    assert hosts.run("init --history").endswith("changed leader-priority\n")
    assert "leader-priority: 5 on the hosts" in hosts.run("apply copy --yes", 1)
    path.write_text(path.read_text() + "force-new-cluster: true\n")
    assert "force-new-cluster" in hosts.run("apply --yes", 1)


def test_only_the_current_directory_of_0_5_0_is_accepted(hosts: Hosts) -> None:
    hosts.change("--set snapshot-count=77")
    for path in [*Path().glob("*/cluster.json"), *Path().glob(f"*/members/*/{STAMP}")]:
        path.unlink()
    for files in hosts.files.values():
        del files[STAMP]
    hosts.run("init copy --renew --all")
    assert "snapshot-count: 77 on the hosts" in hosts.run("apply copy --yes", 1)
    hosts.change("--set snapshot-count=78")
    assert json.loads(Path("petcd-tls/cluster.json").read_text())["days"] == 900


def test_a_missing_file_is_named_and_changes_nothing(hosts: Hosts) -> None:
    for name in "members/m2", "members/m2/root.pem", "backup.key", "cluster.json":
        moved = Path("petcd-tls", name).rename("moved")
        for line in "apply --yes", "init --renew --all":
            assert name in (output := hosts.run(line, 1)) and "is missing" in output
        moved.rename(Path("petcd-tls", name))
    for name in "ca.key", "peer-ca.key", "root-password":  # These files may be kept offline.
        Path("petcd-tls", name).unlink()
    assert "nothing to change" in hosts.run("apply --yes")


def test_a_dead_host_is_skipped_replaced_and_cleaned_on_its_return(hosts: Hosts) -> None:
    hosts.down.add("h3")
    hosts.run("init --new-ca")
    assert "Skipped m3" in hosts.run("apply --yes", 1)
    assert "run `petcd apply` first" in hosts.run("init --end-old-ca", 1)
    hosts.run("init --retire m3 --member m4=h4")
    for _ in range(2):
        assert "m3 were not deleted" in hosts.run("apply --yes", 1)
        assert hosts.voters == {"h1", "h2", "h4"}
    assert "may still have its keys" in hosts.change("--retire m3 --lost")
    hosts.down.clear()
    hosts.change("--end-old-ca")
    assert hosts.voters == set(hosts.files) == {"h1", "h2", "h4"}


@pytest.mark.parametrize("down", [{"h4"}, {"h3", "h4"}])
def test_an_unreachable_replacement_costs_no_member_and_no_quorum(
    hosts: Hosts, down: set[str]
) -> None:
    before, hosts.down = dict(hosts.files), down
    hosts.run("init --retire m3 --lost --member m4=h4")
    assert "while m4 is down" in hosts.run("apply --yes", 1)
    assert hosts.files == before and hosts.voters == set(before)
    hosts.down = down - {"h4"}
    hosts.run("apply --yes")
    assert hosts.voters == {"h1", "h2", "h4"}


@pytest.mark.parametrize("words", ["--rebuild h1", "--member m2=h2"])
def test_a_refused_retirement_can_be_taken_back(hosts: Hosts, words: str) -> None:
    hosts.down.add("h3")
    hosts.run("init --retire m2")
    assert "undo a retirement" in hosts.run("apply --yes", 1)
    hosts.down.clear()
    assert "remove" not in hosts.change(words) and len(hosts.voters) == 3


def test_a_retirement_follows_in_the_run_that_brings_the_quorum_back(hosts: Hosts) -> None:
    voters, hosts.voters = hosts.voters, set()
    hosts.after_install = lambda: hosts.voters.update(voters)
    hosts.change("--retire m3")
    assert hosts.voters == set(hosts.files) == {"h1", "h2"}


def test_members_trust_each_other_throughout_the_rebuild_of_a_lost_directory(hosts: Hosts) -> None:
    def tls(host: str, identity: str, bundle: str) -> TlsSettings:
        for name in identity, bundle:
            Path(host + name).write_bytes(hosts.files[host][name])
        pair = {"cert_file": host + identity, "key_file": host + identity}
        return TlsSettings(trusted_ca_file=host + bundle, client_cert_auth=True, **pair)

    def check() -> None:
        for one, other in ("h1", "h2"), ("h2", "h3"), ("h3", "h1"):
            peers = (tls(host, "peer.pem", "peer-ca.pem") for host in (one, other))
            server, client = tls(one, "server.pem", "ca.pem"), tls(other, "root.pem", "ca.pem")
            assert not handshake_failure(*peers, one) and not handshake_failure(server, client, one)

    hosts.change("--set snapshot-count=77")
    before, hosts.after_install, hosts.down = hosts.files["h3"], check, {"h3"}
    shutil.rmtree("petcd-tls")
    assert "new CAs" in hosts.run("init --rebuild h1")
    hosts.down.clear()
    for early in "--new-ca", "--end-old-ca", "--renew":
        hosts.run(f"init {early}", 1)
    hosts.run("apply --yes")
    hosts.change("--new-ca")
    hosts.change("--end-old-ca")
    after = hosts.files["h3"]
    assert all(after[name] == before[name] for name in ("etcd.yaml", "backup.key"))
    assert before["ca.pem"] not in after["ca.pem"] and "899 days" in hosts.run("init --list")


def test_another_cluster_s_directory_is_neither_applied_nor_overwritten(hosts: Hosts) -> None:
    hosts.run("init other --member m1=h1,m2=h2,m3=h3 --backup-dir /b")
    assert "--rebuild h1" in hosts.run("apply other --yes", 1)
    assert "another cluster" in hosts.run("init other --rebuild h1", 1)


@pytest.mark.parametrize("denial", [LoginDenied, SudoDenied])
def test_the_printed_commands_need_only_the_login_of_root(
    hosts: Hosts, monkeypatch: pytest.MonkeyPatch, denial: type[Exception]
) -> None:
    def reach(login: Login) -> contextlib.nullcontext[Callable[[], bool]]:
        if login.user != "root":
            raise denial("denied")
        return Hosts.reach(hosts, login)

    monkeypatch.setattr(hosts, "reach", reach)
    line = "apply " + hosts.run("init --retire m3").rpartition(" apply ")[2].partition("#")[0]
    assert "denied" in hosts.run(f"{line} --ssh admin", 1)
    hosts.run(line)
    assert set(hosts.files) == {"h1", "h2"}


@pytest.mark.parametrize("program", [Program.MISSING, Program.CURRENT])
def test_a_retired_host_whose_package_was_removed_does_not_count_as_clean(
    hosts: Hosts, monkeypatch: pytest.MonkeyPatch, program: Program
) -> None:
    def status(login: Login, files: Files | None = None, timeout_s: float = 0) -> Status:
        return Status(program) if login.host == "h3" else hosts.status(login)

    monkeypatch.setattr(remote, "status", status)
    hosts.run("init --retire m3")
    assert "h3 no longer has petcd" in hosts.run("apply --yes", 1)
    del hosts.files["h3"]
    hosts.run("apply --yes")


@pytest.mark.parametrize("keeps_quorum", [True, False])
@pytest.mark.parametrize("working", ["1", "3"])
def test_a_failing_package_stays_on_one_host(
    hosts: Hosts, monkeypatch: pytest.MonkeyPatch, keeps_quorum: bool, working: str
) -> None:
    versions = dict.fromkeys(hosts.files, "1")

    def status(login: Login, files: Files | None = None) -> Status:
        if not keeps_quorum and "2" in versions.values():
            return replace(hosts.status(login), members=(), write_error="no leader")
        return replace(
            hosts.status(login), write_error="bug" if versions[login.host] == "2" else ""
        )

    def compare(package: Package, login: Login) -> Comparison:
        return Comparison(versions[login.host], package.path, package.path < versions[login.host])

    def roll_back(package: Package, login: Login, version: str) -> None:
        raise ToolError("the host lacks that file")

    monkeypatch.setattr(Package, "roll_back", roll_back)
    monkeypatch.setattr(remote, "keeps_running", lambda login: True)
    monkeypatch.setattr(remote, "status", status)
    monkeypatch.setattr(remote, "await_start", lambda login: None)
    monkeypatch.setattr(steps, "SETTLE_S", 0)
    monkeypatch.setattr(Package, "compare", compare)
    monkeypatch.setattr(Package, "install", lambda own, to: versions.update({to.host: own.path}))
    for name in "2", working:
        Path(name).write_bytes(b"!<arch>\ndebian-binary")
    for _ in range(2):
        hosts.run("apply --yes --package 2", 1)
        assert list(versions.values()) == ["2", "1", "1"]
    hosts.run(f"apply --yes --package {working}")
    assert set(versions.values()) == {working}
