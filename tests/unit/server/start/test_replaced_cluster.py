"""When a cluster that `petcd recover` made replaces its old cluster."""

from types import SimpleNamespace
from unittest.mock import Mock

from petcd.core.cluster.identity import Data
from petcd.core.member import apply
from petcd.server.hosting.second_clusters import SecondClusters
from petcd.server.start.local import from_member
from petcd.wire.fast.hot import internal_request
from petcd.wire.kv import PutRequest
from petcd.wire.lease import LeaseRevokeRequest
from tests.support.members.startup_fakes import StoredMember, config_of, url


def test_only_a_write_that_succeeds_counts_and_a_restart_finds_it_in_the_log(in_memory_cluster):
    cluster = in_memory_cluster("a")
    node = cluster["a"]
    cluster.run_until(lambda: node.published)
    node.member.applier.timeline.recover_as(node.member.membership.cluster_id)
    node.engine.storage.committer.commit_now()
    cluster.stop("a")
    cluster.start("a")
    member, runtime, outcomes = node.member, node.engine.runtime, []
    requests = (apply.ALARM, b""), (apply.LEASE_REVOKE, LeaseRevokeRequest(ID=1).encode())
    for kind, body in requests:
        request_id = runtime.next_request_id()
        runtime.propose(request_id, internal_request(request_id, kind, body), list.append, outcomes)
    cluster.run_until(lambda: len(outcomes) == 2)
    assert not from_member(node.config, Data.LOADED, member).replaces

    member.propose([internal_request(1, apply.PUT, PutRequest(key=b"k").encode())])
    assert not member.applier.timeline.replaced()
    assert from_member(node.config, Data.LOADED, member).replaces == {member.timeline_id}
    cluster.run(1.0)
    assert member.applier.timeline.replaced() == {member.timeline_id}


def test_a_cluster_that_has_retired_this_member_is_asked_whether_it_replaces_it():
    asked = []
    second = SecondClusters(
        config_of(), StoredMember().membership, Mock(), Mock(), lambda: 0.0, asked.append
    )
    for number, retired in ((8, {}), (9, {b"x-petcd-retired": b"true"})):
        headers = {b"x-server-from": b"9", b"x-peerurls": url(number).encode(), **retired}
        second.note_call(SimpleNamespace(header=headers.get))
    assert asked == [url(9)]
