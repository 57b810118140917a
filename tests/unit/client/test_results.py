"""The result types of key-value requests."""

import pickle

import pytest

from petcd.client.codecs import BYTES, JSON, TEXT
from petcd.client.errors import BadValue, ClientError
from petcd.client.results import Event, KeyValue, Page, PutResult

PAIR = (b"a", 4, 8, 2, b'{"b": 1}', 0)


@pytest.mark.parametrize(
    ("codec", "value"), [(TEXT, '{"b": 1}'), (BYTES, b'{"b": 1}'), (JSON, {"b": 1})], ids=repr
)
def test_the_codec_reads_the_value(codec, value) -> None:
    assert KeyValue(PAIR, codec).value == value


def test_a_value_is_read_once() -> None:
    kv = KeyValue(PAIR, JSON)
    assert kv.value is kv.value


def test_an_undecodable_value_does_not_fail_its_page() -> None:
    bad = KeyValue((b"bad", 4, 8, 2, b"{", 0), JSON)
    page = Page([KeyValue(PAIR, JSON), bad], revision=9, count=2, more=False)
    assert [kv.key for kv in page] == ["a", "bad"]
    with pytest.raises(
        BadValue, match=r"value of 'bad' cannot be decoded by petcd.JSON.*raw_value"
    ):
        assert page[1].value
    assert issubclass(BadValue, ClientError) and bad.raw_value == b"{"


def test_equality_does_not_depend_on_the_codec() -> None:
    assert KeyValue(PAIR, TEXT) == KeyValue(PAIR, JSON)
    assert KeyValue(PAIR, TEXT) != KeyValue((b"a", 4, 9, 3, b"", 0), TEXT)
    assert len({KeyValue(PAIR, TEXT), KeyValue(PAIR, TEXT)}) == 1


def test_results_can_be_pickled_and_have_a_readable_repr() -> None:
    kv = KeyValue(PAIR, JSON)
    page = Page([kv], revision=9, count=5, more=True)
    for result in (kv, page, PutResult(9, kv), Event("put", kv)):
        assert pickle.loads(pickle.dumps(result)) == result
        assert "KeyValue('a', '{\"b\": 1}', revision=8)" in repr(result)
