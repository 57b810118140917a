"""Numbers and booleans as Go reads them."""

import pytest

from petcd.base.go_text.numbers import NumberFault, parse_bool, parse_int, parse_uint
from petcd.base.go_text.quoting import quote


@pytest.mark.parametrize(
    ("text", "base", "number"),
    [
        ("0", 10, 0),
        ("-5", 10, -5),
        ("+5", 10, 5),
        ("ff", 16, 255),
        ("0x10", 0, 16),
        ("010", 0, 8),
        ("0b11", 0, 3),
        ("-0O17", 0, -15),
        ("0_7", 0, 7),
        ("0x_f", 0, 15),
        ("1_000", 0, 1000),
        ("9223372036854775807", 10, (1 << 63) - 1),
        ("-9223372036854775808", 10, -(1 << 63)),
    ],
)
def test_a_number_is_read(text: str, base: int, number: int) -> None:
    assert parse_int(text, base) == number


@pytest.mark.parametrize(
    ("text", "base", "why"),
    [
        ("", 10, "invalid syntax"),
        ("x", 10, "invalid syntax"),
        ("1_000", 10, "invalid syntax"),
        ("0x10", 16, "invalid syntax"),
        ("zz", 16, "invalid syntax"),
        (" 1", 10, "invalid syntax"),
        ("1 ", 0, "invalid syntax"),
        ("-", 10, "invalid syntax"),
        ("0x", 0, "invalid syntax"),
        ("08", 0, "invalid syntax"),
        ("_1", 0, "invalid syntax"),
        ("1_", 0, "invalid syntax"),
        ("1__0", 0, "invalid syntax"),
        ("٣", 10, "invalid syntax"),
        ("9223372036854775808", 10, "value out of range"),
        ("-9223372036854775809", 0, "value out of range"),
        ("9" * 5000, 10, "value out of range"),
        ("ffffffffffffffff", 16, "value out of range"),
    ],
)
def test_a_bad_number_is_named_as_strconv_does(text: str, base: int, why: str) -> None:
    with pytest.raises(NumberFault) as caught:
        parse_int(text, base)
    assert str(caught.value) == f"strconv.ParseInt: parsing {quote(text)}: {why}"


def test_unsigned_numbers_have_no_sign() -> None:
    assert parse_uint("ffffffffffffffff", 16) == (1 << 64) - 1
    with pytest.raises(NumberFault, match="ParseUint"):
        parse_uint("-1")


def test_booleans_have_gos_spellings() -> None:
    assert all(parse_bool(text) for text in ("1", "t", "T", "true", "TRUE", "True"))
    assert not any(parse_bool(text) for text in ("0", "f", "F", "false", "FALSE", "False"))
    with pytest.raises(NumberFault) as caught:
        parse_bool("maybe")
    assert str(caught.value) == 'strconv.ParseBool: parsing "maybe": invalid syntax'
