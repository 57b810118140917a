"""`etcd --bootstrap-only` creates an initial member's data directory, once."""

import asyncio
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
from testkit.ports import free_port

LOG = Logger(level="fatal", style="json", outputs=())


def bootstrap(path, *flags):
    config = load_config([f"--data-dir={path}", "--bootstrap-only", *flags], {})
    asyncio.run(DataOnDisk(config, LOG).bootstrap_only())
    return config


def log_of(member):
    log = member.node.raft.log
    entries = log.slice(1, log.last_index() + 1, 1 << 30)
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
