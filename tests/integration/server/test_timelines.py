"""The timeline ID of whole members on loopback: which members agree on it, and what changes it."""

import asyncio
import shutil

import pytest

from petcd.core.cluster.membership import CLUSTER
from petcd.core.member.timeline import TIMELINE_KEY
from petcd.server.config.settings import load_config
from petcd.server.offline.restore import restore
from petcd.server.offline.snapshot import save_snapshot
from petcd.server.start.identity import MemberRemoved
from petcd.server.start.opening import DataUnusable
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.wire import cluster as wire
from petcd.wire.kv import PutRequest, PutResponse
from testkit.polling import wait_until
from testkit.requests import PUT
from tests.support.members.server_cluster import ServerCluster

pytestmark = pytest.mark.slow


@pytest.fixture
def cluster(tmp_path):
    cluster = ServerCluster(str(tmp_path), "ab")
    cluster.start("a", "b")
    yield cluster
    cluster.close()


def timeline(cluster):
    """Returns the timeline ID, which all running members must share."""
    [shared] = {cluster.timeline_id(name) for name in cluster.servers}
    assert shared
    return shared


def stop(cluster):
    for name in list(cluster.servers):
        cluster.stop(name)


def test_a_restart_keeps_the_timeline_and_a_second_bootstrap_does_not(cluster, tmp_path):
    first = timeline(cluster)
    stop(cluster)
    cluster.start("a", "b")
    assert timeline(cluster) == first
    stop(cluster)
    for name in "ab":
        shutil.rmtree(tmp_path / name)
    cluster.start("a", "b")
    assert timeline(cluster) != first


def test_each_restore_of_one_snapshot_starts_another_timeline(cluster, tmp_path):
    seen = {timeline(cluster)}
    stop(cluster)
    snapshot = str(tmp_path / "backup.db")
    save_snapshot(str(tmp_path / "a"), "", snapshot)
    for _ in range(2):
        for name in "ab":
            shutil.rmtree(tmp_path / name)
            restore(snapshot, cluster.make(name).config, False)
        cluster.start("a", "b")
        seen.add(timeline(cluster))
        stop(cluster)
    assert len(seen) == 3


def test_a_member_that_replays_the_log_follows_force_new_cluster_to_its_timeline(cluster, tmp_path):
    first = timeline(cluster)
    stop(cluster)
    cluster.start("a", force_new_cluster=True)
    forced = timeline(cluster)
    assert forced != first
    request = wire.MemberAddRequest(peerURLs=[cluster.peer_urls["b"]], isLearner=True)
    cluster.call("a", b"/etcdserverpb.Cluster/MemberAdd", request, wire.MemberAddResponse)
    shutil.rmtree(tmp_path / "b")
    cluster.start("b", initial_cluster_state="existing")
    assert timeline(cluster) == forced


def test_data_from_before_timelines_uses_the_cluster_id(cluster, tmp_path):
    stop(cluster)
    for name in "ab":
        backend = LmdbBackend(str(tmp_path / name / "member/snap/db"))
        backend.delete(CLUSTER, TIMELINE_KEY)
        backend.commit()
        backend.close()
    cluster.start("a", "b")
    assert timeline(cluster) == cluster.engine("a").member.membership.cluster_id


def test_a_member_that_force_new_cluster_removed_learns_of_its_removal(cluster):
    stop(cluster)
    cluster.start("a", force_new_cluster=True)
    with pytest.raises(MemberRemoved):
        cluster.start("b")


@pytest.fixture
def trio(tmp_path, monkeypatch):
    # On a busy machine, a report may take long.
    monkeypatch.setattr("petcd.server.config.settings.ServerConfig.peer_dial_timeout_s", 15)
    cluster = ServerCluster(str(tmp_path), "abc")
    cluster.start(*"abc", strict_reconfig_check=False)
    yield cluster
    cluster.close()


async def begin(server):
    return asyncio.create_task(server.start())


async def cancel(task):
    task.cancel()
    await asyncio.wait([task])


@pytest.mark.parametrize("restores", [0, 1, 2])
def test_an_old_disk_is_rejected_and_disrupts_no_member(trio, tmp_path, restores):
    def recreate(names):
        stop(trio)
        for name in names:
            shutil.rmtree(tmp_path / name)
            if restores:
                restore(snapshot, trio.make(name).config, False)
        trio.start(*names, strict_reconfig_check=False)

    snapshot = str(tmp_path / "backup.db")
    trio.stop("a")
    save_snapshot(str(tmp_path / "a"), "", snapshot)
    recreate("abc") if restores == 2 else trio.start("a")
    # The old history has another hash at the same revision, and has removed the ID of "a".
    trio.call("c", PUT.encode(), PutRequest(key=b"old"), PutResponse)
    removal = wire.MemberRemoveRequest(ID=trio.engine("a").member.id)
    trio.call("c", b"/etcdserverpb.Cluster/MemberRemove", removal, wire.MemberRemoveResponse)
    recreate("ab")
    trio.call("a", PUT.encode(), PutRequest(key=b"new"), PutResponse)
    url = "http://{}:{}".format(*trio.servers["b"].client_addresses[0])
    join = load_config([f"--join={url}"], {}).join

    stray = trio.run(begin(trio.make("c")))
    try:
        wait_until(lambda: all("different histories" in trio.log_of(name) for name in "abc"))
        trio.stop("a")
        trio.start("a", join=join, initial_corrupt_check=True)
        assert not stray.done() and not trio.engine("c").member.leader_id
        assert not any(trio.servers[name].removed.done() for name in "ab")
    finally:
        trio.run(cancel(stray))
    trio.stop("c")
    with pytest.raises(DataUnusable, match="another history"):
        trio.start("c", join=join)
