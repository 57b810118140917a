"""Puts that arrive in one piece, which petcd takes as a batch, end as they do on etcd."""

import contextlib

import pytest
from peers import start

import petcd
from petcd.client import methods as m
from petcd.client.blocking.connection import Connection
from petcd.client.dialing import connect_any
from petcd.client.endpoint import parse_endpoint
from petcd.wire.kv import PutRequest, PutResponse

PAIRS = [(b"k%d" % (number % 150), b"v" * (1 + number % 200)) for number in range(200)]


def together(endpoint, pairs):
    """The revision, or the words of the refusal, of each put."""
    sock = connect_any([parse_endpoint(endpoint)], None, float)[1]
    with contextlib.closing(Connection(sock=sock, authority="test")) as connection:
        assert not connection.greet(None, has_said_hello=False)
        bodies = [PutRequest(key=key, value=value).encode() for key, value in pairs]
        calls = [connection.engine.unary(m.PUT, body, (), 30.0) for body in bodies]
        while any(call.status is None for call in calls):
            connection.turn()
    return [
        call.details if call.status else PutResponse.decode(call.messages[0]).header.revision
        for call in calls
    ]


def check_all_are_written(endpoint):
    revisions = together(endpoint, PAIRS)
    assert sorted(revisions) == list(range(2, 2 + len(PAIRS)))
    with petcd.Client(endpoint, codec=petcd.BYTES) as client:
        for (key, value), revision in zip(PAIRS, revisions, strict=True):
            pair = client.get(key, revision=revision)
            assert (pair.value, pair.revision) == (value, revision)


@pytest.fixture(params=[pytest.param("etcd", marks=pytest.mark.real_etcd), "petcd"])
def endpoint(request):
    with contextlib.closing(start(request.param, "--max-request-bytes", "1000")) as peer:
        yield f"127.0.0.1:{peer.server.port}"


def test_each_has_its_revision_and_a_bad_one_fails_alone(endpoint):
    check_all_are_written(endpoint)
    for bad, why in (((b"", b"v"), "key is not provided"), ((b"k", b"v" * 990), "too large")):
        *others, refusal = together(endpoint, [*PAIRS[:9], bad])
        assert why in refusal and all(type(other) is int for other in others)


def test_a_follower_takes_them_too():
    with petcd.Server(members=3, election_timeout=1000) as server:
        check_all_are_written(server.endpoints[server.members.index(server.leader()) - 1])


def check_none_gets_into_the_log(server, pairs, refusal):
    with server.client() as client:
        before = client.maintenance.status().raft_index
        assert set(together(server.endpoint, pairs)) == {f"etcdserver: {refusal}"}
        assert client.maintenance.status().raft_index <= before + 1  # an alarm


def test_none_passes_the_login():
    with petcd.Server(users={"root": "secret"}) as server:
        check_none_gets_into_the_log(server, PAIRS, "user name is empty")


def test_none_passes_the_quota():
    full = "mvcc: database space exceeded"
    with petcd.Server(quota_backend_bytes=5000) as server:
        check_none_gets_into_the_log(server, [(b"k", b"v" * 5000)] * 8, full)
    with petcd.Server(quota_backend_bytes=200_000) as server:
        outcomes = [each for _ in range(10) for each in together(server.endpoint, PAIRS)]
        written = [each for each in outcomes if type(each) is int]
        assert written == list(range(2, 2 + len(written))) and 200 < len(written) < 1500
        assert set(outcomes) - set(written) == {f"etcdserver: {full}"}
