"""Starts the hash comparisons of `server.integrity` that the configuration enables."""

import asyncio
from contextlib import AsyncExitStack

from petcd.base.data_faults import Fault
from petcd.server.config.settings import ServerConfig
from petcd.server.engine import Engine
from petcd.server.integrity.compaction_check import CompactionCheck
from petcd.server.integrity.corrupt_alarm import CorruptAlarmHandler
from petcd.server.integrity.corruption_check import CorruptionCheck, repeat_as_leader
from petcd.server.peers.rafthttp.remote_requests import ClusterMembers
from petcd.server.start.opening import DataUnusable, Opened
from petcd.server.start.repair import is_named_by_alarm


async def check_before_serving(
    check: CorruptionCheck, opened: Opened, config: ServerConfig
) -> None:
    """Raise DataUnusable if the peers' data differs from this member's."""
    is_sound = await check.is_sound() if is_named_by_alarm(opened.member) else None
    if is_sound is False:
        why = f"; not repaired: {opened.unrepaired}" if opened.unrepaired else ""
        text = f"the database is corrupt: its hash differs from the majority's{why}"
        # Each start attempts a repair.
        raise DataUnusable(text, is_permanent=False, fault=Fault.CORRUPT)
    if is_sound is None and config.initial_corrupt_check:
        await check.before_serving()


def start_checks(
    check: CorruptionCheck, engine: Engine, peers: ClusterMembers, cleanup: AsyncExitStack
) -> None:
    """Run the CORRUPT alarm handler and the periodic checks until `cleanup` is closed."""
    config, log = engine.context.config, engine.context.log
    alarm = CorruptAlarmHandler(
        host=engine.runtime,
        check=check,
        committer=engine.storage.committer,
        tasks=engine.tasks,
        log=log,
        is_repaired=engine.opened.is_repaired,
    )
    alarm.check()
    engine.cycles.state_hooks.append(alarm.check)
    cleanup.callback(alarm.stop)
    compactions = CompactionCheck(engine.runtime, peers, log, config.request_timeout_s)
    for compare, interval_s in (
        (check.check, config.corrupt_check_time_s),
        (compactions.check, config.compact_hash_check_time_s),
    ):
        task = asyncio.create_task(repeat_as_leader(compare, engine.member, interval_s, log))
        cleanup.callback(task.cancel)
