"""The stepwise codec agrees with the general codec, and yields regularly."""

from collections.abc import Generator
from random import Random

import pytest

from petcd.base.steps import finish, sort_steps
from petcd.wire.codec import DecodeError, Message
from petcd.wire.kv import Compare, PutRequest, RequestOp, TxnRequest
from petcd.wire.stepwise import decode_steps, encode_steps, is_light, release_steps
from petcd.wire.varint import uvarint
from petcd.wire.watch import WatchRequest


def random_txn(rng: Random, depth: int) -> TxnRequest:
    def op() -> RequestOp:
        if depth and rng.random() < 0.3:
            return RequestOp(request_txn=random_txn(rng, depth - 1))
        return RequestOp(request_put=PutRequest(key=b"k", value=b"v" * rng.choice((0, 9, 400))))

    compares = [Compare(key=b"k", version=0) for _ in range(rng.randrange(3))]
    return TxnRequest(compare=compares, success=[op() for _ in range(rng.randrange(9))])


def outcome(kind: type[Message], data: bytes, in_steps: bool) -> object:
    try:
        return finish(decode_steps(kind, data)) if in_steps else kind.decode(data)
    except DecodeError as error:
        return str(error)


def count(steps: Generator[None, None, object]) -> int:
    return sum(1 for _ in steps)


@pytest.mark.parametrize("seed", range(10))
def test_results_and_errors_equal_those_of_the_general_codec(seed: int) -> None:
    rng = Random(seed)
    txn = random_txn(rng, 3)
    data = txn.encode()
    assert finish(encode_steps(txn)) == data
    assert finish(decode_steps(TxnRequest, data)) == txn
    for _ in range(40):
        at = rng.randrange(len(data) + 1)
        odd = rng.choice(
            (b"", b"\x7b\x08\x01\x7c", b"\x7b", b"\x13\x14", b"\x78\x01", rng.randbytes(1))
        )
        changed = data[:at] + odd + data[at + rng.choice((0, 1, len(data))) :]
        assert outcome(TxnRequest, changed, True) == outcome(TxnRequest, changed, False)


@pytest.mark.parametrize(
    "data", [b"\x78\1" * 20_000, b"\x0a\1k" * 20_000, b"\x7b" + b"\x08\1" * 20_000 + b"\x7c"]
)
def test_many_small_fields_take_many_steps(data: bytes) -> None:
    assert not is_light(PutRequest, data)
    assert count(decode_steps(PutRequest, data)) >= 20
    assert finish(decode_steps(PutRequest, data)) == PutRequest.decode(data)


def test_a_long_value_is_light() -> None:
    assert is_light(PutRequest, PutRequest(key=b"k", value=bytes(1 << 20)).encode())


@pytest.mark.parametrize("value_bytes", [0, 100, 1000])
def test_steps_follow_the_number_of_fields_and_not_their_length(value_bytes: int) -> None:
    put = RequestOp(request_put=PutRequest(key=b"k", value=bytes(value_bytes)))
    assert 8 <= count(decode_steps(TxnRequest, TxnRequest(success=[put] * 1000).encode())) <= 16


def test_deep_nesting_does_not_multiply_the_steps() -> None:
    chain = TxnRequest()
    for _ in range(100):
        chain = TxnRequest(success=[RequestOp(request_txn=chain)])
    data = chain.encode() * 20
    assert finish(decode_steps(TxnRequest, data)) == TxnRequest.decode(data)
    assert count(decode_steps(TxnRequest, data)) <= 70


def test_decoding_stops_at_a_list_that_is_too_long() -> None:
    data = b"\x12\0" * 500_000
    assert count(decode_steps(TxnRequest, data, 128)) <= 1
    assert len(finish(decode_steps(TxnRequest, data, 128)).success) > 128


def test_a_list_of_enum_values_is_decoded_as_a_set() -> None:
    filters = b"\1\xff\1" * 5_000
    create = b"\x2a" + uvarint(len(filters)) + filters
    request = finish(decode_steps(WatchRequest, b"\x0a" + uvarint(len(create)) + create))
    assert request.create_request is not None and request.create_request.filters == [1]


def test_a_large_message_is_encoded_and_freed_in_steps() -> None:
    def nested(count: int) -> RequestOp:
        puts = [RequestOp(request_put=PutRequest(key=b"%d" % n)) for n in range(count)]
        return RequestOp(request_txn=TxnRequest(success=puts))

    txn = TxnRequest(failure=[nested(100) for _ in range(30)])
    assert finish(encode_steps(txn)) == txn.encode()
    assert count(encode_steps(txn)) > 10
    assert count(release_steps(txn)) > 5
    assert txn == TxnRequest()


def test_sorting_in_steps_sorts() -> None:
    numbers = Random(1).sample(range(20_000), 20_000)
    assert count(sort_steps(list(numbers))) > 10
    assert finish(sort_steps(numbers)) == list(range(20_000))
