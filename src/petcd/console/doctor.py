"""The console's method that reports the findings of `petcd doctor`.

`petcd console` examines the cluster through the client URLs, with the token of the page's user. A
member examines the cluster through the peer ports instead (`petcd.server.doctor`).
"""

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from contextlib import closing
from typing import Any, Final

from petcd.api.errors import status_of
from petcd.client.endpoint import Endpoint
from petcd.client.errors import ClientError
from petcd.client.tls import ClientTls
from petcd.doctor.checks import Options
from petcd.doctor.client_source import ClientSource, Timeouts
from petcd.doctor.examination import examine
from petcd.proxy.grpc_forwarding import metadata_of
from petcd.transport.router import UNARY, Method
from petcd.wire.codec import DecodeError
from petcd.wire.doctor import DoctorRequest, DoctorResponse

DOCTOR: Final = b"/petcd.Console/Doctor"
MEMBER_TIMEOUT_S: Final = 1.5
"""A member that takes longer counts as unreachable. The page then shows a frozen member within a
few seconds."""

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


def remote_doctor(endpoints: Sequence[Endpoint], tls: ClientTls | None) -> Method:
    """Return the Doctor method of `petcd console`."""
    page_tls = None if tls is None else tls.with_protocol("http/1.1")

    async def examine_for(call: Any, options: Options) -> DoctorResponse:
        source = ClientSource(
            endpoints=endpoints,
            tls=tls,
            page_tls=page_tls,
            timeouts=Timeouts(MEMBER_TIMEOUT_S, MEMBER_TIMEOUT_S),
            metadata=tuple(metadata_of(call.head.fields)),
        )
        with closing(source):
            return await examine(source, options)

    return Method(DOCTOR, UNARY, Examinations(examine_for).handle)
