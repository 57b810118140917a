"""Formats a job for `petcd queue list` and `petcd queue get`."""

from datetime import UTC, datetime

from petcd.cli.framework.listings import json_record
from petcd.client.codecs import to_bytes
from petcd.client.job_reports import JobInfo
from petcd.tools.keys.names import shown


def json_line(job: JobInfo[bytes]) -> str:
    """Return all fields of a job as one line of JSON."""
    return json_record(_fields(job))


def short_line(job: JobInfo[bytes], *, with_error: bool) -> str:
    """Return a job's priority, state and value. Scripts read this format."""
    line = f"{job.priority:<3} {_state(job):<7} {shown(job.value)}"
    if with_error and job.last_error is not None:
        line += f"\t{shown(to_bytes(job.last_error))}"
    return line


def long_line(job: JobInfo[bytes]) -> str:
    """Return all fields of a job as NAME=VALUE, separated by tabs."""
    fields = _fields(job).items()
    return "\t".join(f"{name}={shown(x) if isinstance(x, bytes) else x}" for name, x in fields)


def _state(job: JobInfo[bytes]) -> str:
    return "taken" if job.state == "running" else job.state  # Scripts match this word.


def _fields(job: JobInfo[bytes]) -> dict[str, object]:
    fields: dict[str, object] = {"id": to_bytes(job.id)} if job.id else {}
    fields |= {"priority": job.priority, "state": _state(job), "attempts": job.attempts}
    if (worker := job.worker) is not None:
        fields |= {"host": to_bytes(worker.host), "pid": worker.pid}
        if worker.started_at is not None:
            fields["started"] = (
                f"{datetime.fromtimestamp(worker.started_at, UTC):%Y-%m-%dT%H:%M:%SZ}"
            )
    fields["value"] = job.value
    if job.last_error is not None:
        fields["last_error"] = to_bytes(job.last_error)
    return fields
