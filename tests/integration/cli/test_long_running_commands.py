"""Long-running commands report their failures, and leave no processes behind."""

import os
import signal
import socket
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

import petcd
from petcd.cli import etcdctl
from petcd.storage.backup.hook import run_command
from testkit.polling import wait_until
from tests.support.tools.commands import run
from tests.support.tools.confd_site import Site

linux_only = pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")


@pytest.fixture
def start(tmp_path: Path):
    """`start(server, *words)` returns the process, and a function that reads its stderr."""

    def started(server: petcd.Server, *words: str, **variables: str):
        command, log = [sys.executable, "-m", "petcd.cli.petcd", *words], tmp_path / "stderr"
        env = {**os.environ, "ETCDCTL_ENDPOINTS": server.endpoint, **variables}
        with log.open("w") as err:
            process = stack.enter_context(subprocess.Popen(command, env=env, stderr=err))
        stack.callback(process.kill)
        return process, log.read_text

    with ExitStack() as stack:
        yield started


class HangingScript:
    """A script with one hanging process for each line, in which `{}` is that process."""

    def __init__(self, folder: Path, *lines: str) -> None:
        self.path, self._pids, self._count = folder / "hang.sh", folder / "pids", len(lines)
        self._pids.touch()
        child = f"sh -c 'echo $$ >> {self._pids}; exec sleep 100'"
        self.path.write_text("\n".join(line.format(child) for line in lines))

    def started(self) -> list[str]:
        wait_until(lambda: len(self._pids.read_text().split()) >= self._count, timeout_s=60)
        return self._pids.read_text().split()[: self._count]


def is_running(pid: str) -> bool:
    with suppress(OSError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    return False


CHILDREN = ("({} &)", "(timeout 100 {} &)", "setsid {} &", "{} | cat")


@linux_only
@pytest.mark.parametrize("is_killed", [False, True])
def test_a_health_check_leaves_no_process(start, petcd_server, tmp_path, is_killed) -> None:
    script = HangingScript(tmp_path, *(["sleep 1; {} | cat"] if is_killed else CHILDREN))
    process, _ = start(petcd_server, "register", "web", "a:1", f"--command=sh {script.path}")
    pids = script.started()
    if is_killed:
        process.kill()
    wait_until(lambda: not any(map(is_running, pids)))
    process.terminate(), process.wait()


@linux_only
def test_a_backup_hook_leaves_no_process(tmp_path) -> None:
    script, cancelled = HangingScript(tmp_path, *CHILDREN), threading.Event()
    with ThreadPoolExecutor() as threads:
        threads.submit(run_command, ["sh", str(script.path)], timeout_s=60, cancelled=cancelled)
        pids = script.started()
        cancelled.set()
    wait_until(lambda: not any(map(is_running, pids)))


def test_a_fractional_ttl_is_rounded_up(start, petcd_server, petcd_client) -> None:
    process, err = start(petcd_server, "register", "web", "a:1", "--ttl=300.2s")
    wait_until(lambda: process.poll() or petcd_client.range(prefix=""), err, timeout_s=60)
    assert "Warning: --ttl is rounded up to 301s" in err()
    assert petcd_client.leases.status(petcd_client.range(prefix="")[0].lease).ttl == 301


def test_register_reports_an_outage_and_its_end(start) -> None:
    with petcd.Server() as server, server.client(timeout=60) as client:
        _, err = start(server, "register", "web", "a:1", "--command-timeout=60s")
        wait_until(client.registry().discover, timeout_s=60)
        client.delete(prefix="")
        wait_until(client.registry().discover)  # The command has now finished its start.
        server.kill(*server.members)
        wait_until(lambda: "web at a:1 may not be registered" in err(), err)
        server.restart(*server.members)
        wait_until(lambda: "web at a:1 is registered again" in err(), err)


def test_config_render_notices_an_outage_that_begins_while_it_watches(start, tmp_path) -> None:
    with petcd.Server() as server, server.client(timeout=60) as client:
        site = Site(tmp_path, server.endpoint)
        client["/web/workers"] = "1"
        process, err = start(
            server, "config", "render", f"--confdir={tmp_path}", "--lost-after=1ns"
        )
        wait_until(site.dest.exists, err, timeout_s=60)
        client["/web/workers"] = "2"
        wait_until(lambda: "2" in site.dest.read_text(), err)
    assert process.wait(60) == 2 and "no member responds" in err()


@linux_only
@pytest.mark.parametrize("loss", ["revoked", "deleted", "killed"])
def test_lock_names_its_process_and_terminates_the_command_of_a_lost_lock(
    start, petcd_server, petcd_client, tmp_path, loss
) -> None:
    script = HangingScript(tmp_path, *CHILDREN)
    ignoring = 'trap "" TERM; ' if loss == "revoked" else ""
    command = ("sh", "-c", f"{ignoring}sh {script.path}; touch {tmp_path}/continued")
    process, err = start(petcd_server, "ctl", "lock", "--ttl=300", "a", "--", *command)
    pids = script.started()
    (holder,) = petcd_client.lock("a").holders()
    assert (holder.host, holder.pid) == (socket.gethostname(), process.pid)
    if loss == "killed":
        process.kill()
    else:
        if loss == "revoked":
            petcd_client.leases.revoke(holder.lease)
        else:
            petcd_client.delete(holder.key)
        assert process.wait(60) == 1 and "the lock is lost" in err()
    wait_until(lambda: not any(map(is_running, pids)))
    assert not (tmp_path / "continued").exists()


@linux_only
def test_lock_leaves_the_background_process_of_a_finished_command(
    start, petcd_server, tmp_path
) -> None:
    script = HangingScript(tmp_path, "{} &")
    process, err = start(petcd_server, "ctl", "lock", "a", "--", "sh", str(script.path))
    assert (process.wait(60), err()) == (0, "")
    (pid,) = script.started()
    assert is_running(pid)
    os.kill(int(pid), signal.SIGKILL)


def test_exec_watch_reports_a_failed_command(start, petcd_server) -> None:
    env = {"ETCDCTL_API": "2", "ETCDCTL_ENDPOINTS": petcd_server.endpoint}
    _, err = start(petcd_server, "ctl", "exec-watch", "/a", "--", "sh", "-c", "exit 7", **env)
    wait_until(
        lambda: run(etcdctl, "set", "/a", "1", env=env) and "exit status 7" in err(),
        err,
        timeout_s=60,
        interval_s=0.3,
    )
