"""Requests that etcd releases apply differently must not make a mixed cluster diverge or crash."""

import asyncio

import pytest

from petcd.wire import auth as a
from petcd.wire.kv import PutRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest
from testkit.clusters import call, running_cluster
from testkit.connection import GrpcError
from tests.support.external_tools import etcd_kind

pytestmark = pytest.mark.timeout(120)
KV, AUTH = "/etcdserverpb.KV/", "/etcdserverpb.Auth/"


async def send(member, path, request):
    return await call(member, path, request.encode(), 10.0)


async def keys_of(member):
    response = await send(member, KV + "Range", RangeRequest(key=b"a", range_end=b"z"))
    return [kv.key for kv in RangeResponse.decode(response).kvs]


def put_and_read(key, revision):
    put = RequestOp(request_put=PutRequest(key=key))
    read = RequestOp(request_range=RangeRequest(key=key, revision=revision))
    return TxnRequest(success=[put, read])


def test_a_write_that_reads_a_future_revision_is_applied_nowhere():
    async def check():
        async with running_cluster(["petcd", etcd_kind("3.6")]) as cluster:
            ours = cluster.members[0]
            await send(ours, KV + "Txn", put_and_read(b"good", 1))
            with pytest.raises(GrpcError, match="future revision"):
                await send(ours, KV + "Txn", put_and_read(b"bad", 99))
            assert [await keys_of(member) for member in cluster.members] == [[b"good"]] * 2

    asyncio.run(check())


def test_a_name_that_etcd_3_7_cannot_decode_is_rejected():
    async def check():
        async with running_cluster(["petcd", etcd_kind("3.7")]) as cluster:
            ours, theirs = cluster.members
            await send(theirs, KV + "Put", PutRequest(key=b"before"))
            await keys_of(ours)
            with pytest.raises(GrpcError, match="invalid auth management"):
                await send(ours, AUTH + "RoleAdd", a.AuthRoleAddRequest(name="\udcfe"))
            assert await keys_of(theirs) == [b"before"]

    asyncio.run(check())


def test_a_user_name_that_starts_with_0xff_is_listed_and_loses_a_deleted_role():
    async def check():
        async with running_cluster(["petcd", etcd_kind("3.5")], "--bcrypt-cost=4") as cluster:
            theirs, name = cluster.members[1], "\udcff"
            await send(theirs, AUTH + "UserAdd", a.AuthUserAddRequest(name=name, password="p"))
            await send(theirs, AUTH + "RoleAdd", a.AuthRoleAddRequest(name="r"))
            grant = a.AuthUserGrantRoleRequest(user=name, role="r")
            await send(theirs, AUTH + "UserGrantRole", grant)
            await send(theirs, AUTH + "RoleDelete", a.AuthRoleDeleteRequest(role="r"))
            for member in cluster.members:
                listed = await send(member, AUTH + "UserList", a.AuthUserListRequest())
                assert a.AuthUserListResponse.decode(listed).users == [name]
                user = await send(member, AUTH + "UserGet", a.AuthUserGetRequest(name=name))
                assert a.AuthUserGetResponse.decode(user).roles == []

    asyncio.run(check())
