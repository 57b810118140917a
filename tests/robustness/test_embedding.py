"""Applications that embed a production member, as real processes: docs/python/embedding.md."""

import asyncio
import contextlib
import fcntl
import os
import signal
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

import petcd
from bench.failover.busy_host import hold
from testkit.polling import wait_until
from testkit.ports import free_port, free_ports
from tests.support.docs.examples import Shell, programs

CLUSTER, JOINING, TLS_CLIENT, ASYNCIO = programs("python/embedding.md")


@pytest.fixture
def launch(tmp_path):
    """Provide `launch(code, *arguments)`, which starts a Python program in a process group."""
    started = []

    def launch(code, *arguments):
        command = [sys.executable, "-c", code, *arguments]
        started.append(
            subprocess.Popen(
                command, cwd=tmp_path, stdout=subprocess.PIPE, text=True, process_group=0
            )
        )
        return started[-1]

    yield launch
    for process in started:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        process.stdout.close()
    for lock in tmp_path.glob("*/member/lock"):
        wait_for_exit(lock.parents[1])


def wait_for_exit(data_dir: Path) -> None:
    """Wait until no member holds the lock of the data directory."""

    def is_unlocked() -> bool:
        with open(data_dir / "member" / "lock") as lock, contextlib.suppress(BlockingIOError):
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return True
        return False

    wait_until(is_unlocked, f"the member in {data_dir} is still running", timeout_s=60)


def on_loopback(code: str, ports: list[int]) -> str:
    """Replace each host of an example with 127.0.0.1 and a pair of free ports."""
    for number in range(4):
        host, client, peer = f"10.0.0.{number + 1}", ports[2 * number], ports[2 * number + 1]
        code = code.replace(f'"{host}"', f'("127.0.0.1:{client}", "127.0.0.1:{peer}")')
        code = code.replace(f"{host}:2379", f"127.0.0.1:{client}")
        code = code.replace(f"{host}:2380", f"127.0.0.1:{peer}")
    return code.replace("}:2379", "[0]}").replace("}:2380", "[1]}")


def starts_of(programs) -> list[int]:
    return sorted(int(program.stdout.readline().split()[-1]) for program in programs)


def test_three_programs_of_ten_lines_form_a_durable_cluster(launch, tmp_path):
    assert len(CLUSTER.splitlines()) <= 10
    ports, names = free_ports(8), ("m1", "m2", "m3")
    code = on_loopback(CLUSTER, ports)
    programs = [launch(code, name) for name in names]
    assert starts_of(programs) == [1, 2, 3]

    for name, program in zip(names, programs, strict=True):
        member_pid = int((tmp_path / f"{name}.etcd/member/lock").read_text())
        os.kill(member_pid, signal.SIGSTOP)  # The member must get no time for a clean shutdown.
        program.kill()
        os.kill(member_pid, signal.SIGKILL)
    programs = [launch(code, name) for name in names]
    assert starts_of(programs) == [4, 5, 6]

    programs[0].kill()  # The successor must wait for the member of the killed program.
    assert starts_of([launch(code, "m1")]) == [7]

    joining = on_loopback(JOINING, ports)
    report = "with server, server.client() as c: print(c.counter('starts').add(1), flush=True)"
    assert starts_of([launch(f"import petcd\n{joining}{report}")]) == [8]


def test_the_examples_for_tls_and_asyncio_work(launch, tmp_path, monkeypatch):
    with Shell(tmp_path) as shell:
        shell.run(f"petcd init --member m1=127.0.0.1:{free_port(row=2)} --client alice")
    monkeypatch.chdir(tmp_path / "petcd-tls")
    with petcd.Server(config_file="members/m1/etcd.yaml") as server:
        names = {"petcd": petcd, "server": server}
        exec(TLS_CLIENT, names)
        with names["client"] as client:
            assert client.ping(timeout=60)

    url, peer = (f"http://127.0.0.1:{port}" for port in free_ports(2))
    code = ASYNCIO.replace("name=", f"listen_client_urls={url!r}, listen_peer_urls={peer!r}, name=")
    body = textwrap.indent(code, "    ")
    launch(f"import asyncio, petcd\nasync def main():\n{body}asyncio.run(main())")
    with petcd.Client(url, timeout=60) as client:
        assert wait_until(lambda: client.get("greeting")).value == "hello"


FORKING = """
import os, signal, sys, threading, time
import petcd

signal.signal(signal.SIGCHLD, signal.SIG_IGN)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
server = petcd.Server(
    data_dir="m1", listen_client_urls=sys.argv[1], listen_peer_urls=sys.argv[2], log_outputs="log"
)
starter = threading.Thread(target=server.start)  # The member must outlive this thread.
starter.start()
starter.join()
if not os.fork():
    server.close()
    with server.client() as client:
        client["from"] = "the fork"
    print("ready", flush=True)
time.sleep(600)
"""


def test_the_member_stops_after_kill_9_of_the_application_although_a_fork_lives(launch, tmp_path):
    urls = [f"http://127.0.0.1:{port}" for port in free_ports(2)]
    program = launch(FORKING, *urls)
    assert program.stdout.readline() == "ready\n"
    with petcd.Client(urls[0]) as client:
        assert client["from"] == "the fork"
    program.kill()
    wait_for_exit(tmp_path / "m1")
    assert "closed etcd server" in (tmp_path / "log").read_text()


INTERRUPTED = """
import signal, sys, petcd

with petcd.Server(data_dir="m1", listen_client_urls=sys.argv[1], listen_peer_urls=sys.argv[2]) as s:
    pid = s.pid
    try:
        print("ready", flush=True)
        while not s.wait(0.05):
            pass
    except KeyboardInterrupt:
        s.wait(0.5)
        with s.client() as client:
            client["last"] = "write"
        print(s.pid == pid)
    signal.signal(signal.SIGALRM, lambda *_: s.close())
    signal.setitimer(signal.ITIMER_REAL, 0.1)
    while not s.wait(0.05):
        pass
"""


def test_ctrl_c_leaves_the_member_running_and_a_signal_handler_can_close_the_server(launch):
    program = launch(INTERRUPTED, *[f"http://127.0.0.1:{port}" for port in free_ports(2)])
    assert program.stdout.readline() == "ready\n"
    os.killpg(program.pid, signal.SIGINT)
    assert program.stdout.read() == "True\n" and program.wait() == 0


def test_holding_the_interpreter_for_five_seconds_causes_no_election():
    """Followers campaign after 2 to 4 s of silence. The default of 1 s is short for a busy CI."""
    held = asyncio.run(hold("--election-timeout", "2000", in_child=True))
    assert held.elections == 0 and held.puts > 1


def test_without_a_child_process_holding_the_interpreter_causes_an_election():
    timers = ("--election-timeout", "500", "--heartbeat-interval", "50")
    assert asyncio.run(hold(*timers, in_child=False)).elections > 0
