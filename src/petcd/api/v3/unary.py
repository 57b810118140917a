"""Serves unary RPCs with coroutines. All RPCs except the hot paths are written this way.

    async def defragment(self, call: Call, request: DefragmentRequest) -> DefragmentResponse:
        await self._host.tasks.spawn(self._host.maintenance.defragment())
        return DefragmentResponse()

A handler receives the decoded request, and returns the response or raises the error to respond
with. `api.errors` maps the error to a status. No exception in a handler stops the member.

A handler keeps running after its client has gone, because it may need to clean up. It starts inside
the dispatch of its call, and resumes inside the callback that it awaits, so it adds no event-loop
iteration (see `api.tasks`).

Range, Put, DeleteRange, Txn, lease grants and revocations, logins and all streams use callbacks.
"""

from collections.abc import Callable, Generator
from functools import wraps
from typing import Any

from petcd.api.errors import status_of
from petcd.api.service_host import Host
from petcd.api.tasks import Operation, Promise, Tasks
from petcd.api.v3.proposing import propose_body
from petcd.base.task_start import run_for
from petcd.core.auth import Identity
from petcd.core.member.apply import Outcome
from petcd.transport.http2.call import UnaryCall
from petcd.transport.router import Router
from petcd.wire.codec import DecodeError, Message
from petcd.wire.rpcs import Rpc
from petcd.wire.stepwise import encode_parts_steps, release_steps

Response = Message | list[bytes]
"""A response message, or the parts of its encoding."""
type Handler[RequestT] = Callable[[Any, RequestT], Operation[Response]]
"""A coroutine function of a call and its request."""
Status = Callable[[Exception], tuple[int, str]]
Building = Generator[None, None, Message]
"""A generator that returns a response, or raises the error to respond with."""


def serve_unary(
    router: Router,
    tasks: Tasks,
    service: dict[str, Rpc],
    *,
    status: Status = status_of,
    **handlers: Handler[Any],
) -> None:
    """Add handlers for methods of a service in `wire.rpcs`, by method name.

    Each handler receives the request message that its row names. `status` returns the gRPC code and
    message for a handler's error.
    """
    for name, handler in handlers.items():
        decode = service[name].request.decode
        router.serve(service, **{name: unary_handler(tasks, decode, handler, status)})


def unary_handler[RequestT](
    tasks: Tasks,
    decode: Callable[[bytes], RequestT],
    handler: Handler[RequestT],
    status: Status = status_of,
) -> Callable[[UnaryCall, bytes], None]:
    """Return a handler for `Router.serve` that runs `handler(call, decode(body))` and responds.

    Use it instead of `serve_unary` if the handler needs a request type other than the one in
    `wire.rpcs`.
    """

    @wraps(handler)  # The report of a long step names the coroutine.
    async def encoded(call: UnaryCall, request: RequestT) -> list[bytes]:
        response = await handler(call, request)
        return response if isinstance(response, list) else [response.encode()]

    def respond(call: UnaryCall, response: list[bytes] | Exception) -> None:
        if isinstance(response, Exception):
            call.fail(*status(response))
        elif len(response) == 1:
            call.reply(response[0])
        else:
            call.reply_parts(response)

    def handle(call: UnaryCall, body: bytes) -> None:
        try:
            request = decode(body)
        except DecodeError as error:
            call.fail(*status_of(error))
        else:
            tasks.handle(encoded(call, request), respond, call)

    return handle


# -- what handlers await ---------------------------------------------------------------------------


def propose(host: Host, call: UnaryCall, field_number: int, request: Message) -> Promise[Any]:
    """Encode a request and propose it as `propose_body` does. Return a promise of its result."""
    applied: Promise[Any] = Promise()
    # The log of slow requests looks for the call in the first item of the context.
    propose_body(host, call, field_number, request.encode(), _applied, (call, applied))
    return applied


def _applied(context: tuple[UnaryCall, Promise[Any]], outcome: Outcome) -> None:
    context[1].resolve(outcome)


async def authorize(host: Host, call: UnaryCall, check: Callable[[Identity], None]) -> None:
    """Raise AuthError if authentication is enabled and the user fails `check` (`Callers.admit`)."""
    if host.callers.are_checked:
        admitted: Promise[None] = Promise()
        host.callers.admit(call, check, admitted.resolve, admitted.resolve)
        await admitted


def run_steps[ResultT](
    host: Host, steps: Generator[object, None, ResultT], *, name: str, caller: object = None
) -> Promise[ResultT]:
    """Start `steps` with `Scheduler.run`, and return a promise of their result."""
    result: Promise[ResultT] = Promise()
    host.scheduler.run(steps, Promise.resolve, result, name=name, caller=caller)
    return result


def encode_in_steps(call: UnaryCall, building: Building, name: str) -> Promise[list[bytes]]:
    """Build and encode a response with long lists. `name` identifies the work in log lines."""
    parts: Promise[list[bytes]] = Promise()
    run_for(call, _encoded(building), Promise.resolve, parts, name=name)
    return parts


def _encoded(building: Building) -> Generator[None, None, list[bytes]]:
    response = yield from building
    parts = yield from encode_parts_steps(response)
    if len(parts) > 1:
        yield from release_steps(response)
    return parts
