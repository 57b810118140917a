"""Restores and undos from the directories of a history, compared with the model.

* A result is a state that some cluster had: revision, keys and users.
* Without --timeline, one history accounts for everything in the directory.
* A time is right by the final clock of some writer, and by the true time if a writer had that time.
* The backup of each running writer is restorable, and an undisturbed history is never rejected.
"""

import os
import tempfile
from collections import Counter
from random import Random

from petcd.cli.backup.undo import _backup_keys
from petcd.storage.backup import replay
from petcd.storage.backup.catalog import read_catalog
from petcd.storage.backup.errors import Ambiguous, BackupError
from petcd.storage.backup.moments import PRECISION_MS
from petcd.storage.backup.planning import Target
from petcd.storage.backup.verification import verify
from petcd.tools.keys.lines import Pair
from petcd.tools.keys.undo_plan import Action, compare
from petcd.wire.fast.hot import kv_key
from petcd.wire.kv import KeyValue
from sim.backups.history import History, Violation
from sim.backups.model import Cluster, State
from sim.backups.writers import RETENTION_S, Clock, virtual

_SCRATCH = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None
Match = tuple[Cluster, State]


def run_seed(seed: int, only: str = "") -> Counter[str]:
    """Generate and check one history, and return what was counted. Raises Violation."""
    random, clock, counts = Random(seed), Clock(), Counter[str]()
    with tempfile.TemporaryDirectory(dir=_SCRATCH) as root, virtual(clock, Random(seed)):
        history = History(root, random, clock)
        try:
            history.generate(only)
            used = sorted({writer.directory for writer in history.writers})
            # The remote copy also has the files that the writers have merged or expired.
            for directory in [*used, history.copy(random.choice(("merged", "remote")), 1)]:
                _Checker(history, directory, counts, is_whole=True).check()
            if history.disturbances:
                _Checker(history, history.copy("part", 0.85), counts, is_whole=False).check()
        except Violation as error:
            kind = "agent" if history.is_agent else "members"
            raise Violation(f"{error} ({kind}; {', '.join(history.disturbances)})") from None
        finally:
            history.close()
    counts["undisturbed histories"] += not history.disturbances
    return counts


class _Checker:
    def __init__(
        self, history: History, directory: str, counts: Counter[str], *, is_whole: bool
    ) -> None:
        self._history, self._directory, self._counts = history, directory, counts
        self._is_whole = is_whole and "damage" not in history.disturbances
        files = [file for timeline in read_catalog(directory) for file in timeline.files]
        self._runs = {file.run for file in files}
        self._writers = [one for one in history.writers if self._runs & one.runs.keys()]
        # The last state that each writer has stored here.
        self._stored: list[Match] = []
        for writer in self._writers:
            revision = max(file.end.revision for file in files if file.run in writer.runs)
            state = next(one for one in writer.cluster.states if one.revision == revision)
            self._stored.append((writer.cluster, state))

    def check(self) -> None:
        history, random = self._history, self._history.random
        history.clock.error_ms, now_ms = 0, history.clock.now_ms
        self._try(Target())
        for writer in history.running:
            if writer.directory == self._directory and history.is_settled:
                self._try(Target(timeline=writer.label), must=writer.cluster)
        first_ms = max(Clock.now_ms, now_ms - RETENTION_S * 1000)
        for _ in range(3):
            writer = random.choice(self._writers or history.writers)
            states, label = writer.cluster.states, ""
            if not history.disturbances:
                states = [one for one in states if one.time_ms >= first_ms] or states[-1:]
            elif random.random() < 0.5:
                label = writer.label
            self._try(Target(revision=random.choice(states).revision, timeline=label))
            for _ in range(2):
                time_ms = random.choice(states).time_ms + random.randrange(3000)
                if not history.disturbances:
                    time_ms = min(max(time_ms, first_ms), now_ms - PRECISION_MS)
                self._try(Target(time_ms=time_ms, timeline=label))
        if not history.disturbances:
            problems = verify(self._directory, history.keys, history.root).problems
            if problems := problems + [text for one in self._writers for text in one.failures]:
                raise Violation(f"an undisturbed backup has problems: {problems}")

    def _try(self, target: Target, must: Cluster | None = None) -> None:
        history, where = self._history, f"{os.path.basename(self._directory)}: {target}"
        try:
            with replay.open_state(self._directory, target, history.keys, history.root) as state:
                if problem := self._problem(target, state, must):
                    raise Violation(f"{where} gave revision {state.revision}, {problem}")
            self._counts["restores and undos equal to the model"] += 1
        except BackupError as error:
            if not history.disturbances or (must and not isinstance(error, Ambiguous)):
                raise Violation(f"{where} was rejected: {error}") from None
            self._counts["refusals"] += 1
            if isinstance(error, Ambiguous) and target == Target():
                for candidate in error.candidates:
                    self._try(Target(timeline=candidate.timeline))

    def _problem(self, target: Target, state: replay.State, must: Cluster | None) -> str:
        keys = {kv_key(kv): kv for kv in state.keys(b"", b"")}
        users, has_users = dict(state.rows(b"authUsers")), state.nearest_exact is None
        if not has_users and target == Target() and not self._history.disturbances:
            return "but without its users"
        matches = [
            (cluster, one)
            for cluster in self._history.clusters
            for one in cluster.states
            if (one.revision, one.keys) == (state.revision, keys)
            and (not has_users or one.buckets[b"authUsers"] == users)
        ]
        if not matches or target.revision not in (0, state.revision):
            return "a state that no cluster had"
        if must is not None and (must.last.revision, must.last.keys) not in (
            (one.revision, one.keys)
            for cluster, last in matches
            for one in cluster.states
            if one.index <= last.index
        ):
            return "which lacks the writer's last changes"
        if not target.timeline:
            is_latest = target == Target()
            heads = matches if is_latest else self._stored
            if not any(self._accounts_for_all(*head) for head in heads):
                return "although the directory has other or later data"
        if target.time_ms is not None and not any(self._is_at(*match, target) for match in matches):
            return "which was not current at that time"
        if _undone(self._history.clusters[-1].last, state) != _values(matches[0][1]):
            return "but the undo gives other keys"
        return ""

    def _accounts_for_all(self, cluster: Cluster, head: State) -> bool:
        known = cluster.replaces + [one for one in cluster.states if one.index <= head.index]
        return all(
            any((one.revision, one.keys) == (state.revision, state.keys) for one in known)
            for _, state in self._stored
        )

    def _is_at(self, cluster: Cluster, state: State, target: Target) -> bool:
        time_ms = target.time_ms or 0
        errors = {
            [ms for run, ms in one.runs.items() if run in self._runs][-1] for one in self._writers
        }
        is_retained = time_ms > self._history.clock.now_ms - RETENTION_S * 1000
        for one in self._writers if self._is_whole and is_retained and not target.timeline else []:
            was_running = one.began_ms <= time_ms <= one.ended_ms - 3 * PRECISION_MS
            if one.cluster is cluster and was_running and not any(one.runs.values()):
                errors = {0}
        later = [one.time_ms for one in cluster.states if one.index > state.index]
        until_ms = later[0] if later else float("inf")
        # A writer's clock may be up to the precision ahead of the other writers' clocks.
        early_ms = 2 * PRECISION_MS if any(any(one.runs.values()) for one in self._writers) else 0
        return any(
            state.time_ms - early_ms <= time_ms - ms <= until_ms + PRECISION_MS for ms in errors
        )


def _values(state: State) -> dict[bytes, bytes]:
    return {key: KeyValue.decode(kv).value for key, kv in state.keys.items()}


def _undone(live: State, state: replay.State) -> dict[bytes, bytes]:
    """Return the keys of `live` after the steps of an undo to `state`."""
    values = _values(live)
    current = iter([(Pair(key, value, 0), 1) for key, value in sorted(values.items())])
    for step, _ in compare(_backup_keys(state, b"/app/"), current, bool, lambda: None):
        values[step.pair.key] = step.pair.value
        if step.action is Action.DELETE:
            del values[step.pair.key]
    return values
