"""Applies each hazard to the scenarios, and checks that no key, lease, thread or socket leaks."""

import gc
import itertools
import json
import logging
import os
import random
import select
import signal
import socket
import stat
import sys
import threading
import time
import traceback
from contextlib import asynccontextmanager, nullcontext, suppress
from unittest import mock

from petcd import errors
from petcd.client.logger import LOGGER
from tests.support.hazards import asyncio_runtime as runtime
from tests.support.hazards.asyncio_runtime import Background, sleep
from tests.support.hazards.scenario import LATE_S, TIMEOUT_S, TTLS, WAIT_S, eventually
from tests.support.hazards.scenarios import SCENARIOS

TTL_S = 300
"""So long that no lease expires during a trial: only a complete cleanup removes a key."""
LOSSES = ("outage", "machine sleep", "reset")
"""The hazards in which every lease is lost."""
REJECTIONS = {
    "denial": errors.PermissionDenied,
    "full quota": (errors.ResourceExhausted, errors.OutcomeUnknown),
}
BRIEF_S = 6
"""The length of a fault that must cost no lease."""
HANDOVER_S = 0.01
"""How long a rival stays in its block, so that the interrupted client has to wait for the rival."""
FAILOVER_LIMIT_S = 15.0
"""The client abandons a frozen member within 3 seconds. The rest is for a loaded machine."""
PARTITION_TIMEOUT_S = 6.5
"""Shorter than the 7 s after which a partitioned member fails a read by itself."""
BACKED_OFF_S, COUNTED_S, RATE_MAX = 9, 5, 5
"""After BACKED_OFF_S without a quorum, a recipe's holder and waiter together may send RATE_MAX
requests per second."""
COUNTS_MAX = 3
"""A pause grows with each failed attempt, not with time. If a loaded machine delays the attempts,
the short pauses come after BACKED_OFF_S. A loop without backoff exceeds RATE_MAX in every count."""
FOREIGN_KEYS = (
    *("state", "waiters/1", "waiters/2", "claims/state", "writers/state", "web/state"),
    *("groups/group/waiters/1", "groups/group/waiters/2"),
)
WAITS_MAX = 200
UNHANDLED = []


def emit(**fields):
    os.write(1, json.dumps(fields).encode() + b"\n")


def socket_descriptors():
    found = set()
    for number in map(int, os.listdir("/dev/fd")):
        with suppress(OSError):
            if stat.S_ISSOCK(os.fstat(number).st_mode):
                found.add(number)
    return found


def connected_ports():
    ports = set()
    for number in socket_descriptors():
        with suppress(OSError, IndexError), socket.socket(fileno=os.dup(number)) as copy:
            ports.add(copy.getpeername()[1])
    return ports


class Trials:
    """The clients of one worker, and the steps that all hazards share."""

    def __init__(self, mode, hazard, endpoints):
        self.hazard, self.endpoints = hazard, endpoints
        self.namespace = f"{mode}/{hazard}/"
        # Both workers use one cluster. The TTL shows which worker granted a lease.
        self.ttl = TTLS.get(hazard, TTL_S) + (mode == "blocking")
        self.numbers = itertools.count()
        self.logins = 0
        self.points = set()

    def connect(self, *, is_rival=False, timeout=WAIT_S):
        """The rival avoids the first endpoint, which a test freezes, and the slow link."""
        endpoints = self.endpoints[1:] if is_rival and self.endpoints[1:] else self.endpoints
        if self.hazard == "latency" and not is_rival:
            endpoints = os.environ["HAZARD_LINK"]
        options = {"namespace": self.namespace, "timeout": timeout}
        if self.endpoints[1:]:
            options |= {"user": "root", "password": "secret" if is_rival else self.password}
        if self.hazard == "denial" and not is_rival:
            options["user"] = "app"
        return runtime.Client(endpoints, **options)

    def password(self):
        self.logins += 1
        return "secret"

    @asynccontextmanager
    async def checked_for_leaks(self):
        """Provides `self.client` and `self.rival`. Both are checked while they are still open."""
        before, sockets = runtime.activities(), socket_descriptors()

        async def nothing_runs():
            # After a signal in `closing.__exit__`, only the garbage collector closes the generator.
            if self.hazard == "interrupt" and not runtime.activities().keys() <= before.keys():
                gc.collect()
            left = [text for key, text in runtime.activities().items() if key not in before]
            assert not left, f"leaked threads or tasks: {left}"

        async def no_socket_is_open():
            # A signal can arrive between opening a socket and storing it, which no code can handle.
            if self.hazard == "interrupt" and not socket_descriptors() <= sockets:
                gc.collect()
            assert socket_descriptors() <= sockets, "leaked sockets"

        UNHANDLED.clear()
        async with self.connect() as self.client, self.connect(is_rival=True) as self.rival:
            old_leases = set(await self.rival.leases.list())
            yield
            await eventually(nothing_runs)  # A lease that is being renewed has a thread or task.
            if self.hazard in ("fork", "expired token", "restart"):  # No grant was interrupted.
                await eventually(lambda: self.no_new_lease(old_leases))
        await eventually(no_socket_is_open)
        await eventually(nothing_runs)
        assert not UNHANDLED, UNHANDLED

    async def no_new_lease(self, old_leases):
        for lease in set(await self.rival.leases.list()) - old_leases:
            assert await self.granted_ttl(lease) != self.ttl, "leaked a lease"

    async def granted_ttl(self, lease):
        status = await self.rival.leases.status(lease)
        return 0 if status is None else status.ttl

    async def prepared(self, name):
        scenario = SCENARIOS[name](f"{name}-{next(self.numbers):04}", self.rival, self.ttl)
        scenario.is_warned = self.hazard not in ("reset", "machine sleep")
        scenario.may_relist = self.hazard in ("reset", "full quota")
        if self.hazard == "foreign key" and not scenario.blocked_by:
            for key, suffix in itertools.product(FOREIGN_KEYS, ("", "-other")):
                await scenario.put(f"{scenario.name}{suffix}/{key}", "")
        await scenario.prepare()
        return scenario

    async def settle(self, scenario):
        """Checks the invariant, and that only the leases of stored jobs and messages have keys."""

        async def no_key_is_leased():
            for kv in await self.rival.range(prefix=scenario.name):
                if kv.lease and not any(
                    part in kv.key
                    for part in (
                        "/jobs/",
                        "/last-errors/",
                        "/tally/",
                        "/writers/expiry/",
                        "/messages/",
                        "/partner",
                    )
                ):
                    raise AssertionError(f"leaked the key {kv.key}")

        await scenario.settle(is_exact=self.hazard != "interrupt")
        await eventually(no_key_is_leased)

    async def unblock(self, scenario, client, is_done):
        async def has_returned():
            await scenario.unblock(client)
            await sleep(0.002)
            assert is_done()

        with suppress(AssertionError):  # The caller reports where the follower is waiting.
            await eventually(has_returned)

    async def follow(self, scenario, client):
        """A call that starts during a rejection raises the rejection, so it is repeated."""
        while True:
            with suppress(REJECTIONS.get(self.hazard, ())):
                return await scenario.follow(client)
            await sleep(0.3)

    async def run_through(self, name, hazard, client=None):
        """Uses a recipe from start to end, and calls `hazard(scenario, block)` inside the block."""
        scenario = await self.prepared(name)
        client = self.client if client is None else client
        block = scenario.use(client)
        async with block:
            follower = Background(lambda: self.follow(scenario, client))
            await scenario.verify(client)
            await hazard(scenario, block)
            if follower.is_done() and self.hazard not in LOSSES:
                await follower.result(0)
                raise AssertionError("the follower did not wait")
        await self.unblock(scenario, client, follower.is_done)
        await follower.result(0)
        await self.settle(scenario)

    # -- hazards inside the process ----------------------------------------------------------------

    async def fork(self, name):
        async def in_child(scenario, block, error):
            await scenario.inherit(self.client)
            await block.__aexit__(error and type(error), error, None)
            await self.client.close()

        async def fork_twice(scenario, block):
            for error in (None, SystemExit()):  # gunicorn recycles a worker with SystemExit.
                if (child := os.fork()) == 0:
                    exit_child(lambda error=error: runtime.run(in_child(scenario, block, error)))
                while (status := os.waitpid(child, os.WNOHANG))[0] == 0:
                    await sleep(0.005)
                assert status[1] == 0, f"the child failed with status {status[1]}; see stderr"
                await scenario.verify(self.client)

        await self.run_through(name, fork_twice)

    async def interrupt_use(self, name, interrupt):
        """Lets `interrupt(work)` run and interrupt an uncontended use. Returns its result."""
        scenario = await self.prepared(name)

        async def work(client):
            async with scenario.use(client):
                pass
            await scenario.unblock(client)

        result = await interrupt(work)
        await self.settle(scenario)
        return result

    async def interrupt_follow(self, name, interrupt):
        """Lets `interrupt(work)` run and interrupt a client that waits for the rival."""
        scenario = await self.prepared(name)
        state = set()

        async def hand_over():
            async with scenario.use(self.rival):
                state.add("entered")
                await sleep(HANDOVER_S)
            await self.unblock(scenario, self.rival, lambda: "returned" in state)

        rival = Background(hand_over)
        while not state and not rival.is_done():
            await sleep(0.001)
        try:
            result = await interrupt(scenario.follow)
        finally:
            state.add("returned")
        await rival.result(WAIT_S)
        await self.settle(scenario)
        return result

    async def cancellation(self, name):
        def then_close(work, _, number):
            """Closing the client must not abandon the cleanup of the cancelled work."""

            async def with_own_client(_):
                async with self.connect() as own:
                    await work(own)

            return next(iter(runtime.CANCELLATIONS.values()))(with_own_client, None, number)

        trials = (self.interrupt_use, self.interrupt_follow)
        cancellations = runtime.CANCELLATIONS | {"before a close": then_close}
        for trial, (how, cancel) in itertools.product(trials, cancellations.items()):
            for number in itertools.count():
                try:
                    if not await trial(name, lambda work: cancel(work, self.client, number)):  # noqa: B023
                        break
                except Exception as error:
                    error.add_note(f"{trial.__name__}, cancelled {how} at wait {number}")
                    raise
                assert number < WAITS_MAX, "the number of waits keeps growing"
            assert number > 0 or trial == self.interrupt_follow, "nothing was cancelled"

    async def interrupt(self, name):
        async def duration(work):
            began = time.monotonic()
            await work(self.client)
            return time.monotonic() - began

        def at_new_point(work):
            return runtime.interrupted_at_new_point(work, self.client, self.points)

        delays = random.Random(1)
        for trial in (self.interrupt_use, self.interrupt_follow):
            longest_s = await trial(name, duration)

            def interrupt(work, longest_s=longest_s):
                delay_s = delays.random() * longest_s
                return runtime.interrupted(work, self.client, self.connect, delay_s)

            for _ in range(runtime.INTERRUPTS):
                await trial(name, interrupt)
            while await trial(name, at_new_point):
                pass
        await self.run_through(name, lambda *_: sleep(0))  # The client still works.

    async def foreign_key(self, name):
        """A recipe either works in spite of keys without a lease, or names the key that blocks."""
        if not SCENARIOS[name].blocked_by:
            idle_s = 0.5 if name in ("queue", "topic.group") else 0  # A worker joins `waiters/`.
            await self.run_through(name, lambda *_: sleep(idle_s))
            return
        scenario = await self.prepared(name)
        keys = [f"{scenario.name}/{key}" for key in scenario.blocked_by]

        async def use():
            async with scenario.use(self.client):
                if name != "double_barrier":  # Its key counts as the other participant.
                    assert await self.rival.get(keys[0]) is None, "the key was skipped"
                await scenario.verify(self.client)

        async def is_reported():
            assert keys[0] in str(log.call_args_list)

        for key in keys:
            await scenario.put(key, "")
        with mock.patch.object(LOGGER, "error") as log:
            user = Background(use)
            await eventually(is_reported)
        for key in keys:
            await self.rival.delete(key)
        await user.result(WAIT_S)
        await self.settle(scenario)

    async def one_at_a_time(self, names):
        for name in names:
            async with reported(name), self.checked_for_leaks():
                await getattr(self, self.hazard.replace(" ", "_"))(name)
        emit(cell="leaks", failure="")

    # -- faults of the cluster ---------------------------------------------------------------------

    async def during_fault(self, scenario, client):
        began = time.monotonic()
        if self.hazard == "request rate":
            await sleep(BACKED_OFF_S)
            for _ in range(COUNTS_MAX):
                if (rate := await request_rate(client)) <= RATE_MAX:
                    break
            assert rate <= RATE_MAX, f"{rate:.1f} requests per second"
        elif self.hazard in ("frozen member", "partitioned member"):
            await scenario.verify(self.client)
            assert time.monotonic() - began < FAILOVER_LIMIT_S, "the failover took too long"
        elif self.hazard == "outage":
            await scenario.time_out(self.client, self.hasty)
            await sleep(max(began + self.ttl - time.monotonic(), 0))
        elif self.hazard == "latency":
            assert await self.client.ping() and time.monotonic() - began > 3, "the link is fast"
            await sleep(max(began + self.ttl - time.monotonic(), 0))
        elif self.hazard == "machine sleep":
            await scenario.wake()
        elif self.hazard == "lost quorum":
            await sleep(BRIEF_S)
        elif self.hazard in REJECTIONS:
            with suppress(REJECTIONS[self.hazard]):
                await self.client.put("probe", "")
                raise AssertionError("a write was not rejected")
            # Each lease is due for a renewal during a denial. A singleton stops at 0.8 of its TTL.
            length_s = self.ttl / 3 if self.hazard == "denial" else BRIEF_S
            await sleep(max(began + length_s - time.monotonic(), 0))

    async def after_fault(self, scenario):
        async def is_running():
            for name in ("reader", "singleton", "registration"):
                used = getattr(scenario, name, None)
                assert getattr(used, "state", "running") == "running", (used.state, used.error)

        scenario.has_had_fault = True
        if self.hazard == "denial" and "watch" not in scenario.covers:  # A watch has to be read.
            await eventually(is_running)
        if self.hazard == "reset":
            await scenario.start_over(self.client)
        else:
            await (scenario.recover if self.hazard in LOSSES else scenario.verify)(self.client)
        if "watch" not in scenario.covers:
            await eventually(is_running)

    async def all_at_once(self, names):
        """Runs all scenarios on one client through one fault, which the test starts and ends."""
        arrivals, gates = dict.fromkeys(names, 0), {1: runtime.Gate(), 2: runtime.Gate()}

        async def gate(name):
            arrivals[name] += 1
            await gates[arrivals[name]].wait()

        async def cell(name):
            async def fault(scenario, block):
                await gate(name)
                await self.during_fault(scenario, client)
                await gate(name)
                await self.after_fault(scenario)

            is_counted = self.hazard == "request rate"
            async with self.connect() if is_counted else nullcontext(self.client) as client:
                await self.run_through(name, fault, client)
            if not is_counted:  # New waits and watches also work.
                await self.run_through(name, lambda *_: sleep(0))

        async def open_gate(number):
            until = time.monotonic() + WAIT_S + LATE_S
            while time.monotonic() < until:
                if all(arrivals[name] >= number or cells[name].is_done() for name in names):
                    break
                await sleep(0.05)
            if number == 1:
                await sleep(0.3)  # Most followers are waiting by then.
            emit(ports=sorted(port for port in connected_ports() if isinstance(port, int)))
            while not select.select([0], [], [], 0)[0]:
                await sleep(0.05)
            os.read(0, 1)
            gates[number].set()

        async with reported("leaks"), self.checked_for_leaks():
            is_partition = self.hazard == "partitioned member"
            async with self.connect(timeout=TIMEOUT_S) as self.hasty:
                if is_partition:
                    await self.hasty.ping(timeout=WAIT_S)
                cells = {name: Background(lambda name=name: cell(name)) for name in names}
                await open_gate(1)
                logins = self.logins
                if is_partition:
                    await self.hasty.ping(timeout=PARTITION_TIMEOUT_S)
                await open_gate(2)
                until = time.monotonic() + 2 * WAIT_S
                for name in names:
                    async with reported(name):
                        await cells[name].result(max(until - time.monotonic(), 0))
            assert self.logins > logins or self.hazard != "expired token", "no token expired"


async def request_rate(client):
    """Counts new calls, and the retries and streams, each of which asks for a connection."""
    channel, began = client._calls.channel, time.monotonic()
    with (
        mock.patch.object(channel, "unary", wraps=channel.unary) as calls,
        mock.patch.object(channel, "_connected", wraps=channel._connected) as attempts,
    ):
        await sleep(COUNTED_S)
    return (calls.call_count + attempts.call_count) / (time.monotonic() - began)


@asynccontextmanager
async def reported(cell):
    try:
        yield
    except Exception:
        emit(cell=cell, failure=traceback.format_exc())
    else:
        emit(cell=cell, failure="")


def exit_child(work):
    signal.alarm(int(WAIT_S))
    try:
        work()
        os._exit(0)
    except BaseException:
        traceback.print_exc()
        os._exit(1)


class LoopErrors(logging.Handler):
    def emit(self, record):
        UNHANDLED.append(self.format(record))


def main(mode, hazard, endpoints, names):
    threading.excepthook = lambda error: UNHANDLED.append(traceback.format_exc())
    logging.getLogger("asyncio").addHandler(LoopErrors(logging.ERROR))
    logging.basicConfig(stream=sys.stderr, format="%(relativeCreated)d %(message)s")
    trials = Trials(mode, hazard, endpoints)
    run = trials.all_at_once if endpoints[1:] else trials.one_at_a_time
    runtime.run(run(names or list(SCENARIOS)))
