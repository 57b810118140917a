"""What the `etcd` command does at startup, as a process and next to current etcd releases."""

import asyncio
import json
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from testkit.clusters import Cluster
from testkit.servers import Server
from tests.support.harness.external_tools import etcd_kind, etcd_release

pytestmark = [pytest.mark.timeout(300)]

# The bcrypt hash of "second", in base64.
HASH = "JDJiJDA0JER4dVNuaHY2eTM2ektYN3MwcEVmTHVEYTRyM01raDJkVVRXU2YuaWthUmltbTJudVIyeGlT"
# etcd replaces each of these values, or ignores it.
ODD_VALUES = (
    *("--bcrypt-cost=0", "--raft-read-timeout=0", "--raft-write-timeout=1s", "--log-level=INFO"),
    *("--snapshot-count=0", "--backend-batch-interval=0", "--backend-batch-limit=0"),
    *("--max-concurrent-streams=0", "--grpc-keepalive-interval=0", "--grpc-keepalive-timeout=0"),
    *("--auto-compaction-mode=revision", "--auto-compaction-retention=5m", "--auth-token="),
)


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


def new_server(stack: ExitStack, kind: str, *flags: str, name: str = "m") -> Server:
    server = Server(kind, *flags, name=name)
    stack.callback(server.close)
    return server


def post(server: Server, path: str, token: str = "", **fields: object) -> dict:
    url, headers = f"http://127.0.0.1:{server.port}/v3/{path}", {"Authorization": token}
    request = urllib.request.Request(url, json.dumps(fields).encode(), headers if token else {})
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        with error:
            return json.load(error)


def log_lines(server: Server) -> list[str]:
    return (server.folder / "log").read_text().splitlines()


def test_users_with_an_empty_password_are_logged_at_startup(stack: ExitStack) -> None:
    server = new_server(stack, "petcd", "--bcrypt-cost=4", "--log-level=warn")
    asyncio.run(server.start())
    post(server, "auth/user/add", name="ann", password="")
    post(server, "auth/user/add", name="bob", password="secret")
    server.stop()
    asyncio.run(server.start())
    deadline = time.monotonic() + 30
    while not (found := [line for line in log_lines(server) if "empty password" in line]):
        assert time.monotonic() < deadline
        time.sleep(0.05)
    assert json.loads(found[0])["users"] == ["ann"]


def test_a_short_jwt_key_leaves_the_log_in_json(stack: ExitStack, tmp_path: Path) -> None:
    (tmp_path / "secret").write_text("short")
    token = f"--auth-token=jwt,sign-method=HS256,priv-key={tmp_path}/secret"
    server = new_server(stack, "petcd", token)
    asyncio.run(server.start())
    assert [line for line in log_lines(server) if not line.startswith("{")] == []


@pytest.mark.parametrize("release", ["", "3.5", "3.7"], ids=["petcd", "3.5", "3.7"])
def test_values_that_etcd_replaces_are_accepted(stack: ExitStack, release: str) -> None:
    server = new_server(stack, etcd_kind(release) if release else "petcd", *ODD_VALUES)
    asyncio.run(server.start())  # waits for a gRPC response
    assert "header" in post(server, "kv/put", key="YQ==")


def test_password_changes_mean_the_same_on_etcd_and_petcd_members(stack: ExitStack) -> None:
    kinds = {"etcd": etcd_kind("3.5"), "petcd": "petcd"}
    members = [new_server(stack, kind, "--bcrypt-cost=4", name=n) for n, kind in kinds.items()]
    asyncio.run(Cluster(members).start())
    for name in ("root", "ann"):
        post(members[0], "auth/user/add", name=name, password="first")
    post(members[0], "auth/role/add", name="root")
    post(members[0], "auth/user/grant", user="root", role="root")
    post(members[0], "auth/enable")

    def log_in(member: Server, name: str, password: str) -> str:
        return post(member, "auth/authenticate", name=name, password=password).get("token", "")

    for proposer in members:
        for fields, valid in (({}, []), ({"hashedPassword": HASH}, ["second"])):
            token = log_in(proposer, "root", "first")
            assert "header" in post(proposer, "auth/user/changepw", token, name="ann", **fields)
            for member in members:
                post(member, "kv/range", log_in(member, "root", "first"), key="YQ==")  # catch up
                assert [p for p in ("second", "") if log_in(member, "ann", p)] == valid
        token = log_in(proposer, "root", "first")
        rejected = post(proposer, "auth/user/changepw", token, name="ann", password="x" * 73)
        assert (rejected["code"], rejected["message"]) == (
            2,
            "bcrypt: password length exceeds 72 bytes",
        )


@pytest.mark.parametrize("release", ["3.5", "3.6", "3.7"])
def test_a_directory_that_etcd_just_restored_needs_no_flag(stack: ExitStack, release: str) -> None:
    tools = etcd_release(release)
    source, target = new_server(stack, "petcd"), new_server(stack, "petcd")
    asyncio.run(source.start())
    post(source, "kv/put", key="YQ==", value="Yg==")
    file = source.folder / "saved.db"
    save = [tools / "etcdctl", f"--endpoints=127.0.0.1:{source.port}", "snapshot", "save", file]
    restore = [
        *(tools / "etcdutl", "snapshot", "restore", file, "--data-dir", target.folder / "data"),
        *("--name", target.name, "--initial-cluster", target.initial_cluster),
        *("--initial-advertise-peer-urls", target.peer_url),
    ]
    for command in (save, restore):
        subprocess.run(command, check=True, capture_output=True, timeout=60)
    for _ in range(2):
        asyncio.run(target.start())
        assert post(target, "kv/range", key="YQ==")["kvs"][0]["value"] == "Yg=="
        target.stop()
