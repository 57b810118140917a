"""`petcd queue`: pushes, processes and inspects the jobs of a distributed work queue."""

from __future__ import annotations

from petcd.cli.commands import Command
from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.flags import DURATION, UINT, Flag
from petcd.cli.keys.names import shown
from petcd.cli.recipes.cluster import limit, name_of, open_client, seconds, values
from petcd.cli.recipes.worker import FLAGS, check_command, work
from petcd.client.errors import ClientError
from petcd.go_text.units import SECOND

WEEK = 7 * 24 * 3600 * SECOND


def push(session: Session) -> None:
    name, flags = name_of(session, "queue"), session.flags
    max_jobs, max_age = limit(session, "max-jobs"), seconds(session, "max-age")
    pushed = 0
    with (
        open_client(session, f"{name}/") as client,
        client.queue(name, max_jobs=max_jobs, max_age=max_age) as queue,
    ):
        try:
            for job in values(session):
                queue.push(job, priority=flags.integer("priority"))
                pushed += 1
        except ClientError as error:
            before = f"; {pushed} jobs before it were pushed" if pushed else ""
            raise CommandError(ERROR, f"{error}{before}") from None


def pull(session: Session) -> None:
    name, command = name_of(session, "queue"), session.args[1:]
    ttl, attempts = seconds(session, "ttl"), limit(session, "attempts")
    check_command(command)
    with (
        open_client(session, f"{name}/") as client,
        client.queue(name, ttl=ttl, attempts=attempts) as queue,
    ):
        work(session, queue, command)


def list_jobs(session: Session) -> None:
    name = name_of(session, "queue")
    jobs, claims, dead = f"{name}/jobs/", f"{name}/claims/", f"{name}/dead/"
    with open_client(session, f"{name}/") as client:
        taken = {kv.key.removeprefix(claims) for kv in client.scan(prefix=claims, keys_only=True)}
        for prefix in (jobs, dead):
            for kv in client.scan(prefix=prefix):
                place = kv.key.removeprefix(prefix)
                state = "dead" if prefix == dead else "taken" if place in taken else "waiting"
                priority = int(place.partition("/")[0])
                session.console.line(f"{priority:<3} {state:<7} {shown(kv.value)}")


def revive(session: Session) -> None:
    name = name_of(session, "queue")
    with open_client(session, f"{name}/") as client, client.queue(name) as queue:
        session.console.line(queue.revive())


PUSH = Command(
    "push [options] <name> [job ...]",
    push,
    """
Adds jobs to a queue: the arguments, or each line of stdin when there are none.

A job is text or bytes, up to about a megabyte.  It goes when nobody has done it for --max-age, and
a queue with --max-jobs takes no more, so that a queue without workers does not fill the store.""",
    (
        ("% queue push mails 'to ann' 'to bob'", "two jobs"),
        ("ls *.png | % queue push --priority 9 images", "a job for each file, after all others"),
    ),
    (
        Flag("priority", UINT, 5, "0 to 999; 0 comes first"),
        Flag("max-jobs", UINT, 100_000, "refuse the job when so many are there"),
        Flag("max-age", DURATION, WEEK, "drop the job after this"),
    ),
)
PULL = Command(
    "pull [options] <name> [-- command [args]]",
    pull,
    """
Waits for a job and gives it to the command on its stdin.  Exit code 0 says that the job is done,
and takes it out of the queue.  With any other code the job is given back for the next worker, and
`pull` ends with that code.  Without a command the job is printed, and done.

When a worker dies, others get its job after --ttl.  So a job may be begun twice, and a command
should be able to begin again.  In its environment it finds PETCD_ATTEMPT, 1 for the first time, and
PETCD_TOKEN, which grows each time the job is given out.""",
    (
        ("% queue pull mails", "print a job, which is done then"),
        ("% queue pull --each mails -- ./send-mail", "a worker, until Ctrl-C or SIGTERM"),
        ("% queue pull --each --wait 1s mails -- ./send-mail", "until the queue is empty"),
    ),
    FLAGS,
)
LIST = Command(
    "list <name>",
    list_jobs,
    """
Shows the jobs of a queue: priority, state and job, in the order in which they are given out.

They are waiting, taken by a worker, or dead: given out too often without being done.""",
    (("% queue list mails", "all jobs"),),
)
REVIVE = Command(
    "revive <name>",
    revive,
    """
Gives dead jobs out again, as if they were new, and prints how many.""",
    (("% queue revive mails", "after the mistake in the worker was corrected"),),
)
