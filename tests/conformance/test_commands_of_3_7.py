"""etcdctl and etcdutl have the commands and flags of etcd 3.7, and the newer ones work as there."""

import asyncio
import json
import re
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest

from petcd.cli import etcdctl, etcdutl
from petcd.cli.ctl.table import ROOT as CTL
from petcd.cli.framework.commands import Group, find
from petcd.cli.utl import lock_wait
from petcd.cli.utl.table import ROOT as UTL
from petcd.storage.datadir import DataDir
from testkit.ports import free_port
from testkit.servers import Server
from tests.support.harness.external_tools import etcd_kind, etcd_release
from tests.support.tools.commands import Ran, run

pytestmark = pytest.mark.timeout(120)


def real(program: str, *words: str) -> Ran:
    command = [etcd_release("3.7") / program, *words]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, env={})
    return Ran(done.returncode, done.stdout, done.stderr)


def flags_in(text: str) -> set[str]:
    """Returns the flags that a help text lists, both `name` and `n, name` for `-n, --name`."""
    found = re.findall(r"^ +(?:-(\w), )?--([\w-]+)", text, re.MULTILINE)
    return {name for _, name in found} | {f"{short}, {name}" for short, name in found if short}


def helps(program: str, *path: str) -> Iterator[tuple[tuple[str, ...], str]]:
    """Yields the path and the help text of every command and group of the real program."""
    text = "".join(real(program, *path, "--help")[1:])
    yield path, text
    for block in re.findall(r"^.*commands:?\n((?:  .*\n)+)", text, re.MULTILINE | re.IGNORECASE):
        for name in re.findall(r"^  ([a-z][\w-]*) ", block, re.MULTILINE):
            yield from helps(program, *path, name)


@pytest.mark.parametrize(
    ("program", "root", "count_min"), [("etcdctl", CTL, 60), ("etcdutl", UTL, 10)]
)
def test_every_command_and_flag_of_3_7_exists(program: str, root: Group, count_min: int) -> None:
    listed = dict(helps(program))
    assert len(listed) >= count_min
    everywhere = "".join(real(program, "options")[1:]) if root is CTL else ""
    module = etcdctl if root is CTL else etcdutl
    for path, text in listed.items():
        assert find(root, path).command_line() == " ".join((program, *path))
        assert flags_in(text + everywhere) <= flags_in(run(module, *path, "--help").out), path
    assert flags_in(everywhere) <= flags_in(run(etcdctl, "options").out)


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """etcd 3.7 with authentication, and a value of 1000 bytes."""
    server = Server(etcd_kind("3.7"), "--bcrypt-cost=4")
    try:
        asyncio.run(server.start())
        for line in (
            *(f"put big {'x' * 1000}", "user add root:p", "role add root"),
            *("user grant-role root root", "auth enable"),
        ):
            assert run(etcdctl, f"--endpoints=127.0.0.1:{server.port}", *line.split()).code == 0
        yield server
    finally:
        server.close()


@pytest.mark.parametrize(
    "line",
    [
        "--auth-jwt-token=TOKEN get big",
        "--auth-jwt-token=TOKEN --user=nobody:x get big --stream",
        "--auth-jwt-token=wrong get big",
        "--user=root:p --max-request-bytes=100 put a " + "x" * 200,
        "--user=root:p --max-request-bytes=100 put a b",
        "--user=root:p --max-recv-bytes=500 get big",
        "--user=root:p --max-recv-bytes=500 get big --stream",
        "--user=root:p --max-recv-bytes=2000 get big",
        "--user=root:p --max-recv-bytes=10 --max-request-bytes=20 get big",
        "--user=root:p role get root",
        "--user=root:p get big --hex -w fields",
    ],
    ids=lambda line: line[:70],
)
def test_the_newer_flags_work_as_in_etcdctl_3_7(server: Server, line: str) -> None:
    login = b'{"name":"root","password":"p"}'
    url = f"http://127.0.0.1:{server.port}/v3/auth/authenticate"
    with urllib.request.urlopen(url, login, timeout=30) as response:
        token = json.load(response)["token"]
    words = [f"--endpoints=127.0.0.1:{server.port}", *line.replace("TOKEN", token).split()]
    got, wanted = run(etcdctl, *words), real("etcdctl", *words)
    assert got[:2] == wanted[:2]
    assert got.err.splitlines()[-1:] == wanted.err.splitlines()[-1:]


def test_a_watch_ends_at_a_response_above_the_limit(server: Server) -> None:
    words = f"--endpoints=127.0.0.1:{server.port} --user=root:p --max-recv-bytes=500"
    got = run(etcdctl, *words.split(), "watch", "big", "--rev=1")
    assert got.code != 0 and "received message larger than max" in got.err


def test_debug_hides_the_token(server: Server) -> None:
    words = (f"--endpoints=127.0.0.1:{server.port}", "--debug", "--auth-jwt-token=secret")
    errors = run(etcdctl, *words, "get", "big").err
    assert "ETCDCTL_AUTH_JWT_TOKEN=(hidden)" in errors and "secret" not in errors


def test_the_status_table_has_the_columns_of_3_7(server: Server) -> None:
    words = f"--endpoints=127.0.0.1:{server.port} --user=root:p endpoint status -w table".split()
    header, row = (
        [[cell.strip() for cell in re.split("[|│]", ran.out.splitlines()[n])] for ran in both]
        for both in [(run(etcdctl, *words), real("etcdctl", *words))]
        for n in (1, 3)
    )
    assert header[0] == header[1]
    stable = [n for n, name in enumerate(header[0]) if not re.search("INDEX|USE|SIZE", name)]
    assert [row[0][n] for n in stable] == [row[1][n] for n in stable]


@pytest.mark.parametrize(
    "line", ["endpoint status", "endpoint status --hex", "endpoint hashkv", "endpoint health"]
)
def test_the_endpoint_commands_print_the_fields_of_3_7(server: Server, line: str) -> None:
    words = f"--endpoints=127.0.0.1:{server.port} --user=root:p {line} -w fields".split()
    changing = r'(?m)^("(Took|Raft\w*Index|DBSize|DBSizeInUse)" : )[1-9].*'
    got, wanted = run(etcdctl, *words), real("etcdctl", *words)
    assert got.code == wanted.code == 0
    assert re.sub(changing, r"\1", got.out) == re.sub(changing, r"\1", wanted.out)


def test_etcdutl_waits_for_the_lock(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    member = Server("petcd", folder=tmp_path)
    asyncio.run(member.start())
    member.stop()
    data_dir = str(tmp_path / "data")
    held = DataDir(path=data_dir)
    busy = run(etcdutl, "defrag", "--data-dir", data_dir, "--timeout=1ms")
    assert busy.code == 1 and "is in use by" in busy.err.splitlines()[-1]
    monkeypatch.setattr(lock_wait.time, "sleep", lambda pause_s: held.close())
    waited = run(etcdutl, "defrag", "--data-dir", data_dir, "--timeout=0")
    assert waited.code == 0 and "waiting for the lock" in waited.err


def test_a_serializable_member_list_needs_no_quorum() -> None:
    server = Server("petcd")
    try:
        asyncio.run(server.start())
        endpoint = f"--endpoints=127.0.0.1:{server.port}"
        absent = f"--peer-urls=http://127.0.0.1:{free_port()}"
        assert run(etcdctl, endpoint, "member", "add", "absent", absent).code == 0
        assert run(etcdctl, endpoint, "member", "list", "--command-timeout=200ms").code == 1
        assert "unstarted" in run(etcdctl, endpoint, "member", "list", "--consistency=s").out
        assert run(etcdctl, endpoint, "member", "list", "--consistency=x").code == 4
    finally:
        server.kill()
        server.close()


def test_member_commands_print_hexadecimal_ids_as_in_etcdctl_3_7(server: Server) -> None:
    start = (f"--endpoints=127.0.0.1:{server.port}", "--user=root:p", "-wjson", "--hex", "member")
    urls = f"--peer-urls=http://127.0.0.1:{free_port()}"
    member_id = json.loads(run(etcdctl, *start, "add", "m2", "--learner", urls).out)["member"]["ID"]
    update = (*start, "update", member_id, urls)
    ours, theirs = run(etcdctl, *start, "list"), real("etcdctl", *start, "list")
    for got, wanted in zip(
        *(json.loads(ran.out)["members"] for ran in (ours, theirs)), strict=True
    ):
        assert wanted.items() <= got.items()
    assert run(etcdctl, *update) == real("etcdctl", *update)
    assert run(etcdctl, *start, "remove", member_id).code == 0
