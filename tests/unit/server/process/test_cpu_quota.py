"""Processors of a container: files of control groups as the kernel writes them."""

import os
import sys

import pytest

from petcd.server.process import cgroups as module
from petcd.server.process.cgroups import processors


@pytest.fixture
def machine(monkeypatch, tmp_path):
    """`machine(own_groups, {file: text})` has four processors."""

    def machine(own_groups, files):
        monkeypatch.setattr(os, "sched_getaffinity", lambda pid: {0, 1, 2, 3}, raising=False)
        monkeypatch.setattr(module, "GROUPS", tmp_path / "groups")
        monkeypatch.setattr(module, "OWN_GROUPS", tmp_path / "own")
        (tmp_path / "own").write_bytes(os.fsencode(own_groups))
        for name, text in files.items():
            file = tmp_path / "groups" / name
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text + "\n")

    return machine


ONE_TREE = "0::/\n"
NAMED = "0::/system.slice/docker-1.scope\n"
OLD = "5:cpu,cpuacct:/docker/1\n3:memory:/docker/1\n0::/\n"


@pytest.mark.parametrize(
    ("own_groups", "files", "count"),
    [
        (ONE_TREE, {}, 4),
        (ONE_TREE, {"cpu.max": "max 100000"}, 4),
        (ONE_TREE, {"cpu.max": "50000 100000"}, 0.5),
        (ONE_TREE, {"cpu.max": "900000 100000"}, 4),
        (NAMED, {"cpu.max": "150000 100000"}, 1.5),
        (NAMED, {"system.slice/docker-1.scope/cpu.max": "200000 100000"}, 2),
        (
            NAMED,
            {
                "system.slice/docker-1.scope/cpu.max": "max 100000",
                "system.slice/cpu.max": "100000 100000",
            },
            1,
        ),
        (OLD, {"cpu,cpuacct/cpu.cfs_quota_us": "-1", "cpu,cpuacct/cpu.cfs_period_us": "1000"}, 4),
        (
            OLD,
            {"cpu,cpuacct/cpu.cfs_quota_us": "500", "cpu,cpuacct/cpu.cfs_period_us": "1000"},
            0.5,
        ),
        (
            OLD,
            {
                "cpu,cpuacct/docker/1/cpu.cfs_quota_us": "3000",
                "cpu,cpuacct/docker/1/cpu.cfs_period_us": "1000",
            },
            3,
        ),
        ("0::/../elsewhere\n\nnonsense\n", {"cpu.max": "nonsense"}, 4),
    ],
)
def test_a_quota_counts_as_fewer_processors(machine, own_groups, files, count):
    machine(own_groups, files)
    assert processors() == count


def test_without_control_groups_all_processors_count(machine, monkeypatch, tmp_path):
    machine("", {})
    monkeypatch.setattr(module, "OWN_GROUPS", tmp_path / "absent")
    assert processors() == 4
    monkeypatch.setattr(os, "process_cpu_count", lambda: None)
    assert processors() == 1


@pytest.mark.skipif(sys.platform != "linux", reason="needs file names that are not UTF-8")
@pytest.mark.parametrize("odd", list("\r\v\f\x1c\x1d\x1e\x85\xa0\u2028\udcff:"), ids=ascii)
def test_the_name_of_a_group_can_contain_any_byte(machine, odd):
    machine(f"0::/a{odd}b\n", {f"a{odd}b/cpu.max": "200 100", "a/cpu.max": "100 100"})
    assert processors() == 2
