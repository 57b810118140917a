"""Requests the promotion of a learner that joined with `--join`. Runs on the event loop."""

import asyncio
from collections.abc import Callable

from petcd.server.config.settings import ServerConfig
from petcd.server.engine import Engine
from petcd.server.observability.log import LogLines
from petcd.server.start.join_link import join_link
from petcd.server.start.joining import Joining
from petcd.transport.http1.client import HttpClient


async def become_voter(
    config: ServerConfig,
    engine: Engine,
    peers: HttpClient,
    removed: asyncio.Future[None],
    log: LogLines,
    *,
    on_wait: Callable[[str], None],
) -> None:
    """Return when the member has been promoted, or `removed` is done. Raises ConfigError.

    Returns immediately unless the member is a learner that added itself in order to vote.
    """
    local = engine.member.membership.local
    if not engine.opened.wants_vote or local is None or not local.is_learner:
        return
    async with join_link(config, peers) as link:
        joining = Joining(config, link, log, on_wait)
        task = asyncio.ensure_future(engine.promotion.run(joining, _wait))
        try:
            await asyncio.wait((task, removed), return_when=asyncio.FIRST_COMPLETED)
            if task.done():
                task.result()
        finally:
            task.cancel()


async def _wait(start: Callable[[Callable[[object], None]], None]) -> object:
    outcome: asyncio.Future[object] = asyncio.get_running_loop().create_future()
    start(lambda value: None if outcome.done() else outcome.set_result(value))
    return await outcome
