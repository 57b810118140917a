"""Compiles a copy of petcd in a work directory.

    WORK/petcd/                the copy, with each extension next to its module
    WORK/..__mypyc.*.so        the shared library that holds the code of all extensions
    WORK/build/  WORK/log      C files and object files; the compilers' output

Nothing imports from the work directory until the caller has moved it into place.
"""

import os
import re
import shutil
import signal
import subprocess
import sys
import sysconfig
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from importlib.metadata import distributions
from importlib.util import find_spec
from pathlib import Path

TOOLS = ("mypy~=2.5.0", "setuptools>=84.2")  # mypy's version must match pyproject.toml
VARIABLE, WITH_PROFILE = "PETCD_COMPILE", "profile"  # `backend` lists the values
POLL_S = 0.5
# For the progress bar: the fractions of the build time spent translating Python to C, and compiling
# that C code into the shared library. The rest is spent on the small per-module extensions, which
# are built last.
TRANSLATION_SHARE, UNITS_SHARE = 0.15, 0.75
TRANSLATED = "running build_ext"  # setuptools prints this when mypyc has finished
UNIT_LINE = re.compile(r"^compiled (\d+) of (\d+)$", re.MULTILINE)  # printed by `extensions`


class CannotCompile(Exception):
    """Compiling failed. The message is one line that tells the user why, and what to do."""


def compiler_command() -> str:
    """Returns $CC, or else the compiler that built Python, or else any installed C compiler.

    Raises CannotCompile if that compiler is not installed.
    """
    if chosen := os.environ.get("CC", "").strip():
        if not shutil.which(chosen.split()[0]):
            raise CannotCompile(f"no C compiler found at CC={chosen}; correct or unset CC")
        return chosen
    for command in (sysconfig.get_config_var("CC"), "cc", "gcc", "clang"):
        if command and shutil.which(command.split()[0]):
            return str(command)
    how = "xcode-select --install" if sys.platform == "darwin" else "apt-get install gcc"
    where = "" if sys.platform == "darwin" else "on Debian or Ubuntu, "
    raise CannotCompile(f"no C compiler found; {where}run {how}")


def check_compiler() -> None:
    """Raises CannotCompile if the C compiler or Python's header files are missing."""
    compiler_command()
    if not os.path.exists(os.path.join(sysconfig.get_paths()["include"], "Python.h")):
        raise CannotCompile(
            "Python's header files are missing; on Debian or Ubuntu, run apt-get install "
            "python3-dev"
        )


def compile_copy(source: Path, work: Path, show: Callable[[int], None] = lambda _: None) -> None:
    """Fills the directory `work` with a compiled copy of the package in `source`.

    Raises CannotCompile. No compiler keeps running after an error or an interruption.
    """
    shutil.copytree(source, work / "petcd", ignore=shutil.ignore_patterns("__pycache__"))
    (work / "build").mkdir()
    tools = work / "build" / "tools"
    if not tools_installed():
        sys.stderr.write("petcd: downloading mypy, which includes the mypyc compiler\n")
        pip_install("--target", str(tools), *TOOLS)
    # pip passes its isolated build environment in PYTHONPATH.
    paths = filter(None, [str(work), str(tools), os.environ.get("PYTHONPATH")])
    env = {**os.environ, "CC": compiler_command(), "PYTHONPATH": os.pathsep.join(paths)}
    with ExitStack() as cleanup:
        with open(work / "log", "wb") as log, _interrupts_deferred():
            process = subprocess.Popen(
                [sys.executable, "-m", "petcd.tools.compiling"],
                cwd=work,
                env=env,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
            cleanup.callback(_kill, process)
        watch(process, work / "log", show)
    if process.returncode:
        raise CannotCompile(error_message((work / "log").read_text(errors="replace")))
    shutil.rmtree(work / "build")
    (work / "log").unlink()


@contextmanager
def _interrupts_deferred() -> Iterator[None]:
    """Delays Ctrl-C, which inside `Popen` would leave a running process without a handle."""
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _kill(process: subprocess.Popen[bytes]) -> None:
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def tools_installed() -> bool:
    """Returns whether setuptools and the required mypy version are already installed."""
    if find_spec("setuptools") is None or find_spec("mypyc") is None:
        return False
    # During a build by a recent pip, `version("mypy")` returns the version in petcd's egg-info.
    found = next((each.version for each in distributions(name="mypy") if each.name == "mypy"), "")
    return TOOLS[0].startswith(f"mypy~={found.rpartition('.')[0]}.")


def pip_install(*arguments: str) -> None:
    """Runs `pip install` in a new process session, so that Ctrl-C does not reach pip.

    Raises CannotCompile if pip fails.
    """
    command = [sys.executable, "-m", "pip", "install", "--no-input", "--disable-pip-version-check"]
    done = subprocess.run(
        [*command, "--quiet", *arguments],
        capture_output=True,
        text=True,
        check=False,
        start_new_session=True,
    )
    if done.returncode:
        errors = [line for line in done.stderr.splitlines() if line.startswith("ERROR: ")]
        reason = (errors or done.stderr.splitlines() or ["no reason given"])[-1]
        raise CannotCompile(f"pip install failed: {reason.removeprefix('ERROR: ')}")


def watch(process: subprocess.Popen[bytes], log: Path, show: Callable[[int], None]) -> None:
    """Passes the progress in percent to `show` until `process` exits."""
    while process.poll() is None:
        show(round(100 * share_done(log.read_text(errors="replace"))))
        time.sleep(POLL_S)


def share_done(log: str) -> float:
    """Estimates the progress, from 0 to 1, from the build log."""
    if TRANSLATED not in log:
        return 0.0
    done, count = (UNIT_LINE.findall(log) or [(0, 1)])[-1]
    return TRANSLATION_SHARE + UNITS_SHARE * int(done) / int(count)


def error_message(log: str) -> str:
    """Returns an error message with the log's first error line, or else its first line."""
    lines = [line.strip() for line in log.splitlines() if line.strip()]
    errors = [line for line in lines if re.search(r"\berror\b", line, re.IGNORECASE)]
    return f"cannot compile: {(errors or lines or ['no reason given'])[0]}"
