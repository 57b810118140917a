"""What clients write and read without message objects equals the general codec."""

import random

import pytest

from petcd.wire.codec import DecodeError, Message
from petcd.wire.fast.hot_client import pair_of, put_pair, range_one, read_put, read_range
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import KeyValue, PutRequest, PutResponse, RangeRequest, RangeResponse

HEADER = ResponseHeader(cluster_id=1 << 63, member_id=300, revision=7_000, raft_term=2)
KEY = KeyValue(key=b"k" * 200, create_revision=3, mod_revision=900, version=2, value=b"v" * 20_000)
LEASED = KeyValue(key=b"k", create_revision=3, mod_revision=3, version=1, lease=-5)
RANGES = {
    "one key": RangeResponse(header=HEADER, kvs=[KEY], count=1),
    "no key": RangeResponse(header=HEADER),
    "a page": RangeResponse(header=HEADER, kvs=[KEY, LEASED] * 50, more=True, count=70_000),
    "a count": RangeResponse(header=HEADER, count=5),
    "no header": RangeResponse(kvs=[KEY], count=1),
    "a header of a new cluster": RangeResponse(header=ResponseHeader(revision=1), kvs=[LEASED]),
    "nothing": RangeResponse(),
}
PUTS = {
    "no pair": PutResponse(header=HEADER),
    "a pair": PutResponse(header=HEADER, prev_kv=KEY),
    "no header": PutResponse(prev_kv=LEASED),
    "nothing": PutResponse(),
}


def in_range(answer: RangeResponse) -> object:
    revision = answer.header.revision if answer.header else 0
    return revision, [pair_of(kv) for kv in answer.kvs], answer.more, answer.count


def in_put(answer: PutResponse) -> object:
    revision = answer.header.revision if answer.header else 0
    return revision, pair_of(answer.prev_kv) if answer.prev_kv else None


@pytest.mark.parametrize("name", RANGES)
def test_ranges_are_read(name: str) -> None:
    assert read_range(RANGES[name].encode()) == in_range(RANGES[name])


@pytest.mark.parametrize("name", PUTS)
def test_responses_to_puts_are_read(name: str) -> None:
    assert read_put(PUTS[name].encode()) == in_put(PUTS[name])


@pytest.mark.parametrize("size", [1, 127, 128, 20_000])
def test_requests_are_written(size: int) -> None:
    key, value = b"k" * size, b"v" * (size - 1)
    assert RangeRequest.decode(range_one(key)) == RangeRequest(key=key)
    for lease in (0, 9, -(1 << 63)):
        expected = PutRequest(key=key, value=value, lease=lease)
        assert put_pair(key, value, lease) == expected.encode()


def outcome(read, body: bytes) -> object:
    try:
        return read(body)
    except DecodeError:
        return DecodeError


@pytest.mark.parametrize(
    ("whole", "read", "general"),
    [
        (RANGES["one key"], read_range, lambda body: in_range(RangeResponse.decode(body))),
        (PUTS["a pair"], read_put, lambda body: in_put(PutResponse.decode(body))),
        (PUTS["no pair"], read_put, lambda body: in_put(PutResponse.decode(body))),
    ],
    ids=["range", "put with a pair", "put"],
)
def test_corrupt_responses_parse_as_in_the_general_codec(whole: Message, read, general) -> None:
    rng = random.Random("damage")
    body = whole.encode()
    for _ in range(2000):
        damaged = bytearray(body[: rng.randrange(1, len(body) + 1)])
        damaged[rng.randrange(min(len(damaged), 40))] ^= 1 << rng.randrange(8)
        expected = outcome(general, bytes(damaged))
        assert outcome(read, bytes(damaged)) == expected, damaged[:60].hex()
