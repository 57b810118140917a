"""Programs written for the Python clients `etcd3`, `aetcd`, `etcd3gw` and `tooz` see the same on
petcd as on etcd, and the tests that `python-etcd` ships pass on petcd as on etcd.

Each client gets an environment of its own in `.cache/clients`, made on first use: `etcd3` needs a
protobuf and a tenacity older than the other clients use. The scripts in `clients/` print what they
saw; they run against the real etcd first, so that a script that is wrong cannot blame petcd.
"""

import contextlib
import functools
import os
import shlex
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from testkit.ports import free_ports
from testkit.servers import command_of, compiled
from tests.support.clients.environments import ETCD3, Client, python_with
from tests.support.comparison.peers import start

SCRIPTS = Path(__file__).parent / "clients"
SCRIPT_TIMEOUT_S = 60

CLIENTS = (
    ETCD3,
    Client("aetcd", ("aetcd",)),
    # through the JSON gateway; tooz makes locks and groups with it
    Client("etcd3gw", ("etcd3gw", "tooz")),
)
# its own tests are in the package; 0.4.5 is the last
PYTHON_ETCD = Client("python-etcd", ("python-etcd",))
MEMBERS = 3  # of the clusters that they start

pytestmark = [pytest.mark.real_etcd, pytest.mark.timeout(400)]


@functools.cache
def seen_by(client: Client, kind: str) -> list[str]:
    """What the client's script prints about a fresh server of this kind."""
    return printed([str(python_with(client))], client, kind)


def printed(python: list[str], client: Client, kind: str) -> list[str]:
    """What the script prints when the given interpreter runs it."""
    command = [*python, str(SCRIPTS / f"{client.name}_script.py")]
    with contextlib.closing(start(kind)) as peer:
        ended = subprocess.run(
            [*command, str(peer.server.port)],
            capture_output=True,
            text=True,
            timeout=SCRIPT_TIMEOUT_S,
            check=False,
        )
    assert ended.returncode == 0, f"{client.name} on {kind}:\n{ended.stdout}\n{ended.stderr}"
    return ended.stdout.splitlines()


@pytest.mark.parametrize("client", CLIENTS, ids=lambda client: client.name)
def test_the_client_sees_the_same_on_both(client: Client) -> None:
    etcd = seen_by(client, "etcd")
    assert len(etcd) > 20
    assert seen_by(client, "petcd") == etcd


@pytest.mark.parametrize("kind", ["etcd", "petcd"])
def test_programs_for_etcd3_run_on_the_drop_in(kind: str) -> None:
    with_etcd3 = [line.replace("_InactiveRpcError", "RpcError") for line in seen_by(ETCD3, "etcd")]
    assert printed([sys.executable, "-W", "error", str(SCRIPTS / "drop_in.py")], ETCD3, kind) == (
        with_etcd3
    )


def passed_with(kind: str, folder: Path) -> set[str]:
    """Names of python-etcd's tests that pass with `etcd` of this kind."""
    folder.mkdir()
    starter = folder / "etcd"
    command = shlex.join([*command_of(kind), "--enable-v2=true", "--log-level", "error"])
    starter.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
    starter.chmod(0o755)
    env = {**os.environ, "PATH": f"{folder}:{os.environ['PATH']}"}
    if compiled():
        env["PYTHONPATH"] = compiled()
    first_ports = [str(port) for port in free_rows(4, 3)]
    script = [str(SCRIPTS / "python_etcd_tests.py"), str(MEMBERS), *first_ports]
    ended = subprocess.run(
        [str(python_with(PYTHON_ETCD)), *script],
        capture_output=True,
        text=True,
        timeout=SCRIPT_TIMEOUT_S * 2,
        env=env,
        check=False,
    )
    print(ended.stderr)
    assert ended.returncode == 0, ended.stderr
    return set(ended.stdout.split())


def free_rows(*lengths: int) -> list[int]:
    """The first port of each range of consecutive free ports."""
    while True:
        firsts = free_ports(len(lengths))
        with contextlib.ExitStack() as stack, contextlib.suppress(OSError):
            for first, length in zip(firsts, lengths, strict=True):
                for port in range(first, first + length):
                    stack.enter_context(socket.socket()).bind(("127.0.0.1", port))
            return firsts


def test_the_tests_of_python_etcd_pass_as_with_etcd(tmp_path: Path) -> None:
    wanted = passed_with("etcd", tmp_path / "etcd")
    assert len(wanted) > 8
    passed = passed_with("petcd", tmp_path / "petcd")
    assert wanted <= passed, f"not with petcd: {wanted - passed}"
    # etcd 3.5.1 fails to update a directory, a bug of that version
    assert "TestSimple.test_directory_ttl_update" in passed - wanted
