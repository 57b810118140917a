"""Conversion between application values and stored bytes."""

import pickle

import pytest

from petcd.client.codecs import BYTES, JSON, TEXT, to_bytes, to_text

ALL_BYTES = bytes(range(256))


def test_text_loses_no_byte() -> None:
    assert TEXT.encode(TEXT.decode(ALL_BYTES)) == ALL_BYTES
    assert to_bytes(to_text(ALL_BYTES)) == ALL_BYTES
    assert TEXT.decode("é".encode()) == "é"


@pytest.mark.parametrize("codec", [TEXT, BYTES])
def test_text_and_bytes_are_taken_alike(codec) -> None:
    assert codec.encode("é") == codec.encode("é".encode()) == codec.encode(bytearray("é".encode()))


@pytest.mark.parametrize("value", [None, 3, ["a"]])
def test_a_value_that_is_neither_text_nor_bytes_is_rejected(value: object) -> None:
    with pytest.raises(TypeError, match=f"got {type(value).__name__}"):
        to_bytes(value)


@pytest.mark.parametrize("value", [None, True, 3, 1.5, "é\udc80", [], {"b": [1], "a": {"ü": None}}])
def test_json_round_trips(value: object) -> None:
    assert JSON.decode(JSON.encode(value)) == value


def test_equal_objects_are_equal_bytes() -> None:
    assert JSON.encode({"b": 1, "a": 2}) == JSON.encode({"a": 2, "b": 1}) == b'{"a":2,"b":1}'


def test_a_value_that_json_cannot_represent_is_rejected() -> None:
    with pytest.raises(ValueError):
        JSON.encode(float("nan"))
    with pytest.raises(TypeError):
        JSON.encode(b"bytes")


@pytest.mark.parametrize("data", [b"{", b"\xff", b"[" * 100_000])
def test_invalid_json_raises_value_error(data: bytes) -> None:
    with pytest.raises(ValueError):
        JSON.decode(data)


@pytest.mark.parametrize("codec", [TEXT, BYTES, JSON])
def test_codecs_can_be_pickled(codec) -> None:
    assert type(pickle.loads(pickle.dumps(codec))) is type(codec)
    assert repr(codec) == f"petcd.{type(codec).__name__.upper()}"
