"""`./dev`: its messages, when it installs or compiles again, and how it runs the test tiers."""

import subprocess
import sys
from pathlib import Path

import pytest

from devtools import builds, commands, environment, testing
from devtools.output import DevError
from devtools.testing import Result
from testkit.polling import wait_until

ROOT = Path(__file__).resolve().parents[2]


def run_dev(*arguments: str, cwd: Path = ROOT) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, str(ROOT / "dev"), *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=False, cwd=cwd)


def test_it_starts_without_installed_packages() -> None:
    subprocess.run([sys.executable, "-S", ROOT / "dev"], capture_output=True, check=True)


@pytest.mark.parametrize("arguments", [(), ("--help",), ("help",)])
def test_it_lists_its_commands_from_any_directory(tmp_path: Path, arguments: tuple[str]) -> None:
    listing = run_dev(*arguments, cwd=tmp_path)
    assert listing.returncode == 0 and not listing.stderr
    for command in ("run", "exec", "test", "lint", "bench", "clean"):
        assert f"\n  {command}" in listing.stdout


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (("dance",), "unknown command 'dance'"),
        (("exec",), "exec needs a command"),
        (("lint", "src"), "takes no arguments"),
        (("test", "--slow", "--all"), "cannot be combined"),
        (("test", "--slow", "tests/fuzz"), "--slow takes no path"),
        (("compile", "--all"), "accepts no arguments, got '--all'"),
        (("release", "pypi"), "release takes one of sdist, wheel, packages, chart, image; got"),
        (("package", "--deb"), "package takes --pure or a wheel, and --try; got --deb"),
    ],
)
def test_a_wrong_call_gets_one_line(arguments: tuple[str, ...], words: str) -> None:
    answer = run_dev(*arguments)
    assert answer.returncode in (1, 2) and not answer.stdout
    assert words in answer.stderr and answer.stderr.count("\n") == 1


def test_a_command_whose_files_are_missing_is_not_offered(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys
) -> None:
    (tmp_path / "dev").touch()
    monkeypatch.setattr(commands, "ROOT", tmp_path)
    assert "bench" not in commands.usage() and "  run" in commands.usage()
    assert commands.main(["bench"]) == 2
    assert "bench/__main__.py is missing" in capsys.readouterr().err


def test_bytecode_is_always_kept_but_beside_the_sources_only_where_it_may_be(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.delenv("PYTHONPYCACHEPREFIX", raising=False)
    monkeypatch.delenv("PYTHONDONTWRITEBYTECODE", raising=False)
    assert "PYTHONPYCACHEPREFIX" not in environment.activated()
    monkeypatch.setenv("PYTHONDONTWRITEBYTECODE", "1")
    env = environment.activated()
    assert "PYTHONDONTWRITEBYTECODE" not in env
    assert Path(env["PYTHONPYCACHEPREFIX"]).is_relative_to(environment.CACHE)


def test_a_changed_requirement_asks_for_a_new_installation(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    python = tmp_path / "python"
    python.touch()
    monkeypatch.setattr(environment, "VENV", tmp_path)
    monkeypatch.setattr(environment, "PYTHON", python)
    assert not environment.installed("runtime")
    environment.stamp_file("runtime").write_text(environment.stamp_of("runtime"))
    assert environment.installed("runtime") and not environment.installed("dev")
    monkeypatch.setattr(environment, "requirements", lambda group: ["something-new"])
    assert not environment.installed("runtime")


@pytest.mark.parametrize(
    ("log", "words"),
    [
        ("WARNING: ... NewConnectionError(...)\nERROR: No matching", "check the network"),
        ("ERROR: Could not find (from versions: none)\n", "check the network"),
        ("  ERROR: Cannot uninstall x\nmore\n", "Cannot uninstall x"),
        ("  petcd: PETCD_COMPILE=1 requires compiling: no gcc\nERROR: Failed", "no gcc"),
        ("the last line tells\n", "the last line tells"),
        ("", "no reason given"),
    ],
)
def test_a_failed_installation_is_told_in_one_line(log: str, words: str) -> None:
    complaint = environment.pip_error(log)
    assert words in complaint and "\n" not in complaint and "pip.log" in complaint


@pytest.mark.parametrize(
    ("arguments", "made_of"),
    [
        (["--seed", "7"], ["compiled"]),
        (["ci", "--reach"], []),
        (["recipes"], ["compiled"]),
    ],
)
def test_the_simulator_uses_compiled_code_unless_it_traces(
    monkeypatch: pytest.MonkeyPatch, arguments: list[str], made_of: list[str]
) -> None:
    calls: list[tuple[list[str], dict[str, str]]] = []
    monkeypatch.setattr(commands, "exec_command", lambda *call: calls.append(call))
    monkeypatch.setattr(commands, "ensure", lambda *groups: None)
    monkeypatch.setattr(builds, "is_current", lambda *what: True)
    monkeypatch.delenv("PYTHONPATH", raising=False)
    commands.sim(arguments)
    [(command, env)] = calls
    assert command[1:] == ["-m", "sim", *arguments]
    copies = [str(environment.CACHE / name) for name in made_of]
    assert env["PYTHONPATH"].split(":") == [*copies, str(ROOT)]


@pytest.mark.parametrize("changed", ["src/petcd/version.py", "src/petcd/console.js"])
def test_what_is_compiled_is_used_until_a_source_changes(
    changed: str, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(builds, "ROOT", tmp_path)
    monkeypatch.setattr(builds, "COMPILED", tmp_path / "made")
    for folder in ("src/petcd", "made"):
        (tmp_path / folder).mkdir(parents=True)
    assert not builds.has_compiled_petcd()
    (tmp_path / "made" / "stamp").write_text(builds.sources_stamp("src/petcd"))
    assert builds.has_compiled_petcd()
    (tmp_path / changed).touch()
    assert not builds.has_compiled_petcd()


def test_packages_miss_their_tools_before_anything_is_made(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd
) -> None:
    made: list[bool] = []
    monkeypatch.setattr(builds, "build_wheels", lambda *_, only_plain: made.append(only_plain))
    monkeypatch.setattr(commands, "exec_command", lambda *_: None)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(SystemExit, match="1"):
        commands.main(["package"])
    assert "apt-get install binutils dpkg rpm" in capfd.readouterr().err and not made


@pytest.mark.parametrize(
    ("arguments", "action"), [([], ["build", "--strict"]), (["--serve"], ["serve"])]
)
def test_docs_installs_its_group_and_runs_mkdocs(
    monkeypatch: pytest.MonkeyPatch, arguments: list[str], action: list[str]
) -> None:
    groups, started = [], []
    monkeypatch.chdir(ROOT)
    monkeypatch.setattr(commands, "ensure", lambda *names: groups.extend(names))
    monkeypatch.setattr(commands, "exec_command", lambda command, env: started.extend(command))
    commands.docs(arguments)
    assert "docs" in groups and started[1:] == ["-m", "mkdocs", *action]


@pytest.mark.parametrize(
    ("line", "phases"),
    [
        ("", "lint fast"),
        ("-k docs -x", "lint fast"),
        ("--slow", "build slow etcd-3.7 wheel long robustness seeded-bugs"),
        ("-x --all", "lint fast build slow etcd-3.7 wheel long robustness seeded-bugs"),
        ("--only=wheel,slow", "build slow wheel"),
        ("--only=seeded-bugs", "seeded-bugs"),
        ("--compiled", "build wheel"),
        ("--compiled tests/smoke", "build wheel"),
        ("tests/robustness -k kill", ""),
        ("tests/tooling/test_dev.py::test_x", ""),
    ],
)
def test_flags_choose_the_phases_and_a_path_overrides_the_tiers(line: str, phases: str) -> None:
    assert testing.parse(line.split()).phases == tuple(phases.split())


@pytest.mark.parametrize(
    ("line", "workers"),
    [
        ("", 4),
        ("-k compact", 4),
        ("tests/unit/core/mvcc -x", 4),
        ("tests/a.py tests/b.py", 2),
        ("tests/a.py", 0),
        ("tests/a.py::one tests/a.py::two", 0),
        ("tests/unit --pdb", 0),
    ],
)
def test_tests_run_in_parallel_unless_one_process_is_enough(
    monkeypatch: pytest.MonkeyPatch, line: str, workers: int
) -> None:
    monkeypatch.setattr("os.cpu_count", lambda: 2)
    assert testing.parallel_options(testing.parse(line.split()))[:2] == ["-n", str(workers)]


@pytest.mark.parametrize(
    ("codes", "expected"),
    [
        ({"lint": 0, "fast": 0}, 0),
        ({"lint": 0}, 0),
        ({"lint": 1, "fast": 0}, 1),
        ({"build": 0, "slow": 5, "wheel": 0}, 0),
        ({"build": 0, "slow": 5, "wheel": 1, "etcd-3.7": 0}, 1),
        ({"lint": 0, "fast": 5}, 5),
    ],
)
def test_a_run_passes_only_if_no_phase_failed_and_a_test_ran(
    codes: dict[str, int], expected: int
) -> None:
    results = [Result(phase, code, 1.0, 1.0) for phase, code in codes.items()]
    assert testing.exit_code(results) == expected
    assert testing.summary(results).endswith("passed") == (expected == 0)


def test_the_wheel_phases_run_in_the_environment_of_the_wheel(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    runs = []
    monkeypatch.setattr(testing, "ensure_real_etcd", lambda: tmp_path)
    monkeypatch.setattr(testing, "run", lambda command, env: runs.append((command, env)))
    for phase, venv in (("slow", environment.VENV), ("wheel", tmp_path), ("etcd-3.7", tmp_path)):
        testing.run_phase(phase, testing.parse(["--slow"]), tmp_path)
        command, env = runs.pop()
        assert command[0] == str(venv / "bin" / "python") and f"--phase={phase}" in command
        assert env["PATH"].startswith(f"{venv}/bin:")
        assert ("--installed-wheel" in command) == (venv == tmp_path)
        assert ("--wheel-follows" in command) == (phase == "slow")
    testing.run_phase("fast", testing.parse([]), tmp_path)
    assert "--wheel-follows" not in runs.pop()[0]


def test_the_background_phase_starts_first_and_its_failure_fails_the_run(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capsys
) -> None:
    started = tmp_path / "started"
    script = f"open({str(started)!r}, 'w').close(); print('a bug was missed'); raise SystemExit(1)"

    def wait_for_background(*_: object) -> int:
        wait_until(started.exists)
        return 0

    monkeypatch.setattr(testing, "ensure_real_etcd", lambda: tmp_path)
    monkeypatch.setattr(testing, "pytest_command", lambda *_: [sys.executable, "-c", script])
    monkeypatch.setattr(testing, "run_phase", wait_for_background)
    results = list(testing.run_phases(testing.parse(["--slow"]), tmp_path))
    assert [(each.phase, each.code) for each in results if each.code] == [("seeded-bugs", 1)]
    assert "a bug was missed" in capsys.readouterr().out


def test_a_run_that_stops_early_does_not_wait_for_the_background_phase(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(testing, "ensure_real_etcd", lambda: tmp_path)
    monkeypatch.setattr(testing, "pytest_command", lambda *_: ["sleep", "1000"])
    monkeypatch.setattr(testing, "run_phase", lambda *_: 1)
    assert len(list(testing.run_phases(testing.parse(["--slow", "-x"]), tmp_path))) == 1


def test_the_compiled_wheel_is_rebuilt_only_after_a_source_changes(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    names = iter(["first.whl", "second.whl"])

    def build(*_: str, **__: object) -> None:
        builds.WHEEL_CACHE.mkdir()
        (builds.WHEEL_CACHE / next(names)).touch()

    for name, value in {"ROOT": tmp_path, "WHEEL_CACHE": tmp_path / "wheel", "pip": build}.items():
        monkeypatch.setattr(builds, name, value)
    assert [builds.compiled_wheel().name for _ in range(2)] == ["first.whl"] * 2
    (tmp_path / "pyproject.toml").write_text("changed")
    assert builds.compiled_wheel().name == "second.whl"


def test_an_unknown_dependency_group_is_reported() -> None:
    with pytest.raises(DevError, match="no dependency group 'nothing'"):
        environment.requirements("nothing")
