"""Prints the job counts of queues and consumer groups."""

from collections.abc import Mapping
from dataclasses import asdict

from petcd.cli.ctl.session import Session
from petcd.cli.framework.listings import json_record, wants_json
from petcd.client.job_reports import JobCounts


def print_counts(session: Session, counts: Mapping[str, JobCounts], *, are_groups: bool) -> None:
    """Print one line for each name. Only a group has a lag and skipped messages."""
    for name, each in counts.items():
        fields = asdict(each)
        skipped = fields.pop("skipped")
        losses = {kind: fields.pop(kind) for kind in ("expired", "unaccounted")}
        if are_groups:
            fields |= {"lag": each.lag, "skipped": skipped}
        fields |= {kind: number for kind, number in losses.items() if number}
        if wants_json(session.flags):
            session.console.line(json_record({"name": name, **fields}))
        else:
            numbers = ", ".join(f"{state} {number}" for state, number in fields.items())
            session.console.line(f"{name}: {numbers}")
