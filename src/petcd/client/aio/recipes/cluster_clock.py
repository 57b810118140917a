"""The clock of a queue's due times and ages: the member's on petcd, and the client's own on etcd.

Each reading on petcd is a request. The client keeps no offset, so its own clock has no effect.

`petcd.client.blocking.recipes.cluster_clock` is generated from this file.
"""

from typing import Any

from petcd.client import errors as e
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.requests.take import Moment, now

UNIMPLEMENTED_S = 60
"""How long a client works without the Claims service before it tries that service again."""


def has_claims_service(context: RecipeContext[Any]) -> bool:
    """Return False if a member has recently lacked the service."""
    return context.io.now() >= context.shared.take_unimplemented_until


def note_missing_service(context: RecipeContext[Any]) -> None:
    """Record that the member is etcd, or petcd before 0.8.0."""
    context.shared.take_unimplemented_until = context.until(UNIMPLEMENTED_S)


async def read_clock(context: RecipeContext[Any], until: float | None = None) -> Moment:
    """Return the current time. Raises ClientError."""
    if has_claims_service(context):
        try:
            return await context.send(now(), until)
        except e.Unimplemented:
            note_missing_service(context)
    return Moment(int(context.io.wall_time() * 1000), revision=0)
