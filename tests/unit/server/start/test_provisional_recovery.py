"""A forced recovery stays provisional until a client writes, and its record says so."""

from contextlib import closing
from dataclasses import replace

import pytest

from petcd.core.member import apply, writes
from petcd.core.member.user_requests import AUTHENTICATE, ROLE_ADD
from petcd.core.raft.types import ConfChange, ConfChangeType
from petcd.server.start.record import Recovery, read_record, resume_recovery
from petcd.storage.datadir import DataDir
from petcd.wire.auth import AuthRoleAddRequest
from petcd.wire.fast.hot import internal_request, parse_internal
from petcd.wire.kv import PutRequest
from petcd.wire.lease import LeaseGrantRequest, LeaseRevokeRequest
from petcd.wire.stamp import OWN_MARK
from tests.unit.server.test_v2_in_order import Queue

PUT = PutRequest(key=b"k").encode()
AUTH_STATUS, USER_LIST = 1013, 1107


class Forced:
    """A cluster whose member a is recovered. Only its record is on a disk."""

    def __init__(self, cluster, directory):
        self.v2, self.cluster, self.directory = Queue(cluster), cluster, directory
        self.node = cluster["a"]

    def recover(self, **settings):
        self.cluster.run(0.1)
        for name in "bc":
            self.cluster.stop(name)
        self.restart(force_new_cluster=True, **settings)
        assert self.state is Recovery.PROVISIONAL

    def restart(self, *, force_new_cluster=False, has_record=True, **settings):
        self.cluster.stop("a")
        self.node.config = replace(
            self.node.config, force_new_cluster=force_new_cluster, **settings
        )
        self.cluster.start("a")
        if has_record:
            resume_recovery(self.directory, self.node.member)
        self.cluster.run_until(lambda: self.node.published, 10.0)

    def request(self, kind, body=b"", *, times=1, is_own=False):
        runtime, outcomes = self.node.engine.runtime, []
        propose = runtime.propose_own if is_own else runtime.propose
        for _ in range(times):
            request_id = runtime.next_request_id()
            propose(request_id, internal_request(request_id, kind, body), list.append, outcomes)
        self.cluster.run_until(lambda: len(outcomes) == times)

    @property
    def state(self):
        state = read_record(self.directory).recovery
        assert (self.node.member.fork is not None) == (state is Recovery.PROVISIONAL)
        return state


@pytest.fixture
def forced(in_memory_cluster, tmp_path):
    with closing(DataDir(path=str(tmp_path / "record"))) as directory:
        yield Forced(in_memory_cluster("a", "b", "c"), directory)


def test_a_recovery_stays_provisional_through_the_entries_of_the_member_itself(forced):
    forced.v2.node(forced.v2.send("a", "PUT", "/expiring", "ttl=15"))
    forced.request(apply.LEASE_GRANT, LeaseGrantRequest(ID=1, TTL=15).encode())
    forced.request(apply.PUT, PUT)
    forced.recover(auto_compaction_mode="periodic", auto_compaction_retention="5s")
    forced.request(apply.PUT, PUT, is_own=True)
    forced.cluster.run(30.0)
    log, fork = forced.node.member.log, forced.node.member.fork
    kinds = {parse_internal(entry.data)[1] for entry in log.between(fork.last_index, log.last)}
    assert kinds >= {apply.V2, apply.LEASE_REVOKE, apply.COMPACTION, apply.CLUSTER_MEMBER_ATTR_SET}
    assert forced.state is Recovery.PROVISIONAL


def test_a_recovery_outlasts_requests_that_are_no_writes_and_the_truncation_of_its_log(forced):
    forced.request(apply.PUT, PUT)
    forced.recover(snapshot_count=10, snapshot_catchup_entries=1)
    fork = forced.node.member.fork
    for kind in (apply.ALARM, apply.COMPACTION, AUTHENTICATE, AUTH_STATUS, USER_LIST):
        forced.request(kind, times=20)
    forced.cluster.run(1.0)
    assert forced.node.member.log.compacted > fork.last_index
    forced.restart()
    assert forced.state is Recovery.PROVISIONAL and forced.node.member.fork == fork


@pytest.mark.parametrize(
    ("kind", "body"),
    [
        (apply.PUT, PutRequest(key=b"k", value=OWN_MARK)),
        (apply.LEASE_REVOKE, LeaseRevokeRequest(ID=1)),
        (ROLE_ADD, AuthRoleAddRequest(name="role")),
    ],
)
def test_a_clients_write_makes_a_recovery_final(forced, kind, body):
    forced.recover()
    forced.request(kind, body.encode())
    assert forced.state is Recovery.ACCEPTED
    forced.restart()
    assert forced.state is Recovery.ACCEPTED


@pytest.mark.parametrize("is_change", [False, True])
def test_no_write_or_membership_change_reaches_the_log_before_the_record(forced, is_change):
    def disk_fails():
        raise OSError

    forced.recover()
    member = forced.node.member
    member.on_accept, last = disk_fails, member.log.last
    with pytest.raises(OSError):
        if is_change:
            member.propose_conf_change(ConfChange(ConfChangeType.ADD_LEARNER_NODE, 9, b"{}", 2))
        else:
            member.propose([internal_request(1, apply.PUT, PUT)])
    assert member.log.last == last and forced.state is Recovery.PROVISIONAL


def test_a_recovery_of_0_7_0_gets_its_record_however_many_entries_follow(forced):
    forced.request(apply.PUT, PUT)
    forced.cluster.run(0.1)
    written = writes.last_write(forced.node.member.log)
    for name in "bc":
        forced.cluster.stop(name)
    forced.restart(force_new_cluster=True, has_record=False, snapshot_count=100_000)
    forced.request(apply.ALARM, times=10_001)
    forced.restart()
    assert forced.state is Recovery.PROVISIONAL and forced.node.member.fork.last_write == written


def test_a_write_after_a_rollback_to_0_7_0_makes_a_recovery_final(forced):
    forced.recover()
    forced.restart(has_record=False)
    forced.request(apply.PUT, PUT)
    forced.restart()
    assert forced.state is Recovery.ACCEPTED
