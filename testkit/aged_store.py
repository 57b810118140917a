"""The condition `is_aged` for real servers: what years of use leave in a store, made in a second.

`age` sends only requests, so it works for petcd, its releases and etcd, and gives all of them the
same keys and revisions. Requests cannot reach a high revision quickly, so
`tests/support/members/aged_server.py` restores a snapshot first.
`sim.rare_values` ages a simulated store.
"""

import contextlib
import socket
from collections.abc import Iterator
from functools import partial
from random import Random

from petcd.wire.cluster import MemberAddRequest, MemberAddResponse, MemberRemoveRequest
from petcd.wire.codec import Message
from petcd.wire.kv import (
    CompactionRequest,
    DeleteRangeRequest,
    PutRequest,
    RequestOp,
    TxnRequest,
)
from petcd.wire.lease import LeaseGrantRequest, LeaseRevokeRequest
from testkit import requests
from testkit.clusters import call
from testkit.connection import GrpcError
from testkit.polling import async_wait_until
from testkit.servers import Server

PREFIX = b"aged/"
ROUNDS = 20
TRANSACTIONS = 5  # per round
FIRST_LEASE = 0xA6ED_0000
LEASE_TTL_S = 1_000_000
REMOVED_MEMBERS = 2
VALUE_BYTES = (0, 100, 100, 500, 1_400, 2_100, 5_000)
TIMEOUT_S = 60.0


@contextlib.contextmanager
def silent_peer_url() -> Iterator[str]:
    """Yield a peer URL for a learner that never starts. Its listener never responds."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield f"http://127.0.0.1:{listener.getsockname()[1]}"


def _round(random: Random, number: int) -> Iterator[tuple[str, Message]]:
    """Yield requests that put a few lasting rows between many rows that a compaction removes."""
    lease = FIRST_LEASE + number

    def put(name: bytes, lease: int = 0) -> RequestOp:
        value = bytes(random.choice(VALUE_BYTES))
        return RequestOp(request_put=PutRequest(key=PREFIX + name, value=value, lease=lease))

    yield requests.LEASE_GRANT, LeaseGrantRequest(TTL=LEASE_TTL_S, ID=lease)
    if number % 4:  # The other leases remain, with their keys.
        yield requests.LEASE_REVOKE, LeaseRevokeRequest(ID=lease - 1)
    yield (
        requests.DELETE_RANGE,
        DeleteRangeRequest(key=PREFIX + b"hot/1", range_end=PREFIX + b"hot/2"),
    )
    for step in range(TRANSACTIONS):
        puts = [put(b"hot/%d" % hot) for hot in random.sample(range(30), 12)]
        puts += [put(b"kept/%d.%d" % (number, step)), put(b"leased/%d.%d" % (number, step), lease)]
        yield requests.TXN, TxnRequest(success=puts)


async def age(member: Server, *, keeps_keys: bool = True) -> int:
    """Age the store of `member`'s cluster, and return its revision, which is also compacted.

    Without `keeps_keys`, the store ends without keys, as the consistency checkers require. The
    free pages, the leases and the removed members remain.
    """

    async def send(path: str, request: Message) -> bytes:
        return await call(member, path, request.encode(), TIMEOUT_S)

    async def compact() -> int:
        revision = requests.revision_of(
            await call(member, requests.RANGE, requests.one_range(), TIMEOUT_S)
        )
        await send(requests.COMPACT, CompactionRequest(revision=revision, physical=True))
        return revision

    async def add_learner(url: str) -> bytes:
        with contextlib.suppress(GrpcError):  # A new cluster rejects this for five seconds.
            return await send(requests.MEMBER_ADD, MemberAddRequest(peerURLs=[url], isLearner=True))
        return b""

    random = Random(0)
    for number in range(ROUNDS):
        for path, request in _round(random, number):
            await send(path, request)
        revision = await compact()
    for _ in range(REMOVED_MEMBERS):
        with silent_peer_url() as url:
            reply = await async_wait_until(partial(add_learner, url), interval_s=0.2)
            learner = MemberAddResponse.decode(reply).member
            assert learner is not None
            await send(requests.MEMBER_REMOVE, MemberRemoveRequest(ID=learner.ID))
    if not keeps_keys:
        await send(
            requests.DELETE_RANGE,
            DeleteRangeRequest(key=PREFIX, range_end=requests.prefix_end(PREFIX)),
        )
        revision = await compact()
    return revision
