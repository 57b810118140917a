"""`petcd topic`: publish/subscribe messaging and consumer groups."""

import sys

from petcd.cli.ctl.exits import BAD_ARGUMENTS, ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, DURATION, UINT, Flag
from petcd.cli.framework.listings import WRITE_OUT, json_record, wants_json
from petcd.cli.recipes import counts
from petcd.cli.recipes.cluster import limit, name_of, open_client, optional_seconds, seconds, values
from petcd.cli.recipes.outages import reporting_outages
from petcd.cli.recipes.worker import FLAGS, check_command, work
from petcd.client.job_reports import QueueInfo

AFTER = Flag(
    "after",
    UINT,
    0,
    "start after this position (0: oldest message; unset: new messages)",
    guard=None,
)


def publish(session: Session) -> None:
    name, flags = name_of(session, "topic"), session.flags
    capacity: int | None = limit(session, "capacity")
    max_messages, max_age = None, optional_seconds(session, "max-age")
    if "max-messages" in flags.given:
        if "capacity" in flags.given:
            raise CommandError(BAD_ARGUMENTS, "--capacity and --max-messages exclude each other")
        capacity, max_messages = None, flags.integer("max-messages") or sys.maxsize
    with (
        open_client(session, f"{name}/") as client,
        client.topic(name, capacity=capacity, max_messages=max_messages, max_age=max_age) as topic,
    ):
        for message in values(session):
            session.console.line(topic.publish(message))
            session.console.flush()


def subscribe(session: Session) -> None:
    name, flags = name_of(session, "topic"), session.flags
    left, is_json = flags.integer("count"), wants_json(flags)
    with (
        open_client(session, f"{name}/") as client,
        client.topic(name) as topic,
        reporting_outages(session, topic),
    ):
        for message in topic.subscribe(_after(session)):
            if is_json:
                fields = {"position": message.position, "value": message.value}
                if message.skipped:
                    fields["skipped"] = message.skipped
                session.console.line(json_record(fields))
            else:
                position = [message.position] if flags.boolean("positions") else []
                session.console.line(*position, message.value)
            session.console.flush()
            left -= 1
            if not left:
                return


def pull(session: Session) -> None:
    name = name_of(session, "topic")
    if len(session.args) < 2 or not session.args[1]:
        raise CommandError(BAD_ARGUMENTS, "the name of the consumer group is missing")
    group_name, *command = session.args[1:]
    ttl, attempts = seconds(session, "ttl"), limit(session, "attempts")
    check_command(command)
    with (
        open_client(session, f"{name}/") as client,
        client.topic(name, ttl=ttl) as topic,
        topic.group(group_name, after=_after(session), attempts=attempts) as group,
        reporting_outages(session, group),
    ):
        work(session, group, command)


def status(session: Session) -> None:
    name = name_of(session, "topic")
    with open_client(session, f"{name}/") as client, client.topic(name) as topic:
        groups = topic.groups()
        if missing := [group for group in session.args[1:] if group not in groups]:
            raise CommandError(ERROR, f"the topic {name!r} has no consumer group {missing[0]!r}")
        wanted = dict.fromkeys(session.args[1:] or groups)
        infos = [QueueInfo(group, topic.group(group).counts(), None) for group in wanted]
        counts.print_counts(session, infos, are_groups=True, prefix=f"{name}/groups/")


def delete_group(session: Session) -> None:
    name = name_of(session, "topic")
    if len(session.args) != 2:
        raise CommandError(BAD_ARGUMENTS, "name one topic and one consumer group")
    group = session.args[1]
    with open_client(session, f"{name}/") as client, client.topic(name) as topic:
        if not topic.delete_group(group):
            raise CommandError(ERROR, f"the topic {name!r} has no consumer group {group!r}")


def _after(session: Session) -> int | None:
    flags = session.flags
    return flags.integer("after") if "after" in flags.given else None


PUBLISH = Command(
    "publish <name> [message ...]",
    publish,
    """
Publishes each message argument to the topic <name>. Without message arguments, publishes each line
of stdin. Empty lines are skipped; to publish an empty message, pass '' as an argument. Prints the
position of each message; positions increase monotonically.

The topic retains about --capacity messages for later subscribers. An older message is deleted once
all consumer groups have read it, and a publish fails while a group has that many unread messages.
--max-messages and --max-age instead delete messages even if a group has not read them.""",
    (
        ("% topic publish prices 'apples 3'", "publish one message"),
        ("tail -f access.log | % topic publish visits", "publish each line as it is written"),
    ),
    (
        Flag("capacity", UINT, 100_000, "number of messages to retain", guard=None),
        Flag(
            "max-messages",
            UINT,
            0,
            "delete older messages beyond this number, read or not (0: no limit at all)",
            guard=None,
        ),
        Flag("max-age", DURATION, 0, "time after which a message expires (0: never)", guard=None),
    ),
)
SUBSCRIBE = Command(
    "subscribe <name>",
    subscribe,
    """
Prints each message of the topic <name> on its own line, until Ctrl-C or SIGTERM.

Every subscriber receives all messages in the same order. To resume later, save the last position
and pass it to --after. The subscriber then misses only messages that are no longer retained, and
prints their number to stderr.""",
    (
        ("% topic subscribe prices", "print new messages"),
        ("% topic subscribe --after 0 --positions prices", "start at the oldest retained message"),
    ),
    (
        AFTER,
        Flag("count", UINT, 0, "exit after this many messages (0: no limit)", guard=None),
        Flag(
            "positions", BOOL, False, "print each message's position before its content", guard=None
        ),
        WRITE_OUT,
    ),
)
PULL = Command(
    "pull <name> <group> [-- command [args]]",
    pull,
    """
Joins the consumer group <group>, whose workers share the messages of the topic <name>. Waits for a
message that no other worker has taken, and processes it as `petcd queue pull` processes a job.
--after applies only to the first worker, which creates the group.""",
    (("% topic pull --each visits billing -- ./bill", "run one worker of the group billing"),),
    (AFTER, *FLAGS),
)
STATUS = Command(
    "status <name> [group ...]",
    status,
    """
Prints the numbers of waiting, delayed, running and dead messages for each consumer group of the
topic <name>. The lag is the number of messages that the group has not finished. Skipped messages
were deleted before the group read them.""",
    (("% topic status visits", "show how far each group is behind"),),
    (counts.WRITE_OUT,),
)
DELETE_GROUP = Command(
    "delete-group <name> <group>",
    delete_group,
    """
Deletes the consumer group <group> of the topic <name>, with its unfinished and dead messages. The
topic then no longer retains messages for that group. Stop the group's workers first, because a
running worker creates the group again.""",
    (("% topic delete-group visits billing", "delete a group that is no longer used"),),
)
