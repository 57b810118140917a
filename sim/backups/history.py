"""Generates one history: clusters, their backup writers, and what goes wrong with them."""

import os
import shutil
import time
from collections.abc import Callable
from contextlib import nullcontext, suppress
from dataclasses import replace
from pathlib import Path
from random import Random
from unittest.mock import patch

from petcd.core.member.timeline import TIMELINE_KEY
from petcd.storage.backup import writing
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.errors import BackupError
from petcd.storage.backup.names import WATCH_WRITER
from petcd.storage.backup.planning import Target
from petcd.storage.backup.replay import open_state
from petcd.wire.fast.hot import kv_key
from sim.backups.model import Cluster, State
from sim.backups.writers import AgentWriter, Clock, MemberWriter, Writer

TICK_MS = 400
# Methods of `History`. A repeated name is drawn more often.
FAULTS = (
    *("wipe", "clone", "clone", "restore", "other_cluster", "outage"),
    *("step_clock", "step_clock", "skew", "damage", "wrong_key"),
)
_CLOCK_ERRORS_MS = (-86_400_000, -60_000, -4_000, 4_000, 60_000, 86_400_000)


class Violation(Exception):
    """The backup code has done something that the model forbids."""


class History:
    """Everything that has happened. `disturbances` is empty for a quarter of the seeds."""

    def __init__(self, root: str, random: Random, clock: Clock) -> None:
        self.root, self.random, self.clock = root, random, clock
        self.keys: Keys | None = None
        self.is_agent = random.random() < 0.35
        self.clusters: list[Cluster] = []
        self.writers: list[Writer] = []
        self.running: list[Writer] = []
        self.disturbances: list[str] = []
        self.is_settled = True
        self.directories = [os.path.join(root, name) for name in ("one", "two")]
        for directory in self.directories:
            os.mkdir(directory)

    def generate(self, only: str = "") -> None:
        """Generate the history, and leave its last writers running.

        With `only`, the history has three disturbances of that kind and no others.
        """
        random = self.random
        events: list[Callable[[], None]] = random.choices(
            [self._restart, self._replace, self._idle, self._idle, self._compact], k=4
        )
        drawn = random.choices(FAULTS, k=random.randrange(4))
        self.disturbances = only.split(",") * 3 if only else drawn
        chosen = [getattr(self, f"_{name}") for name in self.disturbances]
        if "wrong_key" in self.disturbances or random.random() < 0.2:
            self.keys = Keys("key", (bytes(32),))
        self._add(self._new_cluster(1, State(self.clock.now_ms)))
        for event in random.sample(events + chosen, len(events + chosen)):
            self._work(random.randint(1, 8))
            event()
        self._work(random.randint(0, 8))
        self._work(5, chance=0)
        # Writers check their files once per minute.
        self.is_settled = not {"damage", "clone"} & {*self.disturbances}
        if not self.is_settled and random.random() < 0.6:
            self.is_settled = True
            self._idle()
            self._idle()
            self._work(5, chance=0)

    def close(self) -> None:
        """Stop all writers."""
        for writer in list(self.running):
            self._stop(writer)

    def copy(self, name: str, share: float) -> str:
        """Merge this share of the files of both directories into a directory, deleting nothing."""
        target = Path(self.root, name)
        target.mkdir(exist_ok=True)
        for directory in self.directories:
            for path in sorted(Path(directory).glob("*/s*")):
                if self.random.random() < share:
                    (target / path.parent.name).mkdir(exist_ok=True)
                    shutil.copyfile(path, target / path.parent.name / path.name)
        return str(target)

    def _work(self, ticks: int, chance: float = 0.7) -> None:
        for _ in range(ticks):
            self.clock.now_ms += TICK_MS
            for cluster in self.clusters:
                if cluster.is_running and self.random.random() < chance:
                    cluster.write(self.clock.now_ms, self.random)
            for writer in self.running:
                self._as(writer).step()

    def _as(self, writer: Writer) -> Writer:
        self.clock.error_ms, writer.ended_ms = writer.error_ms, self.clock.now_ms
        return writer

    def _new_cluster(self, cluster_id: int, state: State) -> Cluster:
        timeline_id = self.random.getrandbits(63)
        state.buckets[b"cluster"][TIMELINE_KEY] = timeline_id.to_bytes(8)
        return Cluster(cluster_id, timeline_id, [state])

    def _add(self, cluster: Cluster) -> None:
        self.clusters.append(cluster)
        names = (
            [WATCH_WRITER] if self.is_agent else self.random.sample("ab", self.random.randint(1, 2))
        )
        for name in names:
            self._start(cluster, name, self.directories[self.random.random() < 0.25], 0)

    def _start(
        self, cluster: Cluster, name: str, directory: str, error_ms: int, lag: int = 0
    ) -> None:
        self.clock.error_ms = error_ms
        cluster.append(self.clock.now_ms)  # A member that starts publishes its attributes.
        writer = (AgentWriter if self.is_agent else MemberWriter)(
            cluster, name, directory, self.keys, self.clock
        )
        if "damage" in self.disturbances:  # A scheduled snapshot would hide a missing repair.
            writer.snapshot_interval_s = 86_400
        for other in list(self.running):
            if self.is_agent and other.directory == directory:  # The command locks its directory.
                self._stop(other)
        self.writers.append(writer)
        self.running.append(writer)
        self._as(writer).start(lag)
        writer.step()

    def _stop(self, writer: Writer, *, is_crash: bool = False) -> Writer:
        self.running.remove(writer)
        self._as(writer).stop(is_crash=is_crash)
        return writer

    def _lose(self, cluster: Cluster) -> None:
        cluster.is_running = False
        for writer in [one for one in self.running if one.cluster is cluster]:
            self._stop(writer, is_crash=self.random.random() < 0.5)

    def _any(self) -> Writer:
        return self.random.choice(self.running)

    # -- ordinary operation ------------------------------------------------------------------------

    def _restart(self) -> None:
        old = self._stop(self._any())
        self._start(old.cluster, old.name, old.directory, old.error_ms, self.random.randrange(4))

    def _replace(self) -> None:
        """Add a member with a new ID, and then remove an old member."""
        old = self._any()
        name = old.name if self.is_agent else f"c{len(self.writers)}"
        self._start(old.cluster, name, old.directory, old.error_ms)
        self._work(self.random.randrange(4))
        if old in self.running:
            self._stop(old)

    def _idle(self) -> None:
        self._work(3, chance=0)
        self.clock.now_ms += self.random.choice((70_000, 130_000, 310_000))
        self._work(3, chance=0)
        self.copy("remote", 1)
        for writer in self.running:
            foreign = [
                run
                for one in self.writers
                if one.cluster.id != writer.cluster.id
                for run in one.runs
            ]
            files = [path for run in foreign for path in Path(writer.directory).glob(f"*/*{run}*")]
            self._as(writer).housekeeper.run_once()
            if not all(path.exists() for path in files):
                raise Violation("a writer has removed files of another cluster")

    def _compact(self) -> None:
        self._any().cluster.compact(self.clock.now_ms)

    # -- disturbances ------------------------------------------------------------------------------

    def _wipe(self) -> None:
        self._lose(old := self._any().cluster)
        self._add(self._new_cluster(old.id, State(self.clock.now_ms)))

    def _other_cluster(self) -> None:
        self._add(self._new_cluster(len(self.clusters) + 1, State(self.clock.now_ms)))

    def _clone(self) -> None:
        """Start a copy of an earlier disk, next to the original or in its place."""
        old = self._any().cluster
        count = max(len(old.states) - self.random.choice((0, 0, 1, 5)), 1)
        clone = replace(old, states=old.states[:count])
        if self.random.random() < 0.4:
            self._lose(old)
        clone.append(self.clock.now_ms)
        for _ in range(self.random.choice((0, 0, 7))):
            clone.write(self.clock.now_ms, self.random)
        self._add(clone)

    def _restore(self) -> None:
        """Restore a cluster after its loss, or as a drill while the cluster keeps running."""
        self._work(4, chance=0)
        writer, first = self._any(), State(self.clock.now_ms)
        old = writer.cluster
        revision = self.random.choice((0, self.random.choice(old.states).revision))
        target = Target(timeline=writer.label, revision=revision)
        with (
            suppress(BackupError),
            open_state(writer.directory, target, self.keys, self.root) as state,
        ):
            bumped = self.random.choice((0, state.highest_revision + 1000))
            state.record_origin()
            for name, chunks in state.buckets(bumped=bumped):
                first.buckets[name].update(row for rows in chunks for row in rows)
            first.keys.update((kv_key(kv), kv) for kv in state.keys(b"", b""))
            first = replace(
                first, revision=bumped or state.revision, compacted=bumped or state.compact_revision
            )
            if self.random.random() < 0.7:
                self._lose(old)
            cluster = self._new_cluster(old.id, first)
            cluster.replaces = old.replaces + old.states
            self._add(cluster)

    def _outage(self) -> None:
        old = self._stop(self._any(), is_crash=True)
        self._work(self.random.randint(3, 14))
        if self.random.random() < 0.3:
            old.cluster.compact(self.clock.now_ms)
        if not self.running or self.random.random() < 0.8:
            self._start(
                old.cluster, old.name, old.directory, old.error_ms, self.random.choice((0, 0, 15))
            )

    def _step_clock(self) -> None:
        writer = self._any()
        writer.error_ms = self.random.choice(_CLOCK_ERRORS_MS)
        self._work(self.random.randint(4, 16))
        if self.random.random() < 0.7:
            writer.error_ms = 0

    def _skew(self) -> None:
        old = self._stop(self._any())
        self._start(old.cluster, old.name, old.directory, self.random.choice(_CLOCK_ERRORS_MS))

    def _wrong_key(self) -> None:
        """Restart a member with another key for a moment. petcd 0.3.0 did not check the key."""
        if self.is_agent:
            return
        old, keys, is_checked = self._stop(self._any()), self.keys, self.random.random() < 0.5
        is_checked &= bool(old.runs) and "damage" not in self.disturbances
        self.keys = Keys("wrong", (self.random.randbytes(32),))
        with nullcontext() if is_checked else patch.object(writing, "check_writer_keys"):
            self._start(old.cluster, old.name, old.directory, old.error_ms)
            self._work(self.random.randint(1, 12))
            if self._stop(self.running[-1]).runs and is_checked:
                raise Violation("a writer has added files with the wrong key")
        self.keys = keys
        self._start(old.cluster, old.name, old.directory, old.error_ms)

    def _damage(self) -> None:
        path = self.random.choice(sorted(Path(self._any().directory).glob("*/*.backup")))
        data = bytearray(path.read_bytes())
        data[self.random.randrange(len(data))] ^= 1
        time.sleep(0.011)  # The file's change time has a resolution of up to 10 ms.
        path.write_bytes(data)
        if self.random.random() < 0.4:
            path.unlink()
