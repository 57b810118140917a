"""Coroutine handlers: how their results and errors reach the client, and what stays fatal."""

from unittest.mock import Mock

import pytest

from petcd.api.errors import INTERNAL, INVALID_ARGUMENT, NOT_FOUND, PERMISSION_DENIED, CallError
from petcd.api.tasks import Promise, Tasks
from petcd.api.v3.unary import propose, serve_unary
from petcd.core.auth.errors import PermissionDenied
from petcd.core.member.apply import ALARM
from petcd.transport.router import Router
from petcd.wire import rpcs
from petcd.wire.maintenance import AlarmRequest, HashKVRequest, HashKVResponse


class Server:
    def __init__(self):
        self.loop, self.fatal = Mock(), []
        self.tasks = Tasks(self.loop, self.fatal.append)

    def call(self, handler, body=b""):
        router, call = Router(), Mock(identity=None)
        serve_unary(router, self.tasks, rpcs.MAINTENANCE, HashKV=handler)
        router.find(rpcs.MAINTENANCE["HashKV"].path).handler(call, body)
        return call


@pytest.fixture
def server():
    return Server()


def test_a_handler_gets_the_message_of_its_row_and_responds_without_a_loop_iteration(server):
    async def handler(call, request):
        return HashKVResponse(hash=request.revision + await promise)

    promise = Promise()
    call = server.call(handler, HashKVRequest(revision=5).encode())
    promise.resolve(2)
    call.reply.assert_called_once_with(HashKVResponse(hash=7).encode())
    assert not server.loop.mock_calls


def test_a_malformed_request_never_reaches_the_handler(server):
    code, text = server.call(pytest.fail, b"\x0a\xff").fail.call_args.args
    assert code == INTERNAL and text.startswith("grpc: error unmarshalling request")


@pytest.mark.parametrize("waits", [False, True])
@pytest.mark.parametrize(
    ("error", "status"),
    [
        (PermissionDenied, (PERMISSION_DENIED, "etcdserver: permission denied")),
        (lambda: CallError(NOT_FOUND, "gone"), (NOT_FOUND, "gone")),
        (KeyError, (INTERNAL, "internal error")),
    ],
)
def test_an_exception_in_a_handler_fails_only_the_call(server, waits, error, status):
    async def handler(call, request):
        if waits:
            await promise
        raise error()

    promise = Promise()
    call = server.call(handler)
    promise.resolve()
    call.fail.assert_called_once_with(*status)
    assert not server.fatal
    assert server.loop.call_later.called == (error is KeyError)


def test_a_programming_error_in_a_handler_reaches_the_event_loop_with_its_traceback(server):
    async def handler(call, request):
        raise KeyError

    server.call(handler)
    with pytest.raises(KeyError) as raised:
        server.loop.call_later.call_args.args[1]()
    assert raised.traceback[-1].name == "handler"


def test_a_programming_error_in_a_spawned_operation_is_fatal(server):
    async def operation():
        raise KeyError

    async def handler(call, request):
        await server.tasks.spawn(operation())

    call = server.call(handler)
    assert [type(error) for error in server.fatal] == [KeyError] and not call.mock_calls


def test_a_proposal_that_is_too_large_fails_the_call(server):
    async def handler(call, request):
        await propose(
            Mock(next_request_id=int, max_request_bytes=9),
            call,
            ALARM,
            AlarmRequest(memberID=1 << 63),
        )

    call = server.call(handler)
    call.fail.assert_called_once_with(INVALID_ARGUMENT, "etcdserver: request is too large")


def test_a_handler_that_returns_no_message_fails_only_the_call(server):
    async def handler(call, request):
        await promise

    promise = Promise()
    call = server.call(handler)
    promise.resolve()
    call.fail.assert_called_once_with(INTERNAL, "internal error")


def test_an_error_that_a_handler_catches_keeps_no_frames(server):
    async def handler(call, request):
        try:
            await promise
        except PermissionDenied:
            return HashKVResponse()

    promise, error = Promise(), PermissionDenied()
    call = server.call(handler)
    promise.resolve(error)
    assert call.reply.called and error.__traceback__ is None
