"""Bytes as text in JSON, and back."""

import json
import random

import pytest

from petcd.api.json_gateway.plain_text import NotPlain, read_plain, write_plain
from petcd.api.json_gateway.reading import InvalidMessage, read_message
from petcd.api.json_gateway.shapes import shape_of
from petcd.api.json_gateway.writing import write_message
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import Event, EventType, KeyValue, PutRequest, RangeResponse
from petcd.wire.watch import WatchResponse


@pytest.mark.parametrize(
    ("raw", "written"),
    [
        (b'a&b <c> "d"', '"a&b <c> \\"d\\""'),
        ("größe ключ 键".encode(), '"größe ключ 键"'),
        (b"\0\n", '"\\u0000\\n"'),
        (b'{"base64":"AA=="}', '"{\\"base64\\":\\"AA==\\"}"'),
        (b"\xff\0", '{"base64":"/wA="}'),
        (b"half \xe2\x82", '{"base64":"aGFsZiDigg=="}'),
        (b"\xed\xa0\x80", '{"base64":"7aCA"}'),
    ],
)
def test_bytes_are_text_where_they_can_be(raw: bytes, written: str) -> None:
    assert write_plain(raw).decode() == written


def test_any_bytes_round_trip() -> None:
    chance = random.Random(7)
    pieces = [b"a", b"/", b'"', b"\\", b"\0", "é".encode(), "€".encode(), b"\xff", b"\xe2", b"\x82"]
    for _ in range(500):
        raw = b"".join(chance.choices(pieces, k=chance.randrange(6)))
        assert read_plain(json.loads(write_plain(raw))) == raw


@pytest.mark.parametrize(
    "value", [5, None, ["a"], {}, {"base64": 5}, {"base64": "", "b": 1}, "\ud800", {"b": "AA=="}]
)
def test_other_json_values_are_rejected_as_bytes(value: object) -> None:
    with pytest.raises(NotPlain):
        read_plain(value)


def test_a_request_is_read_by_the_same_rule() -> None:
    shape = shape_of(PutRequest, True)
    body = '{"key":"größe","value":{"base64":"/wA="},"lease":"5"}'.encode()
    wanted = PutRequest(key="größe".encode(), value=b"\xff\0", lease=5)
    assert PutRequest.decode(read_message(shape, body)) == wanted
    for odd in (b'{"key":"\xff"}', b'{"value":{"base64":"?"}}', b'{"value":[1,2]}'):
        with pytest.raises(InvalidMessage):
            read_message(shape, odd)


def test_nothing_is_left_out_because_it_is_empty() -> None:
    empty = json.loads(write_message(shape_of(RangeResponse, True), RangeResponse().encode()))
    assert empty == {"kvs": [], "more": False, "count": "0"}
    put = Event(type=EventType.PUT, kv=KeyValue(key=b"a", mod_revision=3, version=1))
    answer = WatchResponse(header=ResponseHeader(revision=3), events=[put])
    told = json.loads(write_message(shape_of(WatchResponse, True), answer.encode()))
    (event,) = told["events"]
    assert event["type"] == "PUT" and event["kv"]["value"] == "" and told["canceled"] is False
