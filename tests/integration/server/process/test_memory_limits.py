"""The memory limits of a process, from cgroup files as the kernel writes them and from rlimits."""

import resource
import subprocess
import sys
from unittest.mock import Mock

import pytest

from petcd.base.memory_budget import MIB
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import load_config
from petcd.server.process import cgroups, memory_limits
from petcd.server.process.memory_limits import MemoryMonitor, Sizes, free_bytes, limits

V2 = "0::/system.slice/etcd.service\n"
V1 = "5:cpu:/docker/1\n3:memory:/docker/1\n0::/\n"


@pytest.mark.parametrize(
    ("own_groups", "files", "limit"),
    [
        (V2, {"system.slice/etcd.service/memory.max": "1000"}, 1000),
        (V2, {"system.slice/etcd.service/memory.max": "max", "system.slice/memory.max": "7"}, 7),
        (V2, {"memory.max": "1000", "memory.high": "900"}, 900),
        (V1, {"memory/docker/1/memory.limit_in_bytes": "1000"}, 1000),
        (V1, {"memory/memory.limit_in_bytes": "1000"}, 1000),
        (V1, {"memory/memory.limit_in_bytes": "9223372036854771712"}, None),
        (V2, {"memory.max": "max"}, None),
    ],
)
def test_the_tightest_cgroup_limit_applies(monkeypatch, tmp_path, own_groups, files, limit):
    monkeypatch.setattr(cgroups, "GROUPS", tmp_path)
    monkeypatch.setattr(cgroups, "OWN_GROUPS", tmp_path / "own")
    machine = limits().resident
    for name, text in {**files, "own": own_groups}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text + "\n")
    assert limits().resident == (limit or machine)


@pytest.mark.parametrize("infinity", [-1, 2**63 - 1, 2**64 - 1])  # Linux, macOS, and Python 3.15
def test_an_infinite_rlimit_is_no_limit(monkeypatch, infinity):
    monkeypatch.setattr(resource, "RLIM_INFINITY", infinity)
    monkeypatch.setattr(resource, "getrlimit", lambda _: (infinity, infinity))
    assert (limits().data, limits().virtual) == (0, 0)


def test_each_limit_is_compared_with_its_own_usage():
    used = Sizes(resident=10, data=500, virtual=5000)
    assert free_bytes(Sizes(1000, 0, 0), used) == 890
    assert free_bytes(Sizes(1000, 1000, 0), used) == 400
    assert free_bytes(Sizes(1000, 1000, 5000), used) == -500


@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
@pytest.mark.parametrize("kind", ["RLIMIT_DATA", "RLIMIT_AS"])
def test_the_reported_free_memory_can_be_allocated_and_little_more(kind):
    script = f"""
import resource
from petcd.server.process.memory_limits import free_bytes, limits, usage
resource.setrlimit(resource.{kind}, (200 << 20, 200 << 20))
held = bytes(free_bytes(limits(), usage()))
try:
    bytes(21 << 20)
except MemoryError:
    print("full")
"""
    assert subprocess.check_output([sys.executable, "-c", script]) == b"full\n"


def test_the_monitor_follows_the_usage_and_a_resized_container():
    sizes = {"limit": 100 * MIB, "used": 95 * MIB}
    log, due = Mock(), []
    loop = Mock(call_later=lambda delay_s, *call: due.append(call))
    monitor = MemoryMonitor(
        64 * MIB,
        log,
        read_limits=lambda: Sizes(sizes["limit"], 0, 0),
        read_usage=lambda: Sizes(sizes["used"], 0, 0),
    )
    monitor.start(loop)
    assert not monitor.budget.requests.admits(None, 1)
    sizes["limit"] = 1000 * MIB
    for callback, *arguments in list(due):
        callback(*arguments)
    assert monitor.budget.requests.limit_bytes == 64 * MIB // 10 * 5
    assert (log.warn.call_count, log.info.call_count) == (1, 1)


@pytest.mark.parametrize(
    ("allowed", "growth_bytes", "interval_s"),
    [
        (Sizes(64 << 30, 0, 0), 0, 1.0),
        (Sizes(64 << 30, 0, 0), 2 * MIB, 0.05),
        (Sizes(1000 * MIB, 0, 0), 0, 800 / 4096),
        (Sizes(200 * MIB, 0, 0), 0, 0.05),
        (Sizes(64 << 30, 0, 64 << 30), 0, 0.05),
    ],
)
def test_only_a_steady_usage_far_below_the_limit_is_measured_rarely(
    allowed, growth_bytes, interval_s
):
    loop, used = Mock(), Mock(return_value=Sizes(100 * MIB, 0, 0))
    monitor = MemoryMonitor(64 * MIB, Mock(), read_limits=lambda: allowed, read_usage=used)
    used.return_value = Sizes(100 * MIB + growth_bytes, 0, 0)
    monitor.start(loop)
    assert loop.call_later.call_args.args[0] == interval_s


def test_a_lowered_limit_does_not_wait_for_the_next_measurement():
    loop, allowed = Mock(), Mock(return_value=Sizes(64 << 30, 0, 0))
    used = Sizes(95 * MIB, 0, 0)
    monitor = MemoryMonitor(64 * MIB, Mock(), read_limits=allowed, read_usage=lambda: used)
    monitor.start(loop)
    allowed.return_value = Sizes(100 * MIB, 0, 0)
    _, refresh_limits, *arguments = loop.call_later.call_args_list[0].args
    refresh_limits(*arguments)
    assert monitor.budget.is_short


def test_a_budget_that_is_too_small_is_rejected():
    with pytest.raises(ConfigError, match="must be at least 4194304"):
        load_config([], {"ETCD_MEMORY_BUDGET_BYTES": "512"})


@pytest.mark.parametrize(("sandbox_mib", "used_mib"), [(80, 80), (900, 120)])
def test_the_mapped_database_does_not_count_on_gvisor(monkeypatch, tmp_path, sandbox_mib, used_mib):
    files = {
        "USAGE": "900000 500000 0 0 0 0 0\n",
        "STATUS": f"VmRSS:\t2000000 kB\nVmData:\t{120 << 10} kB\n",
        "MACHINE": f"Cached:  2000000 kB\nAnonPages:  {sandbox_mib << 10} kB\n",
    }
    for name, text in files.items():
        (tmp_path / name).write_text(text)
        monkeypatch.setattr(memory_limits, name, tmp_path / name)
    assert memory_limits.usage()[:2] == (used_mib * MIB, 120 * MIB)
