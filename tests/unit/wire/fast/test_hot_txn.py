"""The reader of transactions that only put finds what the general codec does, or nothing."""

import random

import pytest

from petcd.wire.codec import DecodeError
from petcd.wire.fast.hot_txn import parse_puts
from petcd.wire.kv import Compare, PutRequest, RangeRequest, RequestOp, TxnRequest

PUTS = [
    PutRequest(key=b"k", value=b"v"),
    PutRequest(key=b"k" * 200, value=b"v" * 20_000),
    PutRequest(key=b"leased", value=b"v", lease=-7),
    PutRequest(),
]
LOAD = TxnRequest(success=[RequestOp(request_put=put) for put in PUTS * 25])
OTHERS = {
    "nothing": TxnRequest(),
    "a condition": TxnRequest(compare=[Compare(key=b"k", version=0)], success=LOAD.success),
    "puts if not": TxnRequest(failure=LOAD.success),
    "a range": TxnRequest(success=[*LOAD.success, RequestOp(request_range=RangeRequest(key=b"k"))]),
    "a txn inside": TxnRequest(success=[RequestOp(request_txn=LOAD)]),
    "an operation of no kind": TxnRequest(success=[RequestOp()]),
    **{
        option: TxnRequest(success=[RequestOp(request_put=PutRequest(key=b"k", **{option: True}))])
        for option in ("prev_kv", "ignore_value", "ignore_lease")
    },
}


def as_request(puts):
    requests = [PutRequest(key=key, value=value, lease=lease) for key, value, lease in puts]
    return TxnRequest(success=[RequestOp(request_put=each) for each in requests])


def test_a_transaction_of_plain_puts_is_parsed() -> None:
    assert as_request(parse_puts(LOAD.encode())) == LOAD


@pytest.mark.parametrize("name", OTHERS)
def test_other_transactions_are_left_to_the_general_codec(name: str) -> None:
    assert parse_puts(OTHERS[name].encode()) is None


def test_two_requests_in_one_operation_are_left_to_the_general_codec() -> None:
    twice = b"".join(RequestOp(request_put=put).encode() for put in PUTS[:3])
    body = b"\x12" + bytes([len(twice) & 127 | 128, len(twice) >> 7 & 127 | 128, len(twice) >> 14])
    assert parse_puts(body + twice) is None
    assert len(TxnRequest.decode(body + twice).success) == 1


def test_corrupt_transactions_parse_as_in_the_general_codec() -> None:
    rng = random.Random("damage")
    whole = TxnRequest(success=LOAD.success[:1] + LOAD.success[2:5]).encode()
    refused = read = 0
    for _ in range(3000):
        damaged = bytearray(whole[: rng.choice((len(whole), rng.randint(1, len(whole))))])
        damaged[rng.randrange(len(damaged))] ^= 1 << rng.randrange(8)
        body = bytes(damaged)
        puts = parse_puts(body)
        try:
            expected = TxnRequest.decode(body)
        except DecodeError:
            refused += 1
            assert puts is None, body.hex()
        else:
            read += puts is not None
            assert puts is None or as_request(puts) == expected, body.hex()
    assert refused > 300 and read > 300
