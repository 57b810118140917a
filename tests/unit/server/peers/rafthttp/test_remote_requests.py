"""Requests to other members, and which responses are trusted."""

import asyncio
import json
from typing import Any, cast

import pytest

from petcd.core.cluster.membership import MemberInfo
from petcd.server.peers.rafthttp.remote_requests import (
    ClusterMembers,
    PeerHash,
    Versions,
    parse_members,
)
from petcd.transport.http1.client import Response, Unreachable
from tests.support.raft.peer_fakes import FakeClient, response

ID = (b"x-etcd-cluster-id", b"cdf8")
MEMBERS = b'[{"id":7,"peerURLs":["http://a:1"],"name":"a"},{"id":8,"peerURLs":["http://b:2"]}]\n'


def client(answers: dict[str, Response]) -> Any:
    fake = FakeClient()
    fake.answer = lambda url, target, body: answers.get(url + target, Unreachable("down"))
    return cast(Any, fake)


def test_a_member_list_describes_the_cluster() -> None:
    members = MemberInfo(7, ("http://a:1",), "a"), MemberInfo(8, ("http://b:2",))
    assert parse_members(response(200, MEMBERS, ID)) == (0xCDF8, members)


@pytest.mark.parametrize(
    "answer",
    [
        response(500, MEMBERS, ID),
        response(200, MEMBERS),
        response(200, MEMBERS, (b"x-etcd-cluster-id", b"zz")),
        response(200, b"[]", ID),
        response(200, b"null", ID),
        response(200, b"{}", ID),
        response(200, b"7", ID),
        response(200, b'[{"name":"a"}]', ID),
        response(200, b"<html>", ID),
    ],
)
def test_an_invalid_cluster_description_is_skipped(answer: Response) -> None:
    assert parse_members(answer) is None


def test_versions_are_asked_of_every_member() -> None:
    good = response(200, b'{"etcdserver":"3.5.1","etcdcluster":"3.5.0","petcd":"1"}')
    bad = response(200, b'{"etcdserver":3}')
    peers = client({"http://b/version": good, "http://c/version": bad})
    members = [
        MemberInfo(1, ("http://a", "http://b")),
        MemberInfo(2, ("http://c",)),
        MemberInfo(3, ("http://d",)),
    ]
    found = asyncio.run(ClusterMembers(peers, 0xCDF8).versions(members))
    assert found == {1: Versions("3.5.1", "3.5.0", petcd="1"), 2: None, 3: None}


HASH = b'{"header":{"revision":9},"hash":77,"compact_revision":4}'


@pytest.mark.parametrize(
    "other",
    [
        response(200, HASH, (b"x-etcd-cluster-id", b"77")),
        response(200, HASH),
        response(412, b"cluster ID mismatch\n"),
        response(412, b"cluster ID mismatch\n", ID),
    ],
    ids=["names another cluster", "names none", "refuses", "refuses, and is ours"],
)
def test_a_hash_of_another_cluster_is_not_accepted(other: Response) -> None:
    peers = client({})
    peers.answer = lambda url, *_: response(200, HASH, ID) if url == "http://c" else other
    members = [MemberInfo(1, ("http://a",)), MemberInfo(2, ("http://b", "http://c"))]
    found = asyncio.run(ClusterMembers(peers, 0xCDF8).hashes(members, 9, 1.0))
    assert found == {1: None, 2: PeerHash(9, 77, 4)}
    assert all(headers[b"x-etcd-cluster-id"] == b"cdf8" for headers in peers.sent_headers)


def test_members_that_compacted_at_their_newest_revision_can_be_compared() -> None:
    """For that revision they return the hash of the compaction, as etcd does."""
    answers = {
        ("http://a", 9): '"revision":9},"hash":5,"compact_revision":4}',
        ("http://a", 0): '"revision":9},"hash":7,"compact_revision":9}',
        ("http://b", 9): '"revision":10},"hash":5}',
        ("http://b", 0): '"revision":10},"hash":8}',
    }

    def answer(url: str, target: str, body: bytes) -> Response:
        found = answers[url, json.loads(body)["revision"]]
        return response(200, b'{"header":{' + found.encode(), ID)

    peers = client({})
    peers.answer = answer
    members = [MemberInfo(1, ("http://a",)), MemberInfo(2, ("http://b",))]
    own = PeerHash(9, 7, 9)
    found = asyncio.run(ClusterMembers(peers, 0xCDF8).comparable_hashes(members, own, 1.0))
    assert found == {1: own, 2: PeerHash(10, 5, 0)}
