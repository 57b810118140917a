"""Long JSON is converted in steps, with the same results and errors as short JSON."""

import json
from base64 import b64encode
from random import Random

import pytest

from petcd.api.json_gateway.reading import InvalidMessage, read_message
from petcd.api.json_gateway.shapes import Shape, shape_of
from petcd.api.json_gateway.stepwise_reading import read_steps
from petcd.api.json_gateway.writing import write_message, write_steps
from petcd.base.go_text import json_documents, json_syntax
from petcd.base.steps import finish
from petcd.wire.auth import AuthUserAddRequest, AuthUserGetResponse
from petcd.wire.codec import Message
from petcd.wire.kv import KeyValue, PutRequest, RangeResponse, TxnRequest
from petcd.wire.watch import WatchRequest
from tests.support.comparison.random_json import REQUESTS, random_request


def outcome(shape: Shape, body: bytes, in_steps: bool) -> bytes | str:
    try:
        return finish(read_steps(shape, body, 0))[0] if in_steps else read_message(shape, body)
    except InvalidMessage as error:
        return str(error)


@pytest.mark.parametrize("is_plain", [False, True])
def test_random_requests_give_the_same_outcome(
    monkeypatch: pytest.MonkeyPatch, is_plain: bool
) -> None:
    for module in (json_syntax, json_documents):  # nearly every object and array is then long
        monkeypatch.setattr(module, "SHORT_BYTES", 30)
    random = Random(1)
    for _ in range(1500):
        path, body = random_request(random)
        shape = shape_of(REQUESTS.get(path.removeprefix("/v3/"), PutRequest), is_plain)
        assert outcome(shape, body, True) == outcome(shape, body, False), body


VALUE = b64encode(Random(1).randbytes(100_001)).decode()
TEXT = json.dumps('a\U0001f600"é\n\\' * 5_000)
LONG: list[tuple[type[Message], str]] = [
    (PutRequest, f'{{"value":"{VALUE}","key":"YQ=="}}'),
    (PutRequest, '{{"value":"{}"}}'.format("\\n".join([VALUE[:70_001], VALUE[70_001:]]))),
    (PutRequest, f'{{"value":"{VALUE[:-2]}"}}'),
    (PutRequest, f'{{"value":"{VALUE}!"}}'),
    (PutRequest, f'{{"value":{{"base64":"{VALUE}"}}}}'),
    (PutRequest, f'{{"value":{TEXT}}}'),
    (PutRequest, '{"value":"%s"}' % ("x" + "é€" * 20_000)),
    (PutRequest, '{"key":[%s1]}' % ("1, " * 5_000)),
    (PutRequest, '{"key":[' + "1," * 50_000),
    (PutRequest, '{%s"lease":5}' % ('"a":[{}],' * 5_000)),
    (PutRequest, '{{"lease":"{}5"{}}}'.format(" " * 50_000, "\n" * 50_000)),
    (PutRequest, '{"lease":"%s\\"5\\""}' % (" " * 50_000)),
    (PutRequest, '{"prev_kv":"%s"}' % ("1" * 50_000)),
    (AuthUserAddRequest, f'{{"name":{TEXT}}}'),
    (WatchRequest, '{"create_request":{"filters":[%s1]}}' % ('"NOPUT",' * 5_000)),
    (TxnRequest, '{"success":[%s{"requestPut":{}}]}' % ("{}," * 5_000)),
    (TxnRequest, '{"success":[{"request_txn":' * 127 + f'{{"a":"{VALUE}"}}' + "}]}" * 127),
]


@pytest.mark.parametrize("is_plain", [False, True])
@pytest.mark.parametrize("number", range(len(LONG)))
def test_long_requests_give_the_same_outcome(number: int, is_plain: bool) -> None:
    shape, body = shape_of(LONG[number][0], is_plain), LONG[number][1].encode()

    assert outcome(shape, body, True) == outcome(shape, body, False)


def test_a_truncated_request_is_rejected_in_steps() -> None:
    steps = read_steps(shape_of(PutRequest), b'{"key":[' + b"1," * 200_000, 0)
    for _ in range(20):
        next(steps)
    with pytest.raises(InvalidMessage, match=r"^unexpected EOF$"):
        finish(steps)


@pytest.mark.parametrize("is_plain", [False, True])
@pytest.mark.parametrize(
    "value", [b"x" + "€<\n".encode() * 60_000, b"a" * 300_000 + b"\xff"], ids=len
)
def test_long_values_are_written_in_steps(value: bytes, is_plain: bool) -> None:
    pair = KeyValue(key=b"k", create_revision=1, mod_revision=2, version=1, value=value)
    name = value.decode("utf-8", "surrogateescape")
    for message in (RangeResponse(kvs=[pair, pair]), AuthUserGetResponse(roles=["a", name, "b"])):
        shape, data = shape_of(type(message), is_plain), message.encode()
        assert sum(1 for _ in write_steps(shape, data, 0, len(data))) > 2
        parts = finish(write_steps(shape, data, 0, len(data)))
        assert b"".join(parts) == write_message(shape, data)
