"""Reference counting frees an ended call, so calls do not lengthen garbage collection pauses."""

import gc
import weakref
from collections.abc import Callable, Iterator

import pytest

from petcd.transport import grpc_status
lazy from petcd.transport.http2.call import Call
lazy from tests.unit.transport.conftest import Pair


class Marker:
    """Lives as long as the call that refers to it."""


@pytest.fixture(autouse=True)
def without_collector() -> Iterator[None]:
    gc.disable()
    yield
    gc.enable()


def marked(call: Call) -> weakref.ref[Marker]:
    call.context = Marker()
    return weakref.ref(call.context)


@pytest.mark.parametrize(
    "respond",
    [
        pytest.param(lambda call: call.reply(b"x"), id="short"),
        pytest.param(lambda call: call.reply(b"x" * 200_000), id="long"),
        pytest.param(lambda call: call.fail(grpc_status.NOT_FOUND, "no"), id="error"),
    ],
)
def test_a_unary_call_is_freed_after_its_response(
    pair: Pair, respond: Callable[[Call], None]
) -> None:
    pair.client.unary(b"/test.Echo/Later", b"")
    pair.exchange()
    call = pair.service.calls.pop()
    call.on_cancel = None
    marker = marked(call)
    respond(call)
    del call
    pair.exchange()
    assert marker() is None


@pytest.mark.parametrize("ending", ["half-close", "cancel", "disconnect"])
def test_a_stream_is_freed_when_it_ends(pair: Pair, ending: str) -> None:
    stream = pair.client.open(b"/test.Echo/Bidi")
    stream.send(b"x")
    pair.exchange()
    if ending == "half-close":
        pair.service.calls[0].on_cancel = None
    marker = marked(pair.service.calls.pop())
    if ending == "half-close":
        stream.half_close()
    elif ending == "cancel":
        stream.cancel()
    else:
        pair.server.connection_lost()
    pair.exchange()
    pair.service.cancelled.clear()
    assert marker() is None
