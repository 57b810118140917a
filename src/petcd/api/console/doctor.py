"""The console's method that reports the findings of `petcd doctor`.

`petcd console` examines the cluster through the client URLs, with the token of the page's user. A
member examines the cluster through the peer ports instead (`petcd.server.observability.doctor`).
"""

import asyncio
import time
from collections.abc import Callable, Coroutine, Sequence
from contextlib import aclosing
from typing import Any, Final

from petcd.api.doctor.checks import Options
from petcd.api.doctor.client_source import ClientSource, Timeouts
from petcd.api.doctor.examination import examine
from petcd.api.errors import status_of
from petcd.client.endpoint import Endpoint
from petcd.client.errors import ClientError
from petcd.client.tls import ClientTls
from petcd.proxy.grpc.forwarding import metadata_of
from petcd.wire.codec import DecodeError
from petcd.wire.doctor import DoctorRequest, DoctorResponse

MEMBER_TIMEOUT_S: Final = 1.5
"""A member that takes longer counts as unreachable. The page then shows a frozen member within a
few seconds."""
AUTH_CACHE_S: Final = 10.0
"""etcd appends a Raft entry for each AuthStatus request, so the response is cached."""

Examine = Callable[[Any, Options], Coroutine[None, None, DoctorResponse]]


class Examinations:
    """Runs one task for each call, and cancels the task when the client disconnects."""

    def __init__(self, examine: Examine) -> None:
        self._examine = examine
        self._tasks: set[asyncio.Task[None]] = set()

    def handle(self, call: Any, body: bytes) -> None:
        """Handle one call of the Doctor method."""
        try:
            options = Options(compares_hashes=DoctorRequest.decode(body).compare_hashes)
        except DecodeError as error:
            call.fail(*status_of(error))
            return
        task = asyncio.get_running_loop().create_task(self._respond(call, options))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        call.on_cancel = task.cancel

    async def _respond(self, call: Any, options: Options) -> None:
        try:
            call.reply((await self._examine(call, options)).encode())
        except ClientError as error:
            call.fail(error.code, error.message)

    def stop(self) -> None:
        """Cancel the running examinations."""
        for task in self._tasks:
            task.cancel()


def remote_doctor(endpoints: Sequence[Endpoint], tls: ClientTls | None) -> Examinations:
    """Return the handler of the Doctor method in `petcd console`."""
    page_tls = None if tls is None else tls.with_protocol("http/1.1")
    auth: bool | None = None
    auth_until_s = 0.0

    class Source(ClientSource):
        async def has_auth(self) -> bool | None:
            nonlocal auth, auth_until_s
            if auth is None or time.monotonic() > auth_until_s:
                auth, auth_until_s = await super().has_auth(), time.monotonic() + AUTH_CACHE_S
            return auth

    async def examine_for(call: Any, options: Options) -> DoctorResponse:
        source = Source(
            endpoints=endpoints,
            tls=tls,
            page_tls=page_tls,
            timeouts=Timeouts(MEMBER_TIMEOUT_S, MEMBER_TIMEOUT_S),
            metadata=tuple(metadata_of(call.head.fields)),
        )
        async with aclosing(source):
            return await examine(source, options)

    return Examinations(examine_for)
