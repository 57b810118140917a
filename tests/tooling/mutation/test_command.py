"""Runs the mutation tool in a tiny project with one module, its tests and a fake simulator."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from devtools.mutation import testing
from devtools.mutation.mutant import Mutant
from devtools.mutation.workspace import temporary_copy

ROOT = Path(__file__).resolve().parents[3]
MODULE, TESTS = "src/petcd/core/raft/quorum.py", "tests/unit/core/raft/test_quorum.py"
FILES = {
    "pytest.ini": "",
    "src/petcd/__init__.py": "",
    MODULE: """
def is_quorum(votes):
    return votes >= 3

def untested(votes):
    return votes == 0
""",
    TESTS: """
from petcd.core.raft.quorum import is_quorum

def test_that_always_fails():
    assert is_quorum(0)

def test_three():
    assert is_quorum(3)
""",
    "sim/suites.py": """
from petcd.core.raft.quorum import is_quorum
from sim.options import Options
from sim.outcome import Outcome

class Suite:
    ci = [Options(seed=seed) for seed in range(6)]
    has_real_timeouts = False

    def load(self):
        return self

    def run_seed(self, options, history_path):
        assert options.seed, "this run always fails"
        is_right = is_quorum(options.seed) == (options.seed > 2)
        return Outcome(options, "" if is_right else "wrong quorum")

SUITES = {"cluster": Suite()}
""",
    "sim/situations/table.py": "def take_counts(): return {}",
    "sim/campaign_report.py": "def command_of(options, suite): return f'seed {options.seed}'",
}
COPIED = ("__init__", "campaign", "options", "outcome", "safety_critical")


@pytest.fixture
def project(tmp_path, monkeypatch) -> Path:
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    shutil.copytree(ROOT / "devtools/mutation", tmp_path / "devtools/mutation")
    for path, text in FILES.items():
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_text(text)
    for name in COPIED:
        shutil.copy(ROOT / f"sim/{name}.py", tmp_path / "sim")
    return tmp_path


def mutant(condition: str) -> Mutant:
    return Mutant("", {MODULE: FILES[MODULE].replace("votes >= 3", condition)})


def mutate(project: Path, *words: str, **conditions: str) -> tuple[int, list[str], str]:
    """Makes a patch of each condition. Returns the exit code, the verdicts and the output."""
    for name, condition in conditions.items():
        (project / name).write_text(mutant(condition).diff(project))
    command = [sys.executable, "-m", "devtools.mutation", "--jobs=1", *words, *conditions]
    env = dict(os.environ, PYTHONPATH=str(project / "src"))
    done = subprocess.run(command, cwd=project, env=env, capture_output=True, text=True)
    assert not done.stderr
    assert (project / MODULE).read_text() == FILES[MODULE]
    return done.returncode, re.findall(r" \.\.\. (\w+)", done.stdout), done.stdout


def test_only_runs_that_pass_without_the_patch_count(project):
    code, verdicts, output = mutate(
        project, "--simulator-only", "--runs=2", "--record", a="votes >= 1", b="votes >= 2"
    )
    assert (code, verdicts) == (1, ["caught", "SURVIVED"])
    assert "fails without a mutant: seed 0" in output
    assert (project / "a").read_text().startswith("Caught by: cluster 1\nCaught by: cluster 2\n")


def test_a_recorded_run_is_tried_first_and_is_only_a_hint(project):
    for name, seed in (("current", 2), ("outdated", 5)):
        (project / name).write_text(f"Caught by: cluster {seed}\n{mutant('True').diff(project)}")
    code, _, output = mutate(project, "--simulator-only", "current", "outdated")
    assert (code, re.findall(r"wrong quorum\s+in seed (\d)", output)) == (0, ["2", "1"])


def test_assume_passing_repeats_runs_without_the_patch_until_one_passes(project):
    for name in "ab":
        (project / name).write_text(f"Caught by: cluster 0\n{mutant('True').diff(project)}")
    code, _, output = mutate(project, "--simulator-only", "--assume-passing", "a", "b")
    assert (code, re.findall(r"\sin seed (\d)", output)) == (0, ["1", "1"])


def test_a_patch_with_its_own_runs_must_cause_its_expected_violation(project):
    headers = {
        "expected": "Runs: cluster --seeds 2 --seed 8\nViolation: lost\nViolation: wrong quorum",
        "unexpected": "Runs: cluster --seeds 9\nViolation: lost\nCaught by: cluster 9",
        "fails-anyway": "Runs: cluster --seeds 1 --seed 0 --members 5\nCaught by: cluster 0",
    }
    for name, header in headers.items():
        (project / name).write_text(f"{header}\n{mutant('2 < votes < 9').diff(project)}")
    code, verdicts, output = mutate(project, "--simulator-only", "--assume-passing", *headers)
    assert (code, verdicts) == (1, ["caught", "SURVIVED", "SURVIVED"])
    assert "not an expected violation: wrong quorum" in output


def test_a_recorded_run_sees_a_change_outside_of_functions(project):
    change = mutant("votes >= 3\nis_quorum = bool").diff(project)
    (project / "a").write_text(f"Caught by: cluster 2\n{change}")
    code, _, output = mutate(project, "--simulator-only", "a")
    assert (code, re.findall(r"\sin seed (\d)", output)) == (0, ["2"])


def test_invalid_code_and_a_simulator_that_dies_are_errors_and_no_catches(project):
    conditions = {"a": "(", "b": "typo", "c": "0\nimport typo", "d": "__import__('os')._exit(1)"}
    assert mutate(project, "--simulator-only", **conditions)[:2] == (2, ["ERROR"] * 4)


def test_only_a_test_that_passes_without_the_patch_counts(project):
    code, _, output = mutate(project, a="votes >= 4", b="votes.renamed")
    assert code == 2 and "probably stale: AttributeError" in output
    assert f"s)\n    {TESTS}::test_three\n" in output


def test_a_sample_runs_the_covering_tests_and_prints_each_survivor(project):
    code, verdicts, output = mutate(project, "--simulator-budget=0")
    assert (code, sorted(verdicts)) == (1, ["SURVIVED", "caught"])
    assert "+    return votes != 0" in output


def test_a_mutant_that_never_returns_is_caught_by_the_cpu_limit(project):
    test, endless = f"{TESTS}::test_three", mutant("any(iter(int, 1))")
    with temporary_copy(project) as workspace:
        selection = testing.Selection([TESTS], {test: 0.2})
        assert testing.Tests(workspace).find_catch(endless, selection) == test
