"""The console's methods on members: the status of all members, and leadership transfer.

The member that serves the console's web page queries the other members on their peer ports. Its
response omits unreachable members. It also omits members that run etcd instead of petcd, because
etcd does not support this query.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from petcd.api.errors import status_of
from petcd.api.service_host import Host
from petcd.api.v3.callers import Check, allow_all
from petcd.api.v3.header import header_message
from petcd.api.v3.maintenance import status_message
from petcd.transport.http2.call import CancellableCall
from petcd.transport.router import UNARY, Method, Router
from petcd.wire.codec import DecodeError
from petcd.wire.console import MembersResponse
from petcd.wire.maintenance import MoveLeaderRequest, MoveLeaderResponse, StatusResponse

MEMBERS: Final = b"/petcd.Console/Members"
MOVE_LEADER: Final = b"/petcd.Console/MoveLeader"
"""Like the v3 API's MoveLeader, except that a follower also serves the request."""
DEFRAGMENT: Final = b"/petcd.Console/Defragment"
"""The console's method for defragmenting a chosen member. Only the standalone `petcd console`
server provides this method. The console built into a member does not, because a member cannot call
another member on behalf of a user."""

AskStatus = Callable[[int, Callable[[int, bytes], None]], None]
"""A function that requests the status of the member with the given ID. It passes the HTTP status
and an encoded StatusResponse to the given callback."""


def serve_if(host: Host, call: CancellableCall, check: Check, serve: Callable[[], None]) -> None:
    """Call `serve` if the user passes `check` or authentication is off. Otherwise fail `call`."""
    if host.callers.are_checked:
        host.callers.admit(call, check, serve, lambda rejection: call.fail(*status_of(rejection)))
    else:
        serve()


class OtherMembers:
    """Handler of the Members method."""

    def __init__(self, host: Host, ask: AskStatus) -> None:
        self._host = host
        self._ask = ask

    def register(self, router: Router) -> None:
        """Add the method to the router."""
        router.add(Method(MEMBERS, UNARY, self.show))

    def show(self, call: CancellableCall, _: bytes) -> None:
        """Query the other members, and respond with all statuses once every query has completed or
        timed out."""
        # As with the Status RPC, any authenticated user may call this method.
        serve_if(self._host, call, allow_all, lambda: self._collect(call))

    def _collect(self, call: CancellableCall) -> None:
        host = self._host
        response = MembersResponse(statuses=[status_message(host)])
        response.header = header_message(host, host.member.store.revision)
        asked = [one.id for one in host.member.membership.members() if one.id != host.member.id]
        left = len(asked)

        def received(status: int, body: bytes) -> None:
            nonlocal left
            left -= 1
            if status == 200:
                try:
                    response.statuses.append(StatusResponse.decode(body))
                except DecodeError:
                    pass
            finish()

        def finish() -> None:
            if not left:
                call.reply(response.encode())

        for member_id in asked:
            self._ask(member_id, received)
        if not asked:
            finish()


class LeaderMoves:
    """Handler of the MoveLeader method, which requires the root role."""

    def __init__(self, host: Host) -> None:
        self._host = host

    def register(self, router: Router) -> None:
        """Add the method to the router."""
        router.add(Method(MOVE_LEADER, UNARY, self.move))

    def move(self, call: CancellableCall, body: bytes) -> None:
        """Transfer leadership, and respond once the requested member is the leader."""
        host = self._host
        try:
            to = MoveLeaderRequest.decode(body).targetID
        except DecodeError as error:
            call.fail(*status_of(error))
            return
        move = partial(host.member_changes.request_leader, to, _respond_move, call)
        serve_if(host, call, host.member.applier.access.check_root, move)


def _respond_move(call: CancellableCall, outcome: object) -> None:
    if isinstance(outcome, Exception):
        call.fail(*status_of(outcome))
    else:
        call.reply(MoveLeaderResponse().encode())
