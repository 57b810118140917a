"""Strings as Go quotes and reads them."""

import random

import pytest

from petcd.base.go_text.quoting import SyntaxFault, _escape, quote, unquote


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


def test_the_shortcuts_agree_with_the_rule_for_each_character() -> None:
    chance = random.Random(1)
    alphabets = (
        'a"\\ ü語😀\n\r\tn',
        "a\n\0\x7f\x80\xa0\u2028\ud800\udc7f\udc80\udcff\udd00\U000e0001",
    )
    for _ in range(1000):
        raw = chance.randbytes(chance.randrange(20)).decode("utf-8", "surrogateescape")
        for alphabet in (alphabets[0], "".join(alphabets) + raw):
            text = "".join(chance.choices(alphabet, k=chance.randrange(12)))
            literal = quote(text)
            assert literal[1:-1] == "".join([_escape(ord(each)) or each for each in text])
            assert literal.isprintable()
