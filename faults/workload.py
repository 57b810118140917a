"""Clients that use a cluster during fault injection and record everything that they observe.

| client | operations |
| --- | --- |
| keys | puts of unique values, deletes, linearizable and serializable reads of one or all keys |
| guards | reads a key, then updates it with compare-and-swap |
| leases | grants a lease, attaches keys, then revokes the lease or lets it expire |
| watchers | watch all keys from the first revision, and resume after a disconnect |
| compaction | every few seconds, compacts all but the last 1,000 revisions |
| large entry | before some faults, deletes thousands of keys or revokes their lease |

Each client has one request in flight and pauses after it, which keeps the total load near
`PER_SECOND`. That rate is high enough to overlap every fault, and low enough for two cores and the
checker. After a timeout or a lost connection, a client reconnects to a random member.
"""

import asyncio
import contextlib
import random
from typing import Any

from faults.recording import Recorder, Session, event
from petcd.wire.watch import (
    WatchCreateRequest,
    WatchProgressRequest,
    WatchRequest,
    WatchResponse,
)
from sim.check import history as h
from testkit.connection import Connection, GrpcError, Stream
from testkit.requests import WATCH
from testkit.servers import Server

KEYS = tuple(b"key/%02d" % number for number in range(24))
KEY_CLIENTS, GUARD_CLIENTS, LEASE_CLIENTS, WATCHERS = 5, 2, 1, 2
PER_SECOND = 250
ANSWER_TIMEOUT_S = 1.0
RETRY_S = 0.05  # after a failure, so that a dead member is not asked all the time
LEASE_TTL_S = 7_200  # longer than a run: they are revoked
SHORT_TTL_S = 2  # they expire by themselves
EXPIRING = 0.3
COMPACT_PERIOD_S = 4.0
KEPT_REVISIONS = 1_000
PROGRESS_PERIOD_S = 0.5
SILENCE_S = 5.0  # a watcher that receives nothing for this long tries another member
SETTLE_TIMEOUT_S = 30.0
POLL_S = 0.02
FAILURES = (OSError, GrpcError, TimeoutError)
# Deleting this many keys takes 20 steps or more, and tens of milliseconds.
BULK_KEYS = 6_400
BULK = (b"bulk/", b"bulk0")
TXN_OPERATIONS = 128
BULK_COUNTS = 20
EVERYTHING = (b"\0", b"\0")


class Workload:
    """All clients of one run; `begin` starts them, `end` waits until each has finished."""

    def __init__(
        self, members: list[Server], recorder: Recorder, seed: int, per_second: int = PER_SECOND
    ) -> None:
        self.members = members
        self.recorder = recorder
        self.seed = seed
        self.enough = asyncio.Event()  # nothing more is written
        self.going = asyncio.Event()  # all clients pause while this is cleared
        self.going.set()
        self.stopping = asyncio.Event()  # the watchers stop
        self.writers: list[asyncio.Task[None]] = []
        self.listeners: list[asyncio.Task[None]] = []
        self.values = 0
        self.leases = 0
        self.large_entries = 0
        self.first_revision = 1  # that of the store without keys, before the run
        self.revision = 1  # the newest that any client has seen
        clients = KEY_CLIENTS + GUARD_CLIENTS + LEASE_CLIENTS
        self.pause_s = clients / per_second
        self.watchers = [Watching(self, 100 + number) for number in range(WATCHERS)]

    def begin_after(self, revision: int) -> None:
        """Call this before `begin`, if the empty store was compacted at `revision`."""
        self.first_revision = self.revision = revision
        for watcher in self.watchers:
            watcher.next_revision = revision + 1

    def begin(self) -> None:
        plans = [keys] * KEY_CLIENTS + [guards] * GUARD_CLIENTS + [leases] * LEASE_CLIENTS
        loops = [Client(self, number).run(plan) for number, plan in enumerate(plans, 1)]
        loops.append(Client(self, 90).run(compaction))
        self.writers = [asyncio.ensure_future(loop) for loop in loops]
        self.listeners = [asyncio.ensure_future(watcher.run()) for watcher in self.watchers]

    async def send_large_entry(self) -> None:
        """Write BULK_KEYS keys, and return as soon as a request that removes them is on its way.

        Revocations and deletes alternate. A second client counts the keys meanwhile.
        """
        self.large_entries += 1
        writer, reader = Client(self, 91), Client(self, 92)
        lease = 1_000_000 * writer.number + self.large_entries
        removal = h.Revoke(lease) if self.large_entries % 2 else h.Delete(*BULK)
        count = h.Range(*BULK, serializable=True, count_only=True)
        with contextlib.suppress(*FAILURES):
            await writer.ask(h.Grant(lease, LEASE_TTL_S))
            for first in range(0, BULK_KEYS, TXN_OPERATIONS):
                names = [b"bulk/%05d" % n for n in range(first, first + TXN_OPERATIONS)]
                await writer.ask(h.Txn((), tuple(h.Put(k, self.value(), lease) for k in names)))
        for client, requests in ((writer, [removal]), (reader, [count] * BULK_COUNTS)):
            self.writers.append(asyncio.ensure_future(client.ask_all(requests)))

    async def end(self) -> None:
        """Stop the clients. Raises the exception of any client that failed."""
        await asyncio.gather(*self.stopped())

    def stopped(self) -> list[asyncio.Task[None]]:
        """Signal all clients to stop, and return their tasks."""
        self.enough.set()
        self.going.set()
        self.stopping.set()
        return [*self.writers, *self.listeners]

    async def settle(self) -> int:
        """Ends writing, reads all, and waits until the watchers have seen all; returns up to which
        revision. Raises TimeoutError."""
        self.enough.set()
        self.going.set()
        await asyncio.gather(*self.writers)
        last = Client(self, 99)
        async with asyncio.timeout(SETTLE_TIMEOUT_S):
            while True:
                with contextlib.suppress(*FAILURES):
                    await last.ask(h.Range(*EVERYTHING))
                    break
                last.leave()
            last.leave()
            revision = self.recorder.history.operations[-1].revision
            while any(watcher.next_revision <= revision for watcher in self.watchers):
                await asyncio.sleep(POLL_S)
        return revision

    def check_clients(self) -> None:
        """Raise the exception of any failed client, because the load would lack that client."""
        for task in (*self.writers, *self.listeners):
            if task.done():
                task.result()

    def value(self) -> bytes:
        self.values += 1
        return b"%d" % self.values

    async def pause(self, seconds: float) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self.enough.wait()


class Client:
    """One client: at one member at a time, one request at a time."""

    def __init__(self, workload: Workload, number: int) -> None:
        self.workload = workload
        self.number = number
        self.rng = random.Random(f"{workload.seed} {number}")
        self.session: Session | None = None

    async def run(self, plan: Any) -> None:
        while not self.workload.enough.is_set():
            await self.workload.going.wait()
            try:
                await plan(self)
                await self.workload.pause(self.workload.pause_s * self.rng.uniform(0.5, 1.5))
            except FAILURES:
                self.leave()
                await self.workload.pause(RETRY_S)
        self.leave()

    async def ask(self, request: Any) -> Any:
        if self.session is None:
            number, connection = await connect_to_any_member(self.workload, self.rng)
            self.session = Session(self.workload.recorder, self.number, number, connection)
        return await self.session.ask(request, ANSWER_TIMEOUT_S)

    async def ask_all(self, requests: list[Any]) -> None:
        """Send the requests in order, until one fails, and then disconnect."""
        with contextlib.suppress(*FAILURES):
            for request in requests:
                await self.ask(request)
        self.leave()

    def leave(self) -> None:
        if self.session is not None:
            self.session.close()
            self.session = None


async def connect_to_any_member(workload: Workload, rng: random.Random) -> tuple[int, Connection]:
    """A connection to some member, and that member's number. Raises OSError."""
    number = rng.randrange(len(workload.members))
    return number + 1, await workload.members[number].connect()


# --- what clients do ------------------------------------------------------------------------------


async def keys(client: Client) -> None:
    rng = client.rng
    key, dice = rng.choice(KEYS), rng.random()
    if dice < 0.45:
        await client.ask(h.Put(key, client.workload.value(), prev_kv=dice < 0.05))
    elif dice < 0.65:
        await client.ask(h.Range(key))
    elif dice < 0.75:
        await client.ask(h.Range(key, serializable=True))
    elif dice < 0.85:
        await client.ask(h.Range(b"key/", b"key0", serializable=dice < 0.80))
    elif dice < 0.92:
        await client.ask(h.Delete(key, prev_kv=dice < 0.88))
    else:
        other = rng.choice(KEYS)
        puts = tuple(h.Put(one, client.workload.value()) for one in sorted({key, other}))
        await client.ask(h.Txn((), puts))


async def guards(client: Client) -> None:
    """Optimistic locking, on few keys so that clients conflict."""
    key = client.rng.choice(KEYS[:4])
    found = await client.ask(h.Range(key))
    revision = found.kvs[0].mod_revision if found.kvs else 0
    guard = h.Compare(key, "mod", "equal", revision)
    put = h.Put(key, client.workload.value())
    await client.ask(h.Txn((guard,), (put,), (h.Range(key),)))


async def leases(client: Client) -> None:
    workload = client.workload
    workload.leases += 1
    lease = 1_000_000 * client.number + workload.leases
    expires = client.rng.random() < EXPIRING
    await client.ask(h.Grant(lease, SHORT_TTL_S if expires else LEASE_TTL_S))
    for key in client.rng.sample(KEYS, 2):
        await client.ask(h.Put(key, workload.value(), lease=lease))
    await workload.pause(workload.pause_s)
    if not expires:
        await client.ask(h.Revoke(lease))


async def compaction(client: Client) -> None:
    workload = client.workload
    await workload.pause(COMPACT_PERIOD_S)
    revision = min(watcher.next_revision for watcher in workload.watchers) - KEPT_REVISIONS
    if revision > workload.first_revision and not workload.enough.is_set():
        await client.ask(h.Compact(revision))


# --- watching -------------------------------------------------------------------------------------


class Watching:
    """A watcher that reconnects, and resumes after the last event that it received."""

    def __init__(self, workload: Workload, client: int) -> None:
        self.workload = workload
        self.client = client
        self.rng = random.Random(f"{workload.seed} {client}")
        self.next_revision = 1
        self.before = 0  # the current watcher's ID, which the next one resumes

    async def run(self) -> None:
        while not self.workload.stopping.is_set():
            try:
                number, connection = await connect_to_any_member(self.workload, self.rng)
            except FAILURES:
                await asyncio.sleep(RETRY_S)
                continue
            try:
                await self.watch(number, connection)
            finally:
                connection.close()

    async def watch(self, member: int, connection: Connection) -> None:
        """Watch until the connection is lost, the member stays silent, or the run ends."""
        recorder = self.workload.recorder
        request = h.Watch(*EVERYTHING, start_revision=self.next_revision, prev_kv=False)
        session = next(recorder.sessions)
        watcher = recorder.history.watch(self.client, session, member, request, self.before)
        self.before = watcher.id
        heard = asyncio.Event()
        ended = asyncio.Event()

        def on_message(message: bytes) -> None:
            heard.set()
            response = WatchResponse.decode(message)
            watcher.messages.append(self.to_record(response))
            if response.canceled:
                ended.set()

        stream = connection.open_stream(WATCH, on_message, lambda status, reply: ended.set())
        create = WatchCreateRequest(
            key=request.key, range_end=request.end, start_revision=request.start_revision
        )
        stream.send(WatchRequest(create_request=create).encode())
        # etcd 3.5.1 can send these ahead of earlier events
        asks = self.workload.members[member - 1].kind == "petcd"
        await self.listen(stream, heard, ended, asks)

    async def listen(
        self, stream: Stream, heard: asyncio.Event, ended: asyncio.Event, asks_progress: bool
    ) -> None:
        loop = asyncio.get_running_loop()
        last = loop.time()
        while not self.workload.stopping.is_set() and not ended.is_set():
            await asyncio.sleep(PROGRESS_PERIOD_S)
            if heard.is_set():
                heard.clear()
                last = loop.time()
            elif loop.time() - last > SILENCE_S:
                return
            if asks_progress and not ended.is_set():
                stream.send(WatchRequest(progress_request=WatchProgressRequest()).encode())
        await asyncio.sleep(0)

    def to_record(self, response: WatchResponse) -> h.Message:
        assert response.header is not None
        if response.created:
            kind = "created"
        elif response.compact_revision:
            kind = "compacted"
            self.next_revision = response.compact_revision
            self.before = 0
        elif response.canceled:
            kind = "cancelled"
        else:
            kind = "events" if response.events else "progress"
        events = tuple(map(event, response.events))
        if events:
            self.next_revision = events[-1].kv.mod_revision + 1
        return h.Message(
            kind,
            self.workload.recorder.now(),
            response.header.revision,
            events,
            response.compact_revision,
            response.fragment,
        )
