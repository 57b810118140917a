"""The `convergence` suite. Consecutive seeds run the scenarios in rotation."""

from contextlib import closing
from pathlib import Path
from random import Random

from sim.bounds import SERVER_NEEDS, with_bounds
from sim.convergence.cluster import ElasticCluster
from sim.convergence.scenarios import ROTATION, Scenarios
from sim.loop import Schedule
from sim.options import Options
from sim.outcome import Outcome
from sim.startup.suite import LATENCIES_S, scratch_directory, write_logs
from sim.startup.system import simulated_system
from sim.startup.tcp import Network


@with_bounds(lambda _: SERVER_NEEDS)
def run_seed(options: Options, history_path: str = "") -> Outcome:
    """Run one scenario, and write its faults and server logs if a path is given."""
    random, schedule = Random(f"convergence {options.seed}"), Schedule()
    network = Network(schedule, random.choice(LATENCIES_S))
    kind = ROTATION[(options.seed - 1) % len(ROTATION)]
    size, removes_dead = random.choice(kind.sizes), random.random() < kind.removes_dead_chance
    with scratch_directory() as root, simulated_system(schedule, Random(f"system {options.seed}")):
        cluster = ElasticCluster(network, Path(root), random, size=size, removes_dead=removes_dead)
        with closing(cluster), cluster.evidence.automatic.checked_decisions():
            try:
                kind.run(Scenarios(cluster))
                cluster.converge()
            finally:
                if history_path:
                    write_logs(cluster, Path(history_path))
    counts = cluster.evidence.counts
    counts[kind.run.__name__.replace("_", " ")] += 1
    counts["acknowledged writes"] += len(cluster.evidence.acknowledged)
    counts["removals and promotions"] += cluster.evidence.automatic.changes
    return Outcome(options, simulated_s=schedule.now_s, digest=schedule.digest, counts=counts)
