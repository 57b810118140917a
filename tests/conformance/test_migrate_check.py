"""`petcd migrate check` against running etcd clusters of each supported version."""

import asyncio
import io
import json
import re
import shutil
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from petcd.cli import etcdctl, petcd_runner
from petcd.cli.ctl.console import Console
from petcd.client import errors, methods
from petcd.client.aio.connection import Connection
from testkit.clusters import Cluster, fresh_members
from testkit.servers import Server
from tests.support.harness.external_tools import etcd_kind
from tests.support.tls.certificate_chains import LEAF, ROOT, chain
from tests.support.tls.certificates import Authority

pytestmark = pytest.mark.timeout(120)


def run(program, words: list[str], env: dict[str, str]) -> tuple[int, str]:
    """Returns the exit code and the output, with wrapped lines joined."""
    out = io.BytesIO()
    console = Console(io.BytesIO(), out, out)
    code = program.run(words, env, console)
    console.flush()
    print(out.getvalue().decode())
    return code, " ".join(out.getvalue().decode().split())


def check(server: Server, *words: str, **env: str) -> tuple[int, str]:
    endpoint = f"--endpoints=127.0.0.1:{server.port}"
    return run(petcd_runner, ["migrate", "check", endpoint, *words], env)


def ctl(server: Server, line: str) -> str:
    code, out = run(etcdctl, [f"--endpoints=127.0.0.1:{server.port}", *line.split()], {})
    assert code == 0, out
    return out


def post(server: Server, path: str, token: str = "", **body: str) -> dict:
    url, headers = f"http://127.0.0.1:{server.port}/v3/{path}", {"Authorization": token}
    request = urllib.request.Request(url, json.dumps(body).encode(), headers if token else {})
    with urllib.request.urlopen(request, timeout=60) as response:
        return json.load(response)


def enable_auth(server: Server) -> None:
    for line in ("user add root:secret", "user grant-role root root", "auth enable"):
        ctl(server, line)


@contextmanager
def running(kinds: list[str], *flags: str) -> Iterator[list[Server]]:
    members = fresh_members(kinds, "--bcrypt-cost=4", *flags)
    try:
        asyncio.run(Cluster(members).start())
        yield members
    finally:
        for member in members:
            member.kill()
            member.close()


@pytest.mark.parametrize("series", ["3.5", "3.6", "3.7"])
def test_a_healthy_cluster_gets_its_steps_and_a_stopped_member_blocks(series: str) -> None:
    with running([etcd_kind(series)] * 3) as members:
        first, last = members[0], members[-1]
        ctl(first, "put a b")
        ids = [word.rstrip(",") for word in ctl(first, "member list").split()[::6]]
        enable_auth(first)
        code, out = check(first)
        assert code == 1 and "pass --user with a user that has the root role" in out

        code, out = check(first, "--user=root:secret", "--member", first.name)
        assert code == 0 and "BLOCKER" not in out and "secret" not in out
        assert out.count("$ petcd server --take-over") == 3 and "ETCDCTL_USER=root" in out
        for flag in ("--auto-compaction-retention", "--enable-v2=false", "--console=false"):
            assert flag in out
        assert "remove --take-over, --join" in out
        assert f"Rollback to etcd {series}" in out
        assert all(f"member remove {member_id} " in out for member_id in ids)
        for fact in ("the same hash", "enabled; users", "and 1 keys", "the migration needs up to"):
            assert fact in out
        assert f"add: --member {members[1].name}, --member {last.name}" in out

        code, out = check(first, "--user=root:secret", "--method=replace")
        assert code == 0 and out.count("$ petcd server FLAGS --initial-cluster-state existing") == 3
        assert ("not checked v2 keys" in out) == (series == "3.5")
        assert '"revision":2,' in ctl(first, "--user=root:secret get a -w json")

        follower = next(m for m in members[1:] if re.search(rf":{m.port}( \S+){{4}} follower", out))
        follower.kill()
        code, out = check(first, "--user=root:secret")
        assert code == 1 and f"BLOCKER health member {follower.name} does not respond" in out
        assert "$ " not in out


def test_a_member_gets_time_to_apply_the_login(monkeypatch) -> None:
    unary, rejections = Connection.unary, 2

    async def lagging(connection, path, *arguments):
        nonlocal rejections
        if path == methods.STATUS and rejections:
            rejections -= 1
            raise errors.Unauthenticated(errors.INVALID_AUTH_TOKEN)
        return await unary(connection, path, *arguments)

    with running([etcd_kind("3.7")]) as (member,):
        enable_auth(member)
        monkeypatch.setattr(Connection, "unary", lagging)
        assert check(member, "--user=root:secret")[0] == 0 and not rejections
        rejections = 10**6
        code, out = check(member, "--user=root:secret")
        assert code == 1 and errors.INVALID_AUTH_TOKEN in out


def test_an_outdated_etcd_blocks_only_with_authentication() -> None:
    with running(["etcd", "etcd"]) as (first, _):
        code, out = check(first)
        assert code == 0 and "Upgrade to 3.5.37" in out and "short outage" in out
        assert "while petcd is running" in out
        assert "Use --method in-place" in check(first, "--method=replace")[1]
        enable_auth(first)
        code, out = check(first, "--user=root:secret")
        assert code == 1 and "BLOCKER authentication" in out and "to 3.5.30" in out


def test_a_downgrade_in_progress_blocks() -> None:
    with running([etcd_kind("3.7")]) as (member,):
        ctl(member, "downgrade enable 3.6")
        code, out = check(member)
        assert code == 1 and "a downgrade to 3.6.0 is in progress" in out


def test_a_flag_that_petcd_rejects_blocks() -> None:
    with running([etcd_kind("3.5")], "--experimental-enable-v2v3=/v2") as (member,):
        code, out = check(member)
        assert code == 1 and "BLOCKER flags" in out and "--enable-v2v3 cannot be used" in out


def test_v2_keys_are_found_over_the_network_and_on_disk() -> None:
    with running([etcd_kind("3.5")], "--enable-v2") as (member,):
        assert "v2 keys none found" in check(member, "--member", member.name)[1]
        url = f"http://127.0.0.1:{member.port}/v2/keys/"
        for name, words in (("_hidden", ("--member", member.name)), ("shown", ())):
            request = urllib.request.Request(url + name, b"value=1", method="PUT")
            urllib.request.urlopen(request, timeout=30).close()
            ctl(member, "put next entry")  # the WAL then records that the v2 write is committed
            code, out = check(member, *words)
            assert code == 0 and "the cluster has v2 keys" in out and "import --data-dir" in out
        assert "petcd utl snapshot save" in out


def test_the_files_of_the_local_member_are_checked(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with running([etcd_kind("3.7")]) as (member,):
        local = ("--member", member.name)

        def with_certificate(cert: str, key: str, ca: str) -> tuple[int, str]:
            files = {"ETCD_CERT_FILE": cert, "ETCD_KEY_FILE": key, "ETCD_TRUSTED_CA_FILE": ca}
            return check(member, *local, **files)

        authority = Authority(tmp_path)
        pair = authority.sign("m")
        code, out = with_certificate(pair.cert, pair.key, authority.ca)
        assert code == 0 and "the certificates work with petcd" in out
        tls = chain(LEAF.but(name=ROOT.name, key_name="leaf"), ROOT.but(version=1)).write(tmp_path)
        code, out = with_certificate(tls.cert_file, tls.key_file, tls.trusted_ca_file)
        assert code == 1 and "BLOCKER certificates" in out

        code, out = check(member, *local, "--", f"--data-dir={tmp_path}")
        assert code == 1 and "Run this command on the member's host" in out
        assert "is not a running etcd member" in check(member, "--member=other")[1]

        usage = shutil.disk_usage(tmp_path)._replace(free=1000)
        monkeypatch.setattr(shutil, "disk_usage", lambda path: usage)
        code, out = check(member, *local)
        assert code == 1 and "BLOCKER disk space" in out


@pytest.mark.parametrize("series", ["3.5", "3.6", "3.7"])
def test_etcd_and_petcd_members_accept_each_others_tokens(series: str) -> None:
    with running([etcd_kind(series), "petcd"]) as (leader, follower):
        leader_id = ctl(leader, "endpoint status").split(", ")[1]
        ctl(follower, f"--endpoints=127.0.0.1:{leader.port} move-leader {leader_id}")
        enable_auth(follower)
        words = [f"--endpoints=127.0.0.1:{follower.port}", "--user=root:secret"]
        # The leader looks the member up only after it has accepted the token.
        assert "member not found" in run(etcdctl, [*words, "member", "promote", "7"], {})[1]
        for issuer, other in ((leader, follower), (follower, leader)):
            token = post(issuer, "auth/authenticate", name="root", password="secret")["token"]
            post(other, "auth/authenticate", name="root", password="secret")  # `other` catches up
            assert "header" in post(other, "kv/range", token, key="YQ==")


def test_a_petcd_cluster_needs_no_migration() -> None:
    with running(["petcd"]) as (member,):
        assert check(member)[1].endswith("All members already run petcd.")
        assert check(member, "--method=copy")[0] == 2
