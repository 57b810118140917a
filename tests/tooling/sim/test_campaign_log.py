"""A campaign's log records the completed runs, and a campaign resumes from its log."""

from pathlib import Path

import pytest

from sim.campaign_log import AnotherCampaign, CampaignLog, Row
from sim.command import main
from sim.options import Options
from sim.outcome import Outcome

pytestmark = pytest.mark.slow

RUNS = [Options(seed=seed, duration_s=9.0) for seed in range(11, 131)]  # 50, 50 and 20


def outcome(seed: int, failure: str = "", undecided: bool = False) -> Outcome:
    options = Options(seed=seed, duration_s=9.0)
    faults = {"kill": 2, "split": 1}
    return Outcome(options, failure, [], "", 36.0, 1.0, 100, 110, 60, undecided, faults, 0)


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "campaign.md"


def test_a_batch_of_seeds_is_logged_once_it_is_complete(path: Path) -> None:
    log = CampaignLog(path, RUNS, "abc")
    for seed in reversed(range(12, 61)):
        log.add(outcome(seed, undecided=seed in (20, 30)))
    assert not path.exists()
    log.add(outcome(11, failure="a stale read"))
    assert log.rows == [Row(11, 60, "abc", 0.5, 5_000, 3_000, 150, (20, 30), (11,))]
    row = "| 11 to 60 | abc | 0.50 | 5,000 | 3,000 | 150 | 20, 30 | 11 |"
    assert row in path.read_text().splitlines()
    assert "50 of 120 runs, 0.5 simulated hours" in path.read_text()
    assert "2 histories undecided, 1 violations." in path.read_text()


def test_logged_seeds_are_not_run_again(path: Path) -> None:
    first = CampaignLog(path, RUNS, "abc")
    for seed in [*range(61, 111), 11]:  # the second batch, and one run of the first
        first.add(outcome(seed))
    second = CampaignLog(path, RUNS, "def")
    assert [options.seed for options in second.left()] == [*range(11, 61), *range(111, 131)]
    for options in second.left():
        second.add(outcome(options.seed))
    third = CampaignLog(path, RUNS, "xyz")
    assert third.left() == [] and third.rows == second.rows
    rows = [(row.first, row.last, row.commit) for row in third.rows]
    assert rows == [(11, 60, "def"), (61, 110, "abc"), (111, 130, "def")]


def test_the_log_of_another_campaign_is_not_modified(path: Path) -> None:
    log = CampaignLog(path, RUNS, "abc")
    for options in RUNS:
        log.add(outcome(options.seed))
    before = path.read_text()
    with pytest.raises(AnotherCampaign, match="is not the log of"):
        CampaignLog(path, RUNS[1:], "abc")
    assert path.read_text() == before


def test_a_campaign_resumes_from_the_command_line(
    path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    words = ["--seeds", "2", "--duration-s", "3", "--no-faults", "--log", str(path)]
    assert main(words) == 0
    assert "2 of 2 runs" in capsys.readouterr().out
    written = path.read_text()
    assert main(words) == 0  # nothing is left to run
    assert "2 of 2 runs" in capsys.readouterr().out and path.read_text() == written
    assert main([*words, "--seed", "5"]) == 2
    assert "use another file" in capsys.readouterr().err
