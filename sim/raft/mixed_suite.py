"""The `raft-mixed` suite: nodes of the current core and of petcd 0.6.0 in one group.

The old nodes get the checks of `sim.raft.ledger`, the checks of what they send, and the liveness
check. The suite needs the repository's history.
"""

from collections import Counter

from sim.bounds import with_bounds
from sim.options import Options
from sim.outcome import Outcome
from sim.raft.process import CurrentProcess, Host, Process
from sim.raft.released import ReleasedProcess
from sim.raft.suite import needs, run_group

# The probability that a restart upgrades or downgrades a node.
VERSION_CHANGE = 0.3


@with_bounds(needs)
def run_seed(options: Options, history_path: str = "") -> Outcome:
    """Execute one run."""
    changes: Counter[str] = Counter()

    def start(host: Host) -> Process:
        is_old = host.ledger.is_old
        if host.id not in is_old:
            # The first two nodes differ, so that every group of several nodes starts mixed.
            is_old[host.id] = not is_old[1] if host.id == 2 else host.rng.random() < 0.5
        elif host.rng.random() < VERSION_CHANGE:
            changes["upgrades" if is_old[host.id] else "downgrades"] += 1
            is_old[host.id] = not is_old[host.id]
        return ReleasedProcess(host) if is_old[host.id] else CurrentProcess(host)

    counts = run_group(options.seed, start)
    return Outcome(options, counts={**counts, **changes})
