"""Strings as Go's JSON encoder writes them."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from petcd.base.go_text.json_strings import json_string, quote_json


@pytest.mark.parametrize(
    ("raw", "written"),
    [
        (b"plain text", b'"plain text"'),
        (b'"\\', b'"\\"\\\\"'),
        (b"<a>&", b'"\\u003ca\\u003e\\u0026"'),
        (b"\n\r\t\b\f\0\x1f\x7f", b'"\\n\\r\\t\\u0008\\u000c\\u0000\\u001f\x7f"'),
        ("ü😀".encode(), '"ü😀"'.encode()),
        ("\u2028\u2029".encode(), b'"\\u2028\\u2029"'),
        (b"\xff\xe2\x82", b'"\\ufffd\\ufffd\\ufffd"'),
    ],
)
def test_texts_are_escaped_as_by_go(raw, written):
    assert quote_json(raw) == written


@given(st.binary())
def test_any_bytes_make_a_json_string(raw):
    text = json.loads(quote_json(raw))
    if "\ufffd" not in text:
        assert text.encode() == raw


@pytest.mark.parametrize(
    "text", ["", "plain", 'a"b\\c', "<&>", "tab\t nl\n", "\x00\x1f", "grüße \u2028", "😀"]
)
def test_a_json_string_reads_back(text: str) -> None:
    assert json.loads(json_string(text)) == text


def test_html_characters_are_escaped() -> None:
    assert json_string("<&>") == '"\\u003c\\u0026\\u003e"'


def test_broken_utf8_is_replaced() -> None:
    assert json.loads(json_string("a\udcffb")) == "a\ufffdb"
