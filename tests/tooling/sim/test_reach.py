"""The reach report names the right places, and its reasons refer to existing code."""

import re
import runpy
from pathlib import Path

import pytest

from sim.campaign import Run
from sim.options import Options
from sim.outcome import Outcome
from sim.reach import measurement, report
from sim.safety_critical import SAFETY_CRITICAL

SOURCE = '''
class Node:
    def vote(self, term):
        """A docstring is no statement."""
        if term < 0:
            raise AssertionError(term)
        if term > 100:
            self.logger.info("large term")
        if term == 7:
            if self:
                return False
        try:
            if term:
                return True
        except KeyError:
            return None
        return False

    def resign(self):
        if self:
            return 1

    def __repr__(self):
        return "Node"
'''
REASONS = {("node.py", "Node.resign"): "no caller", ("node.py", "Node.vote"): "wrong"}


@pytest.fixture
def report_after(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """Returns a function that measures one call of `vote` per term, and returns the report."""
    (tmp_path / "node.py").write_text(SOURCE)
    node = runpy.run_path(str(tmp_path / "node.py"))["Node"]()

    def execute(run: Run, slowdown: float) -> Outcome:
        node.vote(run.options.seed)
        return Outcome(run.options)

    def measure(*terms: int) -> list[str]:
        measurement._tracer.cache_clear()
        runs = [Run("cluster", Options(term)) for term in terms]
        list(measurement.record(map(measurement.execute_traced, runs)))
        return list(report.report_lines(measurement.missing_by_module(), REASONS))

    monkeypatch.setattr(measurement, "PACKAGE", tmp_path)
    monkeypatch.setattr(measurement, "DATA_FILE", tmp_path / "data" / "coverage")
    monkeypatch.setattr(measurement, "SAFETY_CRITICAL", ["*.py"])
    monkeypatch.setattr(measurement, "execute", execute)
    return measure


def test_the_report_lists_each_unreached_place_once(report_after) -> None:
    assert [line for line in report_after(1)[:-1] if line] == [
        "not reached, with a reason:",
        "  node.py:19 Node.resign  # no caller",
        "not reached, unexplained:",
        "  node.py:9 Node.vote: if term == 7 [true]",
        "  node.py:13 Node.vote: if term [false]",
        "  node.py:15 Node.vote: except KeyError",
        "reached, so remove from reasons.toml:",
        "  node.py Node.vote",
    ]


def test_coverage_is_merged_across_runs_but_not_across_campaigns(report_after) -> None:
    assert report_after(1, 0)[-1].endswith(" 2 unexplained places")
    assert report_after(1)[-1].endswith(" 3 unexplained places")


def test_a_compiled_module_is_recognized(report_after, tmp_path: Path) -> None:
    assert not measurement.is_compiled()
    (tmp_path / "node.so").touch()
    assert measurement.is_compiled()


def test_a_key_is_stale_without_its_module_function_or_statement(report_after) -> None:
    stale = {("old.py", "Node.vote"), ("node.py", "vote"), ("node.py", "Node.vote: if x [true]")}
    valid = {("node.py", "Node.vote: if term [false]"), *REASONS}
    assert report.stale_keys(dict.fromkeys(stale | valid, "")) == stale


def test_every_reason_names_an_existing_place() -> None:
    assert report.stale_keys(report.load_reasons()) == set(), "update sim/reach/reasons.toml"


def test_every_test_that_a_reason_names_exists() -> None:
    sources = "".join(path.read_text() for path in Path(__file__).parents[2].rglob("test_*.py"))
    named = set(re.findall(r"\((test_\w+)\)", " ".join(report.load_reasons().values())))
    assert named and named - set(re.findall(r"def (test_\w+)", sources)) == set()


def test_every_safety_critical_pattern_matches_a_module() -> None:
    assert [each for each in SAFETY_CRITICAL if not list(measurement.PACKAGE.glob(each))] == []
