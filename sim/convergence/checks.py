"""One run: empty machines start, faults are injected and healed, and the cluster must converge."""

from __future__ import annotations

from functools import partial

from petcd.client import methods
from petcd.server.engine import Engine
from petcd.wire.kv import PutRequest, RangeRequest, RangeResponse
from petcd.wire.lease import LeaseGrantRequest
from sim.check.invariants import InvariantViolation
from sim.cluster import state_of
from sim.convergence.faults import Faults
from sim.convergence.machine import POLL_S, Machine
from sim.convergence.state import CORRECT, State
from sim.convergence.stray import stray_in_place_of
from sim.simulation import COMPARED

FAULTS = (3, 6)
PAUSES_S = (0.1, 0.5, 2.0, 4.0, 9.0)
CONVERGENCE_S = 120.0
OLD_DISK_CHANCE = 0.3
EARLY_FAULT_CHANCE = 0.6  # during the bootstrap
RARE_RESPONSES_CHANCE = 0.5
SCALING_SEEDS = 10  # every tenth run ends with scaling, which makes it much longer
RENAMING_SEEDS = 5  # every fifth run renames members, starting with seed 1
WRITE_CHANCE = 0.3  # in each POLL_S


class Scenario:
    """The run of one seed."""

    def __init__(self, seed: int) -> None:
        self.state = state = State(seed)
        self._machines: list[Machine] = []
        self._machines += [Machine(state, self._machines, f"m{n + 1}") for n in range(state.size)]
        self._faults = Faults(state, self._machines)
        self._acknowledged: set[bytes] = set()
        self._scales = seed % SCALING_SEEDS == 0
        self._renames = seed % RENAMING_SEEDS == 1
        self._retired: set[str] = set()

    def run(self) -> None:
        """Run the scenario. Raises InvariantViolation, also if the cluster does not converge."""
        state, random = self.state, self.state.random
        kinds = random.sample(list(self._faults.kinds), random.randint(3, 7))
        kinds += ["deaths", "wipes"]  # these are often impossible, so they get more tries
        with state.automatic.checked_decisions():
            self._poll()
            if random.random() < EARLY_FAULT_CHANCE:
                self._advance(random.choice((0.0, 0.3, 1.2)))
                self._faults.inject(["partitions", "wipes"])
            self._advance(random.choice((0.3, 1.2, 4.0, 4.0, 4.0, 7.0)))
            for _ in range(random.randint(*FAULTS)):
                self._faults.inject(kinds)
                self._advance(random.choice(PAUSES_S) * random.uniform(0.8, 1.2))
            self._faults.heal()
            state.log.info("healed")
            self._converge()
            if random.random() < OLD_DISK_CHANCE:
                self._return_old_disk(random.choice(self._voters()))
                self._converge()
            if state.removes_dead and random.random() < RARE_RESPONSES_CHANCE:
                self._respond_rarely()
            if self._renames:
                self._rename()
            if self._scales:
                self._scale()
        state.counts["acknowledged writes"] += len(self._acknowledged)
        state.counts["removals and promotions"] += state.automatic.changes

    def _converge(self) -> None:
        deadline_s = self.state.schedule.now_s + CONVERGENCE_S
        while why := self._obstacle() or self._check_writes() or self._obstacle():
            if self.state.schedule.now_s > deadline_s:
                raise InvariantViolation("no convergence", why)
            self._advance(POLL_S)

    def _return_old_disk(self, victim: Machine) -> None:
        """Run an initial member from the disk of another history, while a peer restarts."""
        state, slot = self.state, victim.volume.slot
        if slot is None or not slot.initial_members:
            return
        state.counts["old disks"] += 1
        victim.kill()
        victim.down_until_s = float("inf")
        with stray_in_place_of(state, slot):
            self._advance(state.random.choice(PAUSES_S))
            state.random.choice(self._voters()).kill()
            self._advance(4.0)
        victim.down_until_s = 0.0

    def _respond_rarely(self) -> None:
        """Add a spare voter and a standby learner. The voter responds rarely, but is not dead."""
        state = self.state
        self._faults.inject(["standby learners"])
        self._machines.append(Machine(state, self._machines, "spare"))
        self._converge()
        for _ in range(3):
            for muted, span_s in (("spare", state.random.uniform(5.0, 7.0)), ("", 0.25)):
                state.muted = muted
                state.partition(state.isolated)
                self._advance(span_s)
        self._converge()
        state.counts["rarely responding voters"] += 1

    def _rename(self) -> None:
        """Restart a majority with new names and URLs, in turn or at once, and undo that."""
        state, voters = self.state, self._voters()
        renamed = state.random.sample(voters, len(voters) // 2 + 1)
        for machine in renamed:
            machine.kill()
            machine.is_renamed = True
            self._advance(state.random.choice((0.0, POLL_S, 2 * POLL_S, 4.0)))
        self._advance(4.0)
        for machine in renamed:
            machine.kill()
            machine.is_renamed = False
        self._converge()
        state.counts["renamed majorities"] += 1

    def _scale(self) -> None:
        """Add machines, drop them during a fault, and add them again with their volumes."""
        state = self.state
        names = ("extra1", "extra2")[: len(self._voters()) - 1]  # the others must be a quorum
        extra = [Machine(state, self._machines, name) for name in names]
        self._machines += extra
        self._converge()
        self._retired = {machine.name for machine in extra}
        self._faults.inject(["partitions", "outages", "lossy networks"])
        for machine in extra:
            machine.kill()
            self._machines.remove(machine)
            self._advance(state.random.choice(PAUSES_S))
        self._faults.heal()
        if state.random.random() < 0.7:  # otherwise, the machines return during their removal
            self._converge()
        self._retired = set()
        self._machines += extra
        self._converge()
        state.counts["scale-downs"] += 1

    def log_lines(self) -> list[str]:
        """Return the faults and the machines' latest log lines, and then the members' states."""
        runs = [machine.run for machine in self._machines if machine.run]
        logs = [self.state.log, *(m.log for m in self._machines), *(run.log for run in runs)]
        lines = sorted((x for log in logs for x in log.lines), key=lambda x: float(x.split()[0]))
        return lines + [str(state_of(run.slot)) for run in runs]

    def _advance(self, span_s: float) -> None:
        self.state.schedule.run(self.state.schedule.now_s + span_s)

    def _poll(self) -> None:
        state = self.state
        for machine in list(self._machines):
            machine.supervise()
            if machine.run and (engine := machine.run.engine):
                members = engine.member.membership.members()
                engine.management.cluster_view.retired = [
                    m.id for m in members if m.name in self._retired
                ]
                state.automatic.retired.update(engine.management.cluster_view.retired)
        if state.random.random() < WRITE_CHANCE:
            self._write(state.random.choice(self._machines))
        state.process.call_later(POLL_S, self._poll)

    def _write(self, machine: Machine) -> bytes:
        key = b"k%d" % self.state.schedule.steps

        def responded(outcome: object) -> None:
            if isinstance(outcome, bytes):
                self._acknowledged.add(key)

        if machine.run and machine.serves:
            self.state.call(machine.run, methods.PUT, PutRequest(key=key).encode(), responded)
        return key

    def _voters(self) -> list[Machine]:
        return [machine for machine in self._machines if machine.port == CORRECT]

    def _obstacle(self) -> str:
        """Return what is missing to convergence.

        Raises InvariantViolation if the members' data differs.
        """
        voters = self._voters()
        assert len(voters) >= self.state.size, len(voters)
        if waiting := [machine.name for machine in voters if not machine.serves]:
            return f"{', '.join(waiting)} must vote"
        engines = [m.run.engine for m in voters if m.run and m.run.engine]
        if len({engine.member.applied_index for engine in engines}) > 1:
            return "the members have applied different indexes"
        if any(_contents(engine) != _contents(engines[0]) for engine in engines[1:]):
            raise InvariantViolation(
                "members hold different data", f"index {engines[0].member.applied_index}"
            )
        members = engines[0].member.membership.members()
        standbys = {m.peer_urls[0] for m in members if m.is_learner and "standby" in m.peer_urls[0]}
        if missing := self._faults.standby_urls - standbys:
            raise InvariantViolation("a standby learner is gone", min(missing))
        running = {machine.run.slot.id for machine in self._machines if machine.run}
        dead = [m for m in members if m.id not in running and m.peer_urls[0] not in standbys]
        return f"{dead[0].peer_urls[0]} is still a member" if dead else ""

    def _check_writes(self) -> str:
        """Return "" if the cluster serves requests.

        Raises InvariantViolation if it has lost a write.
        """
        machine, expected = self.state.random.choice(self._voters()), set(self._acknowledged)
        assert machine.run is not None
        call, key = partial(self.state.call, machine.run), self._write(machine)
        outcomes: list[object] = []
        call(methods.RANGE, RangeRequest(key=b"k", range_end=b"l").encode(), outcomes.append)
        # The members' election timeouts give them different minimum TTLs.
        call(methods.LEASE_GRANT, LeaseGrantRequest(TTL=1).encode(), lambda outcome: None)
        self._advance(POLL_S)
        if key not in self._acknowledged or not outcomes or not isinstance(outcomes[0], bytes):
            return f"{machine.name} does not serve requests"
        if lost := expected - {kv.key for kv in RangeResponse.decode(outcomes[0]).kvs}:
            raise InvariantViolation("an acknowledged write is lost", min(lost).decode())
        return ""


def _contents(engine: Engine) -> object:
    rows = [list(engine.opened.backend.scan(bucket, b"", None)) for bucket in COMPARED]
    return engine.member.store.hash_kv(0)[0].hash, rows
