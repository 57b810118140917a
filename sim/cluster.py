"""Simulated members: the production engine in a simulated process, on a simulated disk.

    Slot        one member across restarts: its name, its disk and all its runs
      Run       one process lifetime: Process, Executors, Port, Engine and services

A `Run` ends with a clean shutdown, with kill -9 (all written data reaches the disk), or with a
power loss (only part of it does). This can happen between two events or during a disk call. The
next `Run` knows only what is on the slot's disk.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import replace
from random import Random
from string import ascii_letters
from typing import Any, NoReturn

import bcrypt

from petcd.api.interceptors import intercepted
from petcd.api.interceptors.leader_gate import Gate
from petcd.api.tasks import Promise
from petcd.api.v2.endpoints import V2Endpoints
from petcd.api.v3.auth import AuthService
from petcd.api.v3.cluster import ClusterService
from petcd.api.v3.kv import KvService
from petcd.api.v3.lease import LeaseService
from petcd.api.v3.login import LoginService
from petcd.api.v3.maintenance import MaintenanceService
from petcd.api.v3.take import TakeService
from petcd.api.v3.watch import WatchService
from petcd.core.cluster import MemberInfo
from petcd.server.config.settings import ServerConfig
from petcd.server.cycle.watch_catch_up import CREDIT_S_MAX
from petcd.server.engine import Engine
from petcd.server.login.passwords import PasswordHashing
from petcd.server.observability.log import Logger
from petcd.server.process.loop_and_clocks import Environment
from petcd.server.start.bootstrap import UNREADABLE
from petcd.server.start.opening import DataUnusable, Opened, Opening
from petcd.storage.errors import BackendCorrupt, StorageError, StorageFailed, WalError
from petcd.storage.memory import MemoryBackend
from petcd.storage.wal.log import Wal
from petcd.transport.http import HttpRequest, HttpResponder
from petcd.transport.router import Router
from petcd.wire.internal import Metadata
from sim.backup import BackupRecord, start_backup
from sim.bounds import SETTINGS, with_bound_flags
from sim.check.alarms import AlarmRecord
from sim.check.durable import RecordingWal
from sim.check.invariants import Invariants
from sim.check.lease_rules import LeaseChecks, LeaseRecord
from sim.check.member import MemberChecks
from sim.check.restart import RestartChecks
from sim.check.snapshot_install import check_installs
from sim.check.user_record import UsersRecord
from sim.disk import Disk
from sim.initial_hash_check import compare_with_others, counts, hash_of
from sim.loop import Executor, Process, ProcessKilled, Schedule
from sim.member_files import WAL_DIR, open_wal
from sim.network import Port, Wires, assume_same_hash, assume_same_version
from sim.situations.member import observe_fatal_error, observe_replay
from sim.wal_thread import WalThread

# The Unix time at which a simulation run starts.
EPOCH_S = 1_700_000_000
# The maximum duration of a backend commit.
COMMIT_S = 0.02
# A simulated client sends one request at a time. Connections are therefore grouped into this many
# shares, so that requests queue behind other requests of the same share.
SHARES = 2
# The longest duration of an apply step that leaves entries in the queue.
APPLY_STEP_S = 0.002
# The duration of a Raft cycle while applying is suspended.
SUSPENDED_STEP_S = 0.03
# Uptimes of a machine: just booted, and shortly before 31 and 32 bits of milliseconds overflow.
RARE_UPTIMES_S = (0.0, 2**31 / 1000 - 5, 2**32 / 1000 - 5)
# The duration of a password check.
CHECK_S = 0.06
# The minimum bcrypt cost.
BCRYPT_COST = 4
# Short enough for a scrub to finish between the last fault and the end of a run.
SCRUB_S = 1.0


class RunLog(Logger):
    """The server log of one process. The last lines are retained for diagnosing failures."""

    def __init__(self, name: str, schedule: Schedule) -> None:
        super().__init__(level="debug", style="json", outputs=())
        self.lines: deque[str] = deque(maxlen=200)
        self._name = name
        self._schedule = schedule

    def _write(self, level: str, message: str, fields: dict[str, object]) -> None:
        self.lines.append(f"{self._schedule.now_s:.3f} {self._name} {level} {message} {fields}")


class SeededHashing(PasswordHashing):
    """Hashes passwords with seeded salts, because the hashes affect the size of the Raft log."""

    def __init__(self, process: Process, random: Random) -> None:
        self._process = process
        self._random = random

    def hash(self, password: str) -> Promise[bytes]:
        """Hash a password, and resolve the promise after CHECK_S."""
        letters = "".join(self._random.choices(ascii_letters, k=21))
        salt = f"$2b${BCRYPT_COST:02}${letters}."
        found = bcrypt.hashpw(password.encode(), salt.encode())
        hashed = Promise[bytes]()
        self._process.call_later(CHECK_S, hashed.resolve, found)
        return hashed


class Run:
    """One process lifetime of one member."""

    def __init__(self, slot: Slot, number: int, config: ServerConfig) -> None:
        random, wires = slot.random, slot.wires
        self.slot = slot
        self.number = number
        self.ready = False
        self._is_stopping = self._was_suspended = False
        rate = 1.0 + slot.drift * random.uniform(-1.0, 1.0)
        uptime_s = (
            random.choice(RARE_UPTIMES_S) if slot.draws_boundaries else random.uniform(1, 1e6)
        )
        self.process = Process(slot.schedule, slot.number, rate, uptime_s)
        self.started_wall_s = slot.schedule.now_s + slot.wall_offset_s
        self._wall_offset_s_max = slot.wall_offset_s  # among the readings of this process
        self.wal_worker = WalThread(self.process, random, slot.disk)
        self.backend_worker = Executor(self.process, random, 2, lambda: random.uniform(0, COMMIT_S))
        self.password_worker = Executor(self.process, random, 1, lambda: CHECK_S)
        self.router = Router()
        self.log = RunLog(slot.info.name, slot.schedule)
        self.wal: RecordingWal | None = None
        self.engine: Engine | None = None
        self.v2: V2Endpoints | None = None
        self.port: Port | None = None
        self.checks: MemberChecks | None = None
        self._lease_checks: LeaseChecks | None = None
        self._restart_checks: RestartChecks | None = None
        self.on_end: list[Callable[[], object]] = []
        self.config = config
        self._wires = wires
        slot.disk.stall = self.process.stall
        slot.disk.is_taken = lambda: self.wal_worker.is_busy and not self.process.in_worker
        slot.disk.kill = self.kill_in_the_middle
        self.process.call_soon(self._boot)

    def _boot(self) -> None:
        """Open the data on the disk, and start the engine."""
        slot, process = self.slot, self.process
        try:
            opened = self._open()
        except (StorageError, DataUnusable, OSError) as error:  # fatal in production too
            self._die(error)
        assert isinstance(opened.wal, RecordingWal)
        self.wal = opened.wal
        environment = Environment(
            process,
            self.wal_worker,
            self.backend_worker,
            (self.password_worker,),
            process.time,
            self._wall_ns,
            self._randrange,
        )
        self.port = Port(self._wires, opened.member.id, process)
        self._examine(opened, self.port)
        engine = self.engine = Engine(
            opened=opened,
            network=self.port,
            environment=environment,
            config=replace(self.config, scrub_interval_s=SCRUB_S if slot.checks_integrity else 0),
            log=self.log,
            die=self._die,
            removed=self._removed,
            calls=self.port,
            ask_versions=self.port.ask_versions if slot.asks_versions else assume_same_version,
            ask_hash=self.port.ask_hash if slot.checks_integrity else assume_same_hash,
            passwords=SeededHashing(process, slot.random),
        )
        self._install_checks(engine, self.port)
        engine.watches.hub.fragment_bytes = SETTINGS.fragment_bytes
        engine.cycles.hooks.append(self._spend_step)
        process.shares = [engine.scheduler.new_share() for _ in range(SHARES)]
        self.port.events, self.port.timeline = (
            engine.replication.mailbox,
            engine.member.applier.timeline,
        )
        self.port.version = engine.cluster_version.peer_version
        self.port.answer = engine.peer_requests.handle
        for service in (KvService, LeaseService, ClusterService, MaintenanceService):
            service(engine.runtime).register(self.router)
        watches = WatchService(engine.watches.hub, engine.runtime)
        watches.register(self.router)
        if slot.users is not None:
            self._serve_users(engine, watches, slot.users)
        change_listeners, takes = (
            engine.watches.listeners,
            TakeService(engine.runtime, self._wall_ns),
        )
        takes.register(self.router)
        change_listeners.sources = takes.sources
        engine.cycles.state_hooks.append(takes.refresh)
        self.v2 = V2Endpoints(
            host=engine.runtime,
            watchers=change_listeners.v2,
            listings=change_listeners.listings,
            clock_ns=self._wall_ns,
        )
        if slot.backups is not None:
            start_backup(engine, environment, slot.backups, slot.random)
        engine.start(self._published, slot.hosts)
        self._prepare_segment()

    def _install_checks(self, engine: Engine, port: Port) -> None:
        slot, process = self.slot, self.process
        checks = MemberChecks(engine, process, slot.invariants, self._wires.confirmations)
        self.checks = port.checks = checks
        self.on_end.append(checks.situations.exited)
        check_installs(engine.snapshots.receiver, engine.opened.backend, self.config)
        self._restart_checks = RestartChecks(engine, slot.disk, slot.invariants)
        if slot.leases is not None:
            timeout_s = self.config.election_ms / 1000
            self._lease_checks = LeaseChecks(
                engine, process, checks, slot.leases, timeout_s, self._earliest_s
            )

    def observe(self) -> None:
        """Check the step that the process has just taken. Raises InvariantViolation."""
        assert self.engine and self.checks and self._restart_checks
        member, invariants = self.engine.member, self.slot.invariants
        raft = member.node
        invariants.observe(raft.state.id, raft)
        invariants.compare(raft.state.id, raft, member.membership)
        if self._lease_checks is not None:
            self._lease_checks.observe()
        self.checks.observe()
        self._restart_checks.observe()

    def _spend_step(self) -> None:
        """Let time pass between two apply steps, so that messages and faults arrive meanwhile."""
        engine, slot = self.engine, self.slot
        assert engine is not None
        # A member suspends applying while its watchers have credit for catching up.
        is_suspended = self.ready and slot.schedule.now_s < slot.applies_from_s
        if is_suspended or self._was_suspended:
            engine.watches.catch_up._credit_s = CREDIT_S_MAX if is_suspended else 0.0
            self._was_suspended = is_suspended
        if engine.member.has_unapplied:
            step_s = SUSPENDED_STEP_S if is_suspended else APPLY_STEP_S
            self.process.stall(slot.random.uniform(0, step_s))

    def _serve_users(self, engine: Engine, watches: WatchService, record: UsersRecord) -> None:
        """Register the auth services and interceptor, and record permission changes."""
        runtime, member = engine.runtime, engine.member
        for service in (AuthService, LoginService):
            service(runtime).register(self.router)
        gate = Gate(runtime, self.config.election_ms / 1000, engine.context.log.warn)
        self.router = intercepted(self.router, [gate.intercept])
        engine.cycles.state_hooks.append(watches.refresh)
        engine.cycles.hooks.append(gate.refresh)
        users, number = member.applier.users, self.slot.number
        record.observe(number, self.process.now_s(), users)
        users.changed = lambda: record.changed(
            number, self.process.now_s(), users, member.store.revision
        )

    def _open(self) -> Opened:
        slot, disk = self.slot, self.slot.disk
        opening = Opening(self.config, slot.random.randrange)
        backend = MemoryBackend(disk.store)
        if not Wal.exists(WAL_DIR, disk):
            identity = slot.identity
            created = Wal.create(
                WAL_DIR, identity.encode(), files=disk,
                segment_bytes=slot.segment_bytes, background=False,
            )  # fmt: skip
            wal = self._recorded(created)
            if slot.initial_members:
                return opening.found(wal, backend, identity, slot.initial_members)
            return opening.join(wal, backend, identity)
        start, reopened, replay = open_wal(disk, backend, slot.segment_bytes)
        wal = self._recorded(reopened)
        synced_index = wal.record.last_index
        wal.record.resumed(start, replay)
        try:
            opened = opening.reopen(
                wal, replay, start, backend, lambda identity: slot.initial_members
            )
        except UNREADABLE as error:
            raise BackendCorrupt("backend", f"{type(error).__name__}: {error}") from error
        observe_replay(replay, synced_index, opened.member.applied_index)
        return opened

    def _examine(self, opened: Opened, port: Port) -> None:
        """Run the initial corruption check if enabled; undo harmless or undetectable corruption."""
        disk, store = self.slot.disk, opened.member.store
        port.hash_kv = lambda revision: hash_of(store, revision)
        if self.slot.compares_first and not opened.is_new:
            try:
                was_compared = compare_with_others(store, port)
            except (DataUnusable, StorageError) as error:  # fatal in production too
                self._die(error)
            flipped, disk.flipped = disk.flipped, None
            if flipped is not None and not (was_compared and counts(flipped, store)):
                disk.restore_row(flipped)
                self.kill_in_the_middle()
        disk.undo_corruption()

    def _recorded(self, wal: Wal) -> RecordingWal:
        """Wrap the WAL to track which of its records are durable."""
        return RecordingWal(wal, self.slot.invariants.durable(self.slot.id))

    def _published(self) -> None:
        self.ready = True

    def _prepare_segment(self) -> None:
        """Preallocate the next segment, as the WAL's background thread does in production."""
        assert self.wal is not None
        self.wal.prepare()
        self.process.call_later(0.5, self._prepare_segment)

    def _randrange(self, count: int) -> int:
        """Draw a number. Long draws stay random, because process and lease IDs rely on that."""
        slot = self.slot
        number = slot.random.randrange(count)
        if count > 1 << 16:
            return number
        if slot.has_same_ids and count >= 256:  # the prefix and the counter of the request IDs
            return 0
        return slot.random.choice((0, count - 1, number)) if slot.draws_boundaries else number

    def _wall_ns(self) -> int:
        slot = self.slot
        self._wall_offset_s_max = max(self._wall_offset_s_max, slot.wall_offset_s)
        return slot.epoch_s * 10**9 + round((slot.schedule.now_s + slot.wall_offset_s) * 1e9)

    def _earliest_s(self, wall_ns: int) -> float:
        return (wall_ns - self.slot.epoch_s * 10**9) / 1e9 - self._wall_offset_s_max

    def http(self, request: HttpRequest, respond: HttpResponder) -> None:
        """Handle a v2 API request."""
        assert self.v2 is not None
        self.v2.handle(request, respond, ())

    # -- shutdown -----------------------------------------------------------------------------

    def stop(self) -> None:
        """A clean stop, as by SIGTERM. It runs as an event of the process."""
        if self.engine is not None and not self._is_stopping:
            self._is_stopping = True
            self.engine.leave(self.stop_serving)

    def stop_serving(self) -> None:
        """Stop without a leadership transfer. This runs as an event of the process."""
        engine = self.engine
        assert engine is not None
        engine.watches.listeners.v2.close()
        engine.stop()
        self._finish()

    def _removed(self) -> None:
        self.process.call_later(self.slot.exit_delay_s, self._end_removed)

    def _end_removed(self) -> None:
        """Stop the member permanently, because the cluster has removed it."""
        self.slot.is_retired = True
        if not self._is_stopping:
            self._is_stopping = True
            self.stop_serving()

    def _finish(self) -> None:
        """Wait for pending work, make all data durable, and exit."""
        engine, wal = self.engine, self.wal
        assert engine is not None and wal is not None
        if engine.is_busy:
            self.process.call_later(0.001, self._finish)
            return
        try:
            engine.finish()
            wal.close()
        except StorageFailed as error:  # fatal in production too
            self._die(error)
        self.process.end()
        raise ProcessKilled

    def kill_in_the_middle(self) -> NoReturn:
        """Kill the process in the middle of the current event."""
        self.process.end()
        raise ProcessKilled

    def _die(self, error: BaseException) -> NoReturn:
        observe_fatal_error(error)
        self.slot.record_fatal_error(error)
        self.kill_in_the_middle()

    def clean_up(self, power_lost: bool) -> None:
        """Apply the effects of the process's exit to its workers, disk and connections."""
        disk = self.slot.disk
        self.process.end()
        disk.crash_in, disk.synced = 0, lambda what: None
        self.wal_worker.crash()
        self.backend_worker.crash()
        if power_lost:
            disk.crash()
        else:
            disk.settle()
        if self.port is not None:
            self.port.close()
            if not power_lost:
                self._wires.exited(self.port.id)
        for tell in self.on_end:
            tell()


class Slot:
    """One member across restarts. `run` is None while the member is not running."""

    def __init__(
        self,
        number: int,
        schedule: Schedule,
        wires: Wires,
        random: Random,
        info: MemberInfo,
        cluster: int,
        initial_members: tuple[MemberInfo, ...],
        config: ServerConfig,
        invariants: Invariants,
    ) -> None:
        self.invariants = invariants
        self.number = number
        self.schedule = schedule
        self.wires = wires
        self.random = random
        self.info = info
        self.identity = Metadata(NodeID=info.id, ClusterID=cluster)
        self.initial_members = initial_members
        self.hosts: tuple[MemberInfo, ...] = ()
        self.is_lost = False  # its disk is lost or corrupt, so the member will be replaced
        self.is_retired = False
        self.config = with_bound_flags(config)
        self.segment_bytes = SETTINGS.segment_bytes
        self.disk = Disk(random)
        # The record of users and their permissions; None in runs without authentication.
        self.users: UsersRecord | None = None
        self.leases: LeaseRecord | None = None
        # Whether the member requests the other members' versions, or assumes that all run 3.5.
        self.asks_versions = False
        self.has_same_ids = self.draws_boundaries = False
        self.exit_delay_s = 0.0  # how long the member still serves after it has applied its removal
        self.epoch_s = EPOCH_S
        self.applies_from_s = 0.0  # until this time, committed entries stay in the apply queue
        # What the members' continuous backups contain; None if the members make no backups.
        self.backups: BackupRecord | None = None
        self.drift = 0.0
        # Whether the member compares its hash with its peers before it serves.
        self.compares_first = False
        # Whether the member scrubs its database, and compares hashes before it promotes a learner.
        self.checks_integrity = False
        self.wall_offset_s = 0.0
        self.runs = 0
        self.run: Run | None = None
        self.power_lost = True
        self.deaths: list[str] = []

    @property
    def id(self) -> int:
        """The member's id."""
        return self.info.id

    def start(self) -> None:
        """Start a process, unless the member is running, lost or retired."""
        if self.run is not None or self.is_lost or self.is_retired:
            return
        self.runs += 1
        self.run = Run(self, self.runs, self.config)

    def end(self, power_lost: bool) -> None:
        """Kill the process between two events."""
        run, self.run = self.run, None
        assert run is not None
        run.clean_up(power_lost)

    def ended(self, process: Process) -> None:
        """Clean up after a process that exited in the middle of an event."""
        run = self.run
        if run is not None and run.process is process:
            self.run = None
            run.clean_up(self.power_lost)

    def record_fatal_error(self, error: BaseException) -> None:
        """Record a fatal error, which is acceptable only after an injected disk fault.

        A member with a corrupt WAL is not restarted, because it may have lost a vote.
        """
        if self.disk.is_corrupt and isinstance(error, WalError | BackendCorrupt | DataUnusable):
            self.is_lost = True
        elif not self.disk.failed:
            self.deaths.append(f"{type(error).__name__}: {error}")
        self.disk.failed = ""

    def observe(self) -> None:
        """Check the invariants after a step. Raises InvariantViolation."""
        run = self.run
        if run is not None and run.engine is not None:
            run.observe()

    def check_users(self, record: UsersRecord) -> None:
        """Check the auth state, which a snapshot may have replaced. Raises `InvariantViolation`."""
        run = self.run
        if run is not None and run.engine is not None:
            record.observe(self.number, run.process.now_s(), run.engine.member.applier.users)

    def check_alarms(self, record: AlarmRecord) -> None:
        """Check the alarms and the space in use. Raises InvariantViolation."""
        engine = self.engine
        if engine is None:
            return
        member = engine.member
        applied = member.applied_index
        if record.has_moved(self.info.id, applied):
            raised = tuple(alarm.memberID for alarm in member.alarms.get())
            in_use_bytes = engine.opened.backend.size_in_use()
            record.observe(self.info.id, applied, member.store.revision, raised, in_use_bytes)

    @property
    def engine(self) -> Engine | None:
        """The engine of the current run, once it is open."""
        return None if self.run is None else self.run.engine


def running(slots: list[Slot]) -> list[Slot]:
    """Return the slots that have an open engine."""
    return [slot for slot in slots if slot.engine is not None]


def leader_of(slots: list[Slot]) -> Slot | None:
    """The leader with the highest term, if there is one."""
    leaders = [slot for slot in running(slots) if _leads(slot)]
    return max(leaders, key=_term, default=None)


def _leads(slot: Slot) -> bool:
    return slot.engine is not None and slot.engine.member.is_leader


def _term(slot: Slot) -> int:
    assert slot.engine is not None
    return slot.engine.member.term


def state_of(slot: Slot) -> dict[str, Any]:
    """Return a member's state for a failure report."""
    engine = slot.engine
    if engine is None:
        return {"name": slot.info.name, "running": slot.run is not None}
    member = engine.member
    return {
        "name": slot.info.name,
        "run": slot.runs,
        "state": member.state_name,
        "term": member.term,
        "leader": f"{member.leader_id:x}",
        "committed": member.committed_index,
        "applied": member.applied_index,
        "revision": member.store.revision,
    }
