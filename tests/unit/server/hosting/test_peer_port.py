"""Which responses of another member's peer port are trusted."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from petcd.base.scheduler import Scheduler
from petcd.core.cluster import MemberInfo, MemberNotFound
from petcd.core.lease import LeaseNotFound
from petcd.server.config.settings import default_config
from petcd.server.hosting.peer_port import PeerPort
from petcd.server.lease_renewal import parse_renewal, parse_time_to_live
from petcd.server.membership.conf_changes import parse_promotion
from petcd.server.peers.rafthttp.remote_requests import ClusterMembers
from petcd.transport.http1.client import HttpClient
from tests.support.raft.peer_endpoints import Lines
from tests.support.raft.peer_fakes import FakeClient, response

OURS = (b"x-etcd-cluster-id", b"9")
OTHER = (b"x-etcd-cluster-id", b"a")


@pytest.mark.parametrize(
    ("headers", "hears", "status"),
    [([OURS], False, 404), ([OTHER], True, 0), ([], False, 0), ([], True, 404)],
    ids=["ours", "another one's", "of nobody known", "of whom we hear at this URL"],
)
def test_only_the_leader_of_this_cluster_can_report_a_lease_as_missing(
    tmp_path, headers, hears, status
):
    """Older members, and those of etcd, do not say of which cluster they are."""
    told = []

    async def ask():
        config = default_config(str(tmp_path))
        executor = ThreadPoolExecutor(1)
        members = {2: MemberInfo(2, ("http://127.0.0.1:1",))}
        membership = SimpleNamespace(local_id=1, cluster_id=9, get=members.get)
        port = PeerPort(
            config=config,
            opened=Mock(member=Mock(membership=membership), restored_checksum=0),
            client=HttpClient(1.0),
            scheduler=Scheduler(asyncio.get_running_loop(), lambda: 0.0),
            log=Lines(),
            executor=executor,
            snap_directory=str(tmp_path),
            on_removed=pytest.fail,
            on_call=lambda caller: None,
            on_id_removed=lambda url: None,
            on_other_cluster=lambda url: None,
            die=pytest.fail,
            audit=None,
        )
        client = FakeClient()
        client.answer = lambda *_: response(404, b"lease not found\n", *headers)
        port.members = ClusterMembers(client, 9)
        port.network.is_streaming_from = lambda member_id, url: hears
        port.ask(2, "/leases", b"x", 5.0, lambda *answer: told.append(answer[0]))
        await asyncio.gather(*port._tasks)
        await port.stop()
        executor.shutdown()

    asyncio.run(ask())
    assert told == [status]


def test_a_404_from_a_proxy_does_not_mean_that_the_lease_is_missing():
    """It may not know the path, or the host; the leader is asked again."""
    assert parse_renewal(404, b"lease not found\n") == 0
    assert isinstance(parse_time_to_live(7, 404, b"lease not found\n"), LeaseNotFound)
    with pytest.raises(MemberNotFound):
        parse_promotion(7, 404, b"membership: ID not found\n")
    for page in (b"404 page not found\n", b"<html>Not Found</html>", b""):
        assert parse_renewal(404, page) is None
        assert parse_time_to_live(7, 404, page) is None
        assert parse_promotion(7, 404, page) is None
