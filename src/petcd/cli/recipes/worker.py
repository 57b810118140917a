"""Processes jobs by running a command with each job on its stdin. If the command exits with code 0,
the job is acknowledged as done.

If the user gives no command, each job is printed and then acknowledged. The current job is requeued
if stdout is closed or a signal arrives, except for SIGTERM with `--drain`. With `--each`, a job is
acknowledged only after the reader of a pipe has received its output.
"""

import os
import shutil
import signal
import subprocess
from collections.abc import Sequence
from contextlib import suppress

from petcd.base.go_text.units import SECOND
from petcd.base.process_trees import terminate_tree
from petcd.cli.ctl.exits import BAD_ARGUMENTS, ERROR, CommandError
from petcd.cli.ctl.run_command import Failed, check_exit
from petcd.cli.ctl.session import Session
from petcd.cli.framework.flags import BOOL, DURATION, UINT, Flag
from petcd.cli.recipes.output_pipe import OutputPipe
from petcd.client.blocking.recipes.queue import Job, Queue
from petcd.client.errors import ClientError, FailedPrecondition, OutcomeUnknown

CLAIM_CHECK_S = 1.0

FLAGS = (
    Flag("each", BOOL, False, "keep processing jobs, even after the command fails", guard=None),
    Flag(
        "drain", BOOL, False, "on SIGTERM, finish the current job and then exit with 0", guard=None
    ),
    Flag(
        "wait", DURATION, 0, "exit if no job arrives within this time (0: wait forever)", guard=None
    ),
    Flag("ttl", DURATION, 60 * SECOND, "time until a dead worker's job is redelivered", guard=None),
    Flag(
        "attempts",
        UINT,
        5,
        "delivery attempts before a job is moved to the dead-letter queue",
        guard=None,
    ),
)


def check_command(command: Sequence[str]) -> None:
    """Raise CommandError if the executable does not exist. Call this before taking a job."""
    if command and shutil.which(command[0]) is None:
        raise CommandError(BAD_ARGUMENTS, f"{command[0]}: command not found")


def work(session: Session, queue: Queue[bytes], command: Sequence[str]) -> None:
    """Process one job, or all jobs with `--each`. Raises CommandError or ClientError."""
    flags = session.flags
    is_endless = flags.boolean("each")
    # A worker that exits when the queue is idle would leave a delayed job unprocessed.
    delays = is_endless and not flags.seconds("wait")
    if flags.boolean("drain"):
        signal.signal(signal.SIGTERM, lambda *_: queue.stop())
    while True:
        job = queue.pull(flags.seconds("wait") or None)
        if job is None and queue.error:
            job = queue.pull(0)  # This raises, so that an outage does not look like an empty queue.
        if job is None and (is_endless or queue.state == "closed"):
            return
        if job is None:
            raise CommandError(ERROR, "timed out waiting for a job")
        try:
            _do(session, queue, job, command, delays=delays)
        except Failed as failure:
            if not is_endless:
                raise CommandError(failure.code, str(failure)) from None
            session.console.error_line(f"{failure}; the job can be redelivered")
        if not is_endless:
            return


def _do(
    session: Session, queue: Queue[bytes], job: Job[bytes], command: Sequence[str], *, delays: bool
) -> None:
    try:
        _process(session, queue, job, command)
    except BaseException as error:
        with suppress(ClientError):  # if requeueing fails, the job is redelivered after --ttl
            if isinstance(error, Failed):
                job.again(job.retry_delay if delays else 0, error=str(error))
            else:
                job.again(count_attempt=not isinstance(error, BrokenPipeError))
        raise
    try:
        is_done = job.done()
    except OutcomeUnknown as error:
        raise Failed(ERROR, f"the job finished, but was not acknowledged: {error}") from None
    if not is_done:
        raise Failed(ERROR, "the job finished after this worker's claim on it had expired")


def _process(
    session: Session, queue: Queue[bytes], job: Job[bytes], command: Sequence[str]
) -> None:
    """Run the command, or print the job. Raises Failed or BrokenPipeError."""
    pipe = OutputPipe(session.console)
    if command:
        try:
            _run(session, queue, job, command)
        except Failed:
            pipe.check_open()  # Without a reader, the command would fail for every job.
            raise
    else:
        session.console.line(job.value)
        session.console.flush()
    # The caller of a single pull may read only after this process has exited.
    if session.flags.boolean("each"):
        pipe.wait_until_read()


def _run(session: Session, queue: Queue[bytes], job: Job[bytes], command: Sequence[str]) -> None:
    """Run `command` on the job. Raises Failed.

    If a signal interrupts the worker, the command and its descendants are terminated before the job
    is requeued. They are also terminated once another worker has started the job.
    """
    env = {**os.environ, "PETCD_ATTEMPT": str(job.attempts)}
    try:
        env["PETCD_TOKEN"] = str(job.token)
    except FailedPrecondition as error:  # A command that needs no token can still do the job.
        env.pop("PETCD_TOKEN", None)
        session.console.error_line(f"Warning: PETCD_TOKEN is not set: {error}")
    env["PETCD_RUN_ID"] = run_id = os.urandom(8).hex()
    with subprocess.Popen(command, stdin=subprocess.PIPE, env=env) as process:
        try:
            stdin: bytes | None = job.value
            while not _communicate(process, stdin):
                stdin = None  # `communicate` remembers what it has yet to write.
                if _is_superseded(queue, job):
                    raise Failed(ERROR, "the claim on the job is lost; the command was terminated")
        except BaseException:
            terminate_tree(process, f"PETCD_RUN_ID={run_id}")
            raise
    check_exit(process.returncode)


def _communicate(process: subprocess.Popen[bytes], stdin: bytes | None) -> bool:
    """Write `stdin`, and return whether the process has exited within CLAIM_CHECK_S."""
    try:
        process.communicate(stdin, CLAIM_CHECK_S)
    except subprocess.TimeoutExpired:
        return False
    return True


def _is_superseded(queue: Queue[bytes], job: Job[bytes]) -> bool:
    """Return whether the job is known to have been started again or deleted.

    A lost claim alone is no reason to stop, because the result counts until then.
    """
    if job.lost:
        with suppress(ClientError):
            stored = queue.get(job.id)
            return stored is None or stored.pair.revision != job.pair.revision
    return False
