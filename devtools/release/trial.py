"""Installs an sdist or a wheel outside the checkout, and runs the README's quickstart on it.

The new environment gets only the artifact and its declared dependencies, in their locked versions.
"""

import contextlib
import os
import re
import shlex
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from devtools.environment import PYTHON, ROOT, pip
from devtools.output import DevError, last_line, progress
from testkit.polling import WaitTimeout, wait_until
from testkit.ports import free_ports

README_ENDPOINT = "localhost:2379"
READY = "ready to serve client requests"
TIMEOUT_S = 60


def try_artifact(artifact: Path, *, is_compiled: bool) -> None:
    """Raises DevError unless `artifact` installs completely, and runs the quickstart.

    An sdist is installed without compiling, because the compiled wheel is built from it.
    """
    with (
        progress(f"installing {artifact.name}, and running the quickstart"),
        tempfile.TemporaryDirectory(prefix="petcd-release-") as name,
    ):
        directory, venv = Path(name), Path(name, "venv")
        programs = venv / "bin"
        run([str(PYTHON), "-m", "venv", "--without-pip", str(venv)], directory)
        # pip would reuse the wheel that it built from an earlier sdist with the same name.
        arguments = ("--no-cache-dir", "--no-compile", str(artifact))
        variables = {"PETCD_COMPILE": "0", "PYTHONPATH": ""}
        pip(*arguments, python=programs / "python", variables=variables)
        [installed] = venv.glob("lib/python*/site-packages/petcd")
        check_files(ROOT / "src" / "petcd", installed)
        build = last_line(run([str(programs / "etcd"), "--version"], directory))
        if (build == "Modules: compiled") != is_compiled:
            raise DevError(f"{artifact.name} has the wrong build: {build}")
        run_quickstart((ROOT / "README.md").read_text(encoding="utf-8"), programs, directory)


def check_files(source: Path, installed: Path) -> None:
    """Raises DevError if a file of the package `source` was not installed.

    Hidden files configure development tools, and are not needed at run time.
    """
    for path in source.rglob("[!.]*"):
        relative = path.relative_to(source)
        if path.is_file() and path.suffix != ".pyc" and not (installed / relative).exists():
            raise DevError(f"{relative} is not installed; add it to package-data in pyproject.toml")


def run_quickstart(readme: str, programs: Path, directory: Path) -> None:
    """Runs the README's etcdctl commands and Python examples, with the commands in `programs`."""
    commands = re.findall(r"(?m)^(?:\./dev exec )?etcdctl (.+)", readme)
    examples = re.findall(r"(?ms)^```python\n(.*?)^```", readme)
    if not commands or not examples or any(README_ENDPOINT not in each for each in examples):
        raise DevError(f"the README needs an etcdctl command, and Python for {README_ENDPOINT}")
    with member(programs, directory) as endpoint:
        etcdctl = [str(programs / "etcdctl"), f"--endpoints={endpoint}"]
        for command in commands:
            run([*etcdctl, *shlex.split(command, comments=True)], directory)
        for example in examples:
            script = example.replace(README_ENDPOINT, endpoint)
            printed = run([str(programs / "python"), "-c", script], directory).splitlines()
            if printed != (shown := re.findall(r"print\(.*\)  # (.*)", example)):
                raise DevError(f"the README's example printed {printed} instead of {shown}")


@contextlib.contextmanager
def member(programs: Path, directory: Path) -> Iterator[str]:
    """Runs `etcd` on free loopback ports, and yields its client endpoint."""
    client, peer = (f"http://127.0.0.1:{port}" for port in free_ports(2))
    command = [
        str(programs / "etcd"),
        *(f"--listen-client-urls={client}", f"--advertise-client-urls={client}"),
        *(f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"),
        f"--initial-cluster=default={peer}",
    ]
    log = directory / "member.log"
    with (
        log.open("w") as file,
        subprocess.Popen(command, cwd=directory, env=user_variables(), stderr=file) as process,
    ):
        try:
            with contextlib.suppress(WaitTimeout):
                wait_until(lambda: READY in log.read_text() or process.poll() is not None)
            if READY not in log.read_text():
                raise DevError(f"the member did not start: {last_line(log.read_text())}")
            yield client.removeprefix("http://")
        finally:
            process.kill()


def run(command: list[str], directory: Path) -> str:
    """Returns the output of `command`. Raises DevError if it fails."""
    env = user_variables()
    done = subprocess.run(
        command, cwd=directory, env=env, capture_output=True, text=True, timeout=TIMEOUT_S
    )
    if done.returncode:
        raise DevError(f"{Path(command[0]).name} failed: {last_line(done.stdout + done.stderr)}")
    return done.stdout


def user_variables() -> dict[str, str]:
    """Returns the environment variables, without those that configure Python or petcd."""
    ignored = ("PYTHON", "ETCD", "PETCD")
    return {name: value for name, value in os.environ.items() if not name.startswith(ignored)}
