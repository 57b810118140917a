"""Prints the job counts of queues and consumer groups, as text, JSON or Prometheus metrics."""

from collections.abc import Sequence
from dataclasses import asdict

from petcd.base.prometheus import Family, counter, gauge, text_of
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import UsageError
from petcd.cli.framework.flags import STRING, Flag
from petcd.cli.framework.listings import json_record
from petcd.client.codecs import to_bytes
from petcd.client.job_reports import QueueInfo

FORMATS = ("table", "simple", "json", "prometheus")
WRITE_OUT = Flag(
    "write-out",
    STRING,
    "table",
    "output format: table (or simple), json, prometheus",
    "w",
    guard=None,
)


def output_format(session: Session) -> str:
    """Return the value of `--write-out`. Raises UsageError."""
    output = session.flags.string("write-out")
    if output not in FORMATS:
        raise UsageError(f"--write-out must be table, json or prometheus, not {output!r}")
    return output


def print_counts(
    session: Session, queues: Sequence[QueueInfo], *, are_groups: bool, prefix: str = ""
) -> None:
    """Print each queue. Only a group has a lag and skipped messages.

    A metric's label is `prefix` and the name, so that the groups of two topics differ.
    """
    output = output_format(session)
    if output == "prometheus":
        session.console.write(text_of(_metrics(queues, prefix, are_groups=are_groups)))
        return
    for queue in queues:
        fields = asdict(queue.counts)
        skipped = fields.pop("skipped")
        losses = {kind: fields.pop(kind) for kind in ("expired", "unaccounted")}
        if are_groups:
            fields |= {"lag": queue.counts.lag, "skipped": skipped}
        fields |= {kind: number for kind, number in losses.items() if number}
        if queue.oldest_age is not None and output == "json":
            fields["oldest_age_seconds"] = round(queue.oldest_age, 3)
        elif queue.oldest_age is not None and not session.args:  # Scripts match a named line.
            fields["oldest"] = f"{queue.oldest_age:.0f}s"
        if output == "json":
            session.console.line(json_record({"name": queue.name, **fields}))
        else:
            numbers = ", ".join(f"{state} {number}" for state, number in fields.items())
            session.console.line(f"{queue.name}: {numbers}")


def _metrics(queues: Sequence[QueueInfo], prefix: str, *, are_groups: bool) -> list[Family]:
    named = [(to_bytes(prefix + x.name).decode(errors="backslashreplace"), x) for x in queues]
    jobs = [
        ((name, state), getattr(queue.counts, state))
        for name, queue in named
        for state in ("waiting", "delayed", "running", "dead")
    ]
    ages = [
        ((name,), queue.oldest_age or 0.0)
        for name, queue in named
        if queue.oldest_age is not None or not (queue.counts.waiting or queue.counts.running)
    ]
    expired = [((name,), queue.counts.expired) for name, queue in named]
    skipped = [((name,), queue.counts.skipped) for name, queue in named if are_groups]
    by, age = ("queue",), "Age of the oldest waiting or running job."
    return [
        gauge("petcd_queue_jobs", "Jobs by state.", jobs, by=("queue", "state")),
        gauge("petcd_queue_oldest_job_age_seconds", age, ages, by=by),
        counter("petcd_queue_expired_jobs_total", "Jobs that reached max_age.", expired, by=by),
        counter("petcd_queue_skipped_messages_total", "Messages deleted unread.", skipped, by=by),
    ]
