"""`petcd queue`: pushes, processes and inspects the jobs of a distributed work queue."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from itertools import islice

from petcd.cli.ctl.exits import BAD_ARGUMENTS, ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, DURATION, STRING, UINT, Flag
from petcd.cli.framework.listings import WRITE_OUT, wants_json
from petcd.cli.recipes import counts
from petcd.cli.recipes.cluster import limit, name_of, open_client, optional_seconds, seconds, values
from petcd.cli.recipes.job_lines import json_line, long_line, short_line
from petcd.cli.recipes.outages import reporting_outages
from petcd.cli.recipes.worker import FLAGS, check_command, work
from petcd.client.blocking.client import Client
from petcd.client.blocking.recipes.group import Group
from petcd.client.blocking.recipes.queue import Queue
from petcd.client.codecs import to_bytes
from petcd.client.errors import ClientError, PermissionDenied
from petcd.client.job_reports import JobInfo, QueueInfo

GROUP_KEYS_MAX = 100
"""How many keys are searched for a consumer group, to recognize a topic without messages."""


def push(session: Session) -> None:
    name, flags = name_of(session, "queue"), session.flags
    max_jobs, max_age = limit(session, "max-jobs"), optional_seconds(session, "max-age")
    own_id = flags.string("id") if "id" in flags.given else None
    jobs: Iterable[bytes] = values(session)
    if own_id is not None and len(jobs := list(islice(jobs, 2))) != 1:
        raise CommandError(BAD_ARGUMENTS, "--id names one job: give exactly one")
    priority, delay, pushed = flags.integer("priority"), flags.seconds("delay"), 0
    with (
        open_client(session, f"{name}/") as client,
        client.queue(name, max_jobs=max_jobs, max_age=max_age) as queue,
    ):
        try:
            for job in jobs:
                job_id = queue.push(job, id=own_id, priority=priority, delay=delay)
                pushed += 1
                session.console.line(to_bytes(job_id))
                session.console.flush()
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
        reporting_outages(session, queue),
    ):
        work(session, queue, command)


@contextmanager
def _open_queue(session: Session, *, checks_group: bool = True) -> Iterator[Queue[bytes]]:
    """Open the named queue, or the existing consumer group TOPIC/groups/GROUP.

    With `checks_group`, raises CommandError if TOPIC exists and no key starts with the name.
    """
    name = name_of(session, "queue")
    topic, _, group = name.rpartition("/groups/")
    with open_client(session, f"{name}/") as client:
        is_group = topic and client.get(f"{name}/position") is not None
        if checks_group and topic and not is_group and _is_unknown_group(client, topic, name):
            raise CommandError(ERROR, f"the topic {topic!r} has no consumer group {group!r}")
        with closing(_group(client, name) if is_group else client.queue(name)) as queue:
            yield queue


def _group(client: Client[bytes], name: str) -> Group[bytes]:
    """If "/groups/" occurs repeatedly, the topic is the longest prefix that has had messages."""
    topic = name.rpartition("/groups/")[0]
    while (shorter := f"{topic}/".rpartition("/groups/")[0]) and not _has_published(client, topic):
        topic = shorter
    return client.topic(topic).group(name.removeprefix(f"{topic}/groups/"))


def _has_published(client: Client[bytes], topic: str) -> bool:
    with suppress(PermissionDenied):
        prefixes = (f"{topic}/messages/", f"{topic}/writers/published")
        return any(client.range(prefix=prefix, limit=1, keys_only=True) for prefix in prefixes)
    return False


def _is_unknown_group(client: Client[bytes], topic: str, name: str) -> bool:
    def keys(prefix: str, most: int = 1) -> list[str]:
        return [pair.key for pair in client.range(prefix=prefix, limit=most, keys_only=True)]

    with suppress(PermissionDenied):  # The user of a plain queue may read only that queue.
        return not keys(f"{name}/") and (
            _has_published(client, topic)
            or any(key.endswith("/position") for key in keys(f"{topic}/groups/", GROUP_KEYS_MAX))
        )
    return False


def _only_name(session: Session) -> None:
    if session.args[1:]:
        raise CommandError(
            BAD_ARGUMENTS, f"unexpected argument {session.args[1]!r}: name one queue"
        )


def _job_id(session: Session) -> str:
    name_of(session, "queue")
    if len(session.args) != 2:
        raise CommandError(BAD_ARGUMENTS, "name one queue and one job ID")
    return session.args[1]


def _found(session: Session, queue: Queue[bytes], job_id: str) -> JobInfo[bytes]:
    if (job := queue.get(job_id)) is None:
        missing = f"the queue {session.args[0]!r} has no job {job_id!r}"
        raise CommandError(ERROR, f"{missing}; a finished or cancelled job is not kept")
    return job


def list_jobs(session: Session) -> None:
    flags = session.flags
    to_line: Callable[[JobInfo[bytes]], str] = partial(
        short_line, with_error=flags.boolean("errors")
    )
    if wants_json(flags):
        to_line = json_line
    elif flags.boolean("long"):
        to_line = long_line
    with _open_queue(session, checks_group=False) as queue:
        for job in queue.jobs():
            session.console.line(to_line(job))


def get(session: Session) -> None:
    job_id, to_line = _job_id(session), json_line if wants_json(session.flags) else long_line
    with _open_queue(session) as queue:
        session.console.line(to_line(_found(session, queue, job_id)))


def cancel(session: Session) -> None:
    job_id = _job_id(session)
    with _open_queue(session) as queue:
        if not queue.cancel(job_id):
            _found(session, queue, job_id)
            raise CommandError(ERROR, f"cannot cancel the job {job_id!r}, because it is running")


def status(session: Session) -> None:
    _only_name(session)
    counts.output_format(session)
    if not session.args:
        with open_client(session, "") as client:
            counts.print_counts(session, client.queues(), are_groups=False)
        return
    with _open_queue(session) as queue:
        info = QueueInfo(session.args[0], queue.counts(), queue.oldest_age())
        counts.print_counts(session, [info], are_groups=isinstance(queue, Group))


def purge(session: Session) -> None:
    _only_name(session)
    with _open_queue(session) as queue:
        session.console.line(queue.purge(session.flags.string("states").split(",")))


def revive(session: Session) -> None:
    name, job_id = name_of(session, "queue"), _job_id(session) if session.args[1:] else None
    with open_client(session, f"{name}/") as client, client.queue(name) as queue:
        revived = queue.revive(job_id)
        if job_id is not None and not revived:
            state = _found(session, queue, job_id).state
            raise CommandError(ERROR, f"cannot revive the job {job_id!r}: it is {state}, not dead")
        session.console.line(revived)


PUSH = Command(
    "push <name> [job ...]",
    push,
    """
Adds each job argument to the queue <name>. Without job arguments, adds each line of stdin.
Empty lines are skipped; to add an empty job, pass '' as an argument.

Prints the ID of each job. With --id, nothing is added while a job with that ID is unfinished or
dead, so the command can be repeated safely.

A job is text or binary data of up to about 1 MB. A queue that already holds --max-jobs jobs rejects
new jobs.""",
    (
        ("% queue push mails 'to ann' 'to bob'", "add two jobs"),
        ("% queue push --id welcome-ann mails 'to ann'", "add a job unless it is in the queue"),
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
        Flag("delay", DURATION, 0, "time before the job is delivered", guard=None),
        Flag(
            "max-jobs",
            UINT,
            100_000,
            "reject a job if the queue already holds this many jobs",
            guard=None,
        ),
        Flag("max-age", DURATION, 0, "time after which a job expires (0: never)", guard=None),
        Flag("id", STRING, "", "your own ID for the one job that is added", guard=None),
    ),
)
PULL = Command(
    "pull <name> [-- command [args]]",
    pull,
    """
Waits for a job and runs the command with the job on its stdin. If the command exits with 0, the job
is complete and is removed from the queue. Otherwise the job is requeued, and `pull` exits with the
command's exit code. Without a command, the job is printed and counts as complete. With
--each and a pipe as stdout, a job is complete only after the pipe's reader has read its output.

Delivery is at-least-once: if a worker dies, its job is redelivered after --ttl, so the command
should be idempotent. The command's environment contains PETCD_ATTEMPT, which starts at 1, and
PETCD_TOKEN, a fencing token that increases with each delivery. PETCD_RUN_ID identifies the
command's child processes. The command is terminated if the worker finds that its claim has expired
and another worker has started the job.

On Ctrl-C or SIGTERM, the command gets SIGTERM. On Linux, the child processes that outlive the
command then get SIGTERM, and SIGKILL after 10 seconds. The job is requeued after they exit.
A second signal ends this wait, and leaves the remaining processes running.""",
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
Delayed jobs follow the others, in the order of their due times.

The state is "waiting", "delayed", "taken" (the job is running) or "dead" (the job used up its
delivery attempts and is in the dead-letter queue).

--long and -w json also print each job's ID and attempts and, while it runs, its worker's host and
process ID and its start time.""",
    (
        ("% queue list mails", "list all jobs"),
        ("% queue list --long mails", "also show IDs, attempts and workers"),
        ("% queue list --errors mails", "also show why jobs failed"),
    ),
    (
        Flag("errors", BOOL, False, "print each job's last error after a tab", guard=None),
        Flag(
            "long",
            BOOL,
            False,
            "print all fields as NAME=VALUE, separated by tabs",
            "l",
            guard=None,
        ),
        WRITE_OUT,
    ),
)
STATUS = Command(
    "status [name]",
    status,
    """
Prints the numbers of waiting, delayed, running and dead jobs in the queue <name>. For a consumer
group, use the name TOPIC/groups/GROUP. An unknown group of an existing topic is an error.

Without a name, prints every queue that has a job, with the age of its oldest waiting or running
job. `petcd topic status` lists consumer groups.""",
    (
        ("% queue status mails", "count the jobs"),
        ("% queue status -w prometheus", "print metrics of all queues"),
    ),
    (counts.WRITE_OUT,),
)
GET = Command(
    "get <name> <id>",
    get,
    """
Prints the job <id> of the queue <name> as `petcd queue list --long` does. Fails if there is no such
job, which is also the case after the job is complete.""",
    (("% queue get mails welcome-ann", "show a job's state, attempts and worker"),),
    (WRITE_OUT,),
)
CANCEL = Command(
    "cancel <name> <id>",
    cancel,
    """
Deletes the job <id> of the queue <name>, if it is waiting, delayed or dead. Fails if the job is
running or does not exist.""",
    (("% queue cancel mails welcome-ann", "delete one job"),),
)
PURGE = Command(
    "purge <name>",
    purge,
    """
Deletes the waiting and delayed jobs of the queue <name>, and prints their number. Running jobs are
never deleted. To purge a consumer group, use the name TOPIC/groups/GROUP.""",
    (
        ("% queue purge mails", "delete the waiting and delayed jobs"),
        ("% queue purge --states dead mails", "empty the dead-letter queue"),
    ),
    (
        Flag(
            "states",
            STRING,
            "waiting,delayed",
            "comma-separated states of the jobs to delete: waiting, delayed, dead",
            guard=None,
        ),
    ),
)
REVIVE = Command(
    "revive <name> [id]",
    revive,
    """
Moves the job [id], or else all dead-letter jobs, back into the queue <name> with their attempts
reset, and prints their number.""",
    (("% queue revive mails", "retry the failed jobs after fixing the worker"),),
)
