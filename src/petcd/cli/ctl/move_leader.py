"""`etcdctl move-leader`."""

from petcd.base.go_text.numbers import NumberFault, parse_uint
from petcd.cli.ctl.exits import BAD_ARGUMENTS, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.client import methods
from petcd.client.blocking.channel import Channel
from petcd.wire.maintenance import (
    MoveLeaderRequest,
    MoveLeaderResponse,
    StatusRequest,
    StatusResponse,
)


def run(session: Session) -> None:
    if len(session.args) != 1:
        raise CommandError(BAD_ARGUMENTS, "move-leader command needs 1 argument")
    try:
        target = parse_uint(session.args[0], 16)
    except NumberFault as error:
        raise CommandError(BAD_ARGUMENTS, str(error)) from None
    session.log_in()
    found = _find_leader(session)
    if found is None:
        endpoints = " ".join(session.endpoint_texts)
        raise CommandError(BAD_ARGUMENTS, f"no leader endpoint given at [{endpoints}]")
    leader, channel = found
    request = MoveLeaderRequest(targetID=target)
    try:
        response = session.call(methods.MOVE_LEADER, request, MoveLeaderResponse, channel=channel)
    finally:
        channel.close()
    session.printer.leader_moved(leader, target, response)


def _find_leader(session: Session) -> tuple[int, Channel] | None:
    """Return the leader's member ID and an open channel to the leader.

    Returns None if none of the endpoints is the leader. Raises ClientError if a request to an
    endpoint fails.
    """
    for endpoint in session.endpoint_texts:
        channel = session.open_channel([endpoint])
        try:
            status = session.call(
                methods.STATUS, StatusRequest(), StatusResponse, repeatable=True, channel=channel
            )
        except BaseException:
            channel.close()
            raise
        if status.header is not None and status.header.member_id == status.leader:
            return status.leader, channel
        channel.close()
    return None


MOVE_LEADER = Command(
    "move-leader <ID>",
    run,
    """
Transfers leadership to the voting member with this ID. --endpoints must include the current
leader.""",
    (
        ("% member list", "look up the member IDs"),
        (
            "% move-leader 8211f1d0f64f3269 --endpoints 10.0.0.1:2379,10.0.0.2:2379",
            "transfer leadership, for example before shutting down the leader's host",
        ),
    ),
)
