"""The console's methods on members: the status of all members, and leadership transfer.

The member that serves the console's web page queries the other members on their peer ports. Its
response omits unreachable members. It also omits members that run etcd instead of petcd, because
etcd does not support this query.
"""

from collections.abc import Awaitable, Callable

from petcd.api.service_host import Host
from petcd.api.v3.header import header_message
from petcd.api.v3.maintenance import status_message
from petcd.transport.http2.call import CancellableCall
from petcd.wire.console import MembersRequest, MembersResponse
from petcd.wire.maintenance import MoveLeaderRequest, MoveLeaderResponse, StatusResponse

type AskStatuses = Callable[[], Awaitable[list[StatusResponse]]]


class OtherMembers:
    """Handler of the Members method."""

    def __init__(self, host: Host, ask: AskStatuses) -> None:
        self._host = host
        self._ask = ask

    async def show(self, call: CancellableCall, _: MembersRequest) -> MembersResponse:
        """Query the other members, and respond with all statuses once every query has completed or
        timed out."""
        host = self._host
        response = MembersResponse(statuses=[status_message(host)])
        response.header = header_message(host, host.member.store.revision)
        response.statuses += await self._ask()
        return response


async def move_leader(
    host: Host, call: CancellableCall, request: MoveLeaderRequest
) -> MoveLeaderResponse:
    """Transfer leadership, even on a follower, and respond once the requested member leads."""
    await host.tasks.spawn(host.succession.move_leader(request.targetID, may_forward=True))
    return MoveLeaderResponse()
