"""`petcd queue`: pushes, processes and inspects the jobs of a distributed work queue."""

from __future__ import annotations

from petcd.base.go_text.units import SECOND
from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import DURATION, UINT, Flag
from petcd.cli.framework.listings import WRITE_OUT, json_record, wants_json
from petcd.cli.recipes.cluster import limit, name_of, open_client, seconds, values
from petcd.cli.recipes.worker import FLAGS, check_command, work
from petcd.client.errors import ClientError
from petcd.tools.keys.names import shown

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
            before = f"; {pushed} earlier job(s) were pushed" if pushed else ""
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
    name, is_json = name_of(session, "queue"), wants_json(session.flags)
    jobs, claims, dead = f"{name}/jobs/", f"{name}/claims/", f"{name}/dead/"
    with open_client(session, f"{name}/") as client:
        taken = {kv.key.removeprefix(claims) for kv in client.scan(prefix=claims, keys_only=True)}
        for prefix in (jobs, dead):
            for kv in client.scan(prefix=prefix):
                place = kv.key.removeprefix(prefix)
                state = "dead" if prefix == dead else "taken" if place in taken else "waiting"
                priority = int(place.partition("/")[0])
                if is_json:
                    job = {"priority": priority, "state": state, "value": kv.value}
                    session.console.line(json_record(job))
                else:
                    session.console.line(f"{priority:<3} {state:<7} {shown(kv.value)}")


def revive(session: Session) -> None:
    name = name_of(session, "queue")
    with open_client(session, f"{name}/") as client, client.queue(name) as queue:
        session.console.line(queue.revive())


PUSH = Command(
    "push <name> [job ...]",
    push,
    """
Adds each job argument to the queue <name>. Without job arguments, adds each line of stdin.

A job is text or binary data of up to about 1 MB. Two limits keep a queue without workers from
filling the store: a job expires after --max-age, and a queue that already holds --max-jobs jobs
rejects new jobs.""",
    (
        ("% queue push mails 'to ann' 'to bob'", "add two jobs"),
        ("ls *.png | % queue push --priority 9 images", "add a low-priority job for each file"),
    ),
    (
        Flag(
            "priority",
            UINT,
            5,
            "job priority from 0 to 999; lower numbers are delivered first",
            guard=None,
        ),
        Flag(
            "max-jobs",
            UINT,
            100_000,
            "reject a job if the queue already holds this many jobs",
            guard=None,
        ),
        Flag("max-age", DURATION, WEEK, "time after which an unfinished job expires", guard=None),
    ),
)
PULL = Command(
    "pull <name> [-- command [args]]",
    pull,
    """
Waits for a job and runs the command with the job on its stdin. If the command exits with 0, the job
is complete and is removed from the queue. Otherwise the job is requeued, and `pull` exits with the
command's exit code. Without a command, the job is printed and counts as complete.

Delivery is at-least-once: if a worker dies, its job is redelivered after --ttl, so the command
should be idempotent. The command's environment contains PETCD_ATTEMPT, which starts at 1, and
PETCD_TOKEN, a fencing token that increases with each delivery.""",
    (
        ("% queue pull mails", "print one job and remove it from the queue"),
        ("% queue pull --each mails -- ./send-mail", "process jobs until Ctrl-C or SIGTERM"),
        ("% queue pull --each --wait 1s mails -- ./send-mail", "stop when the queue is empty"),
    ),
    FLAGS,
)
LIST = Command(
    "list <name>",
    list_jobs,
    """
Prints the priority, state and content of each job in the queue <name>, in delivery order.

The state is "waiting", "taken" (a worker is processing the job) or "dead" (the job used up its
delivery attempts and is in the dead-letter queue).""",
    (("% queue list mails", "list all jobs"),),
    (WRITE_OUT,),
)
REVIVE = Command(
    "revive <name>",
    revive,
    """
Moves all dead-letter jobs back into the queue <name> as new jobs, and prints their number.""",
    (("% queue revive mails", "retry the failed jobs after fixing the worker"),),
)
