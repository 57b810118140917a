"""Seeds of the `disks` suite that have found a bug."""

from sim.disks import Disks


def test_a_full_member_raises_no_alarm_when_its_partition_ends() -> None:
    disks = Disks(1798915724)
    disks.run()
    assert disks.counts["writable states"] >= 3
