"""The console's methods on members: the status of all members, and leadership transfer.

The member that serves the console's web page queries the other members on their peer ports. Its
response omits unreachable members. It also omits members that run etcd instead of petcd, because
etcd does not support this query.
"""

from collections.abc import Callable
from contextlib import suppress

from petcd.api.service_host import Host
from petcd.api.tasks import Promise
from petcd.api.v3.header import header_message
from petcd.api.v3.maintenance import status_message
from petcd.transport.http2.call import CancellableCall
from petcd.wire.codec import DecodeError
from petcd.wire.console import MembersRequest, MembersResponse
from petcd.wire.maintenance import MoveLeaderRequest, MoveLeaderResponse, StatusResponse

AskStatus = Callable[[int, Callable[[int, bytes], None]], None]
"""A function that requests the status of the member with the given ID. It passes the HTTP status
and an encoded StatusResponse to the given callback."""


class OtherMembers:
    """Handler of the Members method."""

    def __init__(self, host: Host, ask: AskStatus) -> None:
        self._host = host
        self._ask = ask

    async def show(self, call: CancellableCall, _: MembersRequest) -> MembersResponse:
        """Query the other members, and respond with all statuses once every query has completed or
        timed out."""
        host = self._host
        response = MembersResponse(statuses=[status_message(host)])
        response.header = header_message(host, host.member.store.revision)
        asked = [one.id for one in host.member.membership.members() if one.id != host.member.id]
        left, all_received = len(asked), Promise[None]()

        def received(status: int, body: bytes) -> None:
            nonlocal left
            left -= 1
            if status == 200:
                with suppress(DecodeError):
                    response.statuses.append(StatusResponse.decode(body))
            if not left:
                all_received.resolve()

        for member_id in asked:
            self._ask(member_id, received)
        if asked:
            await all_received
        return response


async def move_leader(
    host: Host, call: CancellableCall, request: MoveLeaderRequest
) -> MoveLeaderResponse:
    """Transfer leadership, even on a follower, and respond once the requested member leads."""
    await host.tasks.spawn(host.succession.move_leader(request.targetID, may_forward=True))
    return MoveLeaderResponse()
