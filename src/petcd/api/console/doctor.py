"""The console's method that reports the findings of `petcd doctor`.

`petcd console` examines the cluster through the client URLs (`standalone`). A member examines
the cluster through the peer ports instead (`petcd.server.health.doctor`).
"""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, Final

from petcd.api.errors import status_of
from petcd.client.errors import ClientError
from petcd.doctor.findings import Options
from petcd.wire.codec import DecodeError
from petcd.wire.doctor import DoctorRequest, DoctorResponse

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
