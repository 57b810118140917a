from base64 import b64encode

import pytest
from hypothesis import given
from hypothesis import strategies as st

from petcd.api.json_gateway import base64
from petcd.api.json_gateway.base64 import NotBase64, decode_base64
from petcd.base.steps import finish


@pytest.mark.parametrize(
    ("text", "at"),
    [
        ("Zm9", 0),
        ("Zm9v=", 4),
        ("Zm 9v", 2),
        ("_-8=", 0),
        ("Zm9v!", 4),
        ("Zg", 0),
        ("Zg=", 3),
        ("Zg===", 4),
        ("Zg==Zg==", 4),
        ("Zm9v====", 4),
        ("Zm9vé", 4),
    ],
)
def test_an_error_has_the_same_offset_as_in_go(text: str, at: int) -> None:
    """The expected offsets come from etcd 3.5.1."""
    with pytest.raises(NotBase64, match=f"^illegal base64 data at input byte {at}$"):
        decode_base64(text)


def test_line_breaks_and_trailing_bits_are_ignored() -> None:
    assert decode_base64("Zm\r\n9v\n") == b"foo"
    assert decode_base64("Zh==") == b"f"


@given(st.binary())
def test_encoding_round_trips(data: bytes) -> None:
    assert decode_base64(b64encode(data).decode()) == data


@given(st.text(alphabet="Zm9v+/=\n!", max_size=12))
def test_the_fast_decoder_agrees_with_the_stepwise_decoder(text: str) -> None:
    def outcome(decode) -> object:
        try:
            return decode()
        except NotBase64 as error:
            return str(error)

    assert outcome(lambda: decode_base64(text)) == outcome(
        lambda: finish(base64.base64_steps(text.encode()))
    )
