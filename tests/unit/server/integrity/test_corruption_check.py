"""Which member is corrupt when hashes differ, and what is done about it."""

import asyncio
from collections.abc import Mapping
from types import SimpleNamespace
from typing import Any, cast

import pytest

from petcd.core.cluster import MemberInfo
from petcd.core.mvcc.errors import Compacted
from petcd.server.integrity.corruption_check import (
    Comparison,
    CorruptionCheck,
    agrees_with_majority,
    compare,
    corrupt_members,
    repeat_as_leader,
)
from petcd.server.peers.rafthttp.remote_requests import ClusterMembers, PeerHash
from petcd.server.start.opening import DataUnusable
from petcd.storage.errors import BackendCorrupt
from petcd.transport.http1.client import Unreachable
from petcd.wire.codec import DecodeError
from petcd.wire.fast.hot import parse_internal
from petcd.wire.maintenance import AlarmMember, AlarmRequest, AlarmType
from tests.support.raft.peer_endpoints import Lines
from tests.support.raft.peer_fakes import FakeClient, response

OWN, TWO, THREE = 1, 2, 3
SAME = PeerHash(9, 77, 4)


def guilty(others: Mapping[int, PeerHash | None], after: PeerHash = SAME) -> list[int]:
    return corrupt_members(OWN, Comparison(SAME, after, others))


@pytest.mark.parametrize(
    "said",
    [
        SAME,
        PeerHash(10, 77, 4),
        PeerHash(9, 5, 3),
        None,
    ],
    ids=["the same", "as far as we are now", "compacted less", "no answer"],
)
def test_no_member_is_blamed_without_evidence(said: PeerHash | None) -> None:
    assert guilty({TWO: said}, after=PeerHash(10, 99, 4)) == []


@pytest.mark.parametrize(
    "said",
    [PeerHash(9, 5, 4), PeerHash(11, 77, 4), PeerHash(9, 77, 5)],
    ids=["another hash", "ahead of the leader", "compacted beyond the leader"],
)
def test_a_corrupt_member_is_blamed(said: PeerHash) -> None:
    assert guilty({TWO: said, THREE: SAME}) == [TWO]


def test_a_leader_whose_hash_changes_by_itself_blames_itself() -> None:
    assert guilty({TWO: SAME}, after=PeerHash(9, 5, 4)) == [OWN]


def test_a_starting_member_compares_only_what_has_the_same_compaction() -> None:
    said = {2: SAME, 3: None, 4: PeerHash(9, 5, 3), 5: PeerHash(12, 5, 4)}
    assert compare(SAME, said) == ([3, 4], [5])


@pytest.mark.parametrize(
    ("others", "is_voter", "verdict"),
    [
        ([SAME, PeerHash(9, 5, 4)], True, True),
        ([PeerHash(9, 5, 4), PeerHash(9, 5, 4)], True, False),
        ([PeerHash(9, 5, 4), None], True, None),
        ([PeerHash(9, 5, 4), PeerHash(9, 5, 3)], True, None),
        ([SAME, SAME, PeerHash(9, 5, 4), None], True, True),
        ([SAME, PeerHash(9, 5, 4), PeerHash(9, 5, 4)], False, False),
    ],
    ids=["one differs", "most differ", "one is silent", "one compacted less", "of five", "learner"],
)
def test_the_majority_of_voters_decides(
    others: list[PeerHash | None], is_voter: bool, verdict: bool | None
) -> None:
    assert agrees_with_majority(SAME, dict(enumerate(others, 2)), is_voter=is_voter) is verdict


class FakeHost:
    """A member whose hash is `own`; reads are confirmed unless `lost`."""

    def __init__(self, own: PeerHash) -> None:
        self.own = own
        self.lost = False
        self.alarms: list[AlarmMember] = []
        members = [MemberInfo(n, (f"http://m{n}:2380",)) for n in (OWN, TWO, THREE)]
        self.member = SimpleNamespace(
            applier=SimpleNamespace(timeline=None),
            id=OWN,
            is_leader=True,
            membership=SimpleNamespace(members=lambda: members, cluster_id=9),
            store=SimpleNamespace(hash_kv_steps=lambda revision: None),
        )

    @property
    def scheduler(self) -> Any:
        return SimpleNamespace(run=lambda *arguments, **options: self.hash(*arguments))

    def hash(self, steps: Any, done: Any, context: Any) -> None:
        found = SimpleNamespace(hash=self.own.hash, compact_revision=self.own.compact_revision)
        done(context, (found, self.own.revision))

    def read(self, serve: Any, context: Any) -> None:
        serve(context, TimeoutError() if self.lost else None)

    def next_request_id(self) -> int:
        return 5

    def propose_own(self, request_id: int, data: bytes, finish: Any, context: Any) -> None:
        request = AlarmRequest.decode(parse_internal(data)[2])
        self.alarms.append(AlarmMember(memberID=request.memberID, alarm=request.alarm))


def check_with(
    host: FakeHost, answers: dict[str, bytes], cluster_id: bytes = b"9"
) -> CorruptionCheck:
    fake = FakeClient()
    fake.answer = lambda url, target, body: (
        response(200, answers[url], (b"x-etcd-cluster-id", cluster_id))
        if url in answers
        else Unreachable("down")
    )
    return CorruptionCheck(cast(Any, host), ClusterMembers(cast(Any, fake), 9), Lines(), 1.0)


GOOD = b'{"header":{"revision":9},"hash":77,"compact_revision":4}'
BAD = b'{"header":{"revision":9},"hash":78,"compact_revision":4}'


def test_the_alarm_is_raised_for_the_corrupt_member() -> None:
    host = FakeHost(SAME)
    asyncio.run(check_with(host, {"http://m2:2380": GOOD, "http://m3:2380": BAD}).check())
    assert host.alarms == [AlarmMember(memberID=THREE, alarm=AlarmType.CORRUPT)]


def test_periodic_checks_continue_after_a_failed_check() -> None:
    host = FakeHost(SAME)
    plain = host.hash
    failures = [BackendCorrupt("db", "a page"), Compacted(3, 4), DecodeError("no")]

    def failing(steps: Any, done: Any, context: Any) -> None:
        if failures:
            done(context, failures.pop())
        else:
            plain(steps, done, context)

    host.hash = failing  # type: ignore[method-assign]

    async def until_blamed() -> None:
        check = check_with(host, {"http://m3:2380": BAD})
        task = asyncio.create_task(repeat_as_leader(check.check, host.member, 1e-9, Lines()))
        async with asyncio.timeout(10):
            while not host.alarms:
                await asyncio.sleep(0)
        task.cancel()

    asyncio.run(until_blamed())


def test_a_deposed_leader_raises_no_alarm() -> None:
    host = FakeHost(SAME)
    host.lost = True
    asyncio.run(check_with(host, {"http://m2:2380": BAD}).check())
    assert host.alarms == []


def test_a_member_of_another_cluster_is_not_compared_with() -> None:
    """A new cluster may be started on the hosts of an old one, member by member."""
    host, answers = FakeHost(SAME), {"http://m2:2380": BAD}
    asyncio.run(check_with(host, answers, b"a").check())
    assert host.alarms == []
    asyncio.run(check_with(host, answers, b"a").before_serving())


def test_a_hash_mismatch_prevents_startup() -> None:
    check = check_with(FakeHost(SAME), {"http://m2:2380": GOOD, "http://m3:2380": BAD})
    with pytest.raises(DataUnusable, match="1 found data inconsistency with peers"):
        asyncio.run(check.before_serving())


def test_a_member_with_a_row_that_cannot_be_read_does_not_start() -> None:
    host = FakeHost(SAME)
    host.hash = lambda steps, done, context: done(  # type: ignore[method-assign]
        context, DecodeError("KeyValue: wrong wire type 1 for field 2")
    )
    with pytest.raises(BackendCorrupt, match="an invalid row: KeyValue: wrong wire type"):
        asyncio.run(check_with(host, {}).before_serving())


def test_a_member_starts_when_the_others_agree_or_are_silent() -> None:
    asyncio.run(check_with(FakeHost(SAME), {"http://m2:2380": GOOD}).before_serving())
