"""The `retention` suite: automatic compaction under a steady load, crashes and clock steps.

Every third seed sets a retention. The others have `auto`, with different quotas, and a rate at
which the floor of history just fits the smallest quota. A run checks that:

* no compaction discards history that is younger than the retention or the floor;
* history is compacted, although no process runs for as long as the retention;
* no write is rejected for lack of space.
"""

from dataclasses import replace
from functools import partial

from petcd.client import methods
from petcd.client.errors import ResourceExhausted
from petcd.core.cluster import MemberInfo
from petcd.server.config.settings import default_config
from petcd.server.durability.auto_compaction import FLOOR_S, URGENT_FLOOR_S
from petcd.wire import kv
from sim.bounds import with_bounds
from sim.check.invariants import InvariantViolation
from sim.cluster import Slot
from sim.options import Options
from sim.outcome import Outcome
from sim.static_cluster import StaticCluster

DURATION_S, STEP_S, FAULT_S = 520, 2, 40
RETENTION_S = 200
QUOTA_BYTES = 600_000
FAULTS = ("kill", "power cut", "isolation")
TOO_YOUNG, NOT_COMPACTED = "young history is compacted", "old history is not compacted"
REJECTED = "a write is rejected for lack of space"
# Rare timers keep the run short.
_CONFIG = default_config("/", heartbeat_ms=1000, election_ms=5000, backend_batch_interval_s=1.0)


class History(StaticCluster):
    """The run of one seed."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, size=3)
        self._is_set = seed % 3 == 0
        self._compacted = 0
        self._sent_s: dict[int, float] = {}  # for the revision of each acknowledged put
        members = tuple(MemberInfo(n, (f"http://m{n}:2380",), f"m{n}") for n in (1, 2, 3))
        quotas = self.random.sample((QUOTA_BYTES, 2 * QUOTA_BYTES, -1), 3)
        for each, quota_bytes in zip(members, quotas, strict=True):
            config = replace(_CONFIG, name=each.name, initial_advertise_peer_urls=each.peer_urls)
            if self._is_set:
                kept = f"{RETENTION_S}s"
                config = replace(config, auto_compaction_retention=kept)
            else:
                config = replace(config, quota_backend_bytes=quota_bytes)
            self.create(config, each, 1, members)

    def run(self) -> None:
        """Raises InvariantViolation."""
        for start_s in range(0, DURATION_S, FAULT_S):
            self.partition(set())
            for slot in self.slots:
                slot.start()
            self._write(FAULT_S - 5 * STEP_S)
            self._inject_fault(self.slots[start_s // FAULT_S % 3])
            self._write(5 * STEP_S)
        if not self._compacted:
            raise InvariantViolation(NOT_COMPACTED, f"after {DURATION_S} s")

    def _inject_fault(self, victim: Slot) -> None:
        fault = self.random.choice(FAULTS[:2] if self._is_set else FAULTS)
        self.counts[fault] += 1
        if fault == "isolation":
            self.partition({victim.info.name})
        else:
            victim.end(power_lost=fault == "power cut")
        self.random.choice(self.slots).wall_offset_s += self.random.choice((-1, 1)) * 86_400

    def _write(self, duration_s: int) -> None:
        value = bytes(int(0.9 * QUOTA_BYTES * STEP_S / FLOOR_S))
        request = kv.PutRequest(key=b"key", value=value).encode()
        for _ in range(duration_s // STEP_S):
            runs = [slot.run for slot in self.slots if slot.run is not None and slot.run.ready]
            if runs := [run for run in runs if run.slot.info.name not in self.isolated]:
                responded = partial(self._responded, self.schedule.now_s)
                self.call(self.random.choice(runs), methods.PUT, request, responded)
            self.schedule.run(self.schedule.now_s + STEP_S)
            self._check_history()

    def _responded(self, sent_s: float, outcome: object) -> None:
        if isinstance(outcome, ResourceExhausted):
            raise InvariantViolation(REJECTED, f"at {sent_s:.0f} s: {outcome}")
        if isinstance(outcome, bytes) and (header := kv.PutResponse.decode(outcome).header):
            self.counts["puts"] += 1
            self._sent_s[header.revision] = sent_s

    def _check_history(self) -> None:
        engines = [slot.engine for slot in self.slots if slot.engine is not None]
        compacted = max((engine.member.store.compact_revision for engine in engines), default=0)
        if compacted > self._compacted:
            self.counts["compactions"] += 1
            self._compacted = compacted
            age_s = self.schedule.now_s - self._sent_s.get(compacted, 0.0)
            if age_s < (RETENTION_S if self._is_set else URGENT_FLOOR_S):
                raise InvariantViolation(TOO_YOUNG, f"revision {compacted} after {age_s:.1f} s")


@with_bounds()
def run_seed(options: Options, history_path: str = "") -> Outcome:
    """Write to a cluster of three members for some minutes."""
    history = History(options.seed)
    history.run()
    return Outcome(options, counts=history.counts)
