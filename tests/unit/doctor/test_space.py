"""The findings and the advice for disks that the space plan uses up."""

import pytest

from petcd.wire import doctor as d
from tests.support.tools.doctor_surveys import incidents, up

GB = 10**9


@pytest.mark.parametrize(("free", "fits"), [(4 * GB, False), (6 * GB, True)])
def test_a_copy_that_cannot_fit_is_reported_and_not_advised(free: int, fits: bool) -> None:
    each = up(1)
    each.status.dbSizeInUse, each.status.errors = 5 * GB, ["memberID:1 alarm:NOSPACE"]
    each.disks.volumes = [d.Volume(use="data", free_bytes=free, total_bytes=20 * GB)]
    found = {one.code: one for one in incidents(each)}
    assert ("disk_nearly_full" not in found) == fits
    assert any("defrag" in step.command for step in found["alarm_nospace"].commands) == fits


@pytest.mark.parametrize(("free", "codes"), [(GB, []), (1, ["backup_disk_nearly_full"])])
def test_a_backup_that_makes_its_own_room_is_no_incident(free: int, codes: list[str]) -> None:
    each = up(1)
    each.disks.volumes = [d.Volume(use="backup", free_bytes=free, total_bytes=11 * GB)]
    each.facts.conditions = [d.ConditionFacts(code="backup_shortened", severity="setup")]
    assert [one.code for one in incidents(each)] == codes
