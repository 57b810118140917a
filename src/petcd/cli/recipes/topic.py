"""`petcd topic`: publish/subscribe messaging and consumer groups."""

from __future__ import annotations

import sys

from petcd.cli.commands import Command
from petcd.cli.ctl.exits import BAD_ARGUMENTS, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.flags import BOOL, DURATION, UINT, Flag
from petcd.cli.recipes.cluster import limit, name_of, open_client, seconds, values
from petcd.cli.recipes.queue import WEEK
from petcd.cli.recipes.worker import FLAGS, check_command, work

AFTER = Flag("after", UINT, 0, "begin behind this position, 0 for all; without it from now on")


def publish(session: Session) -> None:
    name, max_age = name_of(session, "topic"), seconds(session, "max-age")
    max_messages = session.flags.integer("max-messages") or sys.maxsize
    with (
        open_client(session, f"{name}/") as client,
        client.topic(name, max_messages=max_messages, max_age=max_age) as topic,
    ):
        for message in values(session):
            session.console.line(topic.publish(message))
            session.console.flush()


def subscribe(session: Session) -> None:
    name, flags = name_of(session, "topic"), session.flags
    left = flags.integer("count")
    with open_client(session, f"{name}/") as client, client.topic(name) as topic:
        for message in topic.subscribe(_after(session)):
            position = [message.position] if flags.boolean("positions") else []
            session.console.line(*position, message.value)
            session.console.flush()
            left -= 1
            if not left:
                return


def pull(session: Session) -> None:
    name = name_of(session, "topic")
    if len(session.args) < 2 or not session.args[1]:
        raise CommandError(BAD_ARGUMENTS, "the name of the group is missing")
    group_name, *command = session.args[1:]
    ttl, attempts = seconds(session, "ttl"), limit(session, "attempts")
    check_command(command)
    with (
        open_client(session, f"{name}/") as client,
        client.topic(name, ttl=ttl) as topic,
        topic.group(group_name, after=_after(session), attempts=attempts) as group,
    ):
        work(session, group, command)


def _after(session: Session) -> int | None:
    flags = session.flags
    return flags.integer("after") if "after" in flags.given else None


PUBLISH = Command(
    "publish [options] <name> [message ...]",
    publish,
    """
Publishes messages: the arguments, or each line of stdin when there are none.  Prints the position
of each, which grows from message to message.

Messages are kept for subscribers that come later, for --max-age.  With --max-messages only so many
are left, whoever published them.""",
    (
        ("% topic publish prices 'apples 3'", "one message"),
        ("tail -f access.log | % topic publish visits", "each line as it comes"),
    ),
    (
        Flag("max-messages", UINT, 0, "delete the oldest when there are more; 0 deletes none"),
        Flag("max-age", DURATION, WEEK, "delete the message after this"),
    ),
)
SUBSCRIBE = Command(
    "subscribe [options] <name>",
    subscribe,
    """
Prints each message as a line, until Ctrl-C or SIGTERM.

All subscribers get all messages in the same order.  One that keeps the last position can go on
behind it later, and misses only what is kept no more.""",
    (
        ("% topic subscribe prices", "from now on"),
        ("% topic subscribe --after 0 --positions prices", "all that are kept, with positions"),
    ),
    (
        AFTER,
        Flag("count", UINT, 0, "end after so many messages; 0 goes on"),
        Flag("positions", BOOL, False, "print the position in front of the message"),
    ),
)
PULL = Command(
    "pull [options] <name> <group> [-- command [args]]",
    pull,
    """
Waits for a message that no other member of the group has, and gives it to the command on its stdin,
as `queue pull` does with jobs.  --after counts for the first member, which begins the group.""",
    (("% topic pull --each visits billing -- ./bill", "one of several that share the work"),),
    (AFTER, *FLAGS),
)
