"""Named changes to the `cluster` suite that make a rare situation frequent: `--setups a,b`.

A patch in `sim/mutations` names a setup if ordinary runs need too many seeds to catch its bug. A
setup adds no bug, so a run with a setup must pass.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from itertools import accumulate
from typing import Any
from unittest.mock import patch

from petcd.core.raft.types import HardState, Snapshot
from petcd.server.config.settings import ServerConfig, default_config
from petcd.server.snapshots.receiver import SnapshotReceiver
from sim import admin, cluster, network, simulation, small_steps, state, user_workload, workload
from sim.check.history import Compact, Delete, KeepAlive, Put
from sim.check.sampler import Sampler
from sim.options import Options

Setup = Callable[[], AbstractContextManager[object]]


def _mix(factor: float, *added: tuple[float, Any]) -> AbstractContextManager[object]:
    """Multiply the weights of the usual requests by `factor`, and add weighted requests."""
    mix = [*((factor * weight, make) for weight, make in workload.MIX), *added]
    weights = list(accumulate(weight for weight, _ in mix))
    return patch.multiple(workload, MAKERS=[make for _, make in mix], WEIGHTS=weights)


@contextmanager
def _leases_in_use() -> Iterator[None]:
    """Make clients hold fewer leases, and use them more often."""
    renew = workload.with_lease(lambda client, lease: KeepAlive(lease))
    put = workload.with_lease(lambda client, lease: Put(client.key(), client.value(), lease))
    with (
        _mix(0.3, (30.0, renew), (20.0, put)),
        patch.multiple(workload, LEASES_KEPT=2, LEASE_TTL_S=(4, 6)),
    ):
        yield


def _frequent_compactions() -> AbstractContextManager[object]:
    """Delete many keys, and often compact at the current revision."""
    return _mix(
        0.5,
        (20.0, lambda client: Delete(client.key())),
        (15.0, lambda client: Compact(max(1, client.known_revision))),
    )


@contextmanager
def _slow_links() -> Iterator[None]:
    """Make a second membership change often arrive before the first one is applied."""
    with (
        patch.object(network, "HEALTHY", network.LinkQuality(delay_s=0.1)),
        patch.object(admin, "BETWEEN_TWO_S", (0.4,)),
    ):
        yield


def _crashes_during_installs() -> AbstractContextManager[object]:
    """Crash in a disk call during half of the snapshot installations."""
    plain_record = SnapshotReceiver.record

    def record(self: Any, snapshot: Snapshot, hard_state: HardState) -> None:
        disk = self._wal._wal._files
        if disk.random.random() < 0.5:
            disk.crash_in = disk.random.randint(1, 5)
        plain_record(self, snapshot, hard_state)

    return patch.object(SnapshotReceiver, "record", record)


@contextmanager
def _unchecked_state() -> Iterator[None]:
    """The checks of installations and restarts report some bugs before the checker under test."""
    with (
        patch.object(cluster, "check_installs", lambda *_: None),
        patch.object(Sampler, "takes", lambda *_: False),
    ):
        yield


def _frequent_progress() -> AbstractContextManager[object]:
    def config(data_dir: str, **changes: object) -> ServerConfig:
        return default_config(data_dir, **{**changes, "watch_progress_interval_s": 0.3})

    return patch.object(state, "default_config", config)


SETUPS: dict[str, Setup] = {
    "crashes-during-installs": _crashes_during_installs,
    "frequent-compactions": _frequent_compactions,
    "frequent-progress": _frequent_progress,
    "leases-in-use": _leases_in_use,
    "many-v2-watchers": lambda: patch.object(simulation, "V2_WATCHERS", 8),
    "rare-permission-changes": lambda: patch.object(user_workload, "PAUSE_S", 3.0),
    "slow-links": _slow_links,
    "slow-steps": lambda: patch.object(small_steps, "STEP_S_MAX", 0.02),
    "unchecked-state": _unchecked_state,
}


def setups_of(options: Options) -> list[Setup]:
    """Return the setups of a run. Raises ValueError for an unknown name."""
    names = options.setups.split(",") if options.setups else []
    if unknown := set(names) - SETUPS.keys():
        raise ValueError(f"no such setup: {min(unknown)}; choose from {', '.join(SETUPS)}")
    return [SETUPS[name] for name in names]


@contextmanager
def applied_setups(options: Options) -> Iterator[None]:
    """Apply the setups of a run until the context ends."""
    with ExitStack() as stack:
        for setup in setups_of(options):
            stack.enter_context(setup())
        yield
