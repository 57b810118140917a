"""Printed commands for an operator who uses sudo."""

import pytest

from petcd.doctor import sudo
from petcd.doctor.findings import Options
from petcd.doctor.report import report_of
from petcd.doctor.steps import APPLY, KEEP_RUNNING, edit_file
from petcd.doctor.survey import Survey
from tests.support.tools.doctor_surveys import down, installed, up


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("systemctl stop etcd  # it's a && b", "sudo systemctl stop etcd  # it's a && b"),
        (". /a.env && etcdctl get a  # why", "sudo sh -c '. /a.env && etcdctl get a'  # why"),
        ("ETCDCTL_KEY=/k etcdctl get a", "sudo sh -c 'ETCDCTL_KEY=/k etcdctl get a'"),
        ('ls "${DIR:?}" || false', """sudo env DIR="$DIR" sh -c 'ls "${DIR:?}" || false'"""),
    ],
)
def test_a_whole_command_line_runs_as_root(line: str, expected: str) -> None:
    assert sudo.as_root(line) == expected


def test_the_operator_s_own_commands_get_no_sudo() -> None:
    for command in APPLY, KEEP_RUNNING, edit_file("/a"):
        assert sudo.for_step(command) == command.text


def test_only_the_host_s_commands_in_a_message_are_converted() -> None:
    text = "see `journalctl -u etcd`, set `join`, or run `petcd init --renew`"
    assert sudo.in_text(text) == text.replace("`journalctl", "`sudo journalctl")


def test_root_s_own_login_needs_no_sudo() -> None:
    assert sudo.is_used({"SUDO_USER": "admin"})
    assert not sudo.is_used({"SUDO_USER": "root"}) and not sudo.is_used({})


def test_every_step_on_a_host_gets_sudo_once() -> None:
    survey = Survey([*installed(up(1), up(2)), down(3)])
    findings = report_of(survey, Options(uses_sudo=True)).findings
    steps = [step for found in findings for step in found.commands + found.fallback if step.host]
    assert steps
    assert all(step.command.startswith("sudo ") for step in steps)
    assert not any(step.command.startswith("sudo sudo") for step in steps)
