"""The findings about `--backup-remote`."""

import pytest

from petcd.doctor.findings import Options
from petcd.doctor.report import report_of
from petcd.doctor.survey import Survey
from petcd.wire import doctor as d
from tests.support.tools.doctor_surveys import hosts, incidents, installed, outline, up


def members_with(copy: d.RemoteCopyFacts | None):
    members = installed(up(1), up(2), up(3))
    for each in members:
        each.facts.backup = d.BackupFacts(remote=copy)
    return members


@pytest.mark.parametrize(
    ("facts", "expected"),
    [
        ({"age_ms": 1000}, []),
        ({"age_ms": 9000, "has_copied": True, "failure": "exit code 1"}, []),
        ({"age_ms": 1000, "failure": "exit code 1"}, ["offsite_copy_missing"]),
        ({"age_ms": 61_000}, ["offsite_copy_missing"]),
        ({"age_ms": 61_000, "has_copied": True}, ["offsite_copy_stale"]),
    ],
)
def test_a_missing_or_stale_copy_is_one_finding(facts, expected) -> None:
    assert outline(incidents(*members_with(d.RemoteCopyFacts(**facts)))) == expected


def test_a_missing_rclone_is_installed_on_every_host() -> None:
    (found,) = incidents(*members_with(d.RemoteCopyFacts(failure="cannot run rclone")))
    assert hosts(found.commands, "install -y rclone") == ["m1", "m2", "m3"]


def test_a_production_cluster_without_a_destination_has_not_passed_the_check() -> None:
    report = report_of(Survey(list(members_with(None))), Options())
    assert "no_remote" in [each.reason for each in report.unchecked]
