"""The description stays the truth when the cluster's members change without `petcd apply`."""

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from petcd.tools.apply import recovery_commands, remote
from petcd.tools.apply.ordering import Listed
from petcd.tools.apply.remote import Status
from petcd.tools.apply.ssh import Login
from petcd.tools.recover.copies import Copies
from tests.integration.tools.apply.conftest import Hosts, log


def amend_status(
    hosts: Hosts, monkeypatch: pytest.MonkeyPatch, amend: Callable[[str, Status], Status]
) -> None:
    def status(login: Login, *files: object, **limits: float) -> Status:
        return amend(login.host, hosts.status(login))

    monkeypatch.setattr(remote, "status", status)


@pytest.mark.parametrize("has_data", [True, False])
def test_a_member_that_was_removed_by_hand_joins_again(
    hosts: Hosts, monkeypatch: pytest.MonkeyPatch, has_data: bool
) -> None:
    def amend(host: str, status: Status) -> Status:
        return replace(status, was_member=True, has_data=status.has_data or has_data)

    done = []
    amend_status(hosts, monkeypatch, amend)
    monkeypatch.setattr(recovery_commands, "stop", lambda *_: None)
    monkeypatch.setattr(recovery_commands, "set_aside", lambda login, _: done.append(login.host))
    monkeypatch.setattr(remote, "readmit_member", lambda _, name, url: done.append(url))
    hosts.voters.remove("h2")
    assert "petcd apply" in hosts.run("init --member m2=h2")
    assert "cannot change its files" in hosts.run("init --member m2=h2 --backup-dir /c", 1)
    hosts.run("apply --yes")
    assert done == ["h2"] * has_data + ["https://h2:2380"] and len(hosts.voters) == 3


@pytest.mark.parametrize("words", ["--member m3=h13", "--retire m3 --lost --member m13=h13"])
def test_a_host_with_a_new_address_is_cleaned_and_joins_again(
    hosts: Hosts, monkeypatch: pytest.MonkeyPatch, words: str
) -> None:
    def amend(host: str, status: Status) -> Status:
        if hosts.files.get(host) is old_files:
            return replace(status, peer_url="https://h3:2380", has_data=True)
        return replace(status, peer_url=f"https://{host}:2380")

    hosts.files["h13"] = old_files = hosts.files.pop("h3")
    hosts.down.add("h3")
    amend_status(hosts, monkeypatch, amend)
    output = hosts.change(words)
    assert "m3 (h13): delete the host's keys" in output and "stolen" not in output
    assert hosts.voters == {"h1", "h2", "h13"}
    assert hosts.run("apply --yes").startswith("nothing to change")


@pytest.mark.parametrize("is_split", [False, True])
def test_a_host_that_joins_while_the_hosts_are_read_is_not_a_separate_cluster(
    hosts: Hosts, monkeypatch: pytest.MonkeyPatch, is_split: bool
) -> None:
    def amend(host: str, status: Status) -> Status:
        is_first = host not in seen
        seen.add(host)
        if host == "h1" and (is_first or is_split):
            status = replace(status, members=tuple(m for m in status.members if m.name != "m2"))
        return status

    seen: set[str] = set()
    amend_status(hosts, monkeypatch, amend)
    expected = "serve separate clusters" if is_split else "nothing to change"
    assert expected in hosts.run("apply --yes", int(is_split))


def test_a_majority_cannot_change_its_addresses_at_once(hosts: Hosts) -> None:
    assert "one address at a time" in hosts.run("init --member m2=h12,m3=h13", 1)
    assert "nothing to change" in hosts.run("apply --yes")


def test_healthy_members_without_ssh_vote_until_their_successors_do(
    hosts: Hosts, monkeypatch: pytest.MonkeyPatch
) -> None:
    def amend(host: str, status: Status) -> Status:
        entries: tuple[Listed, ...] = status.members
        return replace(status, healthy_voters=tuple(each.peer_urls[0] for each in entries))

    amend_status(hosts, monkeypatch, amend)
    hosts.down, hosts.open_to_admin = {"h2", "h3"}, {"https://h2:2379"}
    hosts.run("init --retire m2,m3 --lost --member m4=h4,m5=h5")
    sizes = []
    hosts.after_install = lambda: sizes.append(len(hosts.voters))
    hosts.run("apply --yes")
    assert min(sizes) == 4 and hosts.voters == {"h1", "h4", "h5"}


@pytest.mark.parametrize(
    ("retired", "advice"),
    [("m2,m3", "the retired m2, m3. To undo"), ("m3", "`petcd apply` starts and replaces")],
)
def test_a_needless_recovery_advises_by_the_quorum_and_not_by_a_health_check(
    hosts: Hosts, retired: str, advice: str
) -> None:
    hosts.down = set(retired.replace("m", "h").split(","))
    hosts.run(f"init --retire {retired} --lost --member m4=h4,m5=h5")
    assert advice in hosts.run("apply --recover --yes", 1)


def test_a_retired_host_can_be_forgotten_once_it_has_left_the_cluster(hosts: Hosts) -> None:
    hosts.down.add("h3")
    assert "not retired" in hosts.run("init --forget m3", 1)
    hosts.run("init --retire m3 --lost --member m4=h4")
    assert "run `petcd apply` first" in hosts.run("init --forget m3", 1)
    assert "petcd init --forget m3" in hosts.run("apply --yes")
    hosts.change("--forget m3")
    hosts.run("init --rebuild h1")
    assert "m3" not in hosts.run("apply --yes")


def test_an_abandoned_recovery_does_not_start_beside_the_old_cluster(
    hosts: Hosts, monkeypatch: pytest.MonkeyPatch
) -> None:
    def amend(host: str, status: Status) -> Status:
        return replace(status, members=()) if host in recovered else status

    def copies(login: Login, *_: object) -> Copies:
        return Copies(log=recovered.get(login.host, log(2, 50)))

    recovered = {"h1": replace(log(1, 21), revision=10**9 + 20)}
    amend_status(hosts, monkeypatch, amend)
    monkeypatch.setattr(recovery_commands, "copies", copies)
    monkeypatch.setattr(recovery_commands, "stop", lambda *_: None)
    monkeypatch.setattr(recovery_commands, "set_aside", lambda to, _: recovered.pop(to.host))
    Path("petcd-tls/.recovering").touch()
    assert "m1 (h1) has data of another history" in hosts.run("apply --yes", 1)
    hosts.run("apply --yes --discard-writes h1")
    assert not recovered


def test_a_directory_that_was_rebuilt_without_a_quorum_advises_a_recovery(hosts: Hosts) -> None:
    hosts.down = {"h2", "h3", "h4", "h5"}
    hosts.run("init --rebuild h1")
    assert "--recover" in hosts.run("init --retire m2,m3 --lost --member m4=h4,m5=h5")
    assert "These hosts are new" in hosts.run("apply --recover --yes", 1)


def test_a_recovery_says_how_to_keep_the_data_of_hosts_with_new_addresses(
    hosts: Hosts, monkeypatch: pytest.MonkeyPatch
) -> None:
    def amend(host: str, status: Status) -> Status:
        return replace(status, peer_url=f"https://h{host[-1]}:2380", has_data=True, members=())

    for host in "h2", "h3":
        hosts.files[f"h1{host[-1]}"] = hosts.files.pop(host)
        hosts.down.add(host)
    amend_status(hosts, monkeypatch, amend)
    hosts.run("init --retire m2,m3 --lost --member m2=h12,m3=h13")
    output = hosts.run("apply --recover --yes", 1)
    assert "its old address h2" in output and "--discard-writes h12" in output
    output = hosts.run("apply --recover --dry-run --discard-writes h12,h13")
    assert "* the data of m1" in output and "the data of m2" not in output
