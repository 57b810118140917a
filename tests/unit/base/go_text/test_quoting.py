"""Strings as Go quotes and reads them."""

import pytest

from petcd.base.go_text.quoting import SyntaxFault, quote, unquote


@pytest.mark.parametrize(
    ("value", "literal"),
    [
        (b"", '""'),
        (b"plain text", '"plain text"'),
        (b'a"b\\c', '"a\\"b\\\\c"'),
        (b"\a\b\t\n\v\f\r", '"\\a\\b\\t\\n\\v\\f\\r"'),
        (b"\x00\x1b\x7f", '"\\x00\\x1b\\x7f"'),
        (b"\xff\xfe", '"\\xff\\xfe"'),
        ("grüße 😀".encode(), '"grüße 😀"'),
        ("\u200b\u00a0\u2028".encode(), '"\\u200b\\u00a0\\u2028"'),
        ("\U000e0001".encode(), '"\\U000e0001"'),
        ("text", '"text"'),
    ],
)
def test_a_value_is_quoted_as_go_does(value: bytes | str, literal: str) -> None:
    assert quote(value) == literal
    if isinstance(value, bytes):
        assert unquote(literal) == value


@pytest.mark.parametrize(
    ("literal", "value"),
    [
        ("`raw \\n`", b"raw \\n"),
        ('"\\101\\x41\\u0041\\U00000041"', b"AAAA"),
        ('"\\u00e4"', "ä".encode()),
        ('"\\377"', b"\xff"),
    ],
)
def test_a_literal_is_read(literal: str, value: bytes) -> None:
    assert unquote(literal) == value


@pytest.mark.parametrize(
    "literal",
    [
        "",
        '"',
        "x",
        '"a',
        "'a'",
        '"\\q"',
        '"\\x4"',
        '"\\x4g"',
        '"\\400"',
        '"\\u0x41"',
        '"\\x\u0664\u0661"',
        '"\\ud800"',
        '"a"b"',
        '"\n"',
    ],
)
def test_an_invalid_literal_is_rejected(literal: str) -> None:
    with pytest.raises(SyntaxFault, match="invalid syntax"):
        unquote(literal)
