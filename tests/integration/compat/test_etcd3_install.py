"""After `install()`, libraries that import `etcd3` themselves run on the drop-in."""

import importlib
import queue
import sys
from types import ModuleType

import pytest

import petcd
import petcd.compat.etcd3 as drop_in

SUBMODULES = "client etcdrpc events exceptions leases locks members transactions utils watch"
RUNS = queue.SimpleQueue()


@pytest.fixture(autouse=True)
def no_etcd3_before_or_after():
    def forget():
        for name in [name for name in sys.modules if name.partition(".")[0] == "etcd3"]:
            del sys.modules[name]

    forget()
    yield
    forget()


@pytest.mark.parametrize("name", SUBMODULES.split())
def test_both_names_of_a_submodule_are_one_module(name):
    drop_in.install()
    drop_in.install()
    ours = importlib.import_module(f"petcd.compat.etcd3.{name}")
    assert importlib.import_module(f"etcd3.{name}") is ours


def test_the_imports_that_applications_use_work():
    drop_in.install()
    import etcd3
    from etcd3.client import KVMetadata, Transactions
    from etcd3.etcdrpc import kv_pb2
    from etcd3.etcdrpc.rpc_pb2 import PutResponse
    from etcd3.events import PutEvent
    from etcd3.watch import WatchResponse

    with petcd.Server() as server, etcd3.client(port=server.port) as client:
        end = etcd3.utils.increment_last_byte(etcd3.utils.to_bytes("a/"))
        responses, _ = client.watch_response("a/", range_end=end)
        lease = client.lease(60)
        assert isinstance(client.put("a/1", "x", lease=lease), PutResponse)
        response = next(responses)
        assert isinstance(response, WatchResponse)
        (event,) = etcd3.utils.response_to_event_iterator([response])
        assert isinstance(event, PutEvent) and event.lease == etcd3.utils.lease_to_id(lease)
        assert isinstance(client.get("a/1")[1], KVMetadata)
        assert isinstance(client.get_response("a/1").kvs[0], kv_pb2.KeyValue)
        assert isinstance(client.transactions, Transactions)


def test_install_fails_if_another_etcd3_is_already_imported():
    other = sys.modules["etcd3"] = ModuleType("etcd3")
    with pytest.raises(RuntimeError, match="already imported"):
        drop_in.install()
    assert sys.modules["etcd3"] is other and "etcd3.events" not in sys.modules


def record_run(word):
    RUNS.put(word)


def test_apscheduler_stores_its_jobs_and_another_scheduler_runs_them():
    drop_in.install()
    from apscheduler.jobstores.base import ConflictingIdError, JobLookupError
    from apscheduler.jobstores.etcd import EtcdJobStore
    from apscheduler.schedulers.background import BackgroundScheduler

    def scheduler(*, paused):
        store = EtcdJobStore(host="127.0.0.1", port=server.port)
        started = BackgroundScheduler(jobstores={"default": store}, timezone="UTC")
        started.start(paused=paused)
        return started

    with petcd.Server() as server, server.client() as client:
        first = scheduler(paused=True)
        try:
            for name in ("kept", "removed"):
                first.add_job(record_run, "interval", [name], seconds=0.05, id=name)
            with pytest.raises(ConflictingIdError):
                first.add_job(record_run, args=["twice"], id="kept")
            first.modify_job("kept", args=["modified"], misfire_grace_time=None)
            first.remove_job("removed")
            with pytest.raises(JobLookupError):
                first.remove_job("removed")
        finally:
            first.shutdown()
        assert [kv.key for kv in client.range(prefix="")] == ["/apscheduler/kept"]
        second = scheduler(paused=False)
        try:
            assert [RUNS.get(timeout=30), RUNS.get(timeout=30)] == ["modified"] * 2
            second.remove_all_jobs()
        finally:
            second.shutdown()
        assert not client.range(prefix="")
