"""A member keeps its guarantees when its disk fails or hangs, or its clock is wrong."""

import asyncio
import contextlib
import json
import time
from collections.abc import AsyncIterator

import pytest

from petcd.wire.kv import PutRequest, RangeRequest, RangeResponse
from petcd.wire.lease import (
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
)
from testkit.clusters import UNREACHABLE
from testkit.connection import Connection
from testkit.member import Member
from testkit.requests import PUT, RANGE

GRANT = "/etcdserverpb.Lease/LeaseGrant"
TIME_TO_LIVE = "/etcdserverpb.Lease/LeaseTimeToLive"
WAIT_S = 20.0


@contextlib.asynccontextmanager
async def running(*flags: str) -> AsyncIterator[Member]:
    member = Member("petcd", *flags)
    try:
        await member.start()
        yield member
    finally:
        member.set_faults()
        member.close()


async def put(connection: Connection, number: int) -> None:
    request = PutRequest(key=b"%06d" % number, value=b"x" * 100)
    await asyncio.wait_for(connection.call(PUT, request.encode()), WAIT_S)


async def count(member: Member) -> int:
    connection = await member.connect()
    request = RangeRequest(key=b"\0", range_end=b"\0", count_only=True)
    answer = await connection.call(RANGE, request.encode())
    connection.close()
    return RangeResponse.decode(answer).count


async def puts_until_it_ends(member: Member) -> int:
    """How many were acknowledged."""
    connection = await member.connect()
    number = 0
    with contextlib.suppress(*UNREACHABLE):
        while True:
            await put(connection, number)
            number += 1
            if number == 50:
                member.set_faults(sync="fail")
    connection.close()
    return number


def test_a_member_exits_on_a_failed_fsync_and_loses_no_acknowledged_write() -> None:
    async def scenario() -> None:
        async with running() as member:
            acknowledged = await puts_until_it_ends(member)
            assert acknowledged >= 50
            assert member.process is not None
            assert await asyncio.to_thread(member.process.wait, WAIT_S) == 1
            log = (member.folder / "log").read_text()
            assert "storage failed" in log and "Input/output error" in log
            assert "Traceback" not in log
            member.set_faults()
            await member.start()
            assert await count(member) >= acknowledged

    asyncio.run(scenario())


def test_a_member_exits_on_a_failed_backend_commit() -> None:
    async def scenario() -> None:
        async with running("--unsafe-no-fsync") as member:  # no sync of the log's
            acknowledged = await puts_until_it_ends(member)
            assert member.process is not None
            assert await asyncio.to_thread(member.process.wait, WAIT_S) == 1
            log = (member.folder / "log").read_text()
            assert "/member/snap/db: " in log and "Input/output error" in log
            member.set_faults()
            await member.start()
            assert await count(member) >= acknowledged

    asyncio.run(scenario())


def test_writes_are_acknowledged_only_after_a_hung_sync_completes() -> None:
    async def scenario() -> None:
        async with running() as member:
            connection = await member.connect()
            await put(connection, 0)
            member.set_faults(sync="hang")
            waiting = asyncio.ensure_future(put(connection, 1))
            await asyncio.sleep(1.0)
            assert not waiting.done()
            member.set_faults()
            await waiting
            connection.close()
            assert await count(member) == 2

    asyncio.run(scenario())


@pytest.mark.parametrize("clock_s", [-86_400, 86_400])
def test_a_wall_clock_step_does_not_change_the_remaining_ttl_of_a_lease(clock_s: int) -> None:
    async def scenario() -> None:
        async with running("--log-level", "info") as member:
            connection = await member.connect()
            before_s = time.monotonic()
            answer = await connection.call(GRANT, LeaseGrantRequest(TTL=60).encode())
            lease_id = LeaseGrantResponse.decode(answer).ID
            granted_s = time.monotonic()
            member.set_faults(clock_s=clock_s)
            await asyncio.sleep(1.5)
            request = LeaseTimeToLiveRequest(ID=lease_id)
            least_age_s = time.monotonic() - granted_s
            answer = await connection.call(TIME_TO_LIVE, request.encode())
            left_s = LeaseTimeToLiveResponse.decode(answer).TTL
            assert least_age_s <= 60 - left_s <= time.monotonic() - before_s + 1.1  # rounded down
            connection.close()
            assert day_of_the_log(member) != time.strftime("%Y-%m-%d", time.gmtime())

    def day_of_the_log(member: Member) -> str:
        """The clock is really another one."""
        member.stop()
        lines = (member.folder / "log").read_text().splitlines()
        return str(json.loads(lines[-1])["ts"])[:10]

    asyncio.run(scenario())
