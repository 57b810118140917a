"""A forced recovery stays provisional until a client writes."""

from dataclasses import replace

import pytest

from petcd.core.member import apply
from petcd.core.member.forced_recovery import is_provisional
from petcd.server.space_quota import ALARM_PAUSE_S
from petcd.wire.fast.hot import internal_request, parse_internal
from petcd.wire.kv import PutRequest
from petcd.wire.lease import LeaseGrantRequest, LeaseRevokeRequest
from petcd.wire.stamp import OWN_MARK, has_mark
from tests.unit.server.test_v2_in_order import Queue


def recover(cluster, **settings):
    """Stop all members, and restart one with --force-new-cluster. Returns the end of its log."""
    cluster.run(0.1)
    for name in "abc":
        cluster.stop(name)
    node = cluster["a"]
    last_index = node.member.log.last
    node.config = replace(node.config, force_new_cluster=True, **settings)
    cluster.start("a")
    cluster.run_until(lambda: node.published, 10.0)
    assert is_provisional(node.member)
    return last_index


@pytest.fixture
def v2(in_memory_cluster):
    return Queue(in_memory_cluster("a", "b", "c"))


def test_a_recovery_stays_provisional_through_the_entries_of_the_member_itself(v2):
    cluster, runtime = v2.cluster, v2.cluster["a"].engine.runtime
    v2.node(v2.send("a", "PUT", "/expiring", "ttl=15"))
    request_id, grant = runtime.next_request_id(), LeaseGrantRequest(ID=1, TTL=15).encode()
    runtime.propose(
        request_id, internal_request(request_id, apply.LEASE_GRANT, grant), list.append, []
    )
    cluster.put("a", b"key", b"value")
    last_index = recover(cluster, auto_compaction_mode="periodic", auto_compaction_retention="5s")
    cluster["a"].engine.runtime.raise_nospace()
    cluster.run(30.0 + ALARM_PAUSE_S)
    member = cluster["a"].member
    entries = map(member.log.entry, range(last_index + 1, member.log.last + 1))
    payloads = [entry.data for entry in entries if entry.data and not entry.type]
    assert all(has_mark(data, OWN_MARK) for data in payloads)
    assert {parse_internal(data)[1] for data in payloads} >= {
        *(apply.V2, apply.LEASE_REVOKE, apply.ALARM),
        *(apply.COMPACTION, apply.CLUSTER_MEMBER_ATTR_SET),
    }
    assert is_provisional(member)


@pytest.mark.parametrize("kind", [apply.PUT, apply.TXN, apply.LEASE_GRANT])
def test_a_marked_entry_of_any_kind_is_no_write(v2, kind):
    recover(v2.cluster)
    node, outcome = v2.cluster["a"], []
    body = {apply.PUT: PutRequest(key=b"k"), apply.LEASE_GRANT: LeaseGrantRequest(ID=1, TTL=9)}
    request_id = node.engine.runtime.next_request_id()
    data = internal_request(request_id, kind, body[kind].encode() if kind in body else b"")
    node.engine.runtime.propose_own(request_id, data, list.append, outcome)
    v2.cluster.run_until(lambda: outcome)
    assert not isinstance(outcome[0], Exception) and is_provisional(node.member)


def test_a_clients_lease_revocation_makes_a_recovery_final(v2):
    recover(v2.cluster)
    node, outcome = v2.cluster["a"], []
    request_id = node.engine.runtime.next_request_id()
    data = internal_request(request_id, apply.LEASE_REVOKE, LeaseRevokeRequest(ID=1).encode())
    node.engine.runtime.propose(request_id, data, list.append, outcome)
    v2.cluster.run_until(lambda: outcome)
    assert not is_provisional(node.member)


@pytest.mark.parametrize("value", [b"value", OWN_MARK])
def test_a_clients_write_makes_a_recovery_final(v2, value):
    recover(v2.cluster)
    outcome = v2.cluster.put("a", b"key", value)
    v2.cluster.run_until(lambda: outcome)
    assert not is_provisional(v2.cluster["a"].member)
