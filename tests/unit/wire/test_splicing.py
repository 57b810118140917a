"""Cutting the keys of an encoded response equals decoding it, cutting its keys and encoding it."""

from contextlib import suppress
from random import Random

import pytest

from petcd.proxy.grpc.namespace import RESPONSE_KEYS
from petcd.wire.codec import (
    BOOL,
    BYTES,
    MESSAGE,
    MESSAGE_DEPTH_MAX,
    STRING,
    DecodeError,
    Field,
    Message,
)
from petcd.wire.kv import KeyValue, RangeResponse, ResponseOp, TxnResponse
from petcd.wire.rpcs import PREFIXED, RPCS
from petcd.wire.splicing import cut_keys, key_paths
from tests.support.protocols.varied_encodings import varied

KINDS = {
    rpc.response.__name__: rpc.response for rpc in RPCS.values() if rpc.namespacing is PREFIXED
}
# A cut shortens the varint of a length that is just above 127 or 16,383.
SIZES = (0, 1, 3, 4, 20, 110, 127, 128, 130, 16_390)


def drawn(kind: type[Message], rng: Random, depth: int = 6) -> Message:
    message, chosen = kind(), rng.choice(kind.FIELDS)
    for field in kind.FIELDS:
        if field.repeated():
            count = rng.randrange(4) if depth > 0 else 0
            setattr(message, field.name, [value(kind, field, rng, depth) for _ in range(count)])
        elif field is chosen or (not field.oneof and rng.random() < 0.8):
            setattr(message, field.name, value(kind, field, rng, depth))
    return message


def value(kind: type[Message], field: Field, rng: Random, depth: int) -> object:
    if field.kind == MESSAGE:
        return drawn(kind.tables().by_name[field.name][3], rng, depth - 1)
    if field.kind == BYTES:
        return rng.randbytes(rng.choice(SIZES))
    return {STRING: "text", BOOL: True}.get(field.kind, rng.choice((1, 300, 1 << 30)))


def cut_decoded(message: Message, size: int) -> Message:
    for field in message.FIELDS:
        found = getattr(message, field.name)
        if field.name in RESPONSE_KEYS.get(type(message), ()):
            setattr(message, field.name, found[size:])
        elif field.kind == MESSAGE and found is not None:
            for inner in found if field.repeated() else [found]:
                cut_decoded(inner, size)
    return message


def cut(kind: type[Message], size: int, data: bytes) -> bytes:
    return cut_keys(key_paths(kind, RESPONSE_KEYS), size, data)


@pytest.mark.parametrize("name", KINDS)
def test_every_encoding_of_a_response_loses_only_the_prefixes(name: str) -> None:
    kind, rng = KINDS[name], Random(name)
    for _ in range(40):
        message, size = drawn(kind, rng), rng.choice((1, 3, 20, 200))
        encodings = (message.encode(), varied(message, rng))
        cut_decoded(message, size)
        for data in encodings:
            assert kind.decode(cut(kind, size, data)) == message


@pytest.mark.parametrize("name", ["RangeResponse", "TxnResponse", "WatchResponse"])
def test_a_corrupt_response_is_cut_like_its_decoded_form_or_stays_corrupt(name: str) -> None:
    kind, rng = KINDS[name], Random(name)
    for _ in range(400):
        data = bytearray(drawn(kind, rng, 4).encode() or b"\0")
        at = rng.randrange(min(len(data), 60))
        data[at : at + rng.choice((0, 1, len(data)))] = rng.choice((b"", b"\x7f", b"\xff", b"\n"))
        expected = actual = None
        with suppress(DecodeError):
            expected = cut_decoded(kind.decode(data), 3)
        with suppress(DecodeError):
            actual = kind.decode(cut(kind, 3, bytes(data)))
        assert actual == expected, data


def test_a_key_cannot_reach_beyond_its_message() -> None:
    with pytest.raises(DecodeError, match="truncated"):
        cut(RangeResponse, 1, b"\x12\x03\x0a\x04a" + b"\x20\x01\x20\x01")


def test_long_lists_inside_long_lists_get_the_bytes_of_the_encoder() -> None:
    def response(prefix: bytes) -> bytes:
        kvs = [KeyValue(key=prefix + b"%d" % n, value=bytes(n)) for n in range(300)]
        sizes = [300, *[2] * 100, 300]
        ops = [ResponseOp(response_range=RangeResponse(kvs=kvs[:n], count=n)) for n in sizes]
        return TxnResponse(responses=ops).encode()

    assert cut(TxnResponse, 3, response(b"ns/")) == response(b"")


def test_nesting_has_the_limit_of_the_decoder() -> None:
    response = TxnResponse()
    for _ in range(MESSAGE_DEPTH_MAX // 2 - 1):
        response = TxnResponse(responses=[ResponseOp(response_txn=response)])
    assert cut(TxnResponse, 1, response.encode()) == response.encode()
    with pytest.raises(DecodeError, match="nested deeper"):
        cut(TxnResponse, 1, TxnResponse(responses=[ResponseOp(response_txn=response)]).encode())
