"""`etcdctl alarm list` and `alarm disarm`."""

from petcd.cli.ctl.exits import BAD_ARGUMENTS, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.client import methods
from petcd.client.blocking.channel import Channel
from petcd.wire.maintenance import AlarmAction, AlarmRequest, AlarmResponse


def alarm_list(session: Session, channel: Channel | None = None) -> AlarmResponse:
    """Return all active alarms. Raises ClientError."""
    request = AlarmRequest(action=AlarmAction.GET)
    return session.call(methods.ALARM, request, AlarmResponse, repeatable=True, channel=channel)


def _reject_arguments(session: Session, command: str) -> None:
    if session.args:
        raise CommandError(BAD_ARGUMENTS, f"alarm {command} command accepts no arguments")


def run_list(session: Session) -> None:
    _reject_arguments(session, "list")
    session.printer.alarms(alarm_list(session))


def run_disarm(session: Session) -> None:
    _reject_arguments(session, "disarm")
    cleared = AlarmResponse()
    for alarm in alarm_list(session).alarms:
        request = AlarmRequest(
            action=AlarmAction.DEACTIVATE, memberID=alarm.memberID, alarm=alarm.alarm
        )
        cleared.alarms += session.call(methods.ALARM, request, AlarmResponse).alarms
    session.printer.alarms(cleared)


LIST = Command(
    "list",
    run_list,
    """
Lists the active alarms, each with the ID of the affected member.

NOSPACE: the member's database has reached its quota, so the cluster rejects writes.
CORRUPT: the member's data differs from the data of the other members.""",
    (("% alarm list", "list the alarms; no output means that none is active"),),
)
DISARM = Command(
    "disarm",
    run_disarm,
    """
Clears all alarms and prints them. Before clearing a NOSPACE alarm, free space with `compaction`
and then `defrag`.""",
    (("% alarm disarm", "clear the alarms, so that the cluster accepts writes again"),),
)
