"""The streamed range RPC of a running member."""

import io
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from petcd.cli import etcdctl
from petcd.cli.ctl.console import Console
from petcd.client import methods as m
from petcd.client.errors import ClientError
from petcd.wire.kv import (
    CompactionRequest,
    CompactionResponse,
    DeleteRangeRequest,
    DeleteRangeResponse,
    PutRequest,
    RangeRequest,
    RangeResponse,
    RangeStreamResponse,
    RequestOp,
    TxnRequest,
    TxnResponse,
)

KEYS = 1700
A_REVISION = 100
ALL = {"key": b"\0", "range_end": b"\0"}


@pytest.fixture
def member(start: Callable[..., Any]) -> Any:
    """A member with more keys than fit in one chunk, and many deleted keys between them."""
    member = start()
    puts = [
        RequestOp(request_put=PutRequest(key=b"k%04d" % number, value=bytes(number % 50)))
        for number in range(KEYS)
    ]
    for first in range(0, KEYS, A_REVISION):
        member.call(m.TXN, TxnRequest(success=puts[first : first + A_REVISION]), TxnResponse)
    gap = DeleteRangeRequest(key=b"k0100", range_end=b"k1300")
    assert member.call(m.DELETE_RANGE, gap, DeleteRangeResponse).deleted == 1200
    return member


def pieces(member: Any, request: RangeRequest) -> Iterator[RangeResponse]:
    stream = member.connection.stream(m.RANGE_STREAM)
    stream.send(request.encode(), last=True)
    while (message := stream.receive(10.0)) is not None:
        yield RangeStreamResponse.decode(message).range_response


def joined(found: list[RangeResponse]) -> RangeResponse:
    *others, last = found
    assert all(one.header is None and one.kvs and not one.count for one in others)
    kvs = [kv for one in found for kv in one.kvs]
    return RangeResponse(header=last.header, kvs=kvs, more=last.more, count=last.count)


@pytest.mark.parametrize(
    "options",
    [
        {},
        {"keys_only": True},
        {"count_only": True},
        {"revision": KEYS // A_REVISION},
        {"revision": KEYS // A_REVISION, "keys_only": True},
        *({"limit": limit} for limit in (1, 100, 499, 500, 501)),
        {"limit": 7, "revision": 4},
        {"sort_order": 1},
        {"serializable": True},
        {"key": b"k0007", "range_end": b""},
        {"key": b"none", "range_end": b""},
        {"key": b"k1", "range_end": b"k0"},
    ],
    ids=str,
)
def test_the_chunks_combine_to_the_range_response(member: Any, options: dict[str, Any]) -> None:
    request = RangeRequest(**{**ALL, **options})
    assert joined(list(pieces(member, request))) == member.call(m.RANGE, request, RangeResponse)


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ({"sort_order": 2}, "RangeStream does not support custom sort orders"),
        ({"sort_target": 1}, "RangeStream does not support custom sort orders"),
        ({"min_mod_revision": 5}, "RangeStream does not support revision filters"),
        ({"key": b""}, "etcdserver: key is not provided"),
        ({"revision": 1 << 40}, "etcdserver: mvcc: required revision is a future revision"),
        ({"revision": 3}, "etcdserver: mvcc: required revision has been compacted"),
    ],
)
def test_a_range_that_cannot_be_streamed_is_rejected(
    member: Any, options: dict[str, Any], text: str
) -> None:
    member.call(m.COMPACT, CompactionRequest(revision=5), CompactionResponse)
    with pytest.raises(ClientError, match=text):
        list(pieces(member, RangeRequest(**{**ALL, **options})))


def test_the_command_prints_the_same_with_and_without_streaming(member: Any) -> None:
    host, port = member.address

    def printed(*words: str) -> bytes:
        out = io.BytesIO()
        console = Console(io.BytesIO(), out, io.BytesIO())
        command = ["--endpoints", f"{host}:{port}", "get", "--prefix", "", *words]
        assert etcdctl.run(command, {}, console) == 0
        return out.getvalue()

    for words in ((), ("-w", "json"), ("-w", "fields", "--limit", "3"), ("--keys-only",)):
        assert printed(*words, "--stream") == printed(*words)
