"""`./dev test` and `./dev lint`: runs the phases of the tests and reports their durations.

    lint         ruff, mypy, ShellCheck, ESLint and tsc
    fast         unit, integration, tooling and smoke tests, from the source
    build        the compiled wheel and the current etcd releases
    slow         tests marked slow and fuzz tests, from the source
    etcd-3.7     the tests that compare with etcd, on the installed wheel, with etcd 3.7
    wheel        conformance, smoke and simulation tests on the installed wheel, with etcd 3.5
    long         the longest of those tests, and the fast tests of the public packages, on the wheel
    robustness   the tests that inject faults into processes, on the installed wheel
    seeded-bugs  the simulator's seeded bugs, in the background during all other phases

`.ci/run` assigns the phases to tiers.
Each pytest phase is one run of `pytest --phase=NAME`.
tests/support/harness/tiers.py selects its files.
"""

import contextlib
import os
import resource
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from devtools import builds
from devtools.environment import (
    PYTHON,
    ROOT,
    VENV,
    activated,
    ensure,
    ensure_real_etcd,
    exec_command,
    with_checkout_on_path,
)
from devtools.output import DevError, say

LINTED = ("src", "bench", "sim", "faults", "testkit", "examples", "tests", "dev", "devtools")
FAST_PHASES = ("lint", "fast")
WHEEL_PHASES = ("etcd-3.7", "wheel", "long", "robustness")
BACKGROUND_PHASE = "seeded-bugs"
SLOW_PHASES = ("slow", *WHEEL_PHASES, BACKGROUND_PHASE)
PHASE_FLAGS = {"--slow": SLOW_PHASES, "--all": FAST_PHASES + SLOW_PHASES, "--compiled": ("wheel",)}
ONLY = "--only="
NO_TESTS_COLLECTED = 5  # pytest's exit code
USAGE = """\
usage: ./dev test [--slow | --all | --compiled | --only=PHASES] [PATH ...] [PYTEST OPTIONS]

  (no flag)         lint, and the fast unit, integration, tooling and smoke tests
  --slow            all other phases: slow, etcd-3.7, wheel, long, robustness and seeded-bugs;
                    needs a C compiler, and uses Go, Node.js and Chromium
  --all             every phase
  --only=PHASES     these phases, separated by commas
  --extended        with phases: also their long variants
  --compiled        only the phase wheel
  PATH ...          these tests from the source, whatever their phase; with --compiled, on the wheel
  --etcd=SERIES     with PATH: compare with etcd 3.5.1, 3.5, 3.6 or 3.7

Other options go to pytest, for example -k EXPRESSION, -x, or -n0 for a single process."""


class Request(NamedTuple):
    """A parsed `./dev test` command line. `phases` is empty if it names paths without a flag."""

    phases: tuple[str, ...]
    paths: list[str]
    pytest_arguments: list[str]


class Result(NamedTuple):
    """The outcome of one phase. `cpu_s` includes all child processes that were waited for."""

    phase: str
    code: int
    wall_s: float
    cpu_s: float


def parse(arguments: Sequence[str]) -> Request:
    flags = [word for word in arguments if word in PHASE_FLAGS or word.startswith(ONLY)]
    rest = [word for word in arguments if word not in flags]
    paths = [word for before, word in zip(["", *rest], rest, strict=False) if is_path(before, word)]
    if len(flags) > 1:
        raise DevError(f"{flags[0]} and {flags[1]} cannot be combined; see ./dev test --help")
    if paths and flags not in ([], ["--compiled"]):
        raise DevError(f"{flags[0]} takes no path; ./dev test {paths[0]} runs tests of any phase")
    if flags:
        return Request(phases_of(flags[0]), paths, rest)
    return Request(() if paths else FAST_PHASES, paths, rest)


def phases_of(flag: str) -> tuple[str, ...]:
    """Returns the phases that `flag` selects, with `build` before the first one that needs it."""
    known = PHASE_FLAGS["--all"]
    chosen = set(PHASE_FLAGS.get(flag) or flag.removeprefix(ONLY).split(","))
    if unknown := chosen - set(known):
        raise DevError(f"unknown phase {min(unknown)!r}; the phases are {', '.join(known)}")
    if chosen & set(WHEEL_PHASES):
        chosen.add("build")
    return tuple(phase for phase in (*FAST_PHASES, "build", *SLOW_PHASES) if phase in chosen)


def is_path(before: str, word: str) -> bool:
    """Returns whether `word` names tests, and is not an option or the value of option `before`."""
    if word.startswith("-") or before in ("-k", "-m", "--deselect", "--ignore", "--basetemp"):
        return False
    path = word.partition("::")[0]
    return path.endswith(".py") or path.startswith("tests") or (ROOT / path).is_dir()


def parallel_options(request: Request) -> list[str]:
    """Returns pytest-xdist's options: at most one worker per file, and none for a single file.

    There are more workers than cores because many tests mostly wait. The tests of a file stay on
    one worker because they share servers.
    """
    workers = (os.cpu_count() or 1) + 2
    files = {path.partition("::")[0] for path in request.paths}
    if files and all(name.endswith(".py") for name in files):
        workers = min(workers, len(files))
    needs_terminal = {"-s", "--pdb", "--trace", "--capture=no"} & set(request.pytest_arguments)
    count = 0 if workers == 1 or needs_terminal else workers
    return ["-n", str(count), "--dist", "loadfile", "--no-loadscope-reorder"]


def pytest_command(request: Request, venv: Path, *options: str) -> list[str]:
    """Returns the command line. The user's arguments come last, so that their `-n` wins."""
    pytest = [str(venv / "bin" / "python"), "-m", "pytest"]
    return [*pytest, *parallel_options(request), *options, *request.pytest_arguments]


def pytest_environment(venv: Path) -> dict[str, str]:
    return {**with_checkout_on_path(venv), "PETCD_REAL_ETCD": str(ensure_real_etcd())}


def lint() -> int:
    """Runs ruff, mypy, ShellCheck, ESLint and tsc, and returns the highest exit code."""
    ensure("runtime", "dev")
    paths = [path for path in LINTED if (ROOT / path).exists()]
    scripts = [str(path.relative_to(ROOT)) for path in sorted(ROOT.glob("src/**/*.sh"))]
    checks = [
        ["ruff", "check", "--quiet", *paths],
        ["ruff", "format", "--check", "--quiet", *paths],
        ["mypy"],
        ["mypy", "dev"],  # the other paths are listed in pyproject.toml
        ["shellcheck", *scripts],
        [str(PYTHON), "-m", "devtools.javascript"],
    ]
    return max(run(check, activated()) for check in checks)


def lint_and_collect() -> int:
    """Runs lint, and meanwhile has pytest cache the bytecode of all tests on another core.

    In a fresh checkout, every worker would otherwise rewrite the assertions of every test file.
    The test phases report any collection error.
    """
    command = [str(PYTHON), "-m", "pytest", "--collect-only", "-p", "no:cacheprovider"]
    env, quiet = pytest_environment(VENV), subprocess.DEVNULL
    with subprocess.Popen(command, cwd=ROOT, env=env, stdout=quiet, stderr=quiet):
        return lint()


def run(command: Sequence[str], env: dict[str, str]) -> int:
    """Runs `command` in the checkout. On Ctrl-C, waits for its summary and then raises."""
    interrupts: list[int] = []
    before = signal.signal(signal.SIGINT, lambda number, _: interrupts.append(number))
    try:
        code = subprocess.run(command, cwd=ROOT, env=env, check=False).returncode
    finally:
        signal.signal(signal.SIGINT, before)
    if interrupts:
        raise KeyboardInterrupt
    return code if code >= 0 else 128 - code


def build(request: Request, wheel_venv: Path) -> int:
    """Installs the compiled wheel into `wheel_venv`, and meanwhile builds the etcd releases.

    A failed etcd build does not fail this phase. The tests that need etcd report it.
    """
    with contextlib.ExitStack() as stack:
        if not request.paths:
            command = [str(PYTHON), "-m", "testkit.etcd_releases"]
            stack.enter_context(subprocess.Popen(command, cwd=ROOT, env=activated()))
        wheel = builds.build_wheels(wheel_venv.with_name("wheels"), only_plain=False)
        builds.install_wheel(wheel, wheel_venv)
    return 0


def run_phase(phase: str, request: Request, wheel_venv: Path) -> int:
    if phase == "lint":
        return lint_and_collect()
    if phase == "build":
        return build(request, wheel_venv)
    venv = wheel_venv if phase in WHEEL_PHASES else VENV
    options = ["--installed-wheel"] if phase in WHEEL_PHASES else []
    if not request.paths:
        options.append(f"--phase={phase}")
    if venv == VENV and {"wheel", "long"} <= {*request.phases}:
        options.append("--wheel-follows")
    code = run(pytest_command(request, venv, *options), pytest_environment(venv))
    return 1 if code == NO_TESTS_COLLECTED and not request.pytest_arguments else code


@contextlib.contextmanager
def in_background(command: Sequence[str]) -> Iterator[Callable[[], int]]:
    """Starts `command`, and yields a function that waits, prints the output and returns the code.

    Leaving the context kills the command and its children if they still run.
    """
    with tempfile.TemporaryFile("w+", errors="replace") as output:
        process = subprocess.Popen(
            command,
            cwd=ROOT,
            env=pytest_environment(VENV),
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            process_group=0,
        )

        def finish() -> int:
            code = process.wait()
            output.seek(0)
            print(output.read(), end="", flush=True)
            return code if code >= 0 else 128 - code

        try:
            yield finish
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()


def children_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def run_phases(request: Request, wheel_venv: Path) -> Iterator[Result]:
    """Runs the phases in order. A failure does not stop later phases, unless `-x` was given.

    The background phase runs at low priority from the start, on the CPU time that the other phases
    leave idle. Its reported time is only the wait for its end.
    """
    with contextlib.ExitStack() as stack:
        if BACKGROUND_PHASE in request.phases:
            command = pytest_command(request, VENV, f"--phase={BACKGROUND_PHASE}", "-n0")
            finish = stack.enter_context(in_background(command))
        for phase in request.phases:
            say(f"phase {phase}")
            start_s, cpu_before_s = time.monotonic(), children_cpu_s()
            code = finish() if phase == BACKGROUND_PHASE else run_phase(phase, request, wheel_venv)
            yield Result(phase, code, time.monotonic() - start_s, children_cpu_s() - cpu_before_s)
            if code not in (0, NO_TESTS_COLLECTED) and "-x" in request.pytest_arguments:
                return


def exit_code(results: Sequence[Result]) -> int:
    """Returns the first failure. `-k` may leave a phase without tests, but not every phase."""
    failures = [each.code for each in results if each.code not in (0, NO_TESTS_COLLECTED)]
    if failures:
        return failures[0]
    codes = {each.code for each in results if each.phase not in ("lint", "build")}
    return NO_TESTS_COLLECTED if codes == {NO_TESTS_COLLECTED} else 0


def summary(results: Sequence[Result]) -> str:
    """Returns a table with the duration and the outcome of each phase, and their total."""
    wall_s, cpu_s = sum(each.wall_s for each in results), sum(each.cpu_s for each in results)
    lines = [f"{'phase':<11} {'time':>7} {'CPU':>7}"]
    for each in [*results, Result("total", exit_code(results), wall_s, cpu_s)]:
        outcome = {0: "passed", NO_TESTS_COLLECTED: "no tests"}.get(each.code, "FAILED")
        lines.append(f"{each.phase:<11} {each.wall_s:5.0f} s {each.cpu_s:5.0f} s  {outcome}")
    return "\n".join(lines)


def test(arguments: list[str]) -> int:
    """Runs `./dev test` and returns its exit code."""
    if {"-h", "--help"} & set(arguments):
        print(USAGE)
        return 0
    request = parse(arguments)
    ensure("runtime", "dev")
    ensure_real_etcd()
    if not request.phases:
        os.chdir(ROOT)
        exec_command(pytest_command(request, VENV), pytest_environment(VENV))
    results: list[Result] = []
    with tempfile.TemporaryDirectory(prefix="petcd-wheel-") as outside_checkout:
        try:
            for result in run_phases(request, Path(outside_checkout, "venv")):
                results.append(result)
        except BaseException:
            if results:
                say(f"phases that finished before the run stopped:\n{summary(results)}")
            raise
    print(summary(results), flush=True)
    return exit_code(results)
