"""`canonical` returns what decoding and encoding would, and proves that for ordinary requests."""

import random

import pytest

from petcd.base import steps
from petcd.wire.canonical import canonical, is_canonical, is_canonical_steps
from petcd.wire.codec import MESSAGE_DEPTH_MAX, DecodeError
from petcd.wire.kv import Compare, PutRequest, RequestOp, TxnRequest
from petcd.wire.raftpb import HardState
from tests.support.protocols.varied_encodings import requests, varied


@pytest.mark.parametrize("seed", range(4))
def test_every_encoding_of_a_request_has_the_same_canonical_form(seed):
    chance, unusual = random.Random(seed), 0
    for _, request in requests(chance, 400):
        data = varied(request, chance)
        unusual += data != request.encode()
        assert canonical(type(request), data) == request.encode(), data
    assert unusual > 200


@pytest.mark.parametrize("seed", range(4))
def test_a_damaged_request_is_encoded_again_or_rejected(seed):
    chance = random.Random(seed)
    for _, request in requests(chance, 1000):
        kind, data = type(request), bytearray(request.encode() or b"\0")
        position = chance.randrange(len(data))
        data[position : position + chance.randrange(3)] = chance.choice(
            (b"", b"\0", b"\2", b"\x80")
        )
        try:
            expected = kind.decode(data).encode()
        except DecodeError:
            with pytest.raises(DecodeError):
                canonical(kind, bytes(data))
        else:
            assert canonical(kind, bytes(data)) == expected, data


def test_ordinary_puts_and_transactions_are_not_encoded_again():
    drawn = [one for _, one in requests(random.Random(1), 400) if isinstance(one, PutRequest)]
    puts = [*drawn, PutRequest(key=bytes(200), value=bytes(1 << 20), lease=-1)]
    guards = [Compare(key=b"k", version=0), Compare(key=b"k", value=b"", range_end=b"l")]
    operations = [RequestOp(request_put=put) for put in puts]
    nested = RequestOp(request_txn=TxnRequest(compare=guards, failure=operations))
    for request in (*puts, TxnRequest(compare=guards, success=[*operations, nested])):
        data = request.encode()
        assert canonical(type(request), data) is data


@pytest.mark.parametrize("step_items", [1, 2, 5, 30])
def test_the_proof_in_steps_has_the_same_result(step_items, monkeypatch):
    monkeypatch.setattr(steps, "STEP_ITEMS", step_items)
    chance, results = random.Random(step_items), []
    for _, request in requests(chance, 300):
        tables, data = request.tables(), request.encode()
        at = chance.randrange(len(data) + 1)
        for each in (data, data * 2, varied(request, chance), data[:at] + b"\0" + data[at + 1 :]):
            results.append(steps.finish(is_canonical_steps(tables, each)))
            assert results[-1] == is_canonical(tables, each), each
    assert 200 < sum(results) < len(results) - 200


def test_a_large_transaction_is_proved_in_many_steps():
    puts = [RequestOp(request_put=PutRequest(key=b"k"))] * 100
    request = TxnRequest(failure=[RequestOp(request_txn=TxnRequest(success=puts))] * 100)
    yields = list(is_canonical_steps(TxnRequest.tables(), request.encode()))
    assert len(yields) >= 30_000 // (steps.STEP_ITEMS + 10)


def test_a_missing_required_field_is_added():
    assert canonical(HardState, b"") == HardState().encode() != b""


def test_the_proof_has_the_depth_limit_of_the_decoder():
    request = TxnRequest()
    for _ in range(MESSAGE_DEPTH_MAX // 2 - 1):
        request = TxnRequest(success=[RequestOp(request_txn=request)])
    assert is_canonical(TxnRequest.tables(), request.encode())
    with pytest.raises(DecodeError, match="nested deeper"):
        canonical(TxnRequest, TxnRequest(success=[RequestOp(request_txn=request)]).encode())
