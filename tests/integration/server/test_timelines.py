"""The timeline ID of whole members on loopback: which members agree on it, and what changes it."""

import shutil

import pytest

from petcd.core.cluster.membership import CLUSTER
from petcd.core.member.timeline import TIMELINE_KEY
from petcd.server.start.offline_snapshot import save_snapshot
from petcd.server.start.restore import restore
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.wire import cluster as wire
from tests.support.server_cluster import ServerCluster

pytestmark = pytest.mark.slow


@pytest.fixture
def cluster(tmp_path):
    cluster = ServerCluster(str(tmp_path), "ab")
    cluster.start("a", "b")
    yield cluster
    cluster.close()


def timeline(cluster):
    """Returns the timeline ID, which all running members must share."""
    [shared] = {cluster.engine(name).member.timeline_id for name in cluster.servers}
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
