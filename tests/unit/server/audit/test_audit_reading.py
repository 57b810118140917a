"""The audit log read back from its end, page by page and filtered."""

import json
import os

from petcd.server.audit import reading
from petcd.server.audit.reading import read_back
from petcd.wire.console import AuditLogRequest


def line(number: int, **fields: object) -> str:
    return json.dumps({"ts": str(number), "outcome": "OK", **fields}, separators=(",", ":")) + "\n"


def stamps(path, **wanted: object) -> list[int]:
    """Which lines are found, over all pages."""
    found, request = [], AuditLogRequest(**wanted)
    while True:
        page = read_back(str(path), request)
        found += [int(json.loads(text)["ts"]) for text in page.lines]
        assert not page.next or page.next < (request.before or 1 << 40)
        if not page.next:
            return found
        request.before = page.next


def test_every_line_is_returned_once_for_any_page_size(tmp_path, monkeypatch) -> None:
    path = tmp_path / "log"
    path.write_text("".join(line(number, user="x" * number) for number in range(40)) + '{"ts"')
    for scan_bytes in (90, 100, 101, 1 << 20):
        monkeypatch.setattr(reading, "SCAN_BYTES", scan_bytes)
        for limit in (0, 1, 7):
            assert stamps(path, limit=limit) == list(range(39, -1, -1)), (scan_bytes, limit)
    monkeypatch.setattr(reading, "SCAN_BYTES", 50)  # longer ones are left out
    assert stamps(path) == list(range(12, -1, -1))
    path.write_text("")
    assert stamps(path) == []


def test_filters_find_what_a_call_was_about(tmp_path) -> None:
    path = tmp_path / "log"
    calls = [
        {"user": "ann", "call": "/etcdserverpb.KV/Put", "keys": [{"op": "put", "key": "/a/ü"}]},
        {"user": "bob", "call": "/etcdserverpb.KV/Range"}
        | {"keys": [{"op": "range", "key": "/a/", "range_end": "/a0"}]},
        {"user": "bob", "call": "PUT /v2/keys", "outcome": "403"}
        | {"keys": [{"op": "put", "key": "/b", "recursive": True}]},
        {"user": "", "call": "/etcdserverpb.KV/Put", "outcome": "PermissionDenied"}
        | {"keys": [{"op": "put", "key_base64": "/2E="}]},
        {"lost": 3},
    ]
    path.write_text("".join(line(number, **call) for number, call in enumerate(calls)) + "[]\n")
    for wanted, found in (
        ({"user": "bob"}, [2, 1]),
        ({"call": "put"}, [3, 2, 0]),
        ({"key": "/a/ü"}, [1, 0]),
        ({"key": "/b/c"}, [2]),
        ({"key": "a"}, [3, 1, 0]),
        ({"is_refused": True}, [3, 2]),
        ({"is_refused": True, "user": "ann"}, []),
    ):
        assert stamps(path, **wanted) == found, wanted


def test_lines_that_are_no_calls_are_left_out(tmp_path) -> None:
    path = tmp_path / "log"
    others = [
        b'{"level":"info","ts":"9","msg":"of another log"}',
        b'{"outcome":"OK","user":5}',
        b'{"outcome":"OK","call":null}',
        b'{"outcome":"OK","keys":[{"key_base64":"a"}]}',
        b'{"outcome":"OK","user":"\xed\xa0\x80"}',
        b"[" * 9999,
        b"\0" * 64,
    ]
    path.write_bytes(b"\n".join([*others, line(1, keys=[{"key": "a"}]).encode()]))
    assert stamps(path, key="a") == [1]
    path.write_bytes(b"\n".join([others[0], *others[4:], *others[1:3], line(1).encode()]))
    assert stamps(path) == [1]


def test_a_pipe_cannot_be_read_again(tmp_path) -> None:
    os.mkfifo(tmp_path / "pipe")
    writer = os.open(tmp_path / "pipe", os.O_RDWR)
    try:
        assert read_back(str(tmp_path / "pipe"), AuditLogRequest()).place == "stdout"
    finally:
        os.close(writer)
