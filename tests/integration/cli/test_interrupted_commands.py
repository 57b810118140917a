"""An interrupt leaves no child process of a user's command running."""

import os
import subprocess
import sys
from pathlib import Path
from unittest.mock import patch

import pytest

from petcd.base.process_trees import terminate_tree
from testkit.polling import wait_until

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")


def pid_in(file: Path) -> int:
    wait_until(lambda: file.exists() and file.read_text().endswith("\n"))
    return int(file.read_text())


def is_running(pid: int) -> bool:
    try:
        return "zombie" not in Path(f"/proc/{pid}/status").read_text()
    except OSError:
        return False


def test_an_orphan_that_ignores_sigterm_is_killed_but_not_that_of_another_run(tmp_path) -> None:
    def start(run: str) -> subprocess.Popen[bytes]:
        script = f"trap '' TERM; sleep 20 & echo $! > {tmp_path / run}"
        process = subprocess.Popen(["sh", "-c", script], env={**os.environ, "RUN": run})
        process.wait()
        return process

    process, _ = start("1"), start("12")
    terminate_tree(process, "RUN=1", grace_s=0.1)
    own, other = pid_in(tmp_path / "1"), pid_in(tmp_path / "12")
    assert (is_running(own), is_running(other)) == (False, True)
    os.kill(other, 9)


def test_a_second_signal_does_not_leave_the_command_running() -> None:
    with subprocess.Popen(["sleep", "20"]) as process:
        interrupted = patch.object(process, "poll", side_effect=[KeyboardInterrupt, None])
        with interrupted, pytest.raises(KeyboardInterrupt):
            terminate_tree(process, "RUN=1")
    assert process.returncode == -15


def test_sigterm_kills_the_children_of_a_check_cmd(petcd_server, tmp_path: Path) -> None:
    (tmp_path / "conf.d").mkdir(), (tmp_path / "templates").mkdir()
    (tmp_path / "templates/a").write_text("a")
    (tmp_path / "conf.d/a.toml").write_text(
        '[template]\nsrc = "a"\ndest = "./a"\nkeys = ["/a"]\n'
        'check_cmd = "sleep 20 & echo $! > pid; wait"\n'
    )
    words = ["config", "render", f"--endpoints={petcd_server.endpoint}", "--confdir=."]
    with subprocess.Popen([sys.executable, "-m", "petcd.cli.petcd", *words], cwd=tmp_path) as main:
        try:
            pid = pid_in(tmp_path / "pid")
        finally:
            main.terminate()
    wait_until(lambda: not is_running(pid), timeout_s=5)
