"""Single heavy requests, bursts of requests, a hung disk and a memory limit."""

import asyncio
import contextlib
import resource
import shutil
from collections.abc import Awaitable, Callable
from pathlib import Path

from bench.overload.trial import (
    END,
    PREFIX,
    TXN_OPS_MAX,
    Skipped,
    Trial,
    http_outcome,
    key,
    key_range,
    outcome,
    summary,
)
from bench.overload.watchers import watch_all_ways
from petcd.wire.kv import DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest
from petcd.wire.lease import LeaseGrantRequest, LeaseRevokeRequest
from testkit.requests import (
    DELETE_RANGE,
    LEASE_GRANT,
    LEASE_REVOKE,
    PUT,
    RANGE,
    TXN,
    WATCH,
    watch_create,
)
from testkit.servers import Server

Scenario = Callable[[Trial], Awaitable[None]]
DELETE_ALL = DeleteRangeRequest(key=PREFIX, range_end=END).encode()
LEASE_ID = 42
WATCH_TIMEOUT_S = 300.0
HANG_S = 3.0


def put_op(name: bytes) -> RequestOp:
    return RequestOp(request_put=PutRequest(key=name))


async def one_call(trial: Trial, path: str, body: bytes) -> None:
    async with trial.observing():
        trial.note = await trial.call(path, body)


async def burst(trial: Trial, path: str, bodies: list[bytes]) -> None:
    """Send all requests at once on one connection."""
    with contextlib.closing(await trial.leader.connect()) as connection:
        async with trial.observing():
            calls = (outcome(connection, path, body) for body in bodies)
            trial.note = summary(await asyncio.gather(*calls))


async def delete(trial: Trial) -> None:
    """delete a prefix of 600,000 keys"""
    await trial.load(trial.scaled(600_000))
    await one_call(trial, DELETE_RANGE, DELETE_ALL)


async def watched_delete(trial: Trial) -> None:
    """delete 1,000,000 keys that have watchers of each kind"""
    count = trial.scaled(1_000_000)
    await trial.load(count)
    watches = await watch_all_ways(trial.leader, key(count - 1))
    async with trial.observing(), asyncio.timeout(WATCH_TIMEOUT_S):
        deleted = await trial.call(DELETE_RANGE, DELETE_ALL)
        trial.note = f"{deleted}; watchers: {summary(await asyncio.gather(*watches))}"


async def revoke(trial: Trial) -> None:
    """revoke a lease with 200,000 keys"""
    await trial.call(LEASE_GRANT, LeaseGrantRequest(TTL=600, ID=LEASE_ID).encode())
    await trial.load(trial.scaled(200_000), lease=LEASE_ID)
    await one_call(trial, LEASE_REVOKE, LeaseRevokeRequest(ID=LEASE_ID).encode())


async def truncated_json(trial: Trial) -> None:
    """a truncated JSON body of 3 MB"""
    body = b'{"success":[' + b'{"request_put":{"key":"YQ=="}},' * trial.scaled(100_000)
    async with trial.observing():
        trial.note = await http_outcome(trial.leader.port, "POST /v3/kv/txn", body)


async def range_in_txn(trial: Trial) -> None:
    """a range of 300,000 keys between two puts of a transaction"""
    await trial.load(trial.scaled(300_000))
    read = RequestOp(request_range=RangeRequest(key=PREFIX, range_end=END))
    await one_call(trial, TXN, TxnRequest(success=[put_op(key(0)), read, put_op(key(1))]).encode())


async def too_many_operations(trial: Trial) -> None:
    """a transaction with 200,000 operations, which is over the limit"""
    one = TxnRequest(success=[put_op(b"a")]).encode()
    await one_call(trial, TXN, one * trial.scaled(200_000))


async def nested_txn(trial: Trial) -> None:
    """a legal nested transaction with 68,000 puts"""
    width = TXN_OPS_MAX // 3 - 1  # the operations of all levels share the limit

    def nest(name: bytes, depth: int, count: int) -> TxnRequest:
        names = [name + b"%02d" % number for number in range(count)]
        if depth == 1:
            return TxnRequest(success=[put_op(each) for each in names])
        inner = (nest(each, depth - 1, width) for each in names)
        return TxnRequest(success=[RequestOp(request_txn=txn) for txn in inner])

    await one_call(trial, TXN, nest(b"", 3, trial.scaled(width)).encode())


async def pages(trial: Trial) -> None:
    """5,000 pages of 500 keys in flight"""
    await trial.load(10_000, 100)
    await burst(trial, RANGE, [key_range(n, 500).encode() for n in range(trial.scaled(5_000))])


async def long_puts(trial: Trial) -> None:
    """1,200 puts of 100 kB on one connection"""
    puts = (PutRequest(key=key(n), value=bytes(100_000)) for n in range(trial.scaled(1_200)))
    await burst(trial, PUT, [put.encode() for put in puts])


async def short_watches(trial: Trial) -> None:
    """5,000 short watches opened and closed on one connection"""
    with contextlib.closing(await trial.leader.connect()) as connection:
        async with trial.observing():
            results: asyncio.Queue[str] = asyncio.Queue()
            outcomes: list[str] = []
            while len(outcomes) < trial.scaled(5_000) and not connection.closed.done():
                stream = connection.open_stream(
                    WATCH,
                    lambda message: results.put_nowait("ok"),
                    lambda status, message: results.put_nowait(f"code {status}"),
                )
                stream.send(watch_create(b"a"))
                outcomes.append(await results.get())
                stream.cancel()
            trial.note = summary(outcomes)


async def hung_disk(trial: Trial) -> None:
    """a follower's disk hangs for 3 s"""
    if shutil.which("strace") is None:
        raise Skipped("strace, which delays the member's syncs, is not installed")
    follower = await trial.cluster.follower()
    async with trial.observing():
        await asyncio.sleep(0.5)
        tracer = await asyncio.create_subprocess_exec(
            *("strace", "-f", "-qq", "-o", "/dev/null", "-p", str(_pid(follower))),
            *("-e", "trace=fsync,fdatasync", "-e", "inject=fsync,fdatasync:delay_enter=60s"),
        )
        try:
            await asyncio.sleep(HANG_S)
            if tracer.returncode is not None:
                raise Skipped("strace cannot attach to the member")
            trial.note = "/livez: no response"
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(HANG_S):
                    trial.note = "/livez: " + await http_outcome(follower.port, "GET /livez")
        finally:
            if tracer.returncode is None:
                tracer.kill()  # after SIGTERM, strace can wait forever for a delayed thread
            await tracer.wait()


async def _list_at_once(trial: Trial, clients: int) -> list[str]:
    body = RangeRequest(key=PREFIX, range_end=END).encode()
    return await asyncio.gather(*(trial.call(RANGE, body) for _ in range(clients)))


async def large_reads(trial: Trial) -> None:
    """24 concurrent reads of 40 MB"""
    await trial.load(trial.scaled(4_000), 10_000)
    async with trial.observing():
        trial.note = summary(await _list_at_once(trial, 24))


async def many_lists(trial: Trial) -> None:
    """200 clients list 1 GB in total"""
    await trial.load(trial.scaled(2_500), 2_000)
    async with trial.observing():
        trial.note = summary(await _list_at_once(trial, 200))


async def memory_limit(trial: Trial) -> None:
    """large reads, large puts and a delete, with memory limited to 1.5 times the idle size"""
    await trial.load(trial.scaled(200_000), 200)
    for member in trial.cluster.members:
        status = Path(f"/proc/{_pid(member)}/status").read_text()
        limit = int(status.split("VmData:")[1].split()[0]) * 1024 * 3 // 2
        resource.prlimit(_pid(member), resource.RLIMIT_DATA, (limit, limit))
    await asyncio.sleep(6)  # petcd reads its memory limits every 5 seconds
    put = PutRequest(key=key(0), value=bytes(1_000_000)).encode()
    async with trial.observing():
        puts = asyncio.gather(*(trial.call(PUT, put) for _ in range(trial.scaled(200))))
        lists, written = await asyncio.gather(_list_at_once(trial, 24), puts)
        deleted = await trial.call(DELETE_RANGE, DELETE_ALL)
    trial.note = f"lists: {summary(lists)}. puts: {summary(written)}. delete: {deleted}"


def _pid(member: Server) -> int:
    assert member.process is not None
    return member.process.pid


REQUESTS: dict[str, Scenario] = {
    "delete": delete,
    "watched-delete": watched_delete,
    "revoke": revoke,
    "truncated-json": truncated_json,
    "range-in-txn": range_in_txn,
    "too-many-operations": too_many_operations,
    "nested-txn": nested_txn,
    "pages": pages,
    "long-puts": long_puts,
    "short-watches": short_watches,
    "hung-disk": hung_disk,
    "large-reads": large_reads,
    "many-lists": many_lists,
    "memory-limit": memory_limit,
}
