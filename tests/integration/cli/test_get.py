"""`etcdctl get --stream`."""

import time
from itertools import count
from types import SimpleNamespace

import petcd.cli.ctl.get
from petcd.client import methods
from petcd.wire.kv import KeyValue, RangeResponse, RangeStreamResponse


def test_a_stream_may_take_longer_than_the_command_timeout(serve, etcdctl, monkeypatch) -> None:
    """Each reading of the clock advances it by 100 s."""
    looks = count()
    clock = SimpleNamespace(monotonic=lambda: time.monotonic() + 100 * next(looks))
    monkeypatch.setattr(petcd.cli.ctl.get, "time", clock)

    def handler(call) -> None:
        def on_message(body: bytes) -> None:
            for key in (b"a", b"b"):
                piece = RangeResponse(kvs=[KeyValue(key=key, value=b"1")])
                call.send(RangeStreamResponse(range_response=piece).encode())
            call.finish()

        call.on_message = on_message

    server = serve().stream(methods.RANGE_STREAM, handler).start()
    ran = etcdctl("get", "a", "c", "--stream", ENDPOINTS=server.endpoint.text)
    assert ran == (0, "a\n1\nb\n1\n", "")
