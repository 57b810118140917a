"""What a member that runs Raft waits for before it serves clients: a quorum, and its promotion."""

import asyncio
from functools import partial

from petcd.core.cluster import format_id
from petcd.server.engine import Engine
from petcd.server.observability.member_state import MemberState, Phase
from petcd.server.start.identity import MemberRemoved
from petcd.server.start.join_link import join_link
from petcd.server.start.joining import Joining
from petcd.transport.http1.client import HttpClient


async def wait_for_quorum(
    engine: Engine,
    published: asyncio.Future[None],
    removed: asyncio.Future[None],
    state: MemberState,
) -> None:
    """Wait until the entry with this member's name and client URLs is applied (`published`).

    Logs a warning once per request timeout. Raises MemberRemoved if `removed` is done first.
    """
    config, log = engine.context.config, engine.context.log
    state.enter(Phase.WAITING, "catching up with the leader")
    member_id = format_id(engine.member.id)
    either = (published, removed)
    while not published.done() and not removed.done():
        done, _ = await asyncio.wait(
            either, timeout=config.request_timeout_s, return_when=asyncio.FIRST_COMPLETED
        )
        if not done and not engine.member.holds_proposals:
            log.warn(
                "failed to publish local member to cluster through raft",
                local_member_id=member_id,
                error="etcdserver: request timed out",
                reason=state.reason(),
                advice="start a majority of the members and check their peer connectivity",
            )
    if removed.done():
        raise MemberRemoved
    log.info(
        "published local member to cluster through raft",
        local_member_id=member_id,
        cluster_id=format_id(engine.member.membership.cluster_id),
    )


async def become_voter(
    engine: Engine, peers: HttpClient, removed: asyncio.Future[None], state: MemberState
) -> None:
    """Return when the member has been promoted, or `removed` is done. Raises ConfigError.

    Returns immediately unless the member is a learner that added itself in order to vote.
    """
    local = engine.member.membership.local
    if not engine.opened.wants_vote or local is None or not local.is_learner:
        return
    config, log = engine.context.config, engine.context.log
    async with join_link(config, peers) as link:
        joining = Joining(config, link, log, partial(state.enter, Phase.JOINING))
        promotion = engine.autopilot.self_promotion.run(joining, partial(_catch_up, engine))
        task = asyncio.ensure_future(promotion)
        try:
            await asyncio.wait((task, removed), return_when=asyncio.FIRST_COMPLETED)
            if task.done():
                task.result()
        finally:
            task.cancel()


async def _catch_up(engine: Engine) -> bool:
    rejection: asyncio.Future[Exception | None] = asyncio.get_running_loop().create_future()
    engine.requests.reads.read(asyncio.Future.set_result, rejection)
    return await asyncio.shield(rejection) is None  # the read ends even after a cancellation
