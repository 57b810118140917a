"""A response that is converted in portions has the same JSON as a response converted at once."""

from types import SimpleNamespace

import pytest

from petcd.api.json_gateway.shapes import shape_of
from petcd.api.json_gateway.streamed_json import json_portions
from petcd.api.json_gateway.writing import write_message
from petcd.transport.streamed_body import StreamedBody
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import KeyValue, RangeResponse, TxnResponse
from petcd.wire.varint import uvarint

HEADER = ResponseHeader(cluster_id=1, member_id=2, revision=3, raft_term=4)


def range_parts(count, value=b"v"):
    kvs = [
        KeyValue(key=b"k%d" % n, create_revision=1, mod_revision=1, version=1, value=value)
        for n in range(count)
    ]
    runs = [RangeResponse(kvs=kvs[n : n + 300]).encode() for n in range(0, count, 300)]
    return [RangeResponse(header=HEADER, more=True, count=count).encode(), b"", *runs]


def nested(tag, parts):
    return [tag + uvarint(sum(map(len, parts))), *parts]


def txn_parts(inner):
    small = b"".join(nested(b"\x1a", nested(b"\x0a", range_parts(1))))
    head = TxnResponse(header=HEADER, succeeded=True).encode()
    return [head + small, *nested(b"\x1a", inner), small + small]


CASES = {
    "no keys": (RangeResponse, range_parts(0)),
    "many keys": (RangeResponse, range_parts(700)),
    "large values": (RangeResponse, range_parts(3, "é".encode() * 100_000)),
    "txn": (TxnResponse, txn_parts(nested(b"\x0a", range_parts(700)))),
    "nested txn": (
        TxnResponse,
        txn_parts(nested(b"\x22", txn_parts(nested(b"\x0a", range_parts(700))))),
    ),
}


@pytest.mark.parametrize("is_plain", [False, True])
@pytest.mark.parametrize("case", CASES)
def test_the_portions_equal_the_whole(case, is_plain):
    kind, parts = CASES[case]
    shape = shape_of(kind, is_plain)
    portions = json_portions(shape, StreamedBody(SimpleNamespace(), parts))
    assert b"".join(portions) == write_message(shape, b"".join(parts))


def test_a_part_is_taken_only_when_its_portion_is_needed():
    parts = range_parts(3000)
    body = StreamedBody(SimpleNamespace(), parts)
    next(filter(None, json_portions(shape_of(RangeResponse), body)))
    assert body.untaken_bytes == sum(map(len, parts[3:]))
