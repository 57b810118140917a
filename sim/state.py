"""What the clients, operators and faults of a simulation run share: members, network and records.

This module imports none of those actors. `sim.simulation` creates them and drives the run.
"""

from collections.abc import Callable
from dataclasses import replace
from random import Random

from petcd.core.cluster import MemberInfo, cluster_id, member_id
from petcd.core.member import Member
from petcd.server.config.auth_token import AuthConfig
from petcd.server.config.settings import default_config
from petcd.server.peers.rafthttp.messages import decode_message, encode_message
from sim.backup import BackupRecord
from sim.calls import Connection
from sim.check import history as h
from sim.check.alarms import AlarmRecord
from sim.check.invariants import Invariants
from sim.check.lease_ends import LeaseEnds, Step
from sim.check.lease_rules import LeaseRecord
from sim.cluster import BCRYPT_COST, Slot
from sim.environment import Environment
from sim.features import features_of, with_priority
from sim.loop import Process, Schedule
from sim.network import Wires
from sim.options import Options
from sim.rare_values import Origin, aged, draw_origin, restore
from sim.revision_observer import RevisionObserver
from sim.small_steps import SmallSteps
from sim.users import Users

TOKEN = "sim"
# Clients send at any time (0), or at multiples of a shared period so that requests coincide.
BEATS_S = (0.0, 0.05, 0.1, 0.2)
PROGRESS_S = 5.0
REMOVED_RUNS_S = 3.0
ELECTION_TIMEOUTS_MS = (600, 1000, 2000)
# Short enough for tokens to expire during a run.
TOKEN_TTL_S = 20.0


class ClientState:
    """What a client has learned, which other clients and watchers use in their requests."""

    def __init__(self) -> None:
        self.leases: list[int] = []
        self.known_revision = 0


class SimulationState:
    """The simulated cluster and the records of one run."""

    def __init__(self, options: Options) -> None:
        self.options = options
        self.features = features_of(options)
        self.schedule = Schedule()
        is_rare = self.features.has("rare-values")
        self.origin = draw_origin(options.seed, self.features.members) if is_rare else Origin()
        if self.features.has("old-cluster"):
            self.origin = aged(self.origin)
        self.history = h.History()
        if self.origin.log_index:  # the restore has compacted the earlier revisions
            self.history.begin(0, 0, 0, 0.0, h.Compact(self.origin.revision))
        # Each is called after every step of a member, until it returns True.
        self.triggers: list[Callable[[Slot], bool]] = []
        self.shared_connections: dict[int, Connection | None] = {}
        self.lease_ends = LeaseEnds(self._step)
        self.invariants = Invariants(self.lease_ends, self.features.members)
        self.leases = LeaseRecord(self.invariants, self.members)
        quota_bytes = self.features.quota_bytes
        self.alarm_record = AlarmRecord(quota_bytes) if quota_bytes else None
        self.users = Users() if self.features.has("users") else None
        has_backup = self.features.has("backup")
        self.backups = BackupRecord(self.history, self.origin.log_index) if has_backup else None
        self.errors: dict[str, int] = {}
        self.written: dict[bytes, int] = {}
        self.random = Random(f"world {options.seed}")
        self.wires = Wires(Random(f"network {options.seed}"))
        self.wires.exited_ports_refuse = self.features.has("refused-ports")
        self.wires.observe = self.invariants.sent
        self.wires.encode, self.wires.decode = encode_message, decode_message
        self.clients_process = Process(self.schedule, 0)
        self.beat_s = self.random.choice(BEATS_S)
        self.slots = self._initial_slots()
        self.environment = Environment(
            options, self.clients_process, self.wires, self.slots, self.history
        )
        self.client_states: list[ClientState] = []
        self.healed_s = 0.0
        self._by_number = {slot.number: slot for slot in self.slots}
        self._connections = 0
        self._observed = self.clients_process
        self.revision_observer = RevisionObserver(self.origin.revision)
        self.small_steps = SmallSteps(Random(f"steps {options.seed}"))
        self.schedule.ran = self._ran

    def _initial_slots(self) -> list[Slot]:
        infos = []
        for number in range(1, self.features.members + 1):
            urls = (f"http://m{number}:2380",)
            ids = self.origin.member_ids
            infos.append(
                MemberInfo(ids[number - 1] if ids else member_id(urls, TOKEN), urls, f"m{number}")
            )
        cluster = self.cluster_id = cluster_id(info.id for info in infos)
        slots = [
            self.make_slot(number, info, cluster, tuple(infos))
            for number, info in enumerate(infos, 1)
        ]
        if self.origin.log_index:
            for slot in slots:
                restore(slot, infos, self.origin)
        return slots

    def make_slot(
        self, number: int, info: MemberInfo, cluster: int, initial_members: tuple[MemberInfo, ...]
    ) -> Slot:
        """Create the slot of a member that has never run."""
        options = self.options
        config = default_config(
            "/",
            name=info.name,
            initial_advertise_peer_urls=info.peer_urls,
            advertise_client_urls=(f"http://{info.name}:2379",),
            backend_batch_interval_s=0.0 if self.features.has("rare-commits") else 0.1,
            watch_progress_interval_s=PROGRESS_S,
            auto_compaction_retention="0",
            quota_backend_bytes=self.features.quota_bytes,
            pre_vote=not self.features.has("no-pre-vote"),
            lease_checkpoint=self.features.has("checkpoints"),
            max_learners=1 + number % 2,  # applying an entry must not depend on a local flag
            auth=AuthConfig(BCRYPT_COST, TOKEN_TTL_S, None),
        )
        if self.features.has("priorities"):
            config = with_priority(config, options.seed)
        random = Random(f"member {number} {options.seed}")
        if self.features.has("mixed-timeouts"):
            config = replace(config, election_ms=random.choice(ELECTION_TIMEOUTS_MS))
        slot = Slot(
            number, self.schedule, self.wires, random, info, cluster, initial_members, config,
            self.invariants,
        )  # fmt: skip
        slot.users = None if self.users is None else self.users.record
        slot.leases = self.leases
        slot.backups = self.backups
        slot.asks_versions = self.features.has("versions")
        slot.has_same_ids = self.features.has("same-ids")
        slot.draws_boundaries = self.features.has("rare-values")
        slot.exit_delay_s = random.choice((0.0, 1.0))
        slot.epoch_s = self.origin.epoch_s
        return slot

    def members(self) -> list[Member]:
        """Return the running members."""
        return [slot.engine.member for slot in self.slots if slot.engine is not None]

    def _ran(self, process: Process) -> None:
        if process.is_unchanged:
            process.is_unchanged = False
            return
        if not process.number:
            return
        slot = self._by_number[process.number]
        self._observed = process
        run = slot.run
        if run is not None and run.engine is not None:
            member = run.engine.member
            run.observe()
            self.revision_observer.observe(member.store, self.schedule.now_s)
            # An entry may still have cleanup steps left after it has completed its revision.
            if self.alarm_record is not None and not member.is_entry_unfinished:
                slot.check_alarms(self.alarm_record)
            if self.users is not None:
                slot.check_users(self.users.record)
            if "small-steps" in self.features.names:
                self.small_steps.observe(slot)
        for trigger in tuple(self.triggers):
            if trigger(slot):
                self.triggers.remove(trigger)

    def _step(self) -> Step:
        return Step(self.schedule.now_s, self._observed.now_s())

    def connect(self, random: Random) -> Connection | None:
        """Connect to a random member. Return None if that member is not serving."""
        return self.connect_to(random.choice(self.slots), random)

    def connect_to(self, slot: Slot, random: Random) -> Connection | None:
        """Connect to a member. Return None if the member is not serving."""
        run = slot.run
        if run is None or run.checks is None:
            return None
        self._connections += 1
        connection = Connection(
            self._connections, slot.number, self.clients_process, run.process, run.router,
            run.http, random,
        )  # fmt: skip
        connection.observe = run.checks.requested
        timeout_s = random.choice((0.001, 0.5, 5.0))
        run.on_end.append(lambda: connection.break_off(timeout_s))
        return connection

    def refused(self, text: str) -> None:
        """Count an error that a client received."""
        self.errors[text] = self.errors.get(text, 0) + 1

    def add(self, slot: Slot) -> None:
        """Add the slot of a new member."""
        self.slots.append(slot)
        self.environment.prepare(slot)
        self._by_number[slot.number] = slot

    def retire(self, slot: Slot) -> None:
        """Drop the slot of a removed member, and schedule the end of its process."""
        slot.is_retired = True
        self.slots.remove(slot)
        # A member that missed its removal keeps running, with the clients that it has.
        delay_s = self.random.choice((0.0, REMOVED_RUNS_S))
        self.clients_process.call_later(delay_s, _kill, slot)

    def supervise(self, slot: Slot, delay_s: float) -> None:
        """Restart a member after `delay_s`, unless it is running by then."""

        self.clients_process.call_later(delay_s, slot.start)


def _kill(slot: Slot) -> None:
    if slot.run is not None:
        slot.end(power_lost=False)
