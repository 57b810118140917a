"""The `startup` suite: a cluster bootstraps, and must converge after each of a few incidents."""

import os
import tempfile
from collections.abc import Callable
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from random import Random

from sim.bounds import SERVER_NEEDS, with_bounds
from sim.loop import Schedule
from sim.options import Options
from sim.outcome import Outcome
from sim.startup.cluster import Cluster
from sim.startup.faults import Faults
from sim.startup.system import simulated_system
from sim.startup.tcp import Network
from sim.startup.volume import Volume

# (voters, incidents). The CPU time of an incident grows with the square of the voters.
SHAPES = ((3, 6), (2, 5), (3, 6), (4, 3), (3, 6), (5, 2))
LATENCIES_S = (0.001, 0.001, 0.01)
TERM_BOUNDARIES = (2**7, 2**16, 2**31, 2**32, 2**53, 2**63)
# LMDB's own syncs are real, and cost nothing in a memory file system.
_MEMORY_DIRECTORY = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None


@with_bounds(lambda _: SERVER_NEEDS)
def run_seed(options: Options, history_path: str = "") -> Outcome:
    """Execute one run, and write its faults and server logs if a path is given."""
    random, schedule = Random(f"startup {options.seed}"), Schedule()
    network = Network(schedule, random.choice(LATENCIES_S))
    (size, incidents), is_static = SHAPES[options.seed % len(SHAPES)], random.random() < 0.5
    with (
        scratch_directory() as root,
        simulated_system(schedule, Random(f"system {options.seed}")),
    ):

        def new_cluster() -> Cluster:
            return Cluster(network, Path(root), random, size=size, is_static=is_static)

        old_volumes = _earlier_history(new_cluster()) if is_static else {}
        with closing(new_cluster()) as cluster, cluster.evidence.automatic.checked_decisions():
            try:
                _run(cluster, old_volumes, incidents)
            finally:
                if history_path:
                    write_logs(cluster, Path(history_path))
    counts = cluster.evidence.counts
    return Outcome(options, simulated_s=schedule.now_s, digest=schedule.digest, counts=counts)


def run_cluster(
    run: Callable[[Cluster], None],
    suite: str,
    options: Options,
    history_path: str,
    *,
    size: int,
    is_static: bool,
) -> Outcome:
    """Call `run` with a cluster of empty hosts, and write the server logs if a path is given."""
    random, schedule = Random(f"{suite} {options.seed}"), Schedule()
    network = Network(schedule, random.choice(LATENCIES_S))
    with (
        scratch_directory() as root,
        simulated_system(schedule, Random(f"system {options.seed}")),
        closing(Cluster(network, Path(root), random, size=size, is_static=is_static)) as cluster,
        cluster.evidence.automatic.checked_decisions(),
    ):
        try:
            run(cluster)
        finally:
            if history_path:
                write_logs(cluster, Path(history_path))
    counts = cluster.evidence.counts
    return Outcome(options, simulated_s=schedule.now_s, digest=schedule.digest, counts=counts)


def scratch_directory() -> tempfile.TemporaryDirectory[str]:
    """Return a temporary directory for the volumes of one run."""
    return tempfile.TemporaryDirectory(prefix="petcd-sim-", dir=_MEMORY_DIRECTORY)


def _earlier_history(cluster: Cluster) -> dict[str, Volume]:
    """Run a cluster whose IDs the next static bootstrap repeats, and return its volumes."""
    with closing(cluster):
        cluster.converge()
        cluster.write(cluster.random.choice((0, 6, 6)))
    for host in cluster.hosts:
        host.volume.facts.is_foreign = True
    return {host.name: host.volume for host in cluster.hosts}


def _run(cluster: Cluster, old_volumes: dict[str, Volume], incidents: int) -> None:
    random, hosts, faults = cluster.random, cluster.hosts, Faults(cluster)
    chosen = random.sample(faults.incidents(), incidents)
    faults.disturb(random.choice(hosts))
    cluster.converge()
    for host in hosts:
        host.config = replace(host.config, join=cluster.flags(host.name).join)
    if old_volumes:
        cluster.evidence.counts["old disks"] += 1
        faults.old_disks(random.choice(hosts), old_volumes)
        cluster.converge()
    if random.random() < 0.5:
        term = random.choice(TERM_BOUNDARIES) - random.randint(1, 4)
        for host in hosts:
            host.stop()
            host.volume.raise_term(term)
    cluster.converge()
    for incident in chosen:
        victim = random.choice([*hosts, cluster.leader() or hosts[0]])
        cluster.log.info(incident.__name__, victim=victim.name)
        cluster.evidence.counts[incident.__name__.replace("_", " ")] += 1
        incident(victim)
        cluster.converge()


def write_logs(cluster: Cluster, path: Path) -> None:
    """Write the faults and all server logs in the order of time."""
    logs = [cluster.log, *(host.log for host in cluster.all_hosts)]
    lines = sorted((line for log in logs for line in log.lines), key=lambda x: float(x.split()[0]))
    path.write_text("\n".join(lines) + "\n", encoding="utf-8")
