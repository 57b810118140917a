"""The commands for given facts. `faults.incidents` runs the commands on real hosts."""

import shlex

import pytest

from petcd.doctor.findings import Options
from petcd.doctor.report import report_of
from petcd.doctor.survey import Survey, Surveyed
from petcd.wire import doctor as d
from tests.support.tools.doctor_surveys import (
    down,
    empty,
    frozen,
    hosts,
    incidents,
    installed,
    outline,
    reporting,
    up,
    with_backup,
)


def test_a_member_that_waits_for_its_volume_is_not_restarted() -> None:
    waiting = empty(3)
    waiting.state.fault = "awaits_volume"
    first = incidents(up(1), up(2), waiting)[0]
    assert first.code == "member_data_missing"
    assert [step.command for step in first.commands] == ["mount -a"]


def test_pods_of_the_chart_get_kubectl_commands() -> None:
    members = up(1), up(2), frozen(3)
    members[0].disks.volumes = [d.Volume(use="data", free_bytes=1, total_bytes=1 << 30)]
    members[0].state.settings.append(d.Setting(name="statefulset"))
    assert '"${POD:?}"' in incidents(*members)[1].commands[0].command
    for n, each in enumerate(members):
        each.member.peerURLs = [f"https://my-db-{n}.my-db-members.prod.svc:2380"]
    full, silent, _ = incidents(*members)
    assert [step.command for step in full.commands + silent.commands + silent.fallback] == [
        "kubectl -n prod exec my-db-0 -- sh -c 'df -h /data/m1'",
        "kubectl -n prod logs my-db-2 --tail=30",
        "kubectl -n prod delete pod my-db-2",
    ]


def test_advice_edits_the_configuration_file_that_the_member_uses() -> None:
    members = with_backup(up(1), 50, "key"), up(2), down(3)
    members[0].state.settings.append(d.Setting(name="config-file", value="/my etcd.yaml"))
    steps = [step for each in incidents(*members) for step in each.commands + each.fallback]
    assert hosts(steps, "sudoedit '/my etcd.yaml'") == ["m1"] and not hosts(steps, "etcd.conf")
    assert hosts(steps, "join .* sudoedit .*ETCD_CONFIG_FILE") == ["m3"]


@pytest.mark.parametrize("members", [[up(1)], [up(1), up(2), down(3)]])
def test_advice_guesses_no_file_for_a_member_that_was_started_by_hand(
    members: list[Surveyed],
) -> None:
    findings = report_of(Survey(members), Options()).findings
    steps = [step for found in findings for step in found.commands + found.fallback]
    assert hosts(steps, "ETCD_JOIN.*ENVIRONMENT_FILE.*if this fails, stop here")
    assert not hosts(steps, "/etc/etcd")


def test_a_healthy_single_member_needs_no_repair() -> None:
    findings = report_of(Survey([up(1)]), Options()).findings
    (found,) = [found for found in findings if found.code == "no_failure_tolerance"]
    assert "three voters" in found.advice and "Repair" not in found.advice


def test_advice_names_the_certificate_for_joining_unless_the_members_have_one() -> None:
    members = up(1), up(2), down(3)
    for name, expected in ("config-file", []), ("trusted-ca-file", ["m3"]), ("join-cert-file", []):
        members[0].state.settings.append(d.Setting(name=name, value="/file"))
        steps = [step for each in incidents(*members) for step in each.fallback]
        assert hosts(steps, "join-cert-file") == expected, name


@pytest.mark.parametrize(
    ("urls", "restarted"), [("http://a:1", ["m3"]), ("http://a:1,https://a:2", []), ("", [])]
)
def test_only_a_peer_port_without_tls_needs_a_restart(urls: str, restarted: list[str]) -> None:
    members = up(1), up(2), up(3)
    members[0].state.peers[2].has_tls_error = True
    members[2].member.peerURLs = ["https://m3:2380"]
    for each in members:
        each.state.settings.append(d.Setting(name="listen-peer-urls", value=urls))
    assert hosts(incidents(*members)[0].commands, "restart") == restarted


def test_a_cluster_of_two_voters_is_advised_to_promote_its_learner() -> None:
    (learner := up(3)).member.isLearner = True
    found = report_of(Survey([up(1), up(2), learner]), Options()).findings[0]
    assert "m3" in found.problem and found.fallback[0].command.endswith("member promote 3")
    assert not hosts(found.commands, "promote|JOIN")
    assert "promote" not in str(report_of(Survey([up(1), learner]), Options()).findings[0].commands)


def test_a_path_stays_one_word_in_a_command() -> None:
    survivor, path = up(3, leader=0), "/it's $(here); {x}"
    survivor.state.settings[0].value = path
    steps = incidents(empty(1), empty(2), survivor)[0].fallback
    assert ["petcd", "recover", f"--data-dir={path}"] in [
        shlex.split(s.command)[-3:] for s in steps
    ]


def test_an_installed_cluster_gets_the_commands_of_the_runbooks() -> None:
    def commands(finding: d.Finding, host: str) -> list[str]:
        return [s.command.split(" --")[0] for s in finding.fallback if s.host == host]

    stop, start = "systemctl stop etcd", "systemctl start"
    lost = incidents(*installed(up(1), up(2), down(3)))[0]
    assert commands(lost, "m3") == [stop, "etcdutl verify", "etcdutl set-aside", start]
    assert {step.address for step in lost.fallback} == {"m3"}
    outage = incidents(*installed(up(1, leader=0), down(2), down(3)))[0]
    assert commands(outage, "m1") == [stop, "petcd recover", start]
    assert not hosts(lost.fallback + outage.fallback, r"\$|data-dir")


def test_the_commands_for_a_full_quota_go_to_a_member_that_responds() -> None:
    members = [up(1), up(2), down(3)]
    for each in members[:2]:
        each.status.errors = ["memberID:3 alarm:NOSPACE "]
    (alarm,) = [found for found in incidents(*members) if found.code == "alarm_nospace"]
    assert not hosts(alarm.commands, "compaction"), "the first commands must discard nothing"
    assert "compaction --physical" in alarm.fallback[0].command
    assert not [step for step in (*alarm.commands, *alarm.fallback) if "m3:" in step.command]


@pytest.mark.parametrize("name", ["m1", ""], ids=["duplicate", "never started"])
def test_advice_for_a_member_without_a_unique_name_leads_to_its_host(name: str) -> None:
    members = [down(3), up(1), up(2)]
    for each in members:
        each.member.peerURLs = [f"http://h{each.member.ID}:2380"]
    members[0].member.name = name
    found = report_of(Survey(members), Options()).findings
    assert {(step.host, step.address) for step in found[0].commands} == {("http://h3:2380", "h3")}
    assert name or found[0].params[0].value == "3"  # Scripts pass this ID to etcdctl.
    assert ("member_name_duplicate" in outline(found)) == bool(name)


def test_a_restart_for_wrong_settings_is_offered_only_if_a_quorum_remains() -> None:
    (broken := down(3)).relayed = up(3).facts
    assert hosts(incidents(up(1), up(2), broken)[0].fallback, "restart") == ["m3"]
    assert not incidents(up(1), broken, down(2))[0].fallback


def test_the_address_of_a_tunnel_never_enters_a_members_configuration() -> None:
    members = [up(1), up(2)]
    for each in members:
        each.url, each.url_error = "http://127.0.0.1:12379", "no response"
    steps = incidents(*members, down(3))[0].fallback
    assert hosts(steps, "JOIN.*m1:2379") and not hosts(steps, "12379")


def test_the_member_that_connects_the_others_is_not_restarted() -> None:
    for first, restarted in (up(1), ["m3"]), (reporting(up(1), "link_drops_packets", 2), []):
        (third := up(3)).url_error = "no response"
        found = report_of(Survey([first, up(2), third]), Options()).findings
        assert hosts([step for each in found for step in each.fallback], "restart") == restarted


@pytest.mark.parametrize("alarms", [[], ["NOSPACE"], ["CORRUPT"], ["NOSPACE", "CORRUPT"]])
def test_the_advice_for_a_quota_disarms_no_other_alarm(alarms: list[str]) -> None:
    status = (full := up(1)).status
    status.dbSize, status.dbSizeQuota = 90, 100
    status.errors = [f"memberID:1 alarm:{each}" for each in alarms]
    steps = [step for f in incidents(full, up(2), up(3)) for step in f.commands + f.fallback]
    assert bool(hosts(steps, "disarm")) == (alarms == ["NOSPACE"])


@pytest.mark.parametrize("code", ["lookup_failing", "link_unstable", "member_restarting"])
def test_a_stopped_member_keeps_its_advice_whatever_its_peers_report(code: str) -> None:
    found = incidents(reporting(up(1), code, 3), up(2), down(3))
    assert "lookup_failing" not in outline(found)
    assert ("m1 cannot resolve" in found[0].problem) == (code == "lookup_failing")
    assert any(hosts(f.commands, "start") == hosts(f.fallback, "aside") == ["m3"] for f in found)


@pytest.mark.parametrize("error", ["x509: certificate has expired", "x509: unknown authority"])
def test_a_renewal_is_offered_if_no_member_responds_because_of_an_expiry(error: str) -> None:
    first = report_of(Survey([down(1, error)], is_listed=False), Options()).findings[0]
    assert bool(hosts(first.fallback, "init --renew")) == ("expired" in error)


@pytest.mark.parametrize("is_installed", [False, True])
def test_differing_settings_wait_for_a_member_that_is_down(is_installed: bool) -> None:
    def advice(*members) -> list[str]:
        for each, value in zip(members, "abb", strict=True):
            each.known.shared = [d.Setting(name="max-txn-ops", value=value)]
        found = incidents(*(installed(*members) if is_installed else members))[-1]
        return [" ".join(step.command.split()[:2]) for step in found.commands + found.fallback]

    change = "petcd apply" if is_installed else 'sudoedit "${ENVIRONMENT_FILE:?}"'
    assert advice(up(1), up(2), up(3)) == [change, "systemctl restart"]
    for leader in (1, 0):
        waiting = advice(up(1, leader=leader), up(2, leader=leader), down(3))
        assert not {"petcd apply", "systemctl restart"} & set(waiting)


def test_the_advice_for_differing_settings_also_undoes_an_edit_on_a_host() -> None:
    members = installed(up(1), up(2), up(3))
    for member, value in zip(members, "aab", strict=True):
        member.facts.shared = [d.Setting(name="max-txn-ops", value=value)]
    (found,) = incidents(*members)
    assert found.commands[0].command.startswith("petcd apply --discard-edits  #")


def test_an_unfinished_ca_rotation_is_completed_without_a_restart() -> None:
    members = installed(up(1), up(2), up(3))
    for each, digest in zip(members, "aab", strict=True):
        each.facts.shared = [d.Setting(name="peer-trusted-ca-file", value=digest)]
    (found,) = incidents(*members)
    assert "either side" in found.problem and not found.fallback
    assert [step.command.split("  #")[0] for step in found.commands] == ["petcd apply"]


def test_an_installed_sole_member_is_advised_to_add_hosts() -> None:
    found = report_of(Survey([*installed(up(1))]), Options()).findings[0]
    assert found.commands[0].command.startswith("petcd init --member")


def test_replaced_hosts_are_advised_to_restore_the_backup() -> None:
    members = [*installed(*(empty(n, "joining") for n in (1, 2, 3)))]
    found = report_of(Survey(members, is_listed=False), Options()).findings
    assert outline(found) == ["cluster_data_missing", "+member_starting", "+no_leader"]
    assert hosts(found[0].fallback, "backup restore") == ["m1"]
    members[2] = frozen(3)
    assert not report_of(Survey(members, is_listed=False), Options()).findings[0].fallback


def test_one_empty_endpoint_is_not_advised_to_start_a_second_cluster() -> None:
    survey = Survey([*installed(empty(4, "joining"))], is_listed=False)
    found = report_of(survey, Options()).findings[0]
    assert not found.fallback and "--endpoints" in found.problem
