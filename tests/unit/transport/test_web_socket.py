import pytest
from hypothesis import given
from hypothesis import strategies as st

from petcd.transport.http1.web_socket import (
    BINARY,
    CLOSE,
    PING,
    PROTOCOL_ERROR,
    TEXT,
    TOO_BIG,
    WebSocketError,
    WebSocketReader,
    accept_key,
    close_frame,
    frame,
)

MASK = b"\x01\x02\x03\x04"


def sent(opcode: int, payload: bytes, first: int = 0x80) -> bytes:
    """A frame as clients send it."""
    plain = frame(opcode, payload)
    head = plain[: len(plain) - len(payload)]
    masked = bytes([byte ^ MASK[at % 4] for at, byte in enumerate(payload)])
    return bytes((first | opcode, head[1] | 0x80)) + head[2:] + MASK + masked


def test_the_accept_key_matches_the_example_in_the_rfc() -> None:
    assert accept_key(b"dGhlIHNhbXBsZSBub25jZQ==") == b"s3pPLMBiTxaQ9kYGzzhZRbK+xOo="


@given(st.lists(st.tuples(st.sampled_from([TEXT, BINARY]), st.binary(max_size=300)), max_size=4))
def test_messages_arrive_for_any_chunking(messages: list[tuple[int, bytes]]) -> None:
    reader, found = WebSocketReader(1 << 20), []
    data = b"".join([sent(opcode, payload) for opcode, payload in messages])
    for start in range(0, len(data), 7):
        found += reader.feed(data[start : start + 7])
    assert found == messages


def test_long_messages_have_long_lengths() -> None:
    payload = b"x" * 70_000
    assert WebSocketReader(1 << 20).feed(sent(TEXT, payload)) == [(TEXT, payload)]
    assert len(frame(TEXT, payload)) == len(payload) + 10


def test_a_ping_may_come_between_the_frames_of_a_message() -> None:
    frames = sent(TEXT, b"a", first=0) + sent(PING, b"p") + sent(0, b"b", first=0) + sent(0, b"c")
    assert WebSocketReader(99).feed(frames) == [(PING, b"p"), (TEXT, b"abc")]


@pytest.mark.parametrize(
    ("data", "status"),
    [
        (frame(TEXT, b"without a mask"), PROTOCOL_ERROR),
        (sent(TEXT, b"", first=0xC0), PROTOCOL_ERROR),
        (sent(3, b""), PROTOCOL_ERROR),
        (sent(0, b"nothing before"), PROTOCOL_ERROR),
        (sent(TEXT, b"a", first=0) + sent(TEXT, b"b"), PROTOCOL_ERROR),
        (sent(PING, b"", first=0), PROTOCOL_ERROR),
        (sent(CLOSE, b"x" * 126), PROTOCOL_ERROR),
        (sent(TEXT, b"x" * 1000)[:4], TOO_BIG),
        (sent(TEXT, b"x" * 99, first=0) + sent(0, b"x" * 99), TOO_BIG),
    ],
)
def test_a_protocol_violation_has_the_matching_close_status(data: bytes, status: int) -> None:
    with pytest.raises(WebSocketError) as error:
        WebSocketReader(100).feed(data)
    assert error.value.status == status


def test_the_last_frame_has_a_status() -> None:
    assert close_frame(1000, "x" * 200)[:4] == b"\x88\x7d\x03\xe8"
