"""Redirects a server's clocks, randomness, threads, sockets, DNS and syncs to the simulation.

Only the standard library and modules that mypyc does not compile are patched. No patch replaces a
decision: `_observers` only report the irreversible steps to the invariants.
"""

import asyncio
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from copy import copy
from functools import partial
from random import Random
from socket import AF_INET
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import patch

from petcd.base.memory_budget import MemoryBudget
from petcd.core.cluster import ids
from petcd.core.cluster.startup import Action, Candidate, Decision, decide_bootstrap
from petcd.server.engine import Engine
from petcd.server.hosting.peer_port import PeerPort
from petcd.server.start.directory_watch import CHECK_S, find_loss
from petcd.server.start.repair import Repair, Repaired
from petcd.storage.datadir import DataDir
from petcd.storage.old_data import begin_setting_aside
from petcd.storage.wal.log import Wal
from petcd.storage.wal.reader import Replay
from petcd.transport.name_lookups import HostAddress
from sim.bounds import SETTINGS
from sim.cluster import EPOCH_S
from sim.loop import Schedule
from sim.startup.event_loop import UPTIME_S, ThreadPool
from sim.startup.host import ServerProcess
from sim.startup.tcp import BoundSocket


@contextmanager
def simulated_system(schedule: Schedule, random: Random) -> Iterator[None]:
    """Apply the patches until the context ends."""

    def monotonic() -> float:
        return UPTIME_S + schedule.now_s

    replacements = {
        "time.monotonic": monotonic,
        "time.perf_counter": monotonic,
        "petcd.transport.http1.client.perf_counter": monotonic,
        "time.time": lambda: EPOCH_S + schedule.now_s,
        "time.sleep": lambda span_s: None,
        "random.random": random.random,
        "random.randrange": random.randrange,
        "random.SystemRandom": lambda: random,
        "secrets.token_bytes": random.randbytes,
        "secrets.randbits": copy(random).getrandbits,
        "os.fsync": partial(_sync, is_wal=False),
        "petcd.storage.files.sync_data": partial(_sync, is_wal=True),
        "petcd.server.server.ThreadPoolExecutor": ThreadPool,
        "petcd.server.start.restarting.ThreadPoolExecutor": ThreadPool,
        "petcd.server.start.data_on_disk.DirectoryWatch": _watch_in_loop,
        "petcd.server.server.MemoryMonitor": _fixed_memory,
        "petcd.server.process.listen_sockets._bind_port": _bind,
        "petcd.transport.name_lookups.look_up_in_thread": _look_up,
        "petcd.transport.dialing.Dialer.dial": lambda _, host, port: _process().dial(host, port),
        "petcd.server.start.bootstrap.Wal": SimpleNamespace(
            exists=Wal.exists,
            create=partial(Wal.create, segment_bytes=SETTINGS.segment_bytes, background=False),
            open=_open_wal,
        ),
    }
    with ExitStack() as patches:
        for target, replacement in (replacements | _observers()).items():
            patches.enter_context(patch(target, replacement))
        if random.random() < 0.5:
            rare_ids = _rare_ids(random)
            for module in _importers_of_member_id():
                patches.enter_context(patch.object(module, "member_id", rare_ids))
        yield


def _importers_of_member_id() -> list[object]:
    modules = [module for name, module in sys.modules.items() if name.startswith("petcd.")]
    return [module for module in modules if vars(module).get("member_id") is ids.member_id]


def _process() -> ServerProcess:
    return cast(ServerProcess, asyncio.get_running_loop())


def _sync(fd: int, *, is_wal: bool) -> None:
    if asyncio._get_running_loop() is not None:
        _process().syncing(fd, is_wal=is_wal)


def _bind(host: str, port: int, *options: bool) -> BoundSocket:
    return BoundSocket(_process(), port)


def _watch_in_loop(held: Callable[[], Any], lost: Callable[[Exception], None]) -> SimpleNamespace:
    """Check the directories on a timer, so that a false alarm ends the process."""

    def check() -> None:
        if (error := find_loss(held)) is None:
            _process().call_later(CHECK_S, check)
        else:
            lost(error)

    _process().call_later(CHECK_S, check)
    return SimpleNamespace(close=lambda: None)


def _fixed_memory(bytes_max: int, log: object) -> SimpleNamespace:
    return SimpleNamespace(budget=MemoryBudget(bytes_max), start=lambda loop: None)


def _look_up(name: str) -> asyncio.Future[list[HostAddress]]:
    """Resolve the name of a simulated host to an address that is reserved for documentation."""
    hosts, future = _process().host.network.hosts, _process().create_future()
    future.set_result([HostAddress(AF_INET, f"192.0.2.{list(hosts).index(hosts[name]) + 1}")])
    return future


def _open_wal(directory: str, start: tuple[int, int], **options: Any) -> tuple[Wal, Replay]:
    wal, found = Wal.open(
        directory, start, segment_bytes=SETTINGS.segment_bytes, background=False, **options
    )
    _process().replay = start, found
    return wal, found


def _rare_ids(random: Random) -> Callable[..., int]:
    """Return a hash function for member IDs that yields boundary values and near-collisions."""
    plain, base = ids.member_id, random.getrandbits(64)
    unused = [1, 2, 2**32, 2**53 + 1, 2**63 - 1, 2**63, 2**64 - 3]  # Raft reserves the last two.
    unused += [base, *(base ^ 1 << bit for bit in (0, 1, 16, 32, 48, 62, 63))]
    random.shuffle(unused)
    chosen: dict[int, int] = {}

    def member_id(peer_urls: Iterable[str], token: str, salt: int | None = None) -> int:
        hashed = plain(peer_urls, token, salt)
        if peer_urls and hashed not in chosen and unused:  # Without URLs, the hash is a checksum.
            chosen[hashed] = unused.pop()
        return chosen.get(hashed, hashed)

    return member_id


def _observers() -> dict[str, object]:
    plain_connect, plain_repair = PeerPort._deliver_to, Repair.run

    def connect(port: PeerPort, engine: Engine) -> None:
        plain_connect(port, engine)
        process, context = _process(), port.network.context
        if not process.life.facts.is_foreign:
            context.events = process.evidence.automatic.tap(engine.member, context.events)

    async def repair(self: Repair, *args: Any) -> Repaired:
        repaired, process = await plain_repair(self, *args), _process()
        process.evidence.repaired(process.life, repaired.donor_id)
        return repaired

    def bootstrap(own: Candidate, *args: Any) -> Decision:
        decision, process = decide_bootstrap(own, *args), _process()
        if decision.action == Action.BOOTSTRAP:
            process.evidence.bootstrapping(process.life, own, decision.initial)
        return decision

    def set_aside(data_dir: DataDir) -> None:
        process = _process()
        process.evidence.setting_aside(process.life)
        begin_setting_aside(data_dir)
        process.forget_member()

    return {
        "petcd.server.hosting.peer_port.PeerPort._deliver_to": connect,
        "petcd.core.cluster.identity.decide_bootstrap": bootstrap,
        "petcd.server.start.repair.Repair.run": repair,
        "petcd.server.start.data_on_disk.begin_setting_aside": set_aside,
    }
