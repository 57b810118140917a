"""Whole members on loopback: bootstrap, joining, leaving, and rejected starts."""

import asyncio
import json
import shutil
import socket
import time
from contextlib import closing
from functools import partial
from http.client import HTTPConnection

import pytest

from petcd.client.blocking.connection import Connection
from petcd.client.errors import ClientError
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig
from petcd.server.offline.restore import restore
from petcd.server.server import MemberRemoved
from petcd.storage import disk_space
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.snapshots.file import write_snapshot
from petcd.storage.snapshots.stream import SnapshotStream
from petcd.wire import cluster as wire
from petcd.wire import kv, lease, maintenance
from testkit.polling import wait_until
from tests.support.members.server_cluster import ServerCluster

pytestmark = pytest.mark.slow

CLUSTER = b"/etcdserverpb.Cluster/"
KV = b"/etcdserverpb.KV/"
LEASE = b"/etcdserverpb.Lease/"
MAINTENANCE = b"/etcdserverpb.Maintenance/"


@pytest.fixture
def make(tmp_path):
    made = []

    def make(*names):
        made.append(ServerCluster(str(tmp_path), names))
        return made[-1]

    yield make
    for one in made:
        one.close()


def put(cluster, name, key, value=b"v"):
    return cluster.call(name, KV + b"Put", kv.PutRequest(key=key, value=value), kv.PutResponse)


def get(cluster, name, key, **options):
    request = kv.RangeRequest(key=key, **options)
    return cluster.call(name, KV + b"Range", request, kv.RangeResponse)


def members(cluster, name):
    request = wire.MemberListRequest(linearizable=True)
    return cluster.call(name, CLUSTER + b"MemberList", request, wire.MemberListResponse).members


wait_for = partial(wait_until, timeout_s=10, interval_s=0.02)


def refusal(cluster, name, path, request, answer):
    with pytest.raises(ClientError) as caught:
        cluster.call(name, path, request, answer)
    return caught.value.message


def test_three_servers_serve_as_one(make):
    cluster = make("a", "b", "c")
    cluster.start("a", "b", "c")
    for name in "abc":
        put(cluster, name, name.encode())
    for name in "abc":
        assert [get(cluster, name, key).count for key in (b"a", b"b", b"c")] == [1, 1, 1]
    assert [m.name for m in sorted(members(cluster, "a"), key=lambda m: m.name)] == list("abc")
    wait_for(lambda: {cluster.engine(n).member.membership.version for n in "abc"} == {"3.5.0"})
    granted = cluster.call(
        "a", LEASE + b"LeaseGrant", lease.LeaseGrantRequest(TTL=60), lease.LeaseGrantResponse
    )
    for name in "abc":
        left = cluster.call(
            name,
            LEASE + b"LeaseTimeToLive",
            lease.LeaseTimeToLiveRequest(ID=granted.ID),
            lease.LeaseTimeToLiveResponse,
        )
        assert left.grantedTTL == 60 and 55 < left.TTL <= 60
    leader = cluster.leader()
    cluster.stop(leader)
    other = next(name for name in "abc" if name != leader)
    began_s = time.monotonic()
    put(cluster, other, b"after")
    assert time.monotonic() - began_s < 3.0
    cluster.start(leader)
    assert get(cluster, leader, b"after").count == 1


def renewals(cluster, name, lease_ids):
    """Send all renewals together and half-close, like a client that renews once."""
    host, port = cluster.servers[name].client_addresses[0]
    with socket.create_connection((host, port)) as sock:
        sock.setblocking(False)
        stream = Connection(sock=sock, authority="test").stream(LEASE + b"LeaseKeepAlive")
        for lease_id in lease_ids:
            is_last = lease_id == lease_ids[-1]
            stream.send(lease.LeaseKeepAliveRequest(ID=lease_id).encode(), last=is_last)
        answers = []
        while (message := stream.receive(10.0)) is not None:
            answers.append(lease.LeaseKeepAliveResponse.decode(message))
        return answers


def test_a_client_renews_its_leases_at_any_member(make):
    """A follower asks the leader about each of them, with a few connections for all."""
    cluster = make("a", "b", "c")
    cluster.start("a", "b", "c")
    lease_ids = list(range(1, 301))
    for lease_id in lease_ids:
        request = lease.LeaseGrantRequest(ID=lease_id, TTL=60)
        cluster.call("a", LEASE + b"LeaseGrant", request, lease.LeaseGrantResponse)
    for name in "abc":
        client = cluster.servers[name]._parts.peer_port.network.client
        connect, dialled = client.connect, []

        async def counted(address, connect=connect, dialled=dialled, **options):
            dialled.append(address)
            return await connect(address, **options)

        client.connect = counted
        assert [(r.ID, r.TTL) for r in renewals(cluster, name, [7])] == [(7, 60)]
        answers = renewals(cluster, name, lease_ids)
        assert [(r.ID, r.TTL) for r in answers] == [(i, 60) for i in lease_ids]
        assert len(dialled) < len(lease_ids) / 2


def test_a_client_renews_a_thousand_leases_with_a_leader_that_is_far_away(make):
    """Each response takes 50 ms, as it also would with a slow disk."""
    cluster = make("a", "b", "c")
    cluster.start("a", "b", "c")
    leader, lease_ids = cluster.leader(), list(range(1, 1001))
    for lease_id in lease_ids:
        request = lease.LeaseGrantRequest(ID=lease_id, TTL=60)
        cluster.call(leader, LEASE + b"LeaseGrant", request, lease.LeaseGrantResponse)
    requests = cluster.engine(leader).peer_requests
    handle = requests.handle
    requests.handle = lambda *asked: cluster._loop.call_later(0.05, handle, *asked)
    follower = next(name for name in "abc" if name != leader)
    assert len(renewals(cluster, follower, lease_ids)) == len(lease_ids)


def test_a_member_joins_and_is_removed(make):
    cluster = make("a", "b", "c")
    founders = ",".join(f"{name}={cluster.peer_urls[name]}" for name in "ab")
    cluster.start("a", "b", initial_cluster=founders, strict_reconfig_check=False)
    put(cluster, "a", b"before")
    wait_for(lambda: all(cluster.engine(n).member.membership.version for n in "ab"))
    request = wire.MemberAddRequest(peerURLs=[cluster.peer_urls["c"]])
    added = cluster.call("b", CLUSTER + b"MemberAdd", request, wire.MemberAddResponse)
    assert len(added.members) == 3 and added.member.ID
    with pytest.raises(ConfigError, match="member count is unequal"):
        cluster.start(
            "c",
            initial_cluster_state="existing",
            initial_cluster=f"a={cluster.peer_urls['a']},c={cluster.peer_urls['c']}",
        )
    cluster.stop("c")
    cluster.start("c", initial_cluster_state="existing", strict_reconfig_check=False)
    assert get(cluster, "c", b"before", serializable=True).count == 1
    put(cluster, "c", b"from-c")
    assert get(cluster, "a", b"from-c").count == 1
    request = wire.MemberRemoveRequest(ID=added.member.ID)
    # The removal is sent to the member itself, which learns the result although it is then no
    # longer a peer.
    left = cluster.call("c", CLUSTER + b"MemberRemove", request, wire.MemberRemoveResponse)
    assert len(left.members) == 2
    wait_for(cluster.servers["c"].removed.done)
    assert "permanently removed from the cluster" in cluster.log_of("c")
    cluster.stop("c")
    with pytest.raises(MemberRemoved):
        cluster.start("c", initial_cluster_state="existing")


@pytest.mark.parametrize("state", ["new", "existing"])
def test_a_member_that_lost_its_disk_is_rejected(make, tmp_path, state):
    cluster = make("a", "b", "c")
    cluster.start("a", "b", "c")
    gone = next(name for name in "abc" if name != cluster.leader())
    cluster.stop(gone)
    shutil.rmtree(tmp_path / gone)
    with pytest.raises(ConfigError, match="has already been bootstrapped"):
        cluster.start(gone, initial_cluster_state=state)


def back_up(directory, name):
    """A snapshot file of a stopped member's store."""
    backend = LmdbBackend(str(directory / name / "member" / "snap" / "db"))
    view = backend.snapshot_view()
    with open(directory / "backup.db", "w+b") as file:
        write_snapshot(view, file)
    view.close()
    backend.close()


def restore_in_place(cluster, directory, name):
    shutil.rmtree(directory / name)
    restore(str(directory / "backup.db"), cluster.make(name).config, True)


def test_a_member_restored_from_a_backup_cannot_rejoin_its_old_cluster(make, tmp_path):
    cluster = make("a", "b", "c")
    cluster.start("a", "b", "c")
    put(cluster, "a", b"old")
    gone = next(name for name in "abc" if name != cluster.leader())
    cluster.stop(gone)
    back_up(tmp_path, gone)
    restore_in_place(cluster, tmp_path, gone)
    with pytest.raises(ConfigError, match="has already been bootstrapped"):
        cluster.start(gone)


def test_all_members_restored_from_a_backup_begin_a_new_cluster(make, tmp_path):
    cluster = make("a", "b", "c")
    cluster.start("a", "b", "c")
    put(cluster, "a", b"old")
    for name in "abc":
        cluster.stop(name)
    back_up(tmp_path, "a")
    for name in "abc":
        restore_in_place(cluster, tmp_path, name)
    cluster.start("a", "b")
    cluster.start("c")
    assert [get(cluster, name, b"old").count for name in "abc"] == [1, 1, 1]
    cluster.stop("c")
    cluster.start("c")


def test_a_member_with_another_token_stays_alone(make):
    cluster = make("a", "b")
    first, second = cluster.make("a"), cluster.make("b", initial_cluster_token="other")

    async def start_both():
        tasks = [asyncio.ensure_future(server.start()) for server in (first, second)]
        done, _ = await asyncio.wait(tasks, timeout=2.0)
        for task in tasks:
            task.cancel()
        return len(done)

    assert cluster.run(start_both()) == 0
    assert "cluster ID mismatch" in cluster.log_of("a") + cluster.log_of("b")


def test_force_new_cluster_lets_the_last_member_continue_alone(make):
    cluster = make("a", "b", "c")
    cluster.start("a", "b", "c")
    put(cluster, "a", b"kept")
    others = sorted(m.ID for m in members(cluster, "a") if m.name != "a")
    for name in "cba":
        cluster.stop(name)
    cluster.start("a", force_new_cluster=True)
    assert [m.name for m in members(cluster, "a")] == ["a"]
    assert get(cluster, "a", b"kept").count == 1
    put(cluster, "a", b"more")
    cluster.stop("a")
    cluster.start("a")
    assert get(cluster, "a", b"more").count == 1
    assert [m.name for m in members(cluster, "a")] == ["a"]
    [line] = [line for line in cluster.log_of("a").splitlines() if "--force-new-cluster" in line]
    warning = json.loads(line)
    assert warning["level"] == "warn"
    assert [int(each, 16) for each in warning["removed-member-ids"]] == others


def test_a_learner_serves_little_until_it_is_promoted(make):
    cluster = make("a", "b")
    alone = f"a={cluster.peer_urls['a']}"
    cluster.start("a", initial_cluster=alone, strict_reconfig_check=False)
    request = wire.MemberAddRequest(peerURLs=[cluster.peer_urls["b"]], isLearner=True)
    added = cluster.call("a", CLUSTER + b"MemberAdd", request, wire.MemberAddResponse).member
    cluster.start("b", initial_cluster_state="existing", strict_reconfig_check=False)
    put(cluster, "a", b"k")
    wait_for(lambda: get(cluster, "b", b"k", serializable=True).count == 1)
    read = (KV + b"Range", kv.RangeRequest(key=b"k"), kv.RangeResponse)
    assert refusal(cluster, "b", *read) == "etcdserver: rpc not supported for learner"
    write = (KV + b"Put", kv.PutRequest(key=b"k"), kv.PutResponse)
    assert refusal(cluster, "b", *write) == "etcdserver: rpc not supported for learner"
    status = maintenance.StatusRequest()
    answer = cluster.call("b", MAINTENANCE + b"Status", status, maintenance.StatusResponse)
    assert answer.isLearner and answer.leader == cluster.engine("a").member.id
    promote = wire.MemberPromoteRequest(ID=added.ID)
    cluster.call("a", CLUSTER + b"MemberPromote", promote, wire.MemberPromoteResponse)
    wait_for(lambda: not cluster.engine("b").member.is_learner)
    assert get(cluster, "b", b"k").count == 1
    again = (CLUSTER + b"MemberPromote", promote, wire.MemberPromoteResponse)
    assert refusal(cluster, "b", *again) == "etcdserver: can only promote a learner member"


def test_move_leader_transfers_leadership(make):
    cluster = make("a", "b", "c")
    cluster.start("a", "b", "c")
    leader = cluster.leader()
    other = next(name for name in "abc" if name != leader)
    move = maintenance.MoveLeaderRequest(targetID=cluster.engine(other).member.id)
    path, kind = MAINTENANCE + b"MoveLeader", maintenance.MoveLeaderResponse
    assert refusal(cluster, other, path, move, kind) == "etcdserver: not leader"
    cluster.call(leader, path, move, kind)
    assert cluster.leader() == other
    bad = maintenance.MoveLeaderRequest(targetID=99)
    assert refusal(cluster, other, path, bad, kind) == "etcdserver: bad leader transferee"


def test_metrics_show_the_leader_and_the_version(make):
    cluster = make("a", "b", "c")
    cluster.start("a", "b", "c")
    leader = cluster.leader()
    wait_for(lambda: all(cluster.engine(n).member.membership.version for n in "abc"))
    for name in "abc":
        # Rendering reads the database, which only the member's loop thread may do.
        with closing(HTTPConnection(*cluster.servers[name].client_addresses[0], timeout=10)) as web:
            web.request("GET", "/metrics")
            text = web.getresponse().read().decode()
        member_id = f"{cluster.engine(name).member.id:x}"
        for line in (
            "etcd_server_has_leader 1",
            f"etcd_server_is_leader {int(name == leader)}",
            "etcd_server_is_learner 0",
            "etcd_server_leader_changes_seen_total 1",
            f'etcd_server_id{{server_id="{member_id}"}} 1',
            'etcd_cluster_version{cluster_version="3.5"} 1',
            "etcd_server_learner_promote_successes 0",
            "etcd_server_read_indexes_failed_total 0",
        ):
            assert f"\n{line}\n" in text, line


def test_v2_stats_distinguish_the_leader_from_followers(make):
    cluster = make("a", "b", "c")
    cluster.start("a", "b", "c")
    leader = cluster.leader()
    ids = {name: f"{cluster.engine(name).member.id:x}" for name in "abc"}
    for name in "abc":
        status, body = cluster.http(name, "/v2/stats/leader")
        if name != leader:
            assert (status, body) == (403, {"message": "not current leader"})
            continue
        assert body["leader"] == ids[leader]
        assert set(body["followers"]) == {ids[other] for other in "abc" if other != leader}
    status, body = cluster.http(leader, "/v2/members/leader")
    assert (status, body["name"]) == (200, leader)


def test_v2_writes_do_not_wait_for_an_initial_member_that_starts_late(make):
    """The leader decides what the member may receive before it has reported its kind."""
    cluster = make("a", "b", "c")
    cluster.start("a", "b")
    assert cluster.http("a", "/v2/keys/k", "value=1")[0] == 201
    put(cluster, "a", b"/l")
    assert cluster.http("b", "/v2/keys/l")[0] == 200
    cluster.start("c")
    for name in "abc":
        status, body = cluster.http(name, f"/v2/keys/{name}", "value=1")
        assert (status, body["action"]) == (201, "set")
    assert cluster.http("c", "/v2/keys/k?quorum=true")[1]["node"]["value"] == "1"


def test_a_leader_with_a_full_disk_sends_a_snapshot_to_a_new_member(make, monkeypatch):
    """If this needed a temporary file, a member that lost its disk could not be replaced."""
    monkeypatch.setattr(disk_space, "MARGIN_BYTES_MAX", 1 << 60)
    monkeypatch.setattr(disk_space, "MARGIN_PART", 1)
    opened = []
    plain = SnapshotStream.open
    monkeypatch.setattr(SnapshotStream, "open", lambda *of: opened.append(of) or plain(*of))
    cluster = make("a", "b")
    settings = {"snapshot_count": 20, "snapshot_catchup_entries": 5, "strict_reconfig_check": False}
    cluster.start("a", initial_cluster=f"a={cluster.peer_urls['a']}", **settings)
    for number in range(100):
        put(cluster, "a", b"key%d" % number, bytes(10_000))
    request = wire.MemberAddRequest(peerURLs=[cluster.peer_urls["b"]])
    cluster.call("a", CLUSTER + b"MemberAdd", request, wire.MemberAddResponse)
    cluster.start("b", initial_cluster_state="existing", **settings)
    assert get(cluster, "b", b"key", range_end=b"l", count_only=True).count == 100
    assert len(opened) == 1
    wait_for(lambda: not cluster.engine("a").opened.backend._views.open)


def test_a_member_logs_that_it_is_waiting_for_its_peers(make, monkeypatch):
    monkeypatch.setattr(ServerConfig, "request_timeout_s", 0.5)
    cluster = make("a", "b", "c")
    start = asyncio.run_coroutine_threadsafe(cluster.make("a").start(), cluster._loop)
    wait_for(lambda: "failed to publish local member to cluster" in cluster.log_of("a"))
    monkeypatch.undo()
    cluster.start("b")
    start.result(10.0)


def test_a_new_cluster_takes_over_the_hosts_of_an_old_one(make, tmp_path):
    """One member of the old one still runs, and knows another history."""
    cluster = make("a", "b", "c")
    cluster.start("a", "b", "c")
    for number in range(5):
        put(cluster, "c", b"old%d" % number)
    for name in "ab":
        cluster.stop(name)
        shutil.rmtree(tmp_path / name)
    settings = {"initial_cluster_token": "new", "initial_corrupt_check": True}
    cluster.start("a", "b", **settings)
    leader = next(name for name in "ab" if cluster.engine(name).member.is_leader)
    cluster.run(cluster.servers[leader]._parts.corruption_check.check())
    put(cluster, leader, b"new")  # behind an alarm, if there was one
    status = maintenance.StatusRequest()
    answer = cluster.call(leader, MAINTENANCE + b"Status", status, maintenance.StatusResponse)
    assert answer.errors == []
    cluster.stop("c")
    shutil.rmtree(tmp_path / "c")
    cluster.start("c", **settings)
    assert get(cluster, "c", b"new").count == 1


def test_members_reach_each_other_over_socket_files(make, tmp_path):
    cluster = make("a", "b", "c")
    cluster.peer_urls = {name: f"unix://{tmp_path}/{name}.sock" for name in "abc"}
    cluster.start("a", "b", "c")
    for name in "abc":
        put(cluster, name, name.encode())
    request = lease.LeaseGrantRequest(ID=7, TTL=60)
    cluster.call("a", LEASE + b"LeaseGrant", request, lease.LeaseGrantResponse)
    assert [renewals(cluster, name, [7])[0].TTL for name in "abc"] == [60, 60, 60]
    cluster.stop("c")
    shutil.rmtree(tmp_path / "c")
    with pytest.raises(ConfigError, match="has already been bootstrapped"):
        cluster.start("c")
