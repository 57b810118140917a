"""What `petcd install` learns from a running process: outdated settings, and why it waits."""

import subprocess
import sys
import time
from pathlib import Path

import pytest

from petcd.tools.cluster_files.member_start import reasons_of
from petcd.tools.cluster_files.running_member import outdated_settings, outdated_variables
from petcd.wire.doctor import ConditionFacts, MemberFacts, PeerFacts, Setting, StateFacts


def reporting(*details: str) -> MemberFacts:
    conditions = [ConditionFacts(code="restart_differs", detail=detail) for detail in details]
    return MemberFacts(shared=[Setting(name="pre-vote", value="true")], conditions=conditions)


def test_the_member_s_report_decides_whether_its_settings_are_outdated() -> None:
    changed = reporting("/e.yaml has changes that are not in effect: log-level, max-txn-ops")
    (reason,) = outdated_settings(changed, "/e.yaml", [])
    assert reason.endswith("log-level, max-txn-ops in /e.yaml")
    assert not outdated_settings(reporting("etcd.service is not enabled"), "/e.yaml", ["log-level"])


def test_a_silent_member_restarts_only_for_a_setting_that_is_new_in_the_directory() -> None:
    assert outdated_settings(MemberFacts(), "/e.yaml", ["log-level"])
    assert not outdated_settings(MemberFacts(), "/e.yaml", [])


@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
def test_only_a_variable_that_has_changed_since_the_start_needs_a_restart(tmp_path: Path) -> None:
    path = tmp_path / "etcd.conf"
    path.write_text("")
    time.sleep(0.1)  # The kernel records a start time in ticks.
    variables = {"ETCD_LEADER_PRIORITY": "5"}  # as from a drop-in
    with subprocess.Popen(["/bin/cat"], stdin=subprocess.PIPE, env=variables) as process:
        assert not outdated_variables(process.pid, str(path))
        time.sleep(0.1)
        path.write_text('ETCD_LEADER_PRIORITY="5"\nETCD_JOIN=https://m4:2379\n')
        assert not outdated_variables(process.pid, str(path))
        path.write_text("ETCD_LEADER_PRIORITY=6\n")
        (reason,) = outdated_variables(process.pid, str(path))
        assert "ETCD_LEADER_PRIORITY" in reason


def test_a_wait_names_the_peer_url_that_a_member_cannot_reach() -> None:
    peer = PeerFacts(ID=1, peer_urls=["https://h1:2380"], error="connection refused")
    name = Setting(name="name", value="m2")
    state = StateFacts(phase="waiting", reason="no leader", peers=[peer], settings=[name])
    assert reasons_of("https://h2:2379", state) == [
        "m2 is waiting: no leader",
        "m2 cannot connect to https://h1:2380: connection refused",
    ]
    assert not reasons_of("https://h2:2379", StateFacts(phase="ready"))
    assert reasons_of("https://h2:2379", None) == ["https://h2:2379 does not respond"]
