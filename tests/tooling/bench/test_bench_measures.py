"""The benchmark's verdicts and arithmetic. Its loads are tested by running it."""

import os
from pathlib import Path

import pytest

from bench.__main__ import options, select_etcd, suite_of
from bench.h2load import percentile
from bench.loads import command as loads
from bench.loads import tables
from bench.loads.setups import Figures
from bench.measures import BY_NAME, MEASURES, Better, Verdict, verdict
from bench.report import (
    SECTIONS,
    Report,
    advantage,
    markdown,
    rows,
    shown,
    text,
    write_pages,
)
from petcd.wire.kv import TxnRequest
from testkit import etcd_releases
from testkit.requests import MILLION_PREFIX, PutTxns, million_key
from testkit.servers import has_v2, real_version

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("name", "petcd", "etcd", "expected"),
    [
        ("put-10x20", 110_000, 36_000, Verdict.AIM),
        ("put-10x20", 60_000, 36_000, Verdict.MUST),
        ("put-10x20", 53_000, 36_000, Verdict.MISSED),
        ("put-10x20-p99", 0.010, 0.010, Verdict.MUST),
        ("put-10x20-p99", 0.011, 0.010, Verdict.MISSED),
        ("restart", 2.6, 5.4, Verdict.AIM),
        ("stall-range", 0.049, 0.001, Verdict.MUST),
        ("stall-range", 0.051, 10.0, Verdict.MISSED),
        ("login-busy-times", 2.1, 1.0, Verdict.MISSED),
        ("put-1x1", 1.0, 1000.0, Verdict.NONE),
        ("put-10x20", None, 36_000, Verdict.UNKNOWN),
        ("put-10x20", 36_000, None, Verdict.UNKNOWN),
    ],
)
def test_a_figure_is_compared_with_the_thresholds_of_its_row(
    name: str, petcd: float | None, etcd: float | None, expected: Verdict
) -> None:
    assert verdict(BY_NAME[name], petcd, etcd) is expected


def test_a_target_is_never_easier_than_the_minimum() -> None:
    for measure in MEASURES:
        if measure.must is not None and measure.aim is not None:
            easier, harder = measure.must, measure.aim
            if measure.better is Better.LESS:
                easier, harder = harder, easier
            assert easier <= harder, measure.name


def test_percentiles_are_values_that_occurred() -> None:
    ordered = list(range(1, 101))
    assert percentile(ordered, 50) == 51
    assert percentile(ordered, 99) == 100
    assert percentile([7], 99) == 7


def test_the_transactions_together_put_every_key_once() -> None:
    txns = PutTxns(1000, b"1")
    keys = []
    for number in range(txns.count):
        txn = TxnRequest.decode(txns.body(number))
        puts = [op.request_put for op in txn.success if op.request_put is not None]
        assert len(puts) == 100 and all(put.value == b"1" * 64 for put in puts)
        keys += [put.key for put in puts]
    assert sorted(keys) == [million_key(number) for number in range(1000)]
    assert all(key.startswith(MILLION_PREFIX) and len(key) == 24 for key in keys)


REPORT = Report(
    "./dev bench kv",
    {
        "processor": "2 x P",
        "system": "Linux",
        "python": "3.11",
        "etcd": "3.7.4",
        "build": "plain Python",
        "when": "now",
        "load": "0.0",
    },
    {"p50_s": 0.0001, "p99_s": 0.001},
    {"put-10x20": {"petcd": [90_000.0, 110_000.0, 100_000.0], "etcd": [40_000.0]}},
    ["watch on petcd: it broke"],
    [("kv 1", "petcd", 0.04), ("kv 1", "etcd", 0.9)],
)


def test_a_row_shows_the_median_and_the_ratio() -> None:
    (row,) = rows(REPORT.runs)
    assert row == ("put, 10 x 20", "100,000/s", "40,000/s", "2.50x", "1.5x", "3.0x", "ok")
    assert "failed: watch on petcd: it broke" in text(REPORT)


def test_the_table_names_the_etcd_that_was_compared(pages: Path) -> None:
    assert "etcd 3.7.4  " in text(REPORT).splitlines()[0]
    write_pages(pages, REPORT)
    assert (
        "| petcd | etcd 3.7.4 | petcd advantage |"
        in (pages / "docs" / "reference/performance.md").read_text()
    )


def fake_etcd(folder: Path, version: str) -> None:
    """Programs of that version, as far as the bench asks them before it begins."""
    for name in ("etcd", "etcdctl"):
        program = folder / name
        program.write_text(f"#!/bin/sh\necho 'etcd Version: {version}'\n")
        program.chmod(0o755)


def test_any_etcd_can_be_the_one_to_compare_with(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("PETCD_REAL_ETCD", "/nowhere")
    with pytest.raises(SystemExit):
        options(["--etcd", str(tmp_path)])
    assert f"there is no etcd in {tmp_path}" in capsys.readouterr().err
    fake_etcd(tmp_path, "3.7.4")
    options(["--etcd", str(tmp_path)])
    real_version.cache_clear()
    assert real_version() == "3.7.4"
    assert has_v2("petcd") and not has_v2("etcd")
    real_version.cache_clear()


@pytest.mark.parametrize(
    ("line", "suite", "rest"),
    [
        ("", "loads", ""),
        ("--quick --plain --etcd=x --repeat 2", "loads", "--quick --plain --etcd=x --repeat 2"),
        ("--readme", "loads", "--readme"),
        ("peaks --quick", "peaks", "--quick"),
        ("--plain kv", "peaks", "--plain kv"),
        ("--json=x", "peaks", "--json=x"),
        ("--server petcd", "peaks", "--server petcd"),
        ("--quick --readme", "peaks", "--quick --readme"),
        ("overload --server petcd", "overload", "--server petcd"),
    ],
)
def test_the_default_suite_is_loads_unless_the_arguments_need_peaks(
    line: str, suite: str, rest: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("shutil.which", lambda name: name)
    assert suite_of(line.split()) == (suite, rest.split())


def test_without_go_the_default_suite_is_peaks(monkeypatch: pytest.MonkeyPatch, capsys) -> None:
    monkeypatch.setattr("shutil.which", lambda name: None)
    assert suite_of(["--quick"]) == ("peaks", ["--quick"])
    assert "needs Go" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("buildable", "expected"), [("3.5 3.6 3.7", "3.7"), ("3.5 3.6", "3.6"), ("", "prebuilt")]
)
def test_the_default_etcd_is_the_newest_that_can_be_built(
    buildable: str, expected: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def build(series: str) -> Path:
        if series not in buildable:
            raise etcd_releases.Unavailable("Go is too old")
        return Path(series)

    monkeypatch.setenv("PETCD_REAL_ETCD", "prebuilt")
    monkeypatch.setattr(etcd_releases, "build", build)
    select_etcd(loads.options([]))
    assert os.environ["PETCD_REAL_ETCD"] == expected


def test_the_report_names_the_older_etcd_of_the_v2_rows() -> None:
    report = REPORT._replace(runs={"v2-get": {"petcd": [2.0], "etcd": [1.0]}})
    assert all("v2 rows compare with etcd 3.5." in show(report) for show in (text, markdown))
    assert "v2 rows" not in text(REPORT)


def test_a_round_that_others_disturbed_is_named() -> None:
    told = [line for line in text(REPORT).splitlines() if line.startswith("disturbed")]
    assert told == ["disturbed: kv 1 on etcd: other programs used 90% of a core"]


def test_durations_are_shown_in_a_unit_that_suits_them() -> None:
    unit = BY_NAME["restart"].unit
    assert [shown(value, unit) for value in (0.000_000_4, 0.00002, 0.0123, 5.4, None)] == [
        "0.4 us",
        "20 us",
        "12.3 ms",
        "5.40 s",
        "-",
    ]


@pytest.fixture
def pages(tmp_path: Path) -> Path:
    (tmp_path / "docs" / "reference").mkdir(parents=True)
    for name in ("README.md", "docs/reference/performance.md"):
        loads = "<!-- loads:begin -->\nstale\n<!-- loads:end -->\n"
        text = f"above\n{loads}<!-- bench:begin -->\nold\n<!-- bench:end -->\nbelow\n"
        (tmp_path / name).write_text(text)
    return tmp_path


def test_updating_a_page_keeps_the_text_around_the_table(pages: Path) -> None:
    write_pages(pages, REPORT)
    write_pages(pages, REPORT)
    content = (pages / "docs" / "reference/performance.md").read_text()
    assert content.startswith("above\n") and content.endswith("below\n")
    assert "old" not in content and content.count("| put, 10 x 20 |") == 1


def test_the_readme_gets_some_loads_of_the_recommended_setup(pages: Path) -> None:
    three = [[Figures(rate, 0.09, 0.2, 1e-5)] * 3 for rate in (300.0, 200.0, 100.0)]
    sizing = pages / "docs" / "operating" / "sizing.md"
    sizing.parent.mkdir()
    sizing.write_text("<!-- capacity:begin --><!-- capacity:end -->")
    rows = dict.fromkeys((*tables.README_LOADS, "swaps"), three)
    tables.write_pages(pages, ["etcd 3.7.4", "petcd 0.2.0"], rows, "--repeat 3")
    content = (pages / "README.md").read_text()
    assert "stale" not in content and "old" in content and "90 callers" not in content
    assert "| Puts, 100 connections | 300/s | 200/s | 1.50x ±0.01 |\n" in content
    manual = (pages / "docs" / "reference" / "performance.md").read_text()
    assert "90 callers | 300/s | 200/s | 100/s | 1.50x ±0.01 | 90.0 / " in manual
    assert "300 puts or 300 gets" in sizing.read_text()


def test_a_row_with_delays_has_its_floor_and_omits_a_ratio_that_says_nothing() -> None:
    unsteady = [Figures(rate, 0.09, 0.2, 1e-5) for rate in (100.0, 200.0, 400.0)]
    steady = [Figures(200.0, 0.09, 0.2, 1e-5)] * 3
    assert "| 200/s | - | 81 or 121 | 90.0 / " in tables.row("regions", "swaps", [unsteady, steady])


@pytest.mark.parametrize(
    ("name", "petcd", "etcd", "expected"),
    [
        ("put-10x20", 300, 100, "3.0x"),
        ("restart", 2, 8, "4.0x"),
        ("restart", 8, 4, "0.5x"),
        ("page-500", 0.002, 0.5, "250x"),
        ("page-500", 0.5, 0.002, "1/250"),
        ("login-busy-times", 1.2, 0.9, "-"),
        ("console-search", 0.03, None, "-"),
    ],
)
def test_an_advantage_above_one_always_means_that_petcd_is_better(
    name: str, petcd: float, etcd: float | None, expected: str
) -> None:
    assert advantage(BY_NAME[name], petcd, etcd) == expected


def test_the_page_has_sections_and_omits_the_targets() -> None:
    page = markdown(REPORT)
    assert "### Single key, single member\n\n| Measurement |" in page and "### Watches" not in page
    assert page.endswith("| put, 10 x 20 | 100,000/s | 40,000/s | 2.5x |")
    assert set(SECTIONS) <= set(BY_NAME)
