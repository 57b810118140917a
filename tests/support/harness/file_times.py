"""A pytest plugin that lists the slowest test files at the end of a run.

With `-v` and in CI, it lists all files and the tests that took the most CPU time. In CI, it
also names each failed test at once, because a phase can take half an hour.

CPU time includes the child processes that have exited. Unlike elapsed time, it barely depends on
what else the machine is doing.
"""

import os
from collections import Counter

import pytest

FILES_SHOWN = 20
TESTS_SHOWN = 40


def cpu_s() -> float:
    return sum(os.times()[:4])


class FileTimes:
    def __init__(self, config: pytest.Config) -> None:
        self.config = config
        self.elapsed_s: Counter[str] = Counter()
        self.cpu_s: Counter[str] = Counter()
        self.test_cpu_s: Counter[str] = Counter()
        self.cpu_before_s = cpu_s()

    def pytest_collection_finish(self) -> None:
        self.cpu_before_s = cpu_s()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self):
        """Runs in the worker. pytest-xdist sends the extra attribute along with the report."""
        report = yield
        now_s = cpu_s()
        report.cpu_s, self.cpu_before_s = now_s - self.cpu_before_s, now_s
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        path = report.nodeid.partition("::")[0]
        self.elapsed_s[path] += report.duration
        used_s = getattr(report, "cpu_s", 0.0)  # absent if the worker crashed
        self.cpu_s[path] += used_s
        self.test_cpu_s[report.nodeid] += used_s
        terminal = self.config.pluginmanager.get_plugin("terminalreporter")
        if report.failed and terminal and os.environ.get("CI") == "true":
            terminal.write_line(f"\nfailure in {report.nodeid}:\n{report.longreprtext[-1500:]}")

    def pytest_terminal_summary(self, terminalreporter, config: pytest.Config) -> None:
        is_detailed = config.option.verbose >= 0 or os.environ.get("CI") == "true"  # -q is default
        if is_detailed and self.test_cpu_s:
            terminalreporter.section("slowest tests (CPU)")
            for name, used_s in self.test_cpu_s.most_common(TESTS_SHOWN):
                terminalreporter.line(f"{used_s:7.1f} s  {name[:200]}")
        if len(self.elapsed_s) < 2:
            return
        terminalreporter.section("slowest files (elapsed, CPU)")
        count = None if is_detailed else FILES_SHOWN
        for path, elapsed_s in self.elapsed_s.most_common(count):
            terminalreporter.line(f"{elapsed_s:7.1f} s {self.cpu_s[path]:7.1f} s  {path}")
