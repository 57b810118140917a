"""Offline tools on a member that was killed while its last writes were only in the WAL."""

import asyncio
import json
import shutil
from contextlib import closing

import pytest

import petcd.cli.etcdutl
from petcd.wire.kv import PutRequest
from petcd.wire.lease import LeaseGrantRequest
from petcd.wire.maintenance import HashKVRequest, HashKVResponse
from testkit.clusters import Cluster, call, fresh_members
from testkit.requests import HASH_KV, LEASE_GRANT, PUT
from tests.support.tools.commands import run

pytestmark = pytest.mark.slow

WRITES = 20
TIMEOUT_S = 30


def etcdutl(*words):
    code, output, errors = run(petcd.cli.etcdutl, *words)
    assert code == 0, errors
    return output, errors


def hash_of(path):
    return json.loads(etcdutl("hashkv", path, "-w", "json")[0])["hash"]


async def write_and_kill(cluster):
    await cluster.start()
    member = await cluster.leader()
    for number in range(WRITES):
        await call(member, PUT, PutRequest(key=b"%d" % number, value=b"v").encode(), TIMEOUT_S)
    response = await call(member, HASH_KV, HashKVRequest().encode(), TIMEOUT_S)
    # The next batch records that the hashed writes are committed.
    await call(member, LEASE_GRANT, LeaseGrantRequest(TTL=100).encode(), TIMEOUT_S)
    cluster.kill(member)
    return member.folder / "data", HashKVResponse.decode(response).hash


@pytest.mark.parametrize("size", [1, 3])
def test_offline_tools_include_the_writes_that_only_the_wal_has(size, tmp_path):
    members = fresh_members(["petcd"] * size, "--backend-batch-interval=1h")
    with closing(Cluster(members)) as cluster:
        data_dir, live_hash = asyncio.run(write_and_kill(cluster))
        database = data_dir / "member/snap/db"
        copy = shutil.copy(database, tmp_path / "copy.db")
        assert hash_of(copy) != live_hash
        assert hash_of(database) == live_hash

        etcdutl("snapshot", "save", tmp_path / "saved.db", "--data-dir", data_dir)
        assert hash_of(tmp_path / "saved.db") == live_hash
        assert database.read_bytes() == copy.read_bytes()

        restore = ("snapshot", "restore", "--skip-hash-check", "--data-dir")
        assert "entries of its member's WAL" in etcdutl(*restore, tmp_path / "a", database)[1]
        assert "Warning" not in etcdutl(*restore, tmp_path / "b", copy)[1]

        etcdutl("defrag", "--data-dir", data_dir)
        assert hash_of(database) == live_hash
