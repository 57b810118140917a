"""The rules that assign tests to phases and etcd versions, and what a missing tool does."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from devtools import commands, testing
from testkit import etcd_releases
from tests.support.comparison import etcd_versions
from tests.support.harness import external_tools, tiers

TESTS = Path(__file__).resolve().parents[1]
FILES = [path.relative_to(TESTS).as_posix() for path in TESTS.rglob("test_*.py")]


def pytest_output(*arguments: str, **variables: str) -> str:
    env = {name: value for name, value in os.environ.items() if name != "CI"} | variables
    command = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "-rs", *arguments]
    done = subprocess.run(command, cwd=TESTS.parent, env=env, capture_output=True, text=True)
    return done.stdout + done.stderr


@pytest.mark.parametrize(
    ("path", "phases"),
    [
        ("unit/new_package/test_new.py", "fast"),
        ("unit/client/test_new.py", "fast long"),
        ("integration/cli/test_new.py", "fast long"),
        ("integration/server/test_new.py", "fast"),
        ("tooling/test_new.py", "fast"),
        ("smoke/test_new.py", "fast wheel"),
        ("fuzz/test_new.py", "slow"),
        ("simulation/test_seeded_bugs.py", "seeded-bugs"),
        ("robustness/test_new.py", "robustness"),
        ("robustness/test_kill.py", "wheel"),
        ("conformance/test_bench.py", "long etcd-3.7"),
        ("new_directory/test_new.py", "wheel"),
        ("conformance/test_new.py", "wheel etcd-3.7"),
    ],
)
def test_the_directory_decides_the_phases_of_a_new_file(path: str, phases: str) -> None:
    assert tiers.phases_of(path) == set(phases.split())


def test_a_long_unit_test_moves_to_the_slow_tier() -> None:
    assert tiers.phases_of("unit/mvcc/test_new.py", {"slow"}) == {"slow"}
    assert tiers.may_run("unit/mvcc/test_new.py", "slow")
    assert tiers.phases_of("unit/cli/test_new.py", {"slow"}) == {"slow", "long"}


def test_a_file_marker_chooses_the_phase_without_an_import() -> None:
    source = "pytestmark = [\n    pytest.mark.wheel_only,\n]\n@pytest.mark.slow\ndef test(): ..."
    assert tiers.file_markers(source) == {"wheel_only"}
    assert tiers.phases_of("integration/server/test_new.py", {"wheel_only"}) == {"wheel"}


def test_a_phase_omits_only_files_that_the_wheel_phase_runs_completely() -> None:
    left = {path for path in FILES if tiers.is_left_to_wheel(path, "fast")}
    assert "unit/cli/test_etcdctl.py" in left and "smoke/test_apis.py" not in left
    assert all("long" in tiers.phases_of(path, {"slow"}) for path in left)
    assert not any(tiers.is_left_to_wheel(path, "wheel") for path in FILES)


def test_every_entry_in_the_tier_lists_matches_a_file() -> None:
    assert {*tiers.LONG_FIRST, *tiers.TOO_LONG_FOR_WHEEL} <= set(FILES)
    assert all((TESTS / "integration" / each).is_dir() for each in tiers.PUBLIC_PACKAGES)


@pytest.mark.parametrize("table", [etcd_versions.NEEDS_OLD, etcd_versions.NEWER_ETCD_DIFFERS])
def test_every_known_difference_names_a_test_and_a_reason(table: dict[str, str]) -> None:
    for entry, reason in table.items():
        file, _, name = entry.partition("::")
        source = (TESTS / "conformance" / file).read_text()
        assert reason and f"def {name.partition('[')[0]}" in source, entry


@pytest.mark.parametrize("series", etcd_releases.SERIES)
def test_each_go_module_pins_a_release_of_its_series(series: str) -> None:
    assert re.fullmatch(rf"{series}\.\d+", etcd_releases.pinned_version(series))


def test_without_go_a_test_is_skipped(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    for name in ("PATH", "XDG_CACHE_HOME"):
        monkeypatch.setenv(name, str(tmp_path))
    with pytest.raises(pytest.skip.Exception, match="Go is not installed"):
        external_tools.etcd_release("3.7")


def commands_of(tier: str) -> list[list[str]]:
    rows = subprocess.check_output([TESTS.parent / ".ci/run", "--list", tier], text=True)
    return [row.split()[4:] for row in rows.splitlines()]


def phases_in(tier: str, *options: str) -> set[str]:
    lines = [words[2:] for words in commands_of(tier) if words[:2] == ["./dev", "test"]]
    return {
        phase for line in lines if {*options} <= {*line} for phase in testing.parse(line).phases
    }


def test_every_test_has_a_tier() -> None:
    assert ["./dev", "test"] in commands_of("gate")
    full = phases_in("full")
    for path in FILES:
        for markers in (set(), {"slow"}, {"wheel_only"}):
            assert set() < tiers.phases_of(path, markers) <= full, path
    assert set(tiers.EXTENDED) <= phases_in("release", "--extended")
    for phase, prefixes in tiers.EXTENDED.items():
        assert all(tiers.may_run(each.partition("::")[0], phase) for each in prefixes), phase


def test_a_release_omits_exactly_the_parts_with_new_seeds_or_unlocked_dependencies() -> None:
    def varies(words: list[str]) -> bool:
        has_new_seed = any(re.search(r"\d{10}", word) for word in words)  # from `date +%s`
        return has_new_seed or words == [".ci/newest"]

    release = commands_of("release")
    assert not any(map(varies, release))
    assert all(words in release for words in commands_of("full") if not varies(words))


def test_every_checking_command_has_a_tier() -> None:
    lines = commands_of("full") + commands_of("release")
    used = {each[each.index("./dev") + 1] for each in lines if "./dev" in each}
    no_checks = {"run", "lock", "compile", "render", "cluster", "hosts", "clean"}
    run_by_tests = {"lint", "wheel", "mutate"}
    assert used == set(commands.COMMANDS) - no_checks - run_by_tests


@pytest.mark.slow
@pytest.mark.parametrize(("option", "series"), [("-q", "3.5"), ("--phase=etcd-3.7", "3.7")])
def test_a_conformance_test_asks_for_the_etcd_of_its_phase(
    tmp_path: Path, option: str, series: str
) -> None:
    without_go = {"PATH": str(tmp_path), "XDG_CACHE_HOME": str(tmp_path)}
    output = pytest_output(option, "tests/conformance/test_client.py", **without_go)
    assert f"Go is not installed, and etcd {series} is built from source" in output


@pytest.mark.slow
def test_a_wheel_phase_rejects_the_checkout() -> None:
    output = pytest_output("--installed-wheel", "tests/smoke")
    assert "expected the installed compiled wheel" in output
