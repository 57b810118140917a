"""petcd.History/Changes: the past changes of a range, for every user who may read the range."""

from petcd.api.errors import CallError
from petcd.api.service_host import Host, read_barrier
from petcd.api.v3.header import header_message
from petcd.api.v3.unary import authorize, run_steps, serve_unary
from petcd.core.auth import Identity
from petcd.transport.grpc_status import INVALID_ARGUMENT
from petcd.transport.http2.call import UnaryCall
from petcd.transport.router import Router
from petcd.wire import rpcs
from petcd.wire.history import ChangesRequest
from petcd.wire.stepwise import encode_parts_steps


class HistoryService:
    """The handler of Changes."""

    def __init__(self, host: Host) -> None:
        self._host = host

    def register(self, router: Router) -> None:
        """Add the method to the router."""
        serve_unary(router, self._host.tasks, rpcs.HISTORY, Changes=self._changes)

    async def _changes(self, call: UnaryCall, request: ChangesRequest) -> list[bytes]:
        host, store = self._host, self._host.member.store

        def check(who: Identity) -> None:
            host.member.applier.access.check_range(who, request.key, request.range_end)

        if not request.key:
            raise CallError(INVALID_ARGUMENT, "etcdserver: key is not provided")
        await authorize(host, call, check)
        if not request.serializable and not host.member.read_is_confirmed():
            await read_barrier(host)
        revision = store.revision
        response = await run_steps(host, store.changes_steps(request), name="history", caller=call)
        response.header = header_message(host, revision)
        parts = await run_steps(host, encode_parts_steps(response), name="history", caller=call)
        await authorize(host, call, check)  # The permission may have been revoked meanwhile.
        return parts
