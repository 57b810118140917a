"""A bit of everything that a member can hold, and all of it as its clients see it.

`fill` writes, `describe` reads; what `describe` gives is JSON and stays equal across restarts,
versions and programs. It serves stored data directories (`tests/stored`) and those
of the real etcd.
"""

import hashlib
import socket
from collections.abc import Callable
from typing import Any

from petcd.client import methods
from petcd.client.blocking.connection import Connection
from petcd.wire.cluster import MemberListRequest, MemberListResponse
from petcd.wire.codec import Message
from petcd.wire.kv import (
    CompactionRequest,
    CompactionResponse,
    DeleteRangeRequest,
    DeleteRangeResponse,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
    RequestOp,
    TxnRequest,
    TxnResponse,
)
from petcd.wire.lease import (
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseLeasesRequest,
    LeaseLeasesResponse,
    LeaseRevokeRequest,
    LeaseRevokeResponse,
    LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
)
from petcd.wire.maintenance import HashKVRequest, HashKVResponse

Call = Callable[[bytes, Message, type[Message]], Any]
# Longer than the lifetime of any stored directory.
TTL_S = 8_000_000_000


def ask[T](port: int, question: Callable[[Call], T]) -> T:
    """What `question` gives on a connection to a member on this machine."""
    with socket.create_connection(("127.0.0.1", port)) as sock:
        sock.setblocking(False)
        connection = Connection(sock=sock, authority="test")

        def call(path: bytes, request: Message, answer: type[Message]) -> Any:
            return answer.decode(connection.unary(path, request.encode(), 20.0))

        return question(call)


def fill(call: Call, rounds: int = 4) -> None:
    """Keys with a history, deleted ones, leases, transactions; compacted in the middle."""
    for lease in (7, 8, 9):
        grant = LeaseGrantRequest(ID=lease, TTL=TTL_S + lease)
        call(methods.LEASE_GRANT, grant, LeaseGrantResponse)
    for count in range(rounds):
        for number in range(30):
            key, value = b"key/%02d" % number, b"%d of %d" % (number, count) * (number % 7)
            request = PutRequest(key=key, value=value, lease=(0, 0, 7, 8)[number % 4])
            call(methods.PUT, request, PutResponse)
        end = b"key/%02d" % (count + 2)
        delete = DeleteRangeRequest(key=b"key/%02d" % count, range_end=end)
        call(methods.DELETE_RANGE, delete, DeleteRangeResponse)
        puts = [PutRequest(key=b"\0\xff/%d" % place, value=b"\0") for place in range(3)]
        txn = TxnRequest(success=[RequestOp(request_put=put) for put in puts])
        found = call(methods.TXN, txn, TxnResponse).header.revision
        if count == rounds // 2:
            call(methods.COMPACT, CompactionRequest(revision=found - 20), CompactionResponse)
    call(methods.LEASE_REVOKE, LeaseRevokeRequest(ID=8), LeaseRevokeResponse)


def describe(call: Call) -> dict[str, Any]:
    """Members, revisions, hashes, keys and leases."""
    members = call(methods.MEMBER_LIST, MemberListRequest(), MemberListResponse)
    everything = call(methods.RANGE, RangeRequest(key=b"\0", range_end=b"\0"), RangeResponse)
    revision = everything.header.revision
    hashes = {}
    for back in (0, 1, 10):
        found = call(methods.HASH_KV, HashKVRequest(revision=revision - back), HashKVResponse)
        hashes[str(revision - back)] = [found.hash, found.compact_revision]
    rows = b"".join(kv.encode() for kv in everything.kvs)
    return {
        "cluster": f"{members.header.cluster_id:x}",
        "member": f"{members.header.member_id:x}",
        "members": sorted([f"{m.ID:x}", m.name, m.isLearner] for m in members.members),
        "revision": revision,
        "hashes": hashes,
        "keys": [everything.count, hashlib.sha256(rows).hexdigest()],
        "leases": _leases(call),
    }


def _leases(call: Call) -> dict[str, Any]:
    found = {}
    for lease in call(methods.LEASE_LEASES, LeaseLeasesRequest(), LeaseLeasesResponse).leases:
        request = LeaseTimeToLiveRequest(ID=lease.ID, keys=True)
        about = call(methods.LEASE_TIME_TO_LIVE, request, LeaseTimeToLiveResponse)
        keys = sorted(key.decode() for key in about.keys)
        found[f"{lease.ID:x}"] = [about.grantedTTL, keys]
    return found
