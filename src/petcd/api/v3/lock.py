"""v3lockpb.Lock: distributed locks built on the waiter queue of the `lock_queue` module.

The lock holder is the first waiter in the queue for the lock's name.
"""

from typing import Final

from petcd.api.v3.inner_calls import error_status, inner_call
from petcd.api.v3.lock_queue import Queues, Waiter
from petcd.api.v3.unary import serve_unary
from petcd.transport.http2.call import CancellableCall
from petcd.transport.router import Router
from petcd.wire import rpcs
from petcd.wire.kv import DeleteRangeRequest, DeleteRangeResponse
from petcd.wire.lock import LockRequest, LockResponse, UnlockRequest, UnlockResponse

_SESSION_EXPIRED: Final = "mutex: session is expired"


class LockService:
    """Handlers of the Lock service."""

    def __init__(self, queues: Queues) -> None:
        self._queues = queues

    def register(self, router: Router) -> None:
        """Add the methods to the router."""
        tasks = self._queues.host.tasks
        serve_unary(
            router, tasks, rpcs.LOCK, status=error_status, Lock=self._lock, Unlock=self._unlock
        )

    async def _lock(self, call: CancellableCall, request: LockRequest) -> LockResponse:
        """Handle Lock. Responds once the caller holds the lock."""
        waiter = Waiter(self._queues, call, request.name, request.lease)
        await waiter.take(None, _SESSION_EXPIRED)
        return LockResponse(header=waiter.header, key=waiter.key)

    async def _unlock(self, call: CancellableCall, request: UnlockRequest) -> UnlockResponse:
        """Handle Unlock by deleting the lock key that the request names.

        The key is deleted even if another client created it.
        """
        delete = DeleteRangeRequest(key=request.key)
        deleted = await inner_call(call, self._queues.kv.delete_range, delete)
        return UnlockResponse(header=DeleteRangeResponse.decode(deleted).header)
