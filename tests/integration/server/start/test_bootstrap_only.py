"""`etcd --bootstrap-only` creates an initial member's data directory, once."""

import asyncio
import socket
import subprocess
import sys
from contextlib import closing

import pytest

from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import load_config
from petcd.server.observability.log import Logger
from petcd.server.start.bootstrap import restart
from petcd.server.start.data_on_disk import DataOnDisk
from petcd.server.start.initial_cluster import bootstrap_members, identity_of
from petcd.server.start.opening import Opening
from petcd.storage.datadir import UNFINISHED, DataDir
from petcd.storage.errors import DataDirLocked
from petcd.storage.memory import MemoryBackend, MemoryStore
from petcd.storage.wal.memory import MemoryWal
from petcd.transport import name_lookups
from testkit.polling import wait_until
from testkit.ports import free_port

LOG = Logger(level="fatal", style="json", outputs=())


def bootstrap(path, *flags):
    config = load_config([f"--data-dir={path}", "--bootstrap-only", *flags], {})
    asyncio.run(DataOnDisk(config, LOG).bootstrap_only())
    return config


def log_of(member):
    log = member.log
    entries = log.between(0, log.last)
    return member.membership.cluster_id, log.committed, [(e.term, e.type, e.data) for e in entries]


def stored_log(config):
    with closing(DataDir(path=config.data_dir)) as data_dir:
        opened = restart(config, data_dir, LOG, lambda rows: None)
        with closing(opened.wal), closing(opened.backend):
            return log_of(opened.member)


def test_a_repeated_run_keeps_the_data_and_another_directory_gets_another_cluster_id(tmp_path):
    first = stored_log(bootstrap(tmp_path / "a"))
    assert stored_log(bootstrap(tmp_path / "a")) == first
    assert stored_log(bootstrap(tmp_path / "b"))[0] != first[0]


def test_the_log_equals_the_log_of_an_ordinary_bootstrap(tmp_path):
    own, other = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
    members = f"--initial-cluster=default={own},other={other}"
    config = bootstrap(tmp_path, f"--initial-advertise-peer-urls={own}", members)
    listed = bootstrap_members(config)
    ordinary = Opening(config, lambda limit: 0).found(
        MemoryWal(b""), MemoryBackend(MemoryStore()), identity_of(config, listed), listed
    )
    assert stored_log(config) == log_of(ordinary.member)


def test_an_interrupted_run_can_be_repeated(tmp_path):
    (tmp_path / UNFINISHED / "snap").mkdir(parents=True)
    assert stored_log(bootstrap(tmp_path))[1] == 1


def test_the_directory_of_a_waiting_member_is_used_only_after_the_member_has_stopped(tmp_path):
    with closing(DataDir(path=str(tmp_path))), pytest.raises(DataDirLocked):
        bootstrap(tmp_path)
    assert stored_log(bootstrap(tmp_path))[1] == 1


def test_a_member_that_has_reached_a_cluster_does_not_bootstrap(tmp_path):
    DataDir(path=str(tmp_path)).close()
    (tmp_path / "member" / "join").write_text('{"cluster_id": 1, "old_id": 0, "wants_vote": true}')
    with pytest.raises(ConfigError, match="already exists"):
        bootstrap(tmp_path)


@pytest.mark.slow
def test_a_member_that_waits_for_its_quorum_prevents_a_bootstrap(tmp_path):
    peer_port = free_port()
    client, peer, lost = (f"http://127.0.0.1:{p}" for p in (free_port(), peer_port, free_port()))
    command = [sys.executable, "-m", "petcd.cli.etcd", f"--data-dir={tmp_path}/survivor"]
    command += [f"--{way}-client-urls={client}" for way in ("listen", "advertise")]
    command += [f"--{way}-peer-urls={peer}" for way in ("listen", "initial-advertise")]
    command += [f"--initial-cluster=default={peer},lost={lost}"]
    flags = (f"--join={client}", f"--initial-advertise-peer-urls=http://127.0.0.2:{peer_port}")

    def is_waiting():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", peer_port)) == 0

    with subprocess.Popen(command) as survivor:
        try:
            wait_until(is_waiting)
            with pytest.raises(ConfigError, match=f"not bootstrapping: .*({peer}|{client})"):
                bootstrap(tmp_path / "new", *flags)
        finally:
            survivor.kill()
    assert stored_log(bootstrap(tmp_path / "new", *flags))[1] == 1


@pytest.mark.parametrize("code", [socket.EAI_NONAME, socket.EAI_AGAIN])
@pytest.mark.parametrize("host", ["petcd-1", "petcd-1.petcd-members.shop.svc", "m2.example.com"])
def test_a_dns_outage_counts_as_absence_only_for_containers(tmp_path, monkeypatch, host, code):
    def fail(name):
        future = asyncio.get_running_loop().create_future()
        future.set_exception(socket.gaierror(code, "lookup failed"))
        return future

    monkeypatch.setattr(name_lookups, "look_up_in_thread", fail)
    if (host, code) == ("m2.example.com", socket.EAI_AGAIN):
        with pytest.raises(ConfigError, match="cannot rule out"):
            bootstrap(tmp_path, f"--join=http://{host}:2379")
    else:
        assert stored_log(bootstrap(tmp_path, f"--join=http://{host}:2379"))[1] == 1
