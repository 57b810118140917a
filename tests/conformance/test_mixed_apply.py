"""Requests that etcd releases apply differently must not make a mixed cluster diverge or crash."""

import asyncio
import contextlib
from base64 import b64encode
from functools import partial
from http.client import HTTPConnection

import pytest

from petcd.wire import auth as a
from petcd.wire.cluster import MemberAddRequest
from petcd.wire.kv import PutRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest
from testkit.clusters import UNREACHABLE, Cluster, call, fresh_members, running_cluster
from testkit.connection import GrpcError, literal
from testkit.polling import async_wait_until
from tests.support.harness.external_tools import etcd_kind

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


def test_an_existing_name_that_etcd_3_7_cannot_decode_stays_out_of_the_log():
    async def log_in(member, name):
        request = a.AuthenticateRequest(name=name, password="p")
        return a.AuthenticateResponse.decode(await send(member, AUTH + "Authenticate", request))

    async def send_as(login, member, path, request):
        with contextlib.closing(await member.connect()) as connection:
            connection.metadata = literal(b"token", login.token.encode())
            await connection.call(path, request.encode())

    async def put(member, login):
        await send_as(login, member, KV + "Put", PutRequest(key=b"k"))

    async def accepts_login(member):
        with contextlib.suppress(*UNREACHABLE):
            return await log_in(member, "root")

    def write_v2(member):
        with contextlib.closing(HTTPConnection("127.0.0.1", member.port, timeout=10)) as http:
            headers = {"Authorization": b"Basic " + b64encode(b"root:p")}
            http.request("PUT", "/v2/keys/v2?value=1", None, headers)
            assert http.getresponse().status == 201

    async def check(cluster):
        ours, theirs = cluster.members
        ours.initial_cluster = f"{ours.name}={ours.peer_url}"
        theirs.flags += ("--initial-cluster-state=existing",)
        await ours.start()
        for name in ("root", "\udcff"):
            await send(ours, AUTH + "UserAdd", a.AuthUserAddRequest(name=name, password="p"))
            grant = a.AuthUserGrantRoleRequest(user=name, role="root")
            await send(ours, AUTH + "UserGrantRole", grant)
        await send(ours, AUTH + "AuthEnable", a.AuthEnableRequest())
        early = await log_in(ours, "\udcff")
        await put(ours, early)
        # After a v2 write, etcd gets a snapshot instead of the entries above.
        write_v2(ours)
        added = MemberAddRequest(peerURLs=[theirs.peer_url])
        await send_as(early, ours, "/etcdserverpb.Cluster/MemberAdd", added)
        theirs.spawn()
        await async_wait_until(partial(accepts_login, theirs), timeout_s=30)
        await put(ours, await log_in(ours, "root"))

        with pytest.raises(GrpcError, match="invalid auth management"):
            await log_in(ours, "\udcff")
        with pytest.raises(GrpcError, match="invalid auth token"):
            await put(ours, early)
        await put(theirs, await log_in(theirs, "root"))

    members = fresh_members(["petcd", etcd_kind("3.7")], "--bcrypt-cost=4")
    with contextlib.closing(Cluster(members)) as cluster:
        asyncio.run(check(cluster))
