"""The tests delete their temporary files, except those that help to explain a failure."""

import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

CONFTEST = Path(__file__).resolve().parents[1] / "conftest.py"
TESTS = """
import pytest

@pytest.fixture(scope="module")
def server(tmp_path_factory):
    log = tmp_path_factory.mktemp("server") / "{name}-server.log"
    log.touch()
    yield
    assert log.exists()
    {in_teardown}

def test_first(server, tmp_path):
    (tmp_path / "{name}-first.log").touch()

def test_second(server, tmp_path):
    (tmp_path / "{name}-second.log").touch()
    {in_test}
"""


@pytest.mark.parametrize(
    ("workers", "place", "statement", "summary"),
    [
        (0, "in_test", "assert False", "1 failed, 5 passed in"),
        (1, "in_test", "assert False", "1 failed, 5 passed in"),
        (0, "in_teardown", "assert False", "6 passed, 1 error in"),
        (1, "in_teardown", "assert False", "6 passed, 1 error in"),
        (0, "in_test", "raise KeyboardInterrupt", "3 passed in"),
    ],
    ids=["test", "test with xdist", "teardown", "teardown with xdist", "interrupt"],
)
def test_only_a_file_with_a_failure_keeps_its_temporary_files(
    tmp_path: Path, workers: int, place: str, statement: str, summary: str
) -> None:
    shutil.copy(CONFTEST, tmp_path)
    for name in "abc":
        statements = {"in_test": "", "in_teardown": ""}
        if name == "b":
            statements[place] = statement
        (tmp_path / f"test_{name}.py").write_text(TESTS.format(name=name, **statements))
    base = tmp_path / "base"
    command = [sys.executable, "-m", "pytest", f"-n{workers}", f"--basetemp={base}", "--rootdir=."]
    command += ["-o", "timeout=30", "-o", f"pythonpath={shlex.quote(str(CONFTEST.parents[1]))}"]
    ended = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert summary in ended.stdout, ended.stdout
    kept = {path.name for path in base.rglob("*.log")}
    assert kept == {"b-server.log", "b-first.log", "b-second.log"}
