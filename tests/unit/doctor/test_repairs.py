"""The commands that end a condition. `faults.incidents` runs them on real hosts."""

import pytest

from petcd.doctor import sudo
from petcd.server.observability.conditions import Conditions
from petcd.server.process.needed_files import UNUSABLE
from petcd.wire import doctor as d
from tests.support.tools.doctor_surveys import down, hosts, incidents, installed, outline, up


def members_with(code: str, **fields: str):
    members = up(1), up(2), up(3)
    members[0].facts.conditions = [d.ConditionFacts(code=code, severity="warning", **fields)]
    return members


@pytest.mark.parametrize(("code", "older"), [("second_cluster", "h9"), ("cluster_replaced", "m1")])
def test_only_the_older_of_two_clusters_is_stopped(code: str, older: str) -> None:
    members = members_with(code, source="https://h9:2380")
    (found,) = incidents(*members)
    assert found.severity == "critical" and "https://h9:2380" in found.problem
    assert not hosts(found.commands, "disable") and hosts(found.fallback, "disable") == [older]
    (found,) = incidents(*installed(*members))
    assert hosts(found.commands, "disable") == [older]


def test_nobody_is_told_to_start_the_other_members_of_a_replaced_cluster() -> None:
    (survivor,) = installed(up(1, leader=0))
    survivor.facts.conditions = [d.ConditionFacts(code="cluster_replaced", source="http://h4:1")]
    found = incidents(survivor, down(2), down(3))
    assert outline(found)[0] == "cluster_replaced"
    assert not any(hosts(each.commands, "systemctl start") for each in found)


def test_exhausted_inodes_are_traced_to_a_directory() -> None:
    (found,) = incidents(*members_with("inodes_exhausted", path="/data"))
    assert hosts(found.commands, "du --inodes -xS /data") == ["m1"]


def test_a_leaking_client_is_stopped_only_by_the_fallback() -> None:
    (found,) = incidents(*members_with("connections_refused", source="10.0.0.9"))
    assert hosts(found.commands, "ss -Htnp dst m1:2379") == ["10.0.0.9"]
    assert not hosts(found.commands, "kill") and hosts(found.fallback, "kill") == ["10.0.0.9"]
    assert sudo.as_root(found.fallback[0].command).startswith("sudo sh -c ")
    assert not incidents(*members_with("connections_refused"))[0].fallback


@pytest.mark.parametrize(
    ("denied", "expected"), [("/data/m3.etcd", ["m3"]), ("/etc", []), ("", [])]
)
def test_a_member_gets_back_only_the_data_that_it_was_denied(denied: str, expected) -> None:
    witness, other = installed(up(1), up(2))
    witness.state.peers[2].exit_fault, witness.state.peers[2].exit_denied_dir = "other", denied
    found = incidents(witness, other, down(3))[0]
    assert found.code == "member_exited"
    assert hosts(found.commands, "chown -R etcd: /data/m3.etcd ") == expected


@pytest.mark.parametrize(
    ("path", "why", "expected"),
    [
        ("/data/m1/member", "Permission denied", ["m1"]),
        ("/data/m1/member", "Read-only file system", []),
        ("/data/m10/peer.pem", "Permission denied", []),
    ],
)
def test_a_running_member_gets_back_only_a_denied_file_of_its_data(path, why, expected) -> None:
    members, conditions = installed(up(1), up(2), up(3)), Conditions()
    conditions.observe(UNUSABLE, {"path": path, "error": f"write {path}: {why}"})
    members[0].facts.conditions = conditions.active()
    assert hosts(incidents(*members)[0].commands, "chown -R etcd: /data/m1 ") == expected


def test_a_condition_names_the_caller_from_another_cluster() -> None:
    conditions = Conditions()
    for _ in range(60):
        conditions.observe("rejected request from incompatible peer", {"remote_peer_id": "ab"})
    assert [each.peer for each in conditions.active()] == [0xAB]


def test_neither_cluster_is_stopped_if_each_has_retired_an_address_of_the_other() -> None:
    members = installed(*members_with("cluster_replaced", source="https://h9:2380"))
    members[1].facts.conditions = [d.ConditionFacts(code="second_cluster", source="https://h8:2")]
    found = incidents(*members)
    assert not any(hosts([*each.commands, *each.fallback], "disable") for each in found)
    (found,) = found
    assert found.severity == "critical" and "https://h8:2, https://h9:2380" in found.problem
