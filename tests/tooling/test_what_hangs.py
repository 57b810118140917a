"""What hangs can be ended: tests that swallow their limit, and programs that wait for Ctrl-C."""

import shlex
import shutil
import signal
import subprocess
import sys
from pathlib import Path

CONFTEST = Path(__file__).resolve().parents[1] / "conftest.py"
ROOT = CONFTEST.parents[1]
DEAF = """
import time
import pytest

@pytest.mark.timeout(1)
def test_deaf():
    while True:
        try:
            time.sleep(60)
        except BaseException:
            pass
"""
INTERRUPTING = """
import signal
import subprocess

def test_interrupting():
    waiting = subprocess.Popen(["sleep", "60"])
    waiting.send_signal(signal.SIGINT)
    try:
        assert waiting.wait(5) == -signal.SIGINT
    finally:
        waiting.kill()
"""


def ended_with(test: str, folder: Path) -> subprocess.CompletedProcess[str]:
    """What comes of this test beside our conftest.py, started as behind a shell's `&`."""
    shutil.copy(CONFTEST, folder)
    (folder / "test_it.py").write_text(test)
    command = [sys.executable, "-m", "pytest", "-o", "timeout=30", "--rootdir", ".", "test_it.py"]
    command += ["-o", f"pythonpath={shlex.quote(str(ROOT))}"]
    before = signal.signal(signal.SIGINT, signal.SIG_IGN)
    try:
        process = subprocess.Popen(
            command, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
        )
    finally:
        signal.signal(signal.SIGINT, before)
    try:
        out, err = process.communicate(timeout=60)
    finally:
        process.kill()
    return subprocess.CompletedProcess(command, process.returncode, out, err)


def test_ctrl_c_reaches_child_processes_of_tests(tmp_path: Path) -> None:
    ended = ended_with(INTERRUPTING, tmp_path)
    assert ended.returncode == 0, ended.stdout


def test_a_test_that_outlives_twice_its_limit_is_ended_with_a_traceback(tmp_path: Path) -> None:
    ended = ended_with(DEAF, tmp_path)
    assert ended.returncode == 1
    assert "Timeout (0:00:02)!" in ended.stderr and "in test_deaf" in ended.stderr
