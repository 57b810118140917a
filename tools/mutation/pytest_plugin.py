"""Runs inside pytest: selects and orders tests, limits their CPU time, and records their lines.

The plugin reads REQUEST and writes EVENTS in the working directory. EVENTS gets one JSON line when
a test starts and one when it ends, so a test that kills the process can be identified.
"""

import json
import signal
import time
from collections.abc import Generator
from pathlib import Path
from typing import Any

import pytest

from tools.mutation.testing import EVENTS, REQUEST, TEST_CPU_S_MAX


class Recorder:
    def __init__(self, root: Path) -> None:
        request = json.loads((root / REQUEST).read_text())
        self.root = root
        self.limits_s: dict[str, float] = request["limits_s"]
        self.excluded = set(request["excluded"])
        self.failed: set[str] = set()
        self.coverage = None
        if request["measured"]:
            from coverage import Coverage  # only some runs need it, and it is slow to import

            self.coverage = Coverage(data_file=None, config_file=False, include=request["measured"])
            self.coverage.set_option("run:disable_warnings", ["no-data-collected"])

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        by_id = {item.nodeid: item for item in items if item.nodeid not in self.excluded}
        items[:] = [by_id[test] for test in self.limits_s or by_id if test in by_id]

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            self.failed.add(report.nodeid)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtestloop(self) -> Generator[None, object, object]:
        if self.coverage is None:
            return (yield)
        with self.coverage.collect():
            return (yield)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        test, start_s = item.nodeid, time.monotonic()
        self.write(test=test, has_passed=False, elapsed_s=0, lines={})
        # SIGPROF has no handler, so it ends the process whatever the test is doing.
        signal.setitimer(signal.ITIMER_PROF, self.limits_s.get(test, TEST_CPU_S_MAX))
        result = yield
        signal.setitimer(signal.ITIMER_PROF, 0)
        has_passed, elapsed_s = test not in self.failed, time.monotonic() - start_s
        self.write(test=test, has_passed=has_passed, elapsed_s=elapsed_s, lines=self.take_lines())
        return result

    def take_lines(self) -> dict[str, list[int]]:
        if self.coverage is None:
            return {}
        data = self.coverage.get_data()
        lines = {
            str(Path(file).relative_to(self.root)): executed
            for file in data.measured_files()
            if (executed := data.lines(file))
        }
        if lines:
            data.purge_files([str(self.root / path) for path in lines])
        return lines

    def write(self, **event: Any) -> None:
        with open(self.root / EVENTS, "a") as file:
            print(json.dumps(event), file=file)


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(Recorder(config.rootpath))
