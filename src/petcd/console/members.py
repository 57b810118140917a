"""How all members are: versions, revisions and sizes, asked by the member that serves the page.

Members of petcd answer each other on the port for members. Those of etcd do not know the question,
and those that are away do not answer: both are missing in the answer.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from petcd.api.errors import status_of
from petcd.api.service_host import Host
from petcd.api.v3.header import header_message
from petcd.api.v3.maintenance import status_message
from petcd.transport.http2.call import LastingCall
from petcd.transport.router import UNARY, Method, Router
from petcd.wire.codec import DecodeError
from petcd.wire.console import MembersResponse
from petcd.wire.maintenance import StatusResponse

MEMBERS: Final = b"/petcd.Console/Members"
DEFRAGMENT: Final = b"/petcd.Console/Defragment"
"""Of `petcd console` alone: members cannot ask each other with a user's rights."""

AskStatus = Callable[[int, Callable[[int, bytes], None]], None]
"""Asks the member with an id; calls back with the HTTP status and a StatusResponse."""


class OtherMembers:
    """The handler."""

    def __init__(self, host: Host, ask: AskStatus) -> None:
        self._host = host
        self._ask = ask

    def register(self, router: Router) -> None:
        """Add the method to the router."""
        router.add(Method(MEMBERS, UNARY, self.show))

    def show(self, call: LastingCall, _: bytes) -> None:
        """Answer once all have, or had their time."""
        if self._host.callers.are_checked:  # for every user, as a member's own status
            self._host.callers.admit(
                call,
                lambda who: None,
                lambda: self._collect(call),
                lambda refusal: call.fail(*status_of(refusal)),
            )
        else:
            self._collect(call)

    def _collect(self, call: LastingCall) -> None:
        host = self._host
        answer = MembersResponse(statuses=[status_message(host)])
        answer.header = header_message(host, host.member.store.revision)
        asked = [one.id for one in host.member.membership.members() if one.id != host.member.id]
        left = len(asked)

        def told(status: int, body: bytes) -> None:
            nonlocal left
            left -= 1
            if status == 200:
                try:
                    answer.statuses.append(StatusResponse.decode(body))
                except DecodeError:
                    pass
            finish()

        def finish() -> None:
            if not left:
                call.reply(answer.encode())

        for member_id in asked:
            self._ask(member_id, told)
        if not asked:
            finish()
