"""The `raft` suite: nodes of the current core."""

from collections.abc import Callable
from random import Random

from sim.bounds import BOUNDS, draw_bounds, with_bounds
from sim.options import Options
from sim.outcome import Outcome
from sim.raft.group import Group
from sim.raft.process import CurrentProcess, Host, Process
from sim.raft.schedule import Schedule

STEPS = 8000


def needs(options: Options) -> str:
    """Pin a small window for small appends, because each reordering resends a whole window."""
    drawn = draw_bounds(options)
    is_small = drawn["replica.MESSAGE_BYTES_MAX"] < BOUNDS["replica.MESSAGE_BYTES_MAX"].production
    return "replica.INFLIGHT_MESSAGES_MAX=tiny" if is_small else ""


def run_group(seed: int, start: Callable[[Host], Process]) -> dict[str, int]:
    """Run a group under faults, check that it makes progress after they end, and return counts."""
    group = Group(Random(seed), start)
    Schedule(group).run(STEPS)
    group.recover()
    return {
        "committed entries": group.ledger.commit_max,
        "elections": len(group.ledger.leaders),
        "reads": group.ledger.reads_answered,
        "compacted logs": sum(host.disk.compacted > 0 for host in group.hosts),
    }


@with_bounds(needs)
def run_seed(options: Options, history_path: str = "") -> Outcome:
    """Execute one run."""
    return Outcome(options, counts=run_group(options.seed, CurrentProcess))
