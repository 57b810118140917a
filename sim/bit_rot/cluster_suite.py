"""The `bit-rot-cluster` suite."""

import asyncio

from sim.bit_rot.cluster import run_cluster
from sim.bit_rot.suite import outcome_of
from sim.options import Options
from sim.outcome import Outcome


def run_seed(options: Options, history_path: str = "") -> Outcome:
    """Start three members, and corrupt one database until its member repairs it."""
    results: dict[int, str] = {}
    asyncio.run(run_cluster(range(options.seed, options.seed + 1), results.__setitem__))
    return outcome_of(options, results[options.seed])
