"""On petcd as on etcd, each response of a JSON stream is one HTTP/1.1 chunk or WebSocket frame."""

import base64
import contextlib
import hashlib
import json
from collections.abc import Iterator

import pytest

from petcd.wire.kv import (
    DeleteRangeRequest,
    DeleteRangeResponse,
    PutRequest,
    PutResponse,
    RequestOp,
    TxnRequest,
    TxnResponse,
)
from tests.support.comparison.peers import Peer, start
from tests.support.protocols.json_units import Chunks, Frames, coded, result, watch_of

pytestmark = pytest.mark.real_etcd


@pytest.fixture(scope="module", params=["etcd", "petcd"])
def peer(request) -> Iterator[Peer]:
    with contextlib.closing(start(request.param, "--max-txn-ops", "1000")) as started:
        yield started


@pytest.fixture(params=[Chunks, Frames])
def transport(request) -> type:
    return request.param


@pytest.fixture
def prefix(request) -> str:
    return request.node.name


@pytest.fixture
def open_stream(request, peer: Peer, transport: type) -> Iterator:
    is_half_duplex = (request.node.callspec.params["peer"], transport) == ("etcd", Chunks)

    def open_stream(path: str, *requests: dict) -> Chunks | Frames:
        if is_half_duplex and len(requests) > 1:
            pytest.skip("does not apply: etcd may drop the rest of a body once it has responded")
        return stack.enter_context(contextlib.closing(transport(peer.server.port, path, *requests)))

    with contextlib.ExitStack() as stack:
        yield open_stream


@pytest.fixture
def watch(open_stream, prefix: str):
    def watch(**options: object) -> Chunks | Frames:
        stream = open_stream("/v3/watch", watch_of(prefix, **options))
        assert result(stream)["created"]
        return stream

    return watch


def put(peer: Peer, key: str, size: int, lease: int = 0) -> int:
    request = PutRequest(key=key.encode(), value=b"v" * size, lease=lease)
    return peer.call("/etcdserverpb.KV/Put", request, PutResponse).message.header.revision


def put_together(peer: Peer, keys: list[str]) -> None:
    puts = [RequestOp(request_put=PutRequest(key=key.encode(), value=b"v")) for key in keys]
    assert peer.call("/etcdserverpb.KV/Txn", TxnRequest(success=puts), TxnResponse).code == 0


def delete(peer: Peer, prefix: str) -> None:
    request = DeleteRangeRequest(key=f"{prefix}/".encode(), range_end=f"{prefix}0".encode())
    assert peer.call("/etcdserverpb.KV/DeleteRange", request, DeleteRangeResponse).code == 0


def keys_in(response: dict) -> list[str]:
    return [base64.b64decode(event["kv"]["key"]).decode() for event in response["events"]]


def test_a_value_and_its_previous_value_arrive_in_one_unit(peer, watch, prefix) -> None:
    stream, previous = watch(prev_kv=True), None
    for size in (1, 3_000, 65_400, 70_000, 1_400_000, 1_400_001, 2):
        put(peer, f"{prefix}/a", size)
        (event,) = result(stream)["events"]
        assert event["kv"]["value"] == coded("v" * size)
        assert event.get("prev_kv") == previous
        previous = event["kv"]


@pytest.mark.parametrize("count", [255, 256, 257, 3_000])
def test_a_revision_with_many_events_arrives_in_one_unit(peer, watch, prefix, count) -> None:
    keys = [f"{prefix}/{number:04d}" for number in range(count)]
    stream = watch(prev_kv=True)
    for first in range(0, count, 1_000):
        put_together(peer, keys[first : first + 1_000])
        assert keys_in(result(stream)) == keys[first : first + 1_000]
    delete(peer, prefix)
    assert keys_in(result(stream)) == keys


def test_every_unit_of_a_catch_up_is_a_response(peer, watch, prefix) -> None:
    keys = [f"{prefix}/{number:02d}" for number in range(70)]
    revisions = [put(peer, key, 40_000) for key in keys]
    stream, seen = watch(start_revision=revisions[0]), []
    while len(seen) < len(keys):
        seen += keys_in(result(stream))
    assert seen == keys


def test_each_fragment_is_one_unit(peer, watch, prefix) -> None:
    keys = [f"{prefix}/{number:02d}" for number in range(12)]
    for key in keys:
        put(peer, key, 500_000)
    stream = watch(prev_kv=True, fragment=True)
    delete(peer, prefix)
    fragments = [result(stream)]
    while fragments[-1].get("fragment"):
        fragments.append(result(stream))
    assert len(fragments) > 2
    assert [key for fragment in fragments for key in keys_in(fragment)] == keys


@pytest.mark.parametrize("size", [1, 70_000])
def test_simultaneous_responses_never_share_a_unit(peer, open_stream, prefix, size) -> None:
    ids = [str(number) for number in range(1, 6)]
    stream = open_stream("/v3/watch", *[watch_of(prefix, watch_id=watch_id) for watch_id in ids])
    assert [result(stream)["watch_id"] for _ in ids] == ids
    put(peer, f"{prefix}/a", size)
    assert sorted(result(stream)["watch_id"] for _ in ids) == ids


def test_each_keep_alive_response_is_one_unit(open_stream) -> None:
    ids = [str(number) for number in range(1, 21)]
    stream = open_stream("/v3/lease/keepalive", *[{"ID": lease} for lease in ids])
    assert [result(stream)["ID"] for _ in ids] == ids


def test_each_observed_leader_is_one_unit(peer, prefix) -> None:
    put(peer, f"{prefix}/1", 200_000)
    request = {"name": coded(prefix)}
    with contextlib.closing(Chunks(peer.server.port, "/v3/election/observe", request)) as stream:
        assert result(stream)["kv"]["value"] == coded("v" * 200_000)
        put(peer, f"{prefix}/1", 300_000)
        assert result(stream)["kv"]["value"] == coded("v" * 300_000)


def test_each_snapshot_response_is_one_unit(peer, prefix) -> None:
    put(peer, prefix, 300_000)
    with contextlib.closing(Chunks(peer.server.port, "/v3/maintenance/snapshot", {})) as stream:
        responses = [json.loads(unit)["result"] for unit in iter(stream.unit, b"")]
    blobs = [base64.b64decode(response["blob"]) for response in responses]
    assert len(blobs) > 2 and hashlib.sha256(b"".join(blobs[:-1])).digest() == blobs[-1]
