"""Draws the bounds of the server's data path from the seed, as FoundationDB draws its knobs.

A bound is a batch size, a step size, a threshold or an in-flight limit. With production's values, a
small load stays on the common path. Each run draws a share from `TINY_SHARES`, and makes each bound
tiny with that probability. `with_bounds` does this for a suite, and `applied_bounds` for a test.
Outside of both, all bounds have production's values.

A bound is a module constant, which the run replaces. The constant must therefore not be `Final`,
which mypyc inlines, and no code may copy it on import. Other modules read it as `module.NAME`.
`sim/fixed_bounds.toml` lists the constants that no run varies.

Pins replace the draw. They are separated by commas, and a later pin overrides an earlier one:

    production, tiny        for all bounds that have no pin of their own
    NAME=production         also NAME=tiny, or NAME=NUMBER
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import wraps
from importlib import import_module
from math import inf
from random import Random
from typing import NamedTuple, Protocol

from petcd.core.mvcc.key_map import SHARDS
from petcd.server.config.settings import ServerConfig, default_config
from sim.options import Options
from sim.outcome import Outcome

PRODUCTION, TINY = "production", "tiny"
TINY_SHARES = (0.0, 0.3, 0.5, 0.5, 0.7, 0.9)
_DEFAULTS = default_config("/")


@dataclass
class Settings:
    """The bounds that a member gets from its configuration, and not from a constant."""

    snapshot_count: int = _DEFAULTS.snapshot_count
    snapshot_catchup_entries: int = _DEFAULTS.snapshot_catchup_entries
    backend_batch_limit: int = _DEFAULTS.backend_batch_limit
    fragment_bytes: int = _DEFAULTS.message_bytes_max
    # Production's 64 MB are too slow to simulate, and few runs fill this size either.
    segment_bytes: int = 64 << 10


SETTINGS = Settings()
# The tiny values of each bound, by its module in `petcd`.
TINY_VALUES: dict[str, dict[str, tuple[int, ...]]] = {
    "settings": {
        "snapshot_count": (2, 5, 10, 10, 30, 300),
        "snapshot_catchup_entries": (1, 2, 2, 10),
        "backend_batch_limit": (1, 5),
        "fragment_bytes": (120,),  # one or two events
        "segment_bytes": (2048, 4096, 16 << 10),
    },
    "base.steps": {
        "STEP_ITEMS": (1, 3, 20),
        "STEP_KEYS": (3, 7, 20, 50),
        "STEP_ROWS": (1, 1, 2, 3, 20),
        "STEP_REQUESTS": (2, 3, 8),
        "STEP_BYTES": (1, 100, 2000),
    },
    "core.lease.attached_keys": {"LIST_KEYS_MAX": (2, 10)},
    "core.lease.lessor": {"EXAMINED_MAX": (3, 10), "CHECKPOINT_INTERVAL_S": (1,)},
    "core.member.apply": {"REMEMBERED_BYTES_MAX": (0, 5000)},
    "core.member.unapplied_leases": {"ENTRIES_MAX": (1, 4), "BYTES_MAX": (1, 200)},
    "core.member.v2.watch": {"SEARCH_WORK_MIN": (0, 2)},
    "core.mvcc.compaction": {"KEY_ROWS_MAX": (1, 3), "HASHES_MAX": (1, 2)},
    "core.mvcc.history": {"EXTRA_ROWS": (0, 1), "FOUND_MAX": (2, 8)},
    "core.mvcc.key_map": {"SAMPLE_SHARDS": (SHARDS,), "SAMPLE_SHARE": (1,)},
    "core.mvcc.key_queue": {"BLOCK_KEYS": (1, 5)},
    "core.mvcc.loading": {"CHUNK_ROWS": (1, 7)},
    "core.mvcc.range": {"FEW_KEYS": (2, 5)},
    "core.mvcc.row_sums": {"BLOCK_ROWS": (2, 4, 8), "SCAN_BLOCKS": (2, 3)},
    "core.mvcc.sorted_keys": {
        "RUN_KEYS": (8, 16, 16, 32),
        "GROUP_RUNS": (2, 3),
        "BATCH_RUNS": (2, 3),
        "FEW_KEYS": (1, 4),
    },
    "core.mvcc.turnover": {"RECORDS_MAX": (4, 30, 300)},
    "core.mvcc.txn_response": {"JOINED_BYTES_MAX": (0, 50)},
    "core.mvcc.walk": {"FEW_KEYS": (2, 5)},
    "core.mvcc.watch.delivery": {
        "HITS_MAX": (1, 3, 20),
        "COMPLETE_FREE_BYTES": (0, 200),
        "UNFINISHED_FREE_BYTES": (0, 200),
    },
    "core.mvcc.watch.events": {
        "EVENTS_BYTES_MAX": (1, 300),
        "CHUNK_EVENTS": (1, 3),
        "CHUNK_BYTES": (1, 200),
        "CACHED_BYTES_MAX": (0, 200),
    },
    "core.mvcc.watch.hub": {"SEARCH_WORK_MIN": (1, 8), "SEARCH_ROWS": (1,), "SEARCHES_MAX": (1, 2)},
    "core.mvcc.watch.output": {
        "FLUSH_BYTES": (1, 200),
        "CHUNKS_PER_STEP": (1,),
        "BACKLOG_MAX": (1, 4),
    },
    "core.mvcc.watch.ranges": {"PREFIX_LENGTHS_MAX": (0, 1)},
    "core.raft.replica": {"MESSAGE_BYTES_MAX": (1, 1, 300), "INFLIGHT_MESSAGES_MAX": (2, 4, 16)},
    "server.cycle.applying": {"PAUSED_MAX": (2, 20)},
    "server.cycle.leadership_transfer": {"KEPT_MAX": (1, 3), "KEPT_BYTES_MAX": (200,)},
    "server.cycle.linear_reads": {"ASKING_MAX": (1, 2)},
    "server.cycle.mailbox": {"INBOX_MAX": (8, 30), "FORWARDED_MAX": (2, 4)},
    "server.cycle.pending_requests": {"PENDING_MAX": (40, 100)},
    "server.cycle.proposal_queue": {
        "GUARANTEED_BYTES": (1, 3000),
        "PAUSED_BYTES": (0, 1200),
        "WINDOW_BYTES_MAX": (1, 5000),
        "BATCH_PROPOSALS_MAX": (1, 2, 5),
        "BATCH_BYTES_MAX": (1, 200),
    },
    "server.cycle.raft_cycles": {"GATHERED_PROPOSALS": (0, 5)},
    "server.durability.committer": {
        "COMMIT_BYTES": (1, 2000),
        "BACKLOG_BYTES": (0, 2000),
        "WORTHWHILE_BYTES": (1, 2000),
    },
    "server.durability.reserves": {"CHECKS_MAX": (1, 3)},
    "server.durability.wal_truncation": {
        "SPAN_BYTES": (500, 4000),
        "SPAN_BYTES_MIN": (500,),
        "KEPT_BYTES": (0, 500),
    },
    "server.peers.rafthttp.pipeline": {"IN_FLIGHT_MAX": (1,), "QUEUED_MAX": (2, 8)},
    "server.peers.rafthttp.snapshot_sink": {"WAITING_BYTES_MAX": (1, 4096)},
    "server.peers.rafthttp.snapshot_upload": {
        "CHUNK_BYTES": (1000, 4096),
        "STALL_MAX_S": (5,),
        "RESPONSE_TIMEOUT_S": (5,),
    },
    "server.peers.renewal_batches": {"IN_FLIGHT_MAX": (1, 1, 2)},
    "server.snapshots.catch_up_window": {"BASE_BYTES": (0, 2000), "READ_ENTRIES": (1, 3)},
    "server.snapshots.sender": {"IN_FLIGHT_MAX": (1, 2), "TRIES_OF_A_BODY_MAX": (1, 2)},
    "server.timers": {"REVOKES_MAX": (3, 10), "CHECKPOINTS_MAX": (2, 20)},
    "storage.snapshots.page_copy": {"DATA_BYTES_MIN": (0,), "SIZE_RATIO_MAX": (10**6,)},
    "storage.wal.scrubbing": {"STEP_BYTES": (300, 4096)},
}
# Factors on the probability of a tiny value. A snapshot needs two tiny bounds at once. Tiny limits
# on admission keep the load from reaching the other bounds.
WEIGHTS = {
    "snapshot_count": 1.5,
    "snapshot_catchup_entries": 1.5,
    "pending_requests.PENDING_MAX": 0.25,
    "proposal_queue.GUARANTEED_BYTES": 0.4,
}
DEFAULT_PINS = (
    # The whole index is its own sample. Otherwise its blocks depend on the process's hash seed.
    "key_map.SAMPLE_SHARDS=tiny,key_map.SAMPLE_SHARE=tiny",
    # A copy of a forwarded batch is applied again if this many other batches have overtaken it.
    # Only a run whose copies directly follow their originals may lower the limit.
    "mailbox.FORWARDED_MAX=production",
)
# With this pin, only --snapshot-count decides when a small log is truncated.
WHOLE_LOG_NEEDS = "wal_truncation.SPAN_BYTES=production"
# Otherwise a host that dies during a snapshot upload counts as alive for longer than a run lasts.
SERVER_NEEDS = "snapshot_upload.STALL_MAX_S=tiny,snapshot_upload.RESPONSE_TIMEOUT_S=tiny"


class Bound(NamedTuple):
    """The attribute `name` of `owner`, which is a module or `SETTINGS`."""

    owner: object
    name: str
    production: int
    tiny: tuple[int, ...]


def _load_bounds() -> dict[str, Bound]:
    bounds = {}
    for path, values in TINY_VALUES.items():
        owner = SETTINGS if path == "settings" else import_module(f"petcd.{path}")
        prefix = "" if owner is SETTINGS else path.rpartition(".")[2] + "."
        for name, tiny in values.items():
            assert prefix + name not in bounds, (path, name)
            bounds[prefix + name] = Bound(owner, name, getattr(owner, name), tiny)
    return bounds


# By the name that pins use, such as `snapshot_count` or `steps.STEP_ROWS`.
BOUNDS = _load_bounds()


def draw_bounds(options: Options, needs: str = "") -> dict[str, int]:
    """Return the value of each bound. `needs` has a suite's pins, which `options` can override.

    Raises:
        ValueError: A pin is invalid.
    """
    share, pins = Random(f"bounds {options.seed}").choice(TINY_SHARES), {}
    for pin in filter(None, ",".join((*DEFAULT_PINS, needs, options.bounds)).split(",")):
        name, _, value = pin.partition("=")
        if pin in (PRODUCTION, TINY):
            share = inf if pin == TINY else 0.0
        elif name not in BOUNDS:
            raise ValueError(f"no such bound: {name}; sim/bounds.py lists the bounds")
        elif value in (PRODUCTION, TINY) or value.isdecimal():
            pins[name] = value
        else:
            raise ValueError(f"the bound {name} must be a number, {PRODUCTION} or {TINY}")
    drawn = {}
    for name, bound in BOUNDS.items():
        random = Random(f"{name} {options.seed}")  # a new bound changes no other bound
        chance = share * WEIGHTS.get(name, 1.0)
        value = pins.get(name, TINY if random.random() < chance else PRODUCTION)
        named = {PRODUCTION: bound.production, TINY: random.choice(bound.tiny)}
        drawn[name] = named[value] if value in named else int(value)
    return drawn


def pins_of(drawn: Mapping[str, int]) -> str:
    """Return the pins that give these values with any seed."""
    changed = [f"{name}={n}" for name, n in drawn.items() if n != BOUNDS[name].production]
    return ",".join((PRODUCTION, *changed))


@contextmanager
def applied_bounds(options: Options, needs: str = "") -> Iterator[dict[str, int]]:
    """Apply a run's bounds. A store or a member must be created and used within the context."""
    drawn = draw_bounds(options, needs)
    before = [(each.owner, each.name, getattr(each.owner, each.name)) for each in BOUNDS.values()]
    try:
        for name, bound in BOUNDS.items():
            setattr(bound.owner, bound.name, drawn[name])
        yield drawn
    finally:
        for owner, name, value in before:
            setattr(owner, name, value)


class RunSeed(Protocol):
    """The function that executes one run of a suite."""

    def __call__(self, options: Options, history_path: str = "") -> Outcome:
        """Execute the run."""


def with_bounds(needs: Callable[[Options], str] = lambda _: "") -> Callable[[RunSeed], RunSeed]:
    """Make a suite's `run_seed` apply and report its bounds. `needs` returns a run's pins."""

    def decorate(run_seed: RunSeed) -> RunSeed:
        @wraps(run_seed)
        def run(options: Options, history_path: str = "") -> Outcome:
            with applied_bounds(options, needs(options)) as drawn:
                line = f"bounds: {pins_of(drawn)}"
                try:
                    outcome = run_seed(options, history_path)
                except BaseException as error:
                    error.add_note(line)  # the report shows the end of the traceback
                    raise
            return outcome._replace(description=f"{outcome.description}\n{line}".lstrip())

        return run

    return decorate


def at_production(*names: str) -> str:
    """Return the pins that keep these bounds at production's values."""
    return ",".join(f"{name}={PRODUCTION}" for name in names)


def truncates_early() -> bool:
    """Whether a few hundred entries can make a member truncate its log, and so send snapshots."""
    bounds = (BOUNDS["snapshot_count"], BOUNDS["wal_truncation.SPAN_BYTES"])
    return any(getattr(each.owner, each.name) < each.production for each in bounds)


def with_bound_flags(config: ServerConfig) -> ServerConfig:
    """Return `config` with the current values of the bounds that are flags."""
    return replace(
        config,
        snapshot_count=SETTINGS.snapshot_count,
        snapshot_catchup_entries=SETTINGS.snapshot_catchup_entries,
        backend_batch_limit=SETTINGS.backend_batch_limit,
    )
