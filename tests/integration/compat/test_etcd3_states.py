"""The drop-in's behavior in unusual cluster states."""

import os
import uuid

import pytest

import petcd
import petcd.compat.etcd3 as etcd3
from petcd.client import methods
from petcd.client.errors import NO_LEADER
from tests.support.clients.fake_servers import serving

serve = pytest.fixture(serving, name="serve")


def test_a_call_fails_while_there_is_no_leader(serve):
    server = serve().unary(methods.PUT, lambda call, body: call.fail(14, NO_LEADER)).start()
    failed = pytest.raises(etcd3.exceptions.ConnectionFailedError)
    with etcd3.client(*server.address, timeout=3) as client, failed:
        client.put("a", "1")


def test_a_lease_is_not_refreshed_while_there_is_no_leader(serve):
    """The call fails instead of hanging, even without a timeout."""

    def refuse(call):
        call.on_message = lambda body: call.finish(14, NO_LEADER)

    server = serve().stream(methods.LEASE_KEEP_ALIVE, refuse).start()
    failed = pytest.raises(etcd3.exceptions.ConnectionFailedError)
    with etcd3.client(*server.address) as client, failed:
        list(client.refresh_lease(7))


def test_a_lock_is_waited_for_though_the_history_of_its_holder_is_compacted():
    with petcd.Server() as server, etcd3.client(port=server.port) as client:
        with client.lock("name"):
            client.put("a", "1")
            client.put("a", "2")
            client.compact(client.get("a")[1].mod_revision)
            assert not client.lock("name").acquire(timeout=0.05)
        assert client.lock("name").acquire(timeout=5)


@pytest.mark.parametrize("timeout", [None, 60])
def test_a_lock_is_still_waited_for_if_its_watch_is_not_created_in_time(timeout):
    class Client(etcd3.Etcd3Client):
        def watch_once(self, *args, **kwargs):
            server.pause()
            try:
                return super().watch_once(*args, **kwargs)
            finally:
                server.resume()
                holder.release()

    with petcd.Server() as server, Client(port=server.port) as client:
        holder = client.lock("name")
        holder.acquire()
        client.watcher.timeout = 0.05
        assert client.lock("name").acquire(timeout)


def test_a_with_statement_releases_a_lock_that_a_subclass_has_acquired():
    class Lock(etcd3.Lock):
        def acquire(self, timeout=10):
            return self.etcd_client.put_if_not_exists(self.key, self.uuid)

    with petcd.Server() as server, etcd3.client(port=server.port) as client:
        with Lock("name", etcd_client=client) as lock:
            assert lock.is_acquired()
        assert not lock.is_acquired()


def test_the_value_of_a_lock_depends_on_neither_the_clock_nor_the_mac_address():
    lock = etcd3.locks.Lock("name", etcd_client=None)
    assert uuid.UUID(bytes=lock.uuid).version == 4


def test_a_with_statement_raises_instead_of_running_without_the_lock(monkeypatch):
    monkeypatch.setattr(etcd3.locks, "TIMEOUT_S", 0.05)
    with petcd.Server() as server, etcd3.client(port=server.port) as client:
        with client.lock("name") as holder:
            with pytest.raises(etcd3.exceptions.LockTimedOut, match="'name'"), client.lock("name"):
                pytest.fail("the block runs without the lock")
            assert holder.is_acquired()
        assert not holder.is_acquired()


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_a_child_that_leaves_the_with_block_does_not_release_the_lock():
    with petcd.Server() as server, etcd3.client(port=server.port) as client:
        with client.lock("name") as lock:
            if (child := os.fork()) == 0:
                try:
                    lock.__exit__(None, None, None)
                finally:
                    os._exit(0)
            os.waitpid(child, 0)
            assert lock.is_acquired()
        assert not lock.is_acquired()


@pytest.mark.slow
def test_a_call_to_a_frozen_member_fails_and_the_next_call_uses_another_member():
    with petcd.Server(members=3) as server:
        members = sorted(server.members, key=server.leader().__eq__)
        endpoints = [server.endpoints[server.members.index(name)] for name in members]
        with etcd3.client(endpoints=endpoints, timeout=20) as client:
            client.put("a", "1")
            server.pause(members[0])
            with pytest.raises(etcd3.exceptions.ConnectionFailedError):  # not a timeout
                client.get("a")
            assert client.get("a")[0] == b"1"
