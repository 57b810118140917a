"""`--join` with real processes, mutual TLS and authentication."""

import asyncio
import itertools
import signal
import subprocess
from contextlib import closing, suppress

import pytest

from petcd.wire import auth
from petcd.wire.cluster import (
    MemberAddRequest,
    MemberListRequest,
    MemberListResponse,
    MemberRemoveRequest,
)
from petcd.wire.kv import PutRequest, RangeRequest, RangeResponse
from testkit.clusters import call, serves
from testkit.polling import async_wait_until
from testkit.ports import free_port
from testkit.requests import MEMBER_ADD, MEMBER_REMOVE, PUT, RANGE, one_put, one_range
from testkit.servers import Server, replace_disk
from tests.support.tls.certificates import Authority
from tests.support.tls.secure_members import AUTH, SecureMember

TIMEOUT_S = 90.0
MEMBER_LIST = "/etcdserverpb.Cluster/MemberList"


@pytest.fixture
def servers():
    started = []
    yield started
    for server in started:
        server.kill()
        server.close()


def log_of(member):
    return (member.folder / "log").read_text()


async def until(condition, *members):
    async def holds():
        if await condition():
            return True
        for member in members:
            assert member.process.poll() is None, log_of(member)
        return False

    await async_wait_until(holds, lambda: [member.log() for member in members], interval_s=0.1)


async def ready(*members):
    for member in members:
        await until(lambda member=member: serves(member), *members)


async def logged(member, text):
    async def has_line():
        return text in log_of(member)

    await until(has_line, member)


async def listed(member):
    response = await call(member, MEMBER_LIST, MemberListRequest(linearizable=True).encode(), 60)
    return {each.name: each for each in MemberListResponse.decode(response).members}


def failure_of(member, *flags):
    done = subprocess.run(
        [*member.command(), *flags], capture_output=True, text=True, timeout=TIMEOUT_S, check=False
    )
    assert done.returncode == 1 and "Traceback" not in done.stderr, done.stderr
    return done.stderr


async def enable_authentication(member):
    for method, request in (
        ("UserAdd", auth.AuthUserAddRequest(name="root", password="secret")),
        ("UserGrantRole", auth.AuthUserGrantRoleRequest(user="root", role="root")),
        ("AuthEnable", auth.AuthEnableRequest()),
    ):
        await call(member, AUTH + method, request.encode(), TIMEOUT_S)


async def grow_and_wipe(tmp_path, servers):
    authority = Authority(tmp_path)
    members = m1, m2, m3 = [SecureMember("petcd", authority, f"m{n}") for n in (1, 2, 3)]
    servers += members
    password = tmp_path / "password"
    password.write_bytes(b"secret\r\n")
    login = ("--join-user=root", f"--join-password-file={password}")
    certificate = (f"--join-cert-file={m1.root.cert}", f"--join-key-file={m1.root.key}")
    for member in members:
        member.initial_cluster = f"{member.name}={member.peer_url}"
        member.flags += ("--join=" + ",".join(f"https://127.0.0.1:{m.port}" for m in members),)
    subprocess.run([*m1.command(), "--bootstrap-only"], check=True, timeout=TIMEOUT_S)
    m1.spawn()
    await ready(m1)
    await call(m1, PUT, one_put(), TIMEOUT_S)
    await enable_authentication(m1)

    assert "--join needs a user with the root role" in failure_of(m2)
    assert "authentication failed" in failure_of(m2, "--join-user=root", "--join-password=wrong")
    assert 'already has the member \\"m1\\"' in failure_of(m2, *login, "--name=m1")
    assert list(await listed(m1)) == ["m1"]

    m1.flags += login
    m2.flags += login
    m3.flags += certificate
    m2.spawn(), m3.spawn()
    await ready(m2, m3)
    before = await listed(m3)
    assert len(before) == 3 and not any(each.isLearner for each in before.values())

    m1.kill()  # the first member, which is also the leader
    replace_disk(m1.folder / "data")
    assert "a cluster already exists" in failure_of(m1, "--bootstrap-only")
    m1.spawn()
    await ready(m1)
    after = await listed(m1)
    assert sorted(after) == ["m1", "m2", "m3"] and not after["m1"].isLearner
    assert [after[name].ID == before[name].ID for name in sorted(after)] == [False, True, True]
    assert RangeResponse.decode(await call(m1, RANGE, one_range(), TIMEOUT_S)).kvs
    assert (log_of(m2) + log_of(m3)).count('"action":"replace-member"') == 1

    # With data, the member needs neither the password file nor a response from the --join URLs.
    m2.kill(), m3.kill()
    password.unlink()
    m2.spawn()
    await ready(m2)
    assert (await listed(m2))["m2"].ID == before["m2"].ID


@pytest.mark.timeout(600)
def test_members_join_a_secured_cluster_and_a_wiped_member_replaces_itself(tmp_path, servers):
    asyncio.run(grow_and_wipe(tmp_path, servers))


async def wait_for_etcd(servers):
    first = Server("etcd", name="m1")
    joiner = Server("petcd", f"--join=http://127.0.0.1:{first.port}", "--log-level=info", name="m2")
    servers += [first, joiner]
    joiner.spawn()
    await logged(joiner, "waiting to join the cluster")
    joiner.stop()
    assert not (joiner.folder / "data" / "member" / "wal").exists()
    joiner.spawn(), first.spawn()
    await ready(first, joiner)
    assert not (await listed(first))["m2"].isLearner


@pytest.mark.timeout(300)
def test_a_joining_member_never_bootstraps_and_can_join_an_etcd_cluster(servers):
    asyncio.run(wait_for_etcd(servers))


async def join_beside_a_standby(servers, kind):
    first, standby = Server(kind, name="m1"), Server("petcd", name="standby")
    joiner = Server("petcd", f"--join=http://127.0.0.1:{first.port}", "--log-level=info", name="m2")
    servers += [first, joiner]
    standby.close()
    first.spawn()
    await ready(first)
    request = MemberAddRequest(peerURLs=[standby.peer_url], isLearner=True)
    await call(first, MEMBER_ADD, request.encode(), TIMEOUT_S)
    joiner.spawn()
    await (ready(joiner) if kind == "petcd" else logged(joiner, "promoted or removed first"))
    assert "too many learner" not in log_of(joiner)


@pytest.mark.timeout(300)
@pytest.mark.parametrize("kind", ["petcd", "etcd"])
def test_a_standby_learner_causes_no_rejected_member_add(servers, kind):
    asyncio.run(join_beside_a_standby(servers, kind))


async def correct_a_peer_url(servers):
    first = Server("petcd", "--heartbeat-interval=50", "--election-timeout=500", name="m1")
    flags = (f"--join=http://127.0.0.1:{first.port}", "--log-level=info")
    wrong = f"--initial-advertise-peer-urls=http://127.0.0.1:{free_port()}"
    joiner = Server("petcd", *flags, wrong, name="m2")
    servers += [first, joiner]
    first.spawn(), joiner.spawn()
    await logged(joiner, "what the leader is waiting for")
    joiner.stop()
    joiner.flags = flags
    joiner.spawn()
    await logged(joiner, "ready to serve client requests")
    member = (await listed(first))["m2"]
    assert member.peerURLs == [joiner.peer_url] and not member.isLearner


@pytest.mark.timeout(300)
def test_a_member_with_a_wrong_peer_url_votes_once_its_flag_is_corrected(servers):
    asyncio.run(correct_a_peer_url(servers))


async def keep_a_learner(servers):
    timers = ("--heartbeat-interval=50", "--election-timeout=500", "--log-level=info")
    first = Server("petcd", *timers, name="m1")
    learner = Server("petcd", *timers, f"--join=http://127.0.0.1:{first.port}", name="m2")
    servers += [first, learner]
    first.spawn()
    await ready(first)
    request = MemberAddRequest(peerURLs=[learner.peer_url], isLearner=True)
    await call(first, MEMBER_ADD, request.encode(), TIMEOUT_S)
    learner.spawn()
    await logged(learner, "ready to serve client requests")  # would follow a promotion
    assert (await listed(first))["m2"].isLearner


@pytest.mark.timeout(300)
def test_a_learner_that_an_operator_added_is_not_promoted(servers):
    asyncio.run(keep_a_learner(servers))


async def replace_every_machine(tmp_path, servers):
    authority = Authority(tmp_path)
    members = [SecureMember("petcd", authority, f"m{n}") for n in range(1, 7)]
    servers += members
    urls = ",".join(f"https://127.0.0.1:{m.port}" for m in members)
    for member in members:
        member.initial_cluster = f"{member.name}={member.peer_url}"
        member.flags += (f"--join={urls}", "--join-user=root", "--join-password=secret")
        member.flags += ("--remove-dead-members-after=10s",)
    live, acknowledged = members[:3], set()
    subprocess.run([*live[0].command(), "--bootstrap-only"], check=True, timeout=TIMEOUT_S)
    live[0].spawn()
    await ready(live[0])
    await enable_authentication(live[0])
    live[1].spawn(), live[2].spawn()
    await ready(*live)

    async def write():
        keys = (b"load/%d" % number for number in itertools.count())
        while True:
            member = live[1]
            # Only acknowledged writes must survive.
            with suppress(Exception), closing(await member.connect()) as connection:
                while member is live[1]:
                    async with asyncio.timeout(5):
                        await connection.call(PUT, PutRequest(key=(key := next(keys))).encode())
                    acknowledged.add(key)
                    await asyncio.sleep(0.05)
            await asyncio.sleep(0.05)

    async def is_replaced():
        return sorted(await listed(live[-1])) == [member.name for member in live]

    writer = asyncio.create_task(write())
    for new in members[3:]:
        before = len(acknowledged)
        live.pop(0).kill()
        live.append(new)
        new.spawn()
        await ready(new)
        await until(is_replaced, *live)
        assert len(acknowledged) > before
    writer.cancel()
    everything = RangeRequest(key=b"load/", range_end=b"load0").encode()
    for member in live:
        stored = RangeResponse.decode(await call(member, RANGE, everything, TIMEOUT_S)).kvs
        assert acknowledged <= {pair.key for pair in stored}


@pytest.mark.timeout(900)
def test_new_machines_replace_all_three_members_under_load(tmp_path, servers):
    asyncio.run(replace_every_machine(tmp_path, servers))


async def bootstrap_and_rejoin(tmp_path, servers):
    authority = Authority(tmp_path)
    members = m1, m2, m3 = [SecureMember("petcd", authority, f"m{n}") for n in (1, 2, 3)]
    servers += members
    urls = ",".join(f"https://127.0.0.1:{m.port}" for m in members)
    for member in members:
        member.flags += (f"--join={urls}", "--join-user=root", "--join-password=secret")
        member.flags += ("--bootstrap-expect=3", "--remove-dead-members-after=10s")
        member.flags += ("--min-cluster-size=2",)
        member.spawn()
    await ready(*members)
    await enable_authentication(m1)
    old_id = (await listed(m1))["m3"].ID

    m3.process.send_signal(signal.SIGSTOP)
    await async_wait_until(lambda: "removed a dead member" in log_of(m1) + log_of(m2))
    m3.process.send_signal(signal.SIGCONT)
    await logged(m3, "set the old data aside")
    await ready(m3)
    new = (await listed(m3))["m3"]
    assert old_id != new.ID and not new.isLearner

    await call(m1, MEMBER_REMOVE, MemberRemoveRequest(ID=new.ID).encode(), TIMEOUT_S)
    assert m3.process.wait(TIMEOUT_S) == 0
    assert "--join does not undo" in failure_of(m3)


@pytest.mark.timeout(600)
def test_a_running_member_rejoins_unless_an_operator_removed_it(tmp_path, servers):
    asyncio.run(bootstrap_and_rejoin(tmp_path, servers))
