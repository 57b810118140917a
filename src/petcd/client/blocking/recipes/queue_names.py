# Generated from petcd/client/aio/recipes/queue_names.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Finds the queues under a prefix, by the form of their jobs' keys."""

import re
from typing import Any

from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.group_list import GROUPS, POSITION
from petcd.client.blocking.recipes.lookup import READ_JOBS_MAX
from petcd.client.codecs import to_bytes
from petcd.client.requests import kv
from petcd.client.transactions import Get
from petcd.wire.ranges import FROM_KEY, prefix_end

JOB = re.compile(r"(.*)/(jobs|dead)/(?:later/\d{13}/)?\d{3}/[0-9a-f]{16}[^/]*", re.DOTALL)
"""Matches the key of a job. The groups are the name of the queue and the job's directory."""


def queue_names(context: RecipeContext[Any], prefix: str) -> list[str]:
    """Return the sorted names of the queues that have a job, without the consumer groups.

    This reads the names of all keys under `prefix`, but only a page of each queue's jobs.
    """
    names, start = set[str](), to_bytes(prefix)
    end = prefix_end(start) if start else FROM_KEY
    while end == FROM_KEY or start < end:
        bound = None if end == FROM_KEY else end
        wanted = Get(start=start or b"\0", end=bound, keys_only=True, limit=READ_JOBS_MAX)
        page = context.send(kv.page(context.raw, wanted))
        found = [JOB.fullmatch(pair.key) for pair in page]
        names |= {job[1] for job in found if job and job[1].startswith(prefix)}
        if not page.more:
            break
        last = found[-1]
        start = to_bytes(f"{last[1]}/{last[2]}0") if last else page[-1].raw_key + b"\0"
    return [name for name in sorted(names) if not _is_group(context, name)]


def _is_group(context: RecipeContext[Any], name: str) -> bool:
    position = kv.get(context.raw, name + POSITION)
    return GROUPS in name and context.send(position) is not None
