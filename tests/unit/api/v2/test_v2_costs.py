"""What a client sends costs one step of C over its bytes, not one of Python for each."""

import sys
from collections.abc import Callable
from time import process_time
from urllib.parse import quote_from_bytes

import pytest

from petcd.api.v2.form import PAIRS_MAX, Form, media_type_fault, unescape
from petcd.base.go_text.json_strings import quote_json

DOCUMENT = b'{"name": "\xc3\xa4 <b>", "list": [1, 2], "text": "a\\nb\x01\xff?"}\n'


def calls_of(function: Callable[[bytes], object], argument: bytes) -> int:
    """How many functions, Python's own among them, are called for one call."""
    count = 0

    def note(frame: object, event: str, what: object) -> None:
        nonlocal count
        count += event in ("call", "c_call")

    function(argument)  # regular expressions are compiled at first use
    before = sys.getprofile()
    sys.setprofile(note)
    try:
        function(argument)
    finally:
        sys.setprofile(before)
    return count


def read(pairs: bytes) -> bytes:
    form = Form(pairs)
    return form.text(b"value") + form.text(b"ttl")


@pytest.mark.parametrize(
    ("function", "part"),
    [
        (unescape, quote_from_bytes(DOCUMENT, safe="").encode()),
        (quote_json, DOCUMENT),
        (read, b"a&"),
        (read, b"value=%41&ttl&"),
        (read, b"%41+=%42&"),
    ],
)
def test_longer_input_is_not_more_calls(function: Callable[[bytes], object], part: bytes):
    assert calls_of(function, part * 5_000) <= calls_of(function, part * 2 * PAIRS_MAX) < 200


@pytest.mark.parametrize("end", [b"\xff", b";\xff", b"; c", b'; c="'])
def test_a_run_of_blanks_in_a_content_type_is_read_once(end: bytes):
    def cost_s(blanks: int) -> float:
        kind = b"a/b;a=b" + b" " * blanks + end
        times = []
        for _ in range(5):
            began = process_time()
            for _ in range(10):
                assert media_type_fault(kind) == "mime: invalid media parameter"
            times.append(process_time() - began)
        return min(times)

    # 16 times as much when it is read once, 256 times when it is read from each blank on.
    assert cost_s(4_000) < 80 * cost_s(250)
