"""Invalid JSON texts, with the errors that etcd 3.5.1 returned for them."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from petcd.base.go_text.json_syntax import json_fault, whole_json_fault

VALUE = "looking for beginning of value"
KEY = "looking for beginning of object key string"


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        ('{"key"', "unexpected EOF"),
        ('{"a":tru', "unexpected EOF"),
        ("{key:1}", f"invalid character 'k' {KEY}"),
        ('{"a":1,}', f"invalid character '}}' {KEY}"),
        ("{,}", f"invalid character ',' {KEY}"),
        ("{'a':1}", f"invalid character '\\'' {KEY}"),
        ('{"a":tru}', "invalid character '}' in literal true (expecting 'e')"),
        ('{"a":nulL}', "invalid character 'L' in literal null (expecting 'l')"),
        ('{"a":01}', "invalid character '1' after object key:value pair"),
        ('{"a":1 "b":2}', "invalid character '\"' after object key:value pair"),
        ('{"a" 1}', "invalid character '1' after object key"),
        ('{"a":-}', "invalid character '}' in numeric literal"),
        ('{"a":1.}', "invalid character '}' after decimal point in numeric literal"),
        ('{"a":1e}', "invalid character '}' in exponent of numeric literal"),
        ('{"a":"\x01"}', "invalid character '\\x01' in string literal"),
        (r'{"a":"\x"}', "invalid character 'x' in string escape code"),
        (r'{"a":"\u12x"}', "invalid character 'x' in \\u hexadecimal character escape"),
        ("[1,]", f"invalid character ']' {VALUE}"),
        ("[1 2]", "invalid character '2' after array element"),
        ('{"a":NaN}', f"invalid character 'N' {VALUE}"),
        ("\0", f"invalid character '\\x00' {VALUE}"),
        (b"\xff", f"invalid character 'ÿ' {VALUE}"),
        ("{}]", ""),
    ],
)
def test_a_syntax_error_has_the_same_text_as_in_go(text: str | bytes, fault: str) -> None:
    assert json_fault(text.encode() if isinstance(text, str) else text) == fault


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        ("", "unexpected end of JSON input"),
        ("[1", "unexpected end of JSON input"),
        ("tru", "invalid character ' ' in literal true (expecting 'e')"),
        ("1 2", "invalid character '2' after top-level value"),
        ("01", "invalid character '1' after top-level value"),
        ("+1", f"invalid character '+' {VALUE}"),
        (" 1 ", ""),
    ],
)
def test_trailing_data_after_a_single_value_is_an_error(text: str, fault: str) -> None:
    assert whole_json_fault(text.encode()) == fault


@given(st.text(alphabet='{}[]",:0129.eE+-truefalsn\\ u', max_size=24))
def test_validity_agrees_with_the_json_module(text: str) -> None:
    try:
        json.loads(text)
    except ValueError:
        assert whole_json_fault(text.encode())
    else:
        assert whole_json_fault(text.encode()) == ""
