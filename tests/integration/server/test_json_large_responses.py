"""Large watch responses of the JSON gateway: their framing, and clients that pause within them.

tests/conformance/test_json_stream_units.py compares the framing with etcd's.
"""

import contextlib
import json
import tracemalloc
from collections.abc import Iterator

import pytest

from petcd.wire.kv import DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse
from testkit.polling import wait_until
from tests.support.members.running_member import Running
from tests.support.protocols.json_units import (
    CLOSE,
    PING,
    PONG,
    TEXT,
    Chunks,
    Frames,
    result,
    watch_of,
)

# Together, the values are far larger than the buffers of a socket.
VALUES, VALUE_BYTES = 400, 60_000
PREVIOUS = watch_of("k", prev_kv=True)


@pytest.fixture
def watch() -> Iterator:
    with contextlib.ExitStack() as stack:

        def watch(running: Running, transport: type, request: dict = PREVIOUS, query: str = ""):
            stream = transport(running.address[1], "/v3/watch" + query, request)
            stack.callback(stream.close)
            assert result(stream)["created"]
            return stream

        yield watch


@pytest.fixture
def filled(start) -> Running:
    running = start()
    for number in range(VALUES):
        put(running, b"k/%d" % number, b"v" * VALUE_BYTES)
    return running


def put(running: Running, key: bytes, value: bytes) -> None:
    running.call(b"/etcdserverpb.KV/Put", PutRequest(key=key, value=value), PutResponse)


def delete_all(running: Running) -> None:
    request = DeleteRangeRequest(key=b"k/", range_end=b"k0")
    running.call(b"/etcdserverpb.KV/DeleteRange", request, DeleteRangeResponse)


def streams_of(running: Running) -> list:
    return list(running.server._services._gateway._streams)


def wait_until_stalled(running: Running) -> None:
    """Wait until every stream has stopped within a response, because its client does not read."""
    wait_until(
        lambda: all(
            stream._left_bytes and stream._respond._engine.write_paused
            for stream in streams_of(running)
        ),
        timeout_s=30,
    )


@pytest.mark.parametrize("transport", [Chunks, Frames])
def test_the_announced_length_includes_the_escapes_of_plain_mode(
    start, watch, transport, tmp_path
) -> None:
    running = start(audit_log=str(tmp_path / "audit"))  # the audit log wraps the stream
    texts = ['"\n\x01<é😀' * 20_000, '"events":[]}', "]}}" * 30_000]
    for number, text in enumerate(texts):
        put(running, b"k/%d" % number, text.encode())
    put(running, b"k/binary", b"\xff" * 90_000)
    request = {"create_request": {"key": "k/", "range_end": "k0", "prev_kv": True}}
    stream = watch(running, transport, request, "?plain")
    delete_all(running)
    values = [event["prev_kv"]["value"] for event in result(stream)["events"]]
    assert values == [*texts, {"base64": "/" * 120_000}]
    put(running, b"k/next", b"")
    assert result(stream)["events"][0]["kv"]["key"] == "k/next"


def test_paused_readers_share_one_encoded_response_and_hold_little_json(filled, watch) -> None:
    streams = [watch(filled, transport) for transport in (Chunks, Frames) * 2]
    tracemalloc.start()
    try:
        delete_all(filled)
        wait_until_stalled(filled)
        held_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    # One whole copy of the JSON would be a third larger than the values.
    assert held_bytes < 2 * VALUES * VALUE_BYTES
    put(filled, b"k/next", b"")
    for stream in streams:
        assert len(result(stream)["events"]) == VALUES
        assert len(result(stream)["events"]) == 1


def test_a_ping_within_a_frame_is_answered_after_the_frame(filled, watch) -> None:
    stream = watch(filled, Frames)
    delete_all(filled)
    opcode, size = stream.header()
    stream.send(PING, b"hello")
    stream.send(TEXT, json.dumps(watch_of("other")).encode())
    assert opcode == TEXT and len(json.loads(stream.file.read(size))["result"]["events"]) == VALUES
    assert stream.header() == (PONG, 5) and stream.file.read(5) == b"hello"
    assert result(stream)["created"]


def test_a_close_within_a_frame_ends_the_connection_and_the_watch(filled, watch) -> None:
    stream = watch(filled, Frames)
    delete_all(filled)
    _, size = stream.header()
    stream.send(CLOSE, b"")
    assert stream.file.read()[:size].isascii()  # a close frame would not be ASCII
    wait_until(lambda: not streams_of(filled))


def test_a_stream_that_fails_within_a_chunk_is_visibly_incomplete(filled, watch) -> None:
    stream = watch(filled, Chunks)
    delete_all(filled)
    size = int(stream.file.readline(), 16)

    async def fail() -> None:
        streams_of(filled)[0].end(14, "stopping")

    filled.on_loop(fail())
    rest = stream.file.read()
    assert len(rest) < size and b"stopping" not in rest and b"\r\n" not in rest


@pytest.mark.parametrize(("version", "ending"), [("3.5", b"}}"), ("3.7", b"}}\n")])
def test_the_last_error_is_one_chunk_that_ends_as_on_etcd(start, watch, version, ending) -> None:
    running = start(etcd_version=version)
    stream = watch(running, Chunks)
    running.stop()
    unit = stream.unit()
    assert json.loads(unit)["error"]["message"] == "etcdserver: server stopped"
    assert unit.endswith(ending) and stream.unit() == b""
