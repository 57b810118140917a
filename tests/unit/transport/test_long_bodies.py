"""One target of a port may have longer request bodies than all others."""

import pytest

from petcd.transport.http1.server import Http1ServerEngine
from petcd.transport.options import TransportLimits

LIMITS = TransportLimits(max_http_body_bytes=4, long_body_target="/long", max_long_body_bytes=5)


@pytest.mark.parametrize(
    ("target", "length", "status"),
    [
        ("/long", 5, 200),
        ("/long", 6, 413),
        ("/longer", 5, 413),
        ("/long/", 5, 413),
        ("/", 4, 200),
    ],
)
def test_other_targets_keep_their_limit(target: str, length: int, status: int) -> None:
    engine = Http1ServerEngine(
        lambda request, respond: respond.send(200, [], b""), LIMITS, "peer:1", lambda: b"DATE"
    )
    head = f"POST {target} HTTP/1.1\r\nHost: h\r\nContent-Length: {length}\r\n\r\n"
    engine.receive(head.encode() + b"x" * length, 1.0)
    assert engine.take_output().startswith(b"HTTP/1.1 %d " % status)
