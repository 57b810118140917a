"""The simulator's suites, and the runs of each that CI executes."""

from collections.abc import Sequence
from importlib import import_module
from typing import Any, NamedTuple, Protocol, cast

from sim.options import Options
from sim.outcome import Outcome


class SuiteModule(Protocol):
    """What the module of a suite defines."""

    def run_seed(self, options: Options, history_path: str = "") -> Outcome:
        """Execute one run. Any exception counts as a violation."""


class Suite(NamedTuple):
    """One kind of simulation.

    Attributes:
        module: The name of its `SuiteModule`. It is imported on demand.
        description: One line for `--help`.
        ci: CI's runs. `./dev sim all` repeats them with other seeds.
        options: The fields of `Options` that it reads besides the seed, and `history` if it
            supports `--history`. A module that reads `kinds` lists the valid names in `KINDS`.
        has_real_timeouts: Whether a run can fail if it gets too little CPU time.
    """

    module: str
    description: str
    ci: Sequence[Options]
    options: Sequence[str] = ()
    has_real_timeouts: bool = False

    def load(self) -> SuiteModule:
        """Import the suite's module."""
        return cast(SuiteModule, import_module(self.module))


def seeds(count: int, first: int = 1, **options: Any) -> list[Options]:
    """Return the options of `count` runs with consecutive seeds."""
    return [Options(seed=seed, **options) for seed in range(first, first + count)]


def _staged(
    first: int, kind: str, members: int, features: str, count: int = 4, bounds: str = ""
) -> list[Options]:
    """Return short runs with one kind of fault, usually from `sim.faults.staged`."""
    load = {"duration_s": 14.0, "operations_per_s": 20.0, "watchers": 1, "interval_s": 2.0}
    return seeds(
        count, first, kinds=kind, members=members, features=features, bounds=bounds, **load
    )


def _disturbed(
    first: int, count: int, protocol: str, features: str = "none", bounds: str = ""
) -> list[Options]:
    """Return short runs with one fault of `sim.faults.reactions`, by default with a long log."""
    load = {"operations_per_s": 20.0, "watchers": 1, **_TIMINGS[protocol]}
    kind, bounds = f"disturbed-{protocol}", bounds or _LONG_LOG
    return seeds(count, first, kinds=kind, members=3, features=features, bounds=bounds, **load)


# Elections and snapshots need several seconds without a further fault.
_TIMINGS = {
    "elections": {"duration_s": 30.0, "interval_s": 4.0},
    "snapshots": {"duration_s": 30.0, "interval_s": 4.0},
    "votes": {"duration_s": 20.0, "interval_s": 3.0},
    "replication": {"duration_s": 14.0, "interval_s": 2.0},
    "member-changes": {"duration_s": 20.0, "interval_s": 2.0},
    "promotions": {"duration_s": 14.0, "interval_s": 1.0},
}
_SHORT_LOG = "snapshot_count=10,snapshot_catchup_entries=2"
_LONG_LOG = "snapshot_count=300,snapshot_catchup_entries=300"
_SMALL_APPENDS = f"{_LONG_LOG},replica.MESSAGE_BYTES_MAX=1"
_WAITING_LANES = "proposal_queue.GUARANTEED_BYTES=3000,proposal_queue.WINDOW_BYTES_MAX=5000"
SUITES = {
    "cluster": Suite(
        "sim.cluster_suite",
        "clients and faults on a cluster, with invariants and history checks",
        ci=(
            *seeds(70, duration_s=30.0, operations_per_s=20.0),
            *_staged(101, "snapshot-with-entries", 3, "none", bounds=_SHORT_LOG),
            *_staged(105, "replaced-while-writing", 5, "none"),
            *_staged(109, "reelected-after-long-tail", 3, "shared-leases", count=1),
            *_staged(113, "outdated-member-change", 4, "none", count=2),
            *_staged(117, "deposed-during-expiry", 3, "v2", count=3),
            *_staged(121, "one-of-two-removed", 2, "none", count=2),
            *_staged(125, "one-of-two-removed", 2, "refused-ports", count=1),
            *_staged(129, "split", 3, "old-credentials,users", count=2, bounds=_SHORT_LOG),
            *_staged(133, "outdated-change-on-leader", 4, "none", count=2),
            # With these runs, each rare situation is expected in at least six runs.
            *_staged(141, "snapshot-with-entries", 3, "none", count=7, bounds=_SHORT_LOG),
            *_staged(151, "replaced-while-writing", 5, "none", count=6),
            *_staged(161, "deposed-during-expiry", 3, "v2", count=7),
            *_staged(171, "bit-rot,misplaced-write", 3, "none", count=4),
            *_staged(181, "two-leave", 4, "none", count=2),
            *_staged(191, "snapshot-overtaken", 3, "none", count=3),
            *_disturbed(201, 6, "elections"),
            *_disturbed(221, 10, "elections", "no-pre-vote"),
            *_disturbed(241, 12, "votes", "no-pre-vote"),
            *_disturbed(261, 8, "replication", bounds=_SMALL_APPENDS),
            *_disturbed(281, 18, "member-changes"),
            *_disturbed(301, 18, "promotions"),
            *_disturbed(321, 9, "snapshots", bounds=_SHORT_LOG),
        ),
        options=(*Options._fields, "history"),
    ),
    "convergence": Suite(
        "sim.convergence.suite",
        "whole servers bootstrap, join and replace members without an operator",
        ci=seeds(9),  # the staged scenarios, and two random runs
        options=("bounds", "history"),
    ),
    "startup": Suite(
        "sim.startup.suite",
        "whole servers on real files check their identity and repair their data",
        ci=seeds(24),
        options=("bounds", "history"),
    ),
    "operations": Suite(
        "sim.startup.operations",
        "whole servers reject an operator's mistakes and unsafe repairs",
        # The last two runs truncate the logs after a few entries.
        ci=(*seeds(30), *seeds(1, 1798838184), *seeds(1, 1798891794)),
        options=("bounds", "history"),
    ),
    "recovery": Suite(
        "sim.startup.recovery",
        "whole servers keep a survivor's writes, and never merge two histories",
        ci=seeds(8),
        options=("bounds", "history"),
    ),
    "catch-up": Suite(
        "sim.startup.catch_up",
        "whole servers send snapshots of both formats while their databases commit",
        ci=seeds(4),
        options=("bounds", "history"),
    ),
    "initial-auth": Suite(
        "sim.initial_auth",
        "a cluster with an initial root password always requires authentication",
        ci=seeds(20),
        options=("bounds",),
    ),
    "permissions": Suite(
        "sim.permissions.suite",
        "every kind of request is allowed exactly if a model of the permissions allows it",
        ci=seeds(2),
        options=("bounds",),
    ),
    "backups": Suite(
        "sim.backups.suite",
        "restores from generated backup histories match a model",
        ci=seeds(30),
        options=("kinds",),
    ),
    "raft": Suite(
        "sim.raft.suite",
        "Raft nodes alone, with reordered messages, crashes and membership changes",
        ci=seeds(80),
        options=("bounds",),
    ),
    "raft-mixed": Suite(
        "sim.raft.mixed_suite",
        "Raft nodes of this version and of petcd 0.6.0 in one group, with upgrades and downgrades",
        ci=seeds(10),
        options=("bounds",),
    ),
    "apply": Suite(
        "sim.apply.suite",
        "replicas apply a log of every kind of entry with identical results",
        ci=seeds(20),
        options=("bounds",),
    ),
    "store": Suite(
        "sim.store.suite",
        "reads, watches and hashes of a store with many index blocks match a model",
        ci=seeds(24),
        options=("bounds",),
    ),
    "failover": Suite(
        "sim.failover",
        "while a quorum lives, every kind of request succeeds at a healthy member, and in order",
        ci=(*seeds(4), *seeds(2, 5, bounds=_WAITING_LANES)),
        options=("bounds",),
    ),
    "bursts": Suite(
        "sim.bursts",
        "thousands of simultaneous requests and leases during a fault",
        ci=seeds(4),
        options=("bounds",),
    ),
    "overload": Suite(
        "sim.overload",
        "a member with a hung disk, too little memory or a long backlog degrades safely",
        ci=seeds(18),
        options=("bounds",),
    ),
    "retention": Suite(
        "sim.retention",
        "automatic compaction keeps its history and the quota through crashes and clock steps",
        ci=seeds(3),
        options=("bounds",),
    ),
    "disks": Suite(
        "sim.disks",
        "a NOSPACE alarm is raised only while no quorum has room on its disks, and clears itself",
        ci=seeds(3),
        options=("bounds",),
    ),
    "recipes": Suite(
        "sim.recipes.suite",
        "the Python client's recipes under faults",
        ci=seeds(2, first=3, duration_s=15.0),
        options=("bounds", "duration_s"),
    ),
    "bit-rot": Suite(
        "sim.bit_rot.suite",
        "a corrupt database file never yields wrong data",
        ci=seeds(40),
        has_real_timeouts=True,
    ),
    "bit-rot-cluster": Suite(
        "sim.bit_rot.cluster_suite",
        "three real processes repair a corrupt database; not deterministic",
        ci=(),  # tests/robustness/test_checksums.py runs it
        has_real_timeouts=True,
    ),
}
