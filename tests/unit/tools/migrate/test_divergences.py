"""`petcd migrate check` names the etcd releases whose data can diverge from petcd's."""

import pytest

from petcd.core.cluster.versions import RELEASES
from petcd.tools.migrate.cluster import Finding, Level, check_cluster
from petcd.tools.migrate.survey import Survey, SurveyedMember
from petcd.wire.cluster import Member
from petcd.wire.maintenance import StatusResponse
from testkit.etcd_releases import SERIES, pinned_version


def version_finding(version: str, *, is_petcd: bool = False) -> Finding:
    first = SurveyedMember(Member(ID=1, name="m1"), "", StatusResponse(version=version), is_petcd)
    findings = check_cluster(Survey([first], [], has_auth=True), is_in_place=True)
    (found,) = (each for each in findings if each.topic == "versions")
    return found


@pytest.mark.parametrize(
    ("version", "nested", "permissions", "advice"),
    [
        ("3.4.44", True, True, "3.5.37"),
        ("3.5.32", True, True, "3.5.37"),
        ("3.5.33", False, True, "3.5.37"),
        ("3.5.35", False, True, "3.5.37"),
        ("3.6.13", True, False, "3.6.18"),
        ("3.7.0-rc.0", True, False, "3.7.5"),
    ],
)
def test_a_release_with_a_known_divergence_is_named(
    version: str, nested: bool, permissions: bool, advice: str
) -> None:
    found = version_finding(version)
    assert found.level is Level.WARNING
    assert f"m1 runs etcd {version}," in found.text and f"Upgrade to {advice} " in found.text
    assert ("nested" in found.text, "permission" in found.text) == (nested, permissions)


@pytest.mark.parametrize("version", ["3.5.36", "3.6.14", "3.7.1", *RELEASES.values()])
def test_a_release_with_the_fixes_passes(version: str) -> None:
    assert version_finding(version).level is Level.OK


def test_a_petcd_member_is_not_judged_by_the_etcd_version_that_it_reports() -> None:
    assert version_finding("3.5.33", is_petcd=True).level is Level.OK


def test_petcd_reports_and_recommends_the_releases_that_it_is_tested_with() -> None:
    assert list(RELEASES.values()) == [pinned_version(series) for series in SERIES]
