"""Messages from JSON and to JSON; `tests/conformance/test_json_gateway.py` compares with etcd."""

import json
from typing import Any

import pytest
from google.protobuf import json_format
from hypothesis import given, settings
from hypothesis import strategies as st

from petcd.api.json_gateway import writing
from petcd.api.json_gateway.reading import InvalidMessage, read_message
from petcd.api.json_gateway.shapes import Shape, lower_camel, shape_of
from petcd.api.json_gateway.writing import write_message
from petcd.wire.auth import AuthUserAddRequest
from petcd.wire.cluster import MemberAddRequest
from petcd.wire.codec import Message
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import (
    CompareTarget,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
    SortOrder,
    TxnRequest,
)
from petcd.wire.maintenance import AlarmRequest
from petcd.wire.rpcs import json_routes
from petcd.wire.watch import WatchCreateRequest
from tests.unit.wire.conftest import CLASSES, twin  # noqa: F401
from tests.unit.wire.test_messages import check

pytestmark = pytest.mark.slow


def read(kind: type[Message], text: str | bytes) -> Message:
    return kind.decode(read_message(shape_of(kind), text.encode() if type(text) is str else text))


@pytest.mark.parametrize(
    ("text", "fields"),
    [
        ("", {}),
        ("null", {}),
        ('{"key":"Zm9v","range_end":"Zg=="}', {"key": b"foo", "range_end": b"f"}),
        ('{"rangeEnd":"Zg==","key":[102,null]} and more', {"key": b"f\0", "range_end": b"f"}),
        ('{"rangeEnd":"Zg==","range_end":"Zm9v"}', {"range_end": b"f"}),
        ('{"limit":"5","revision":-6}', {"limit": 5, "revision": -6}),
        ('{"limit":"-5","revision":" 6 "}', {"limit": -5, "revision": 6}),
        ('{"limit":"null","revision":null}', {}),
        ('{"sort_order":"DESCEND","sort_target":2}', {"sort_order": 2, "sort_target": 2}),
        ('{"KEY":"Zg==","anything":[{}],"serializable":true}', {"serializable": True}),
        (b'{"\xff":1,"limit":1}', {"limit": 1}),
    ],
)
def test_requests_are_read_as_etcd_reads_them(text: str | bytes, fields: dict) -> None:
    assert read(RangeRequest, text) == RangeRequest(**fields)


INTO = "Go value of type"


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        ('{"key":1}', f"json: cannot unmarshal number into {INTO} []uint8"),
        ('{"key":[256]}', f"json: cannot unmarshal number 256 into {INTO} uint8"),
        ('{"key":"Zm9"}', "illegal base64 data at input byte 0"),
        ('{"limit":1.0}', f"json: cannot unmarshal number 1.0 into {INTO} int64"),
        ('{"limit":"1e2"}', f"json: cannot unmarshal number 1e2 into {INTO} int64"),
        ('{"limit":{}}', f"json: cannot unmarshal object into {INTO} int64"),
        ('{"limit":""}', "unexpected end of JSON input"),
        ('{"limit":9223372036854775808}', f"number 9223372036854775808 into {INTO} int64"),
        ('{"limit":%s}' % ("9" * 5000), f"number {'9' * 5000} into {INTO} int64"),
        ('{"sort_order":"up"}', r'unknown value "\"up\"" for enum etcdserverpb.RangeRequest.SortO'),
        ('{"sort_order":1.5}', f"number 1.5 into {INTO} protoreflect.EnumNumber"),
        ('{"serializable":"true"}', f"json: cannot unmarshal string into {INTO} bool"),
        ("[]", f"json: cannot unmarshal array into {INTO} map[string]json.RawMessage"),
        ('{"key":"Zm9v"', "unexpected EOF"),
        ('{"limit":NaN}', "invalid character 'N' looking for beginning of value"),
        ("[" * 100_000 + "]" * 100_000, "exceeded max depth"),
        (f"[{'9' * 5000},{'[' * 100_000}{']' * 100_000}]", "exceeded max depth"),
    ],
)
def test_an_invalid_request_is_rejected_with_the_error_text_of_go(text: str, fault: str) -> None:
    with pytest.raises(InvalidMessage) as refusal:
        read(RangeRequest, text)
    assert fault in str(refusal.value)


def test_of_two_faults_the_one_of_the_first_field_is_named() -> None:
    with pytest.raises(InvalidMessage, match="int64"):
        read(RangeRequest, '{"serializable":1,"limit":true}')


def test_of_several_members_of_a_oneof_the_last_one_counts() -> None:
    both = '{"success":[{"request_put":{"key":"YQ=="},"request_range":{"key":"Zg=="}}]}'
    operation = read(TxnRequest, both).success[0]
    assert operation.request_put == PutRequest(key=b"a") and operation.request_range is None
    compare = read(TxnRequest, '{"compare":[{"target":"LEASE","lease":"0","version":3}]}')
    assert compare.compare[0].target == CompareTarget.LEASE
    assert (compare.compare[0].lease, compare.compare[0].version) == (0, None)


def test_an_unpaired_surrogate_becomes_a_replacement_character() -> None:
    assert read(AuthUserAddRequest, r'{"name":"a\ud800b"}').name == "a\ufffdb"
    assert read(AuthUserAddRequest, b'{"name":"a\xffb"}').name == "a\ufffdb"


def test_lists_and_unsigned_numbers() -> None:
    assert read(MemberAddRequest, '{"peerURLs":["a",null]}').peerURLs == ["a", ""]
    assert read(AlarmRequest, '{"memberID":"18446744073709551615"}').memberID == (1 << 64) - 1
    filters = '{"filters":["NODELETE",0]}'
    assert read(WatchCreateRequest, filters).filters == [1, 0]


def test_fields_are_written_in_their_order_whatever_order_they_come_in() -> None:
    count_first = RangeResponse(count=2).encode() + bytes.fromhex("1203 0a0161 1203 0a0162")
    written = write_message(shape_of(RangeResponse), count_first)
    assert written == b'{"kvs":[{"key":"YQ=="},{"key":"Yg=="}],"count":"2"}'


def test_headers_of_several_members_are_not_confused() -> None:
    shape = shape_of(PutResponse)
    for cluster, member, term in ((1, 2, 3), (1, 2, 4), (1, 20, 4), (0, 0, 4), (1, 2, 0)):
        header = ResponseHeader(cluster_id=cluster, member_id=member, revision=9, raft_term=term)
        shown = {f.name: str(getattr(header, f.name)) for f in header.FIELDS}
        expected = {name: value for name, value in shown.items() if value != "0"}
        for _ in range(2):
            written = json.loads(write_message(shape, PutResponse(header=header).encode()))
            assert written == {"header": expected}


def test_enums_without_a_name_are_written_as_numbers() -> None:
    shape = shape_of(RangeRequest)
    written = write_message(shape, RangeRequest(sort_order=SortOrder.ASCEND, limit=-1).encode())
    assert written == b'{"limit":"-1","sort_order":"ASCEND"}'
    assert write_message(shape, RangeRequest(sort_order=9).encode()) == b'{"sort_order":9}'


def test_a_second_name_is_in_lower_camel_case() -> None:
    assert [lower_camel(name) for name in ("range_end", "ID", "peerURLs", "prev_kv")] == [
        *("rangeEnd", "ID", "peerURLs", "prevKv")
    ]


def in_slices(shape: Shape, body: bytes) -> bytes:
    """What the way for long messages writes, which also goes into the messages within."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(writing, "CONVERTED_BYTES", 3)
        patch.setattr(writing, "AT_ONCE_BYTES", 3)
        steps = writing.write_steps(shape, body, 0, len(body))
        while True:
            try:
                next(steps)
            except StopIteration as end:
                return b"".join(end.value)


SPOKEN = {kind for rpc in json_routes("/v3/").values() for kind in (rpc.request, rpc.response)}
MESSAGES = sorted(name for name, kind in CLASSES.items() if kind in SPOKEN)


@pytest.mark.parametrize("name", MESSAGES)
def test_every_message_converts_as_in_the_protobuf_library(twin: Any, name: str) -> None:  # noqa: F811
    """Google's converter reads what we write, and writes what we read."""
    shape = shape_of(twin.classes[name])

    @settings(check, max_examples=8)
    @given(twin.values(name))
    def agree(values: dict[str, Any]) -> None:
        theirs = twin.proto(name, values)
        body = twin.ours(name, values).encode()
        written = write_message(shape, body)
        assert json.loads(written) == json.loads(
            json_format.MessageToJson(theirs, preserving_proto_field_name=True)
        )
        assert in_slices(shape, body) == written
        assert read_message(shape, written) == body
        assert read_message(shape, json_format.MessageToJson(theirs).encode()) == body

    agree()


@given(st.binary(max_size=60) | st.text(alphabet='{}[]",:01keytrumli_\\ ').map(str.encode))
def test_any_body_is_parsed_or_rejected(body: bytes) -> None:
    try:
        RangeRequest.decode(read_message(shape_of(RangeRequest), body))
    except InvalidMessage:
        pass
