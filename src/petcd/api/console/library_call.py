"""The call that `caller_channel` passes to a handler. It is compiled, because its base class is."""

import asyncio
from typing import Any

from petcd.api.json_gateway.calls import UnaryGatewayCall
from petcd.client.errors import error_of
from petcd.transport.grpc_status import OK
from petcd.transport.router import Method


class LibraryCall(UnaryGatewayCall):
    """One request of the library. It shares the connection and the headers of `outer`.

    `outer` is a gateway call, or an interceptor's wrapper of one.
    """

    __slots__ = ("response",)

    def __init__(self, outer: Any, method: Method) -> None:
        loop = asyncio.get_running_loop()
        super().__init__(outer.engine, method, loop, outer)
        self.response: asyncio.Future[bytes] = loop.create_future()

    @property
    def has_ended(self) -> bool:
        return self.response.done()

    def reply(self, body: bytes) -> None:
        if not self.has_ended:
            self.count_sent(1, len(body))
            self.conclude(OK)
            self.response.set_result(body)

    def reply_parts(self, parts: list[bytes]) -> None:
        self.reply(b"".join(parts))

    def fail(self, code: int, message: str) -> None:
        if not self.has_ended:
            self.conclude(code, message)
            self.response.set_exception(error_of(code, message))

    def finish(self, code: int = OK, message: str = "") -> None:
        self.fail(code, message)
