"""`./dev sim` selects the right runs, and its exit code separates violations from other errors."""

import json
import re
import sys
from collections import Counter
from contextlib import suppress
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from sim import campaign, command
from sim.campaign import Run, ci_runs
from sim.command import main
from sim.outcome import Outcome
from sim.situations.table import Situation, required_of
from sim.suites import SUITES, Suite, seeds


@pytest.fixture(autouse=True)
def unchanged_garbage_collector(monkeypatch):
    monkeypatch.setattr(command, "prepare_process", lambda suites: None)


@pytest.fixture
def suite(monkeypatch):
    """Replaces all suites with one that fails for the seeds in `failing`."""

    def run_seed(options, history_path=""):
        module.ran.append(options.seed)
        if options.seed in module.failing:
            raise ValueError("stale\nread")
        return Outcome(options)

    module = SimpleNamespace(run_seed=run_seed, ran=[], failing=set())
    monkeypatch.setitem(sys.modules, "fake_suite", module)
    with patch.dict(SUITES, {"backups": Suite("fake_suite", "", seeds(5))}, clear=True):
        yield module


def test_ci_has_every_run_once_and_starts_with_every_suite():
    runs = ci_runs(list(SUITES))
    assert Counter(runs) == {Run(name, each): 1 for name in SUITES for each in SUITES[name].ci}
    assert {run.suite for run in runs[: len(runs) // 3]} == {run.suite for run in runs}


@pytest.mark.parametrize(
    ("line", "ran", "code"),
    [
        ("backups", [1], 0),
        ("backups --seed 7 --seeds 2", [7, 8], 0),
        ("ci", [1, 2, 3, 4, 5], 1),
        ("ci --fail-fast", [1, 2], 1),
        ("ci --max-failures 2", [1, 2, 3, 4], 1),
        ("all --seed 11", [11, 12, 13, 14, 15], 0),
        ("all --seed 11 --minutes 7", [11, 12, 13, 14, 15, 16, 17], 0),
    ],
)
def test_the_arguments_select_the_runs(suite, monkeypatch, line, ran, code):
    monkeypatch.setattr(command, "time", SimpleNamespace(monotonic=lambda: 60 * len(suite.ran)))
    suite.failing = {2, 4}
    assert (main(line.split()), suite.ran) == (code, ran)


def test_a_failure_takes_one_line_that_ends_with_its_command(suite, capsys):
    suite.failing = {3}
    main(["ci"])
    [line] = re.findall("FAILED.*", capsys.readouterr().out)
    assert line == "FAILED: ValueError: stale read; repeat with: ./dev sim backups --seed 3"


@pytest.fixture
def raft_situations(suite):
    """Adds a suite `raft`, whose seed N counts N times each situation in the returned list."""
    produced = required_of("raft")

    def run_seed(options, history_path=""):
        for situation in produced * options.seed:
            situation.count()
        return Outcome(options)

    suite.run_seed = run_seed
    SUITES["raft"] = Suite("fake_suite", "", seeds(3))
    return produced


@pytest.mark.parametrize("line", ["ci", "raft --ci"])
def test_ci_fails_if_no_run_of_a_suite_produces_one_of_its_situations(
    raft_situations, line, capsys
):
    assert main(line.split()) == 0
    assert re.search(r"SNAPSHOT_CONFLICTS +6 +3  A snapshot", capsys.readouterr().out)
    raft_situations.remove(Situation.SNAPSHOT_CONFLICTS)
    assert main(line.split()) == 1
    missing = re.findall(r"MISSING: no run of (\w+) produced (\w+)", capsys.readouterr().out)
    assert missing == [("raft", "SNAPSHOT_CONFLICTS")]


def test_a_missing_situation_fails_no_single_run_and_no_other_campaign(raft_situations):
    raft_situations.clear()
    assert not campaign.execute(ci_runs(["raft"])[0]).failure
    assert main(["raft", "--seeds", "3"]) == 0


def test_each_run_reports_only_its_own_situations(raft_situations, capsys):
    Situation.OLD_VOTE.count()
    main(["raft", "--seeds", "2", "--situations"])
    rows = [json.loads(line) for line in re.findall("{.*}", capsys.readouterr().out)]
    assert [(row["run"], row["OLD_VOTE"]) for row in rows] == [
        ("./dev sim raft --seed 1", 1),
        ("./dev sim raft --seed 2", 2),
    ]


def test_every_situation_belongs_to_suites_that_ci_runs():
    assert all(each.suites and all(SUITES[name].ci for name in each.suites) for each in Situation)


def test_an_endless_loop_fails_even_if_it_catches_exceptions(suite, monkeypatch, capsys):
    def spin(options, history_path):
        while True:
            with suppress(Exception):
                sum(range(10_000))

    suite.run_seed = spin
    monkeypatch.setattr(campaign, "CPU_LIMIT_S", 0.01)
    assert main(["backups"]) == 1
    assert "FAILED: CpuLimitExceeded" in capsys.readouterr().out


@pytest.mark.parametrize("name", [n for n, each in SUITES.items() if "kinds" in each.options])
def test_an_unknown_fault_kind_is_a_usage_error(name, capsys):
    assert main([name, "--kinds", "typo"]) == 2
    assert "unknown fault type: typo" in capsys.readouterr().err


def test_an_unknown_setup_is_a_usage_error(capsys):
    assert main(["--setups", "slow-links,typo"]) == 2
    assert "no such setup: typo" in capsys.readouterr().err


@pytest.mark.parametrize(
    "line",
    ["unknown", "--seeds 0", "ci --seed 2", "backups --members 5", "--seeds 2 --history file"],
)
def test_an_invalid_or_ineffective_argument_is_a_usage_error(line):
    with pytest.raises(SystemExit, match="2"):
        main(line.split())
