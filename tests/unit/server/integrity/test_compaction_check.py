"""Who is blamed when the hashes of a compaction differ."""

import asyncio
from types import SimpleNamespace
from typing import Any, cast

import pytest

from petcd.core.cluster import MemberInfo
from petcd.core.mvcc.hashing import HashKV
from petcd.server.integrity.compaction_check import CompactionCheck
from petcd.server.integrity.corruption_check import WHOLE_CLUSTER, majority_verdict
from petcd.server.peers.rafthttp.remote_requests import ClusterMembers, PeerHash
from petcd.wire.fast.hot import parse_internal
from petcd.wire.maintenance import AlarmRequest, AlarmType
from tests.support.raft.peer_endpoints import Lines
from tests.support.raft.peer_fakes import FakeClient, response

OWN, TWO, THREE = 1, 2, 3
HASH = HashKV(77, 4, 9)
SAME, OTHER, THIRD = PeerHash(12, 77, 4), PeerHash(12, 5, 4), PeerHash(12, 6, 4)
OLDER = PeerHash(12, 5, 3)


@pytest.mark.parametrize(
    ("two", "three", "corrupt", "is_complete"),
    [
        (SAME, SAME, (), True),
        (SAME, None, (), False),
        (SAME, OLDER, (), False),
        (SAME, OTHER, (THREE,), False),
        (OTHER, OTHER, (OWN,), False),
        (OTHER, THIRD, (WHOLE_CLUSTER,), False),
        (OTHER, None, (WHOLE_CLUSTER,), False),
    ],
)
def test_the_majority_hash_decides_which_member_is_corrupt(
    two: PeerHash, three: PeerHash | None, corrupt: tuple[int, ...], is_complete: bool
) -> None:
    assert majority_verdict(OWN, HASH, {TWO: two, THREE: three}) == (corrupt, is_complete)


class Leader:
    """A leader with the hashes of two compactions; the others are asked for them by HTTP."""

    def __init__(self, answers: dict[tuple[str, int], str]) -> None:
        self.alarms: list[int] = []
        self.asked: list[tuple[str, int]] = []
        members = [MemberInfo(n, (f"http://m{n}:2380",)) for n in (OWN, TWO, THREE)]
        self.member = SimpleNamespace(
            applier=SimpleNamespace(timeline=None),
            id=OWN,
            is_leader=True,
            membership=SimpleNamespace(members=lambda: members, cluster_id=9),
            store=SimpleNamespace(compaction_hashes=[HashKV(70, 1, 4), HASH]),
        )
        client = FakeClient()

        def answer(url: str, target: str, body: bytes) -> Any:
            assert target == "/members/hashkv"
            question = url[7:9], int(body.split(b":")[1][:-1])
            self.asked.append(question)
            known = answers.get(question)
            if known is None:  # as etcd 3.5.1
                return response(400, b"mvcc: required revision has been compacted")
            body = b'{"header":{"revision":12},%s}' % known.encode()
            return response(200, body, (b"x-etcd-cluster-id", b"9"))

        client.answer = answer
        self.check = CompactionCheck(
            cast(Any, self), ClusterMembers(cast(Any, client), 9), Lines(), 1.0
        )

    def next_request_id(self) -> int:
        return 5

    def propose_own(self, request_id: int, data: bytes, finish: Any, context: Any) -> None:
        request = AlarmRequest.decode(parse_internal(data)[2])
        assert request.alarm == AlarmType.CORRUPT
        self.alarms.append(request.memberID)


NEW, OLD = '"hash":77,"compact_revision":4', '"hash":70,"compact_revision":1'


def test_compactions_at_which_all_agreed_are_not_compared_again() -> None:
    leader = Leader({("m2", 9): NEW, ("m3", 9): NEW})
    asyncio.run(leader.check.check())
    assert sorted(leader.asked) == [("m2", 9), ("m3", 9)] and leader.alarms == []
    asyncio.run(leader.check.check())
    assert len(leader.asked) == 2


def test_an_older_compaction_is_compared_if_a_member_lacks_the_newest() -> None:
    leader = Leader({("m2", 9): NEW, ("m2", 4): OLD, ("m3", 4): '"hash":1,"compact_revision":1'})
    asyncio.run(leader.check.check())
    assert leader.alarms == [THREE]


def test_members_that_keep_no_such_hashes_are_not_blamed() -> None:
    leader = Leader({("m2", 9): NEW, ("m2", 4): OLD})
    asyncio.run(leader.check.check())
    assert leader.alarms == []
