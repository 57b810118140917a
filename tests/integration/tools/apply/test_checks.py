"""What `petcd apply` refuses before its first change, and when the hosts do not match."""

from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager
from dataclasses import replace
from pathlib import Path

import pytest

from petcd.tools import ToolError
from petcd.tools.apply import preflight, remote, steps
from petcd.tools.apply.packages import Comparison, Package
from petcd.tools.apply.preflight import Facts
from petcd.tools.apply.remote import Files, Status
from petcd.tools.apply.ssh import Login
from tests.integration.tools.apply.conftest import Hosts

HOURS = 3600


def offset(seconds: float) -> Facts:
    return Facts(offset_s_min=seconds - 1, offset_s_max=seconds + 1)


FAULTS: dict[str, Callable[[Hosts, str], object]] = {
    "Migrate from etcd": lambda site, host: site.facts.update({host: Facts(runs_etcd=True)}),
    "petcd migrate check": lambda site, host: site.held_ports.update(
        {host: "in use; etcd (process 7) listens on port 2379"}
    ),
    "nginx (process 7)": lambda site, host: site.held_ports.update(
        {host: "in use; nginx (process 7) listens on port 2379"}
    ),
    "does not run systemd": lambda site, host: site.facts.update({host: Facts(has_systemd=False)}),
    "3:00:01 behind": lambda site, host: site.facts.update({host: offset(-3 * HOURS)}),
    "seconds ahead of": lambda site, host: site.facts.update({host: offset(300)}),
    "needs at least": lambda site, host: site.facts.update({host: Facts(free_bytes=9)}),
    ":2380: Connection refused": lambda site, host: site.blocked.add((host, "https://h1:2380")),
    ":2379: Connection refused": lambda site, host: site.blocked.add(
        ("h1", f"https://{host}:2379")
    ),
}


@pytest.mark.parametrize("reason", FAULTS)
def test_a_fault_of_the_last_host_keeps_a_new_cluster_off_all_hosts(
    new: Hosts, reason: str
) -> None:
    FAULTS[reason](new, "h3")
    for flags in "--dry-run", "--yes":
        assert reason in new.run(f"apply {flags}", 1)
    assert not new.files


@pytest.mark.parametrize("reason", FAULTS)
def test_a_fault_of_an_added_host_changes_no_other_host(hosts: Hosts, reason: str) -> None:
    before = dict(hosts.files)
    FAULTS[reason](hosts, "h4")
    hosts.run("init --member m4=h4")
    assert reason in hosts.run("apply --yes", 1)
    assert hosts.files == before


def test_an_etcd_that_starts_during_the_checks_is_not_replaced(
    new: Hosts, monkeypatch: pytest.MonkeyPatch
) -> None:
    def listening(login: Login, urls: Iterable[str]) -> AbstractContextManager[str]:
        new.facts["h3"], new.held_ports["h3"] = Facts(runs_etcd=True), "running"
        return new.listening(login, urls)

    monkeypatch.setattr(preflight, "listening", listening)
    assert "h3 runs etcd as etcd.service" in new.run("apply --yes", 1)
    assert not new.files


def test_the_closed_ports_of_a_starting_member_do_not_refuse_a_new_member(hosts: Hosts) -> None:
    hosts.run("init --member m4=h4")
    hosts.blocked |= {(host, "https://h3:2380") for host in ("h1", "h2", "h3", "h4")}
    assert "h4 cannot connect to m3" in hosts.run("apply --dry-run", 1)
    hosts.voters.remove("h3")
    assert "cannot connect" not in hosts.run("apply --dry-run")


def test_a_broken_link_or_clock_refuses_a_restart_but_no_renewal(hosts: Hosts) -> None:
    hosts.blocked.add(("h2", "https://h3:2380"))
    hosts.facts["h2"] = offset(300)
    output = hosts.change("--renew --all")
    assert "h2 cannot connect to m3" in output and "No member restarts" in output
    before = dict(hosts.files)
    hosts.run("init --set snapshot-count=77")
    assert "the link between m2 and m3 is broken" in hosts.run("apply --yes", 1)
    assert hosts.files == before
    hosts.blocked.clear()
    assert "These members restart, in turn: m1, m2, m3." in hosts.run("apply --dry-run")


def test_a_link_that_only_the_members_find_broken_refuses_a_restart(
    hosts: Hosts, monkeypatch: pytest.MonkeyPatch
) -> None:
    def status(login: Login, files: Files | None = None) -> Status:
        return replace(hosts.status(login), broken_links=(("https://h1:2380", "https://h2:2380"),))

    monkeypatch.setattr(remote, "status", status)
    assert "a restart of m3 would cost" in hosts.run("apply --yes --restart", 1)


def test_an_edit_on_a_host_stays_and_fails_the_rollout_until_it_is_discarded(hosts: Hosts) -> None:
    hosts.edits["h3"] = ["max-txn-ops is 77"]
    before = dict(hosts.files)
    hosts.run("init --renew --all")
    for _ in range(2):
        output = hosts.run("apply --yes", 1)
        assert "m3: max-txn-ops is 77" in output and "hosts match" not in output
    assert all(hosts.files[host] != before[host] for host in before)
    assert "These members restart, in turn: m3." in hosts.run("apply --yes --discard-edits")
    assert "the hosts match" in hosts.run("apply --yes")


@pytest.mark.parametrize("chosen", ["1", "2"])
def test_a_half_finished_upgrade_fails_the_rollout_until_it_is_completed_or_undone(
    hosts: Hosts, monkeypatch: pytest.MonkeyPatch, chosen: str
) -> None:
    def compare(package: Package, login: Login) -> Comparison:
        old = hosts.packages[login.host]
        return Comparison(old, package.path, package.path < old)

    def install(package: Package, login: Login) -> None:
        hosts.packages[login.host] = package.path

    monkeypatch.setattr(Package, "compare", compare)
    monkeypatch.setattr(Package, "install", install)
    monkeypatch.setattr(remote, "await_start", lambda login: None)
    monkeypatch.setattr(steps, "SETTLE_S", 0)
    for name in "012":
        Path(name).write_bytes(b"!<arch>\ndebian-binary")
    hosts.packages = {"h1": "2", "h2": "1", "h3": "1"}
    assert "m1 has 2, m2 has 1" in hosts.run("apply --yes", 1)
    assert "newer than 0" in hosts.run("apply --yes --package 0", 1)
    assert "the hosts match" in hosts.run(f"apply --yes --package {chosen}")
    assert set(hosts.packages.values()) == {chosen}


def test_packages_for_different_python_versions_match(hosts: Hosts) -> None:
    hosts.packages = {"h1": "0.7.0-1.py3.11", "h2": "0.7.0-1.py3.13"}
    assert "the hosts match" in hosts.run("apply --yes")


def test_a_package_that_one_host_cannot_take_is_installed_nowhere(
    new: Hosts, monkeypatch: pytest.MonkeyPatch
) -> None:
    def check(package: Package, login: Login) -> None:
        if login.host == "h3":
            raise ToolError("would remove etcd-server")

    monkeypatch.setattr(Package, "check", check)
    monkeypatch.setattr(Package, "compare", lambda package, login: Comparison("", "1", False))
    monkeypatch.delattr(Package, "install")
    Path("1").write_bytes(b"!<arch>\ndebian-binary")
    assert "would remove etcd-server" in new.run("apply --yes --package 1", 1)


def test_a_restart_needs_doctor_s_consent_although_all_members_serve(hosts: Hosts) -> None:
    hosts.obstacles["h1"] = "m2 has restarted repeatedly"
    assert "m2 has restarted repeatedly" in hosts.run("apply --yes --restart", 1)
    assert not hosts.restarted
    hosts.obstacles.clear()
    hosts.run("apply --yes --restart")
    assert hosts.restarted == ["h1", "h2", "h3"]


def test_data_on_a_host_without_petcd_keeps_a_new_cluster_off_all_hosts(new: Hosts) -> None:
    new.facts["h3"] = Facts(has_data=True)
    assert "h3 has a member's data" in new.run("apply --yes", 1)
    assert not new.files
