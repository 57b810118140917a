"""Options and hooks for all tests: phases, the etcd to compare with, file order, and hard timeouts.

The rules are in `support/harness/tiers.py` and `support/comparison/etcd_versions.py`.
"""

import contextlib
import faulthandler
import functools
import gc
import os
import signal
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

from testkit import etcd_releases
from tests.support.comparison import etcd_versions
from tests.support.harness import skips, temporary_files, tiers
from tests.support.harness.external_tools import etcd_release, missing_tool
from tests.support.harness.file_times import FileTimes

TESTS = Path(__file__).resolve().parent
STDERR = pytest.StashKey[int]()


def pytest_addoption(parser):
    group = parser.getgroup("petcd tests")
    group.addoption("--phase", choices=tiers.PHASES, help="run only this phase of ./dev test")
    group.addoption("--extended", action="store_true", help="include the tests in tiers.EXTENDED")
    group.addoption(
        "--etcd", choices=etcd_versions.CHOICES, help="the etcd that conformance tests compare with"
    )
    group.addoption(
        "--wheel-follows", action="store_true", help="omit tests that the wheel phase will run"
    )
    group.addoption(
        "--installed-wheel",
        action="store_true",
        help="fail unless petcd is a compiled wheel that is installed outside the checkout",
    )


def pytest_configure(config):
    gc.disable()  # until all tests are collected
    config.stash[STDERR] = os.dup(2)  # before pytest captures it
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
        # A shell's `&` ignores SIGINT, and the processes that tests start would inherit that.
        signal.signal(signal.SIGINT, signal.default_int_handler)
    config.pluginmanager.register(FileTimes(config))
    config.pluginmanager.register(skips)
    config.pluginmanager.register(temporary_files)
    if config.option.installed_wheel:
        check_installed_wheel()


def pytest_unconfigure(config):
    os.close(config.stash[STDERR])


def check_installed_wheel() -> None:
    module = Path(find_spec("petcd.wire.varint").origin)
    if module.suffix == ".py" or not module.is_relative_to(sys.prefix):
        raise pytest.UsageError(f"expected the installed compiled wheel, but found {module}")


@functools.cache
def relative(path: Path) -> str:
    return os.path.relpath(path, TESTS)


@functools.cache
def markers_of(path: Path) -> set[str]:
    return tiers.file_markers(path.read_text(encoding="utf-8"))


@functools.cache
def is_fast_only(path: Path) -> bool:
    is_fast = tiers.FAST in tiers.phases_of(relative(path), markers_of(path))
    return is_fast and not tiers.may_have_long_tests(path.read_text(encoding="utf-8"))


def pytest_ignore_collect(collection_path, config):
    """Skips the files of other phases without importing them."""
    phase = config.option.phase
    if not phase or not collection_path.match("test_*.py"):
        return None
    if phase == tiers.SLOW and is_fast_only(collection_path):
        return True
    path = relative(collection_path)
    is_left = config.option.wheel_follows and tiers.is_left_to_wheel(path, phase)
    return True if is_left or not tiers.may_run(path, phase, markers_of(collection_path)) else None


def chosen_etcd(config) -> str | None:
    return "3.7" if config.option.phase == tiers.ETCD_3_7 else config.option.etcd


def name_in_tables(item) -> str:
    return f"{item.path.name}::{item.name}"


def etcd_of(item) -> str:
    """Returns the version or series of the etcd that the test `item` gets as kind `etcd`."""
    is_conformance = relative(item.path).startswith("conformance/")
    if not is_conformance or not item.get_closest_marker("real_etcd"):
        return etcd_versions.OLD
    needs_old = etcd_versions.reason_in(etcd_versions.NEEDS_OLD, name_in_tables(item))
    return chosen_etcd(item.config) or (etcd_versions.OLD if needs_old else etcd_versions.CURRENT)


def is_in_phase(item, phase: str) -> bool:
    omitted = () if item.config.option.extended else tiers.EXTENDED.get(phase, ())
    if f"{relative(item.path)}::{item.name}".startswith(omitted):
        return False
    if phase == tiers.ETCD_3_7:
        return etcd_of(item) == "3.7"
    uses_hypothesis = getattr(item.obj, "is_hypothesis_test", False)
    is_long = uses_hypothesis or item.get_closest_marker("slow") is not None
    if is_long and is_fast_only(item.path):
        raise pytest.UsageError(f"no phase would run {item.nodeid}; mark it with pytest.mark.slow")
    markers = markers_of(item.path) | ({"slow"} if is_long else set())
    return phase in tiers.phases_of(relative(item.path), markers)


def pytest_collection_modifyitems(config, items):
    if phase := config.option.phase:
        config.hook.pytest_deselected(items=[i for i in items if not is_in_phase(i, phase)])
        items[:] = [item for item in items if is_in_phase(item, phase)]
    for item in items:
        if etcd_of(item) in etcd_versions.NEWER:
            table = etcd_versions.NEEDS_OLD | etcd_versions.NEWER_ETCD_DIFFERS
            if reason := etcd_versions.reason_in(table, name_in_tables(item)):
                item.add_marker(pytest.mark.skip(reason=f"not with etcd {etcd_of(item)}: {reason}"))
    items.sort(key=lambda item: tiers.start_order(relative(item.path)))


def pytest_collection_finish(session):
    """Builds etcd before any test's timeout runs, and hides the collected tests from the GC."""
    if not session.config.option.collectonly:
        for series in {etcd_of(item) for item in session.items} - {etcd_versions.OLD}:
            with contextlib.suppress(etcd_releases.Unavailable):  # each test reports it
                etcd_releases.build(series)
    gc.collect()
    gc.freeze()
    gc.enable()


@pytest.fixture(scope="module", autouse=True)
def _no_idle_servers(_petcd_servers):
    """Stops the servers of petcd's pytest fixtures after each file.

    Their heartbeats would take CPU time during all later files. Their threads also allocate memory,
    which a test that measures the whole process would count.
    """
    yield
    _petcd_servers.close()


def pytest_runtest_setup(item):
    """Selects the etcd of this test. Runs after the skip markers and before the fixtures."""
    series = etcd_of(item)
    directory = etcd_versions.OLD_DIRECTORY if series == etcd_versions.OLD else etcd_release(series)
    os.environ.update({"PETCD_REAL_ETCD": str(directory), etcd_versions.VARIABLE: series})
    if item.get_closest_marker("real_etcd") and not (directory / "etcd").exists():
        missing_tool(f"etcd {series} is not installed; ./dev test installs it")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item):
    """Exits the process with a traceback when a test runs for twice its timeout.

    The timeout itself raises an exception in the main thread, which an event loop may swallow and a
    call into C may never see. With pytest-xdist only this worker exits, and the test fails.
    """
    marker = item.get_closest_marker("timeout")
    limit_s = float(marker.args[0] if marker else item.config.getini("timeout"))
    faulthandler.dump_traceback_later(2 * limit_s, exit=True, file=item.config.stash[STDERR])
    try:
        return (yield)
    finally:
        faulthandler.cancel_dump_traceback_later()
