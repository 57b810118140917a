"""What petcd rejects in a cluster with etcd members, and names that both must store alike.

`tests/robustness/test_migration.py` migrates clusters under load.
"""

import asyncio
import urllib.error
import urllib.request
from itertools import cycle

import pytest

from faults.cycles import FLAGS, under_load
from petcd.wire.auth import (
    AuthEnableRequest,
    AuthRoleAddRequest,
    AuthRoleDeleteRequest,
    AuthRoleListRequest,
    AuthUserAddRequest,
    AuthUserGetRequest,
    AuthUserGetResponse,
    AuthUserGrantRoleRequest,
    AuthUserListRequest,
)
from petcd.wire.codec import Message
from testkit.clusters import call, fresh_members, running_cluster
from testkit.connection import GrpcError
from testkit.servers import Server, ServerFailed, real_etcd

SEED = 351

pytestmark = [pytest.mark.real_etcd, pytest.mark.timeout(300)]


@pytest.fixture(autouse=True)
def with_real_etcd() -> None:
    try:
        real_etcd()
    except ServerFailed as error:
        pytest.skip(f"no real etcd to join: {error}")


def test_v2_writes_are_rejected_while_the_cluster_has_an_etcd_member() -> None:
    """etcd keeps the keys of v2 apart from those of v3: its members would not have them."""

    async def write() -> tuple[int, str]:
        kinds = ["petcd", "petcd", "etcd"]
        async with under_load(fresh_members(kinds, *FLAGS), SEED) as run:
            port = run.cluster.members[0].port
            return await asyncio.to_thread(put_v2, port)

    status, text = asyncio.run(write())
    assert status == 400
    assert "v2 writes are rejected while the cluster has etcd members" in text


def put_v2(port: int) -> tuple[int, str]:
    request = urllib.request.Request(f"http://127.0.0.1:{port}/v2/keys/a", b"value=1", method="PUT")
    request.add_header("Content-Type", "application/x-www-form-urlencoded")
    try:
        with urllib.request.urlopen(request, timeout=10) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read().decode()


async def ask(server: Server, method: str, request: Message) -> str:
    """Call the Auth service. Return the error text, or "" on success."""
    try:
        await call(server, f"/etcdserverpb.Auth/{method}", request.encode(), 10.0)
    except GrpcError as error:
        return str(error)
    return ""


def test_odd_names_of_users_and_roles_are_the_same_everywhere() -> None:
    """The names reach and exceed LMDB's key size limit, and reach etcd's limit."""
    names = ["n" * 511, "n" * 600, "n" * 32_768]
    questions = [("UserList", AuthUserListRequest()), ("RoleList", AuthRoleListRequest())]
    questions += [("UserGet", AuthUserGetRequest(name=name)) for name in names]

    async def add() -> None:
        async with running_cluster(["petcd", "etcd"], "--bcrypt-cost=4") as cluster:
            for name, at in zip(names, cycle(reversed(cluster.members)), strict=False):
                assert not await ask(at, "UserAdd", AuthUserAddRequest(name=name, password="p"))
                assert not await ask(at, "RoleAdd", AuthRoleAddRequest(name=name))
                grant = AuthUserGrantRoleRequest(user=name, role=name)
                assert not await ask(at, "UserGrantRole", grant)
            assert not await ask(at, "RoleDelete", AuthRoleDeleteRequest(role=names[1]))
            for method, request in questions:
                path = f"/etcdserverpb.Auth/{method}"
                ours, theirs = [
                    AuthUserGetResponse.decode(await call(each, path, request.encode(), 10.0)).roles
                    for each in cluster.members
                ]
                assert ours == theirs, method

    asyncio.run(add())


def test_auth_cannot_be_enabled_while_an_etcd_member_lacks_permission_checks() -> None:
    """3.5.1 checks no permissions in nested transactions, so its data would diverge."""

    async def turn_on() -> tuple[str, str]:
        async with running_cluster(["petcd", "etcd"], "--bcrypt-cost=4") as cluster:
            ours, theirs = cluster.members
            assert not await ask(ours, "UserAdd", AuthUserAddRequest(name="root", password="p"))
            grant = AuthUserGrantRoleRequest(user="root", role="root")
            assert not await ask(ours, "UserGrantRole", grant)
            refusal = await ask(ours, "AuthEnable", AuthEnableRequest())
            assert not await ask(theirs, "AuthEnable", AuthEnableRequest())
            assert ours.process is not None
            await asyncio.to_thread(ours.process.wait, 20)
            return refusal, ours.log()

    for text in asyncio.run(turn_on()):
        assert "runs etcd 3.5.1; with authentication enabled, all members must run" in text
