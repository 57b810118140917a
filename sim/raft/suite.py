"""The `raft` suite."""

from sim.options import Options
from sim.outcome import Outcome
from sim.raft.group import Group

STEPS = 25_000


def run_seed(options: Options, history_path: str = "") -> Outcome:
    """Run a group under faults, and check that it makes progress after they end."""
    group = Group(options.seed)
    group.run(STEPS)
    group.heal()
    counts = {
        "committed entries": len(group.committed),
        "elections": group.invariants.leaders_seen,
        "reads": group.reads_answered,
        "compacted logs": sum(node.disk.first_index() > 2 for node in group.nodes.values()),
    }
    return Outcome(options, counts=counts)
