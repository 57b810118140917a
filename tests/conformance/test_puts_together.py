"""Puts that arrive together, which petcd batches, have the same results as on etcd."""

import asyncio
import contextlib
import itertools
from urllib.request import urlopen

import pytest

import petcd
from petcd.client import methods as m
from petcd.client.blocking.connection import Connection
from petcd.client.dialing import connect_any
from petcd.client.endpoint import parse_endpoint
from petcd.wire.kv import PutRequest, PutResponse
from tests.support.comparison.peers import start

PAIRS = [(b"k%d" % (number % 150), b"v" * (1 + number % 200)) for number in range(200)]


def together(endpoint, pairs):
    """The revision or the error message of each put."""
    sock = connect_any([parse_endpoint(endpoint)], None, float)[1]
    with contextlib.closing(Connection(sock=sock, authority="test")) as connection:
        assert not connection.greet(None, has_said_hello=False)
        bodies = [PutRequest(key=key, value=value).encode() for key, value in pairs]
        calls = [connection.engine.unary(m.PUT, body, (), 30.0) for body in bodies]
        while any(call.status is None for call in calls):
            connection.poll_once()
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
    with urlopen(f"http://{endpoint.removeprefix('http://')}/metrics", timeout=30) as metrics:
        assert b"\netcd_server_proposals_pending 0\n" in metrics.read()


@pytest.fixture(params=[pytest.param("etcd", marks=pytest.mark.real_etcd), "petcd"])
def endpoint(request):
    with contextlib.closing(start(request.param, "--max-request-bytes", "1000")) as peer:
        yield f"127.0.0.1:{peer.server.port}"


def test_each_batched_put_has_its_own_revision_and_an_invalid_put_fails_alone(endpoint):
    check_all_are_written(endpoint)
    for bad, why in (((b"", b"v"), "key is not provided"), ((b"k", b"v" * 990), "too large")):
        *others, refusal = together(endpoint, [*PAIRS[:9], bad])
        assert why in refusal and all(type(other) is int for other in others)


def test_a_batched_put_detaches_the_previous_lease_of_its_key(endpoint):
    with petcd.Client(endpoint) as client, client.lease(60) as lease:
        client.put("k5", "leased", lease=lease)
        assert sorted(together(endpoint, PAIRS[:9])) == list(range(3, 12))
        lease.revoke()
        assert client["k5"] == "vvvvvv"


def test_a_follower_accepts_batched_puts():
    with petcd.Server(members=3, election_timeout=1000) as server:
        check_all_are_written(server.endpoints[server.members.index(server.leader()) - 1])


def test_puts_acknowledged_during_leader_changes_are_stored_at_their_revisions():
    async def write(client, numbers, acknowledged, is_over):
        while not is_over.is_set():
            key = f"k{next(numbers)}"
            with contextlib.suppress(petcd.errors.ClientError):
                acknowledged[key] = (await client.put(key, key, timeout=0.5)).revision

    async def run():
        numbers, acknowledged, is_over = itertools.count(), {}, asyncio.Event()
        async with petcd.Server(members=3) as server, contextlib.AsyncExitStack() as stack:
            clients = [await stack.enter_async_context(petcd.AsyncClient(each))
                       for each in server.endpoints]  # fmt: skip
            each = [write(client, numbers, acknowledged, is_over) for client in clients * 9]
            writers = asyncio.gather(*each)
            for fault in (server.partition, server.restart, server.partition):
                await fault(await server.leader())
                wanted = len(acknowledged) + 300
                while len(acknowledged) < wanted and not writers.done():
                    await asyncio.sleep(0.01)
                await server.heal()
            is_over.set()
            await writers
            async with server.client() as client:
                found = await client.range(prefix="k", timeout=30)
        assert acknowledged.items() <= {pair.key: pair.revision for pair in found}.items()
        assert all(pair.value == pair.key and pair.version == 1 for pair in found)

    asyncio.run(run())


def check_none_gets_into_the_log(server, pairs, refusal):
    with server.client() as client:
        before = client.maintenance.status().raft_index
        assert set(together(server.endpoint, pairs)) == {f"etcdserver: {refusal}"}
        assert client.maintenance.status().raft_index <= before + 1  # an alarm


def test_batched_puts_require_authentication():
    with petcd.Server(users={"root": "secret"}) as server:
        check_none_gets_into_the_log(server, PAIRS, "user name is empty")


def test_batched_puts_respect_the_quota():
    full = "mvcc: database space exceeded"
    with petcd.Server(quota_backend_bytes=5000) as server:
        check_none_gets_into_the_log(server, [(b"k", b"v" * 5000)] * 8, full)
    with petcd.Server(quota_backend_bytes=200_000) as server:
        outcomes = [each for _ in range(10) for each in together(server.endpoint, PAIRS)]
        written = [each for each in outcomes if type(each) is int]
        first_rejected = outcomes.index(f"etcdserver: {full}")
        assert written == list(range(2, 2 + len(written))) and 200 < first_rejected < 1500
        assert set(outcomes) - set(written) == {f"etcdserver: {full}"}
