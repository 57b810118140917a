"""Waits until a test cluster has recovered from its injected faults.

Just after a partition or a pause, a replaced leader still accepts writes, which then fail. The
current leader may also be about to lose an election, because its peers have not reconnected.
"""

import asyncio
from collections.abc import Sequence

from petcd.embedded.errors import ServerError
from petcd.embedded.member import EmbeddedMember
from petcd.server.engine import Engine

_POLL_S = 0.005


async def wait_for_recovery(members: Sequence[EmbeddedMember], timeout_s: float) -> None:
    """Wait until every member serves a linearizable read under one leader. Raises ServerError."""
    engines = [member.engine for member in members if member.engine is not None]
    try:
        async with asyncio.timeout(timeout_s):
            while True:
                term = _common_term(engines)
                can_read = term and all(await asyncio.gather(*map(_read, engines)))
                if can_read and _common_term(engines) == term:
                    return
                await asyncio.sleep(_POLL_S)
    except TimeoutError:
        raise ServerError("cannot clear the server: its members have no common leader") from None


def _common_term(engines: Sequence[Engine]) -> int:
    """Return the term of the leader that all members follow, or 0 if there is no such leader."""
    terms = {each.member.term if each.member.leader_id else 0 for each in engines}
    return terms.pop() if len(terms) == 1 else 0


def _read(engine: Engine) -> asyncio.Future[bool]:
    succeeded: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
    engine.runtime.read(_resolve, succeeded)
    return succeeded


def _resolve(succeeded: asyncio.Future[bool], error: Exception | None) -> None:
    if not succeeded.done():
        succeeded.set_result(error is None)
