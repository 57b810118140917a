"""A running member replaces its database file without disk work on its event loop."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from petcd.client.errors import ClientError
from petcd.storage.lmdb import backend, database_file
from petcd.wire import cluster as wire
from petcd.wire import kv, maintenance
from testkit.polling import wait_until
from tests.support.members.server_cluster import ServerCluster

pytestmark = pytest.mark.slow

SETTINGS = {"snapshot_count": 20, "snapshot_catchup_entries": 5, "strict_reconfig_check": False}


@pytest.fixture
def cluster(tmp_path):
    made = ServerCluster(str(tmp_path), ("a", "b"))
    made.start("a", initial_cluster=f"a={made.peer_urls['a']}", **SETTINGS)
    for number in range(50):
        put(made, b"key%d" % number)
    yield made
    made.close()


@pytest.fixture
def steps(cluster, monkeypatch):
    """The slow steps of a replacement that have run, and whether each ran on the event loop."""
    seen = set()

    def record(owner, name):
        def run(*arguments):
            seen.add((name, threading.current_thread() is cluster._thread))
            return plain(*arguments)

        plain = getattr(owner, name)
        monkeypatch.setattr(owner, name, run)

    record(backend, "replace_database")
    record(backend.Views, "close_replaced")
    return seen


def put(cluster, key):
    request = kv.PutRequest(key=key, value=b"v")
    cluster.call("a", b"/etcdserverpb.KV/Put", request, kv.PutResponse)


def count(cluster, name):
    request = kv.RangeRequest(key=b"k", range_end=b"l")
    return len(cluster.call(name, b"/etcdserverpb.KV/Range", request, kv.RangeResponse).kvs)


def defragment(cluster):
    path, request = b"/etcdserverpb.Maintenance/Defragment", maintenance.DefragmentRequest()
    cluster.call("a", path, request, maintenance.DefragmentResponse, 60)


def test_workers_rename_and_free_the_files_of_a_defragmentation(cluster, steps):
    defragment(cluster)
    assert steps == {("replace_database", False), ("close_replaced", False)}


def test_workers_rename_and_free_the_files_of_a_snapshot(cluster, steps):
    request = wire.MemberAddRequest(peerURLs=[cluster.peer_urls["b"]])
    cluster.call("a", b"/etcdserverpb.Cluster/MemberAdd", request, wire.MemberAddResponse)
    cluster.start("b", initial_cluster_state="existing", **SETTINGS)
    assert count(cluster, "b") == 50
    wait_until(lambda: not cluster.engine("b").opened.backend._retired[-1].replaced)
    assert steps == {("replace_database", False), ("close_replaced", False)}


@pytest.mark.parametrize("stops", [False, True])
@pytest.mark.parametrize("step", [(database_file, "rest"), (backend, "PageGuard")])
def test_writes_before_and_after_the_rename_are_kept(cluster, monkeypatch, step, stops):
    reached, resumed, plain = threading.Event(), threading.Event(), getattr(*step)
    monkeypatch.setattr(*step, lambda *of: (reached.set(), resumed.wait(60), plain(*of))[-1])
    with ThreadPoolExecutor() as pool:
        defragmented = pool.submit(defragment, cluster)
        assert reached.wait(60)
        put(cluster, b"key written meanwhile")
        assert count(cluster, "a") == 51
        if stops:
            operations = cluster.engine("a").storage.maintenance
            stopped = pool.submit(cluster.stop, "a")
            wait_until(lambda: operations._is_stopped, 60)
        resumed.set()
        with suppress(*((ClientError, OSError) if stops else ())):
            defragmented.result()
    if stops:
        stopped.result()
    else:
        cluster.stop("a")
    cluster.start("a", **SETTINGS)
    assert count(cluster, "a") == 51
