"""Guarantees that every gRPC handler can decode its request in one step.

A request that is too costly for that (see `wire.stepwise.is_light`) consists of padding: unknown
fields, repeated scalar fields or endless lists. The gate decodes such a request in steps, and
passes on its canonical encoding, which has no padding. All other requests pass unchanged.

Only the canonical requests of Txn and Take can be costly. `api.v3.large_txn` and `api.v3.take`
handle those.
"""

from collections import deque
from collections.abc import Callable, Generator
from typing import Any, Final

from petcd.api.errors import status_of
from petcd.api.peer_urls import PEER_URLS_MAX
from petcd.base.steps import StepBudget
from petcd.base.task_start import run_for
from petcd.transport.router import UNARY, Method
from petcd.wire.codec import Message
from petcd.wire.kv import TxnRequest
from petcd.wire.rpcs import RPCS
from petcd.wire.stepwise import LIGHT_BYTES, decode_steps, encode_steps, is_light
from petcd.wire.take import TakeRequest

# The cost of delivering one message of a stream, apart from its length, in `StepBudget` items.
_MESSAGE_ITEMS: Final = 32


def gated(method: Method) -> Method:
    """Return a method that passes each call through the gate to `method`."""
    gate = _MethodGate(method, RPCS[method.path].request)
    handler: Callable[..., None] = gate.unary if method.kind == UNARY else gate.stream
    return method.with_handler(handler)


def _canonical_steps(kind: type[Message], body: bytes) -> Generator[None, None, bytes]:
    # Peer URLs are the only list of strings or messages in these requests.
    request = yield from decode_steps(kind, body, PEER_URLS_MAX)
    return (yield from encode_steps(request))


class _MethodGate:
    """The handler of one gated method."""

    def __init__(self, method: Method, kind: type[Message]) -> None:
        self._method = method
        self._kind = kind
        self._has_long_lists = kind is TxnRequest or kind is TakeRequest

    def unary(self, call: Any, body: bytes) -> None:
        if len(body) <= LIGHT_BYTES or self._has_long_lists or is_light(self._kind, body):
            self._method.handler(call, body)
        else:
            run_for(call, _canonical_steps(self._kind, body), self._decoded, call, name="decode")

    def _decoded(self, call: Any, outcome: bytes | Exception) -> None:
        if isinstance(outcome, Exception):
            call.fail(*status_of(outcome))
        else:
            self._method.handler(call, outcome)

    def stream(self, call: Any) -> None:
        self._method.handler(call)
        if call.on_message is not None:
            gate = _StreamGate(call, self._kind)
            call.on_message = gate.receive
            if call.on_half_close is not None:
                call.on_half_close = gate.half_close


class _StreamGate:
    """Keeps the messages of one stream in order while a costly message is being decoded.

    The stream does not read meanwhile, so flow control bounds the messages that wait here.
    """

    def __init__(self, call: Any, kind: type[Message]) -> None:
        self._call = call
        self._kind = kind
        self._on_message: Callable[[bytes], Any] = call.on_message
        self._on_half_close: Callable[[], Any] = call.on_half_close
        self._waiting: deque[bytes] = deque()
        self._is_half_closed = self._has_paused = False

    def receive(self, body: bytes) -> None:
        if not self._waiting and is_light(self._kind, body):
            self._on_message(body)
            return
        self._waiting.append(body)
        self._pause()
        if len(self._waiting) == 1:
            run_for(self._call, self._deliver_steps(), self._delivered, None, name="decode")

    def half_close(self) -> None:
        if self._waiting:
            self._is_half_closed = True
        else:
            self._on_half_close()

    def _pause(self) -> None:
        if not self._call.read_paused:
            self._has_paused = True
            self._call.pause_reading()

    def _deliver_steps(self) -> Generator[None]:
        call, budget = self._call, StepBudget()
        while self._waiting and not call.has_ended:
            body = self._waiting[0]
            if not is_light(self._kind, body):
                body = yield from _canonical_steps(self._kind, body)
            if call.has_ended:
                return
            # Lift this object's pause during the delivery, to see whether the handler pauses too.
            if self._has_paused:
                self._has_paused = call.read_paused = False
            self._on_message(body)
            self._pause()
            self._waiting.popleft()
            if budget.spend(_MESSAGE_ITEMS + len(body) // 2) and self._waiting:
                yield

    def _delivered(self, _: None, error: Exception | None) -> None:
        call = self._call
        if error is not None:
            call.end(*status_of(error))
        elif self._is_half_closed:
            self._on_half_close()
        elif self._has_paused:
            self._has_paused = False
            call.resume_reading()
