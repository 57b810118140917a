# Generated from petcd/client/aio/recipes/cluster_clock.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""The clock of a queue's due times and ages: the member's on petcd, and the client's own on etcd.

Each reading on petcd is a request. The client keeps no offset, so its own clock has no effect.
"""

from typing import Any

from petcd.client import errors as e
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.requests.take import Moment, now

UNIMPLEMENTED_S = 60
"""How long a client works without the Claims service before it tries that service again."""


def has_claims_service(context: RecipeContext[Any]) -> bool:
    """Return False if a member has recently lacked the service."""
    return context.io.now() >= context.shared.take_unimplemented_until


def note_missing_service(context: RecipeContext[Any]) -> None:
    """Record that the member is etcd, or petcd before 0.8.0."""
    context.shared.take_unimplemented_until = context.until(UNIMPLEMENTED_S)


def read_clock(context: RecipeContext[Any], until: float | None = None) -> Moment:
    """Return the current time. Raises ClientError."""
    if has_claims_service(context):
        try:
            return context.send(now(), until)
        except e.Unimplemented:
            note_missing_service(context)
    return Moment(int(context.io.wall_time() * 1000), revision=0)
