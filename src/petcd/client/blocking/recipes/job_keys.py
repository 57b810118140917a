# Generated from petcd/client/aio/recipes/job_keys.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""The keys of the jobs in a queue, and the number of deliveries that a key records.

    NAME/jobs/PRIORITY/REVISION-ID              a job
    NAME/jobs/PRIORITY/REVISION-ID~COUNT.CLAIM  a job whose last claim was undone

Each claim rewrites the job's key, so the key's version counts the deliveries. A version cannot be
lowered. To undo a claim whose job no worker has seen, the queue therefore moves the job to a new
key, which sorts like the old key and records the COUNT of earlier deliveries.
"""

from __future__ import annotations

import re
from typing import Any

from petcd.client.results import KeyValue

_MOVED = re.compile(r"~(\d{1,9})\.[0-9a-f]+\Z")


def deliveries(pair: KeyValue[Any]) -> int:
    """Return how often the job has been claimed, not counting the claims that were undone."""
    moved = _MOVED.search(pair.key)
    return pair.version - 1 + (int(moved[1]) if moved else 0)


def original(key: str) -> str:
    """Return the key under which the job was pushed."""
    return _MOVED.sub("", key)


def unclaimed(pair: KeyValue[Any]) -> str:
    """Return the job's key after its last claim is undone."""
    return f"{original(pair.key)}~{deliveries(pair) - 1}.{pair.revision:x}"
