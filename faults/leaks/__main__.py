"""`./dev soak`: checks that memory, descriptors and threads return to their baseline after a long
series of short connections. The soak test that injects faults is in `faults.soak`.
"""

import argparse
import random
import shutil
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

from faults.leaks.calls import store_data
from faults.leaks.cluster import Member, enable_authentication, running_members
from faults.leaks.connections import CONNECTIONS, UnexpectedResponse
from testkit.servers import ServerFailed, command_of

CPU_CORES = 0.15  # for the members and the load together
PAUSE_S_MAX = 0.5  # the load continues even if idle members use all of CPU_CORES
REPORT_S = 60.0
SETTLE_S = 15.0
# These flags bound the history and the Raft log, whose growth is not a leak.
FLAGS = ("--auto-compaction-retention=1m", "--snapshot-count=200", "--snapshot-catchup-entries=100")

Kinds = Sequence[Sequence[Callable[[Member], None]]]


class Resources(NamedTuple):
    memory_mb: int  # without mapped files
    descriptors: int
    threads: int

    def __str__(self) -> str:
        return f"{self.memory_mb} MB, {self.descriptors} descriptors, {self.threads} threads"


# The allocator retains some free memory, and pools of peer connections and threads grow on demand.
TOLERANCE = Resources(memory_mb=16, descriptors=6, threads=2)


def measure(member: Member) -> Resources:
    """Returns what the member uses now. Raises ServerFailed if it has exited."""
    if member.process is None or member.process.poll() is not None:
        raise ServerFailed(f"member {member.name} has exited: {member.log()}")
    process = Path("/proc") / str(member.process.pid)
    descriptors, threads = (len(list((process / name).iterdir())) for name in ("fd", "task"))
    return Resources(member.usage().anonymous_bytes // 10**6, descriptors, threads)


def report(title: str, members: Sequence[Member]) -> None:
    print(f"{title}: " + "; ".join(f"{one.name} {measure(one)}" for one in members), flush=True)


def cpu_s(members: Sequence[Member]) -> float:
    return time.process_time() + sum(member.usage().cpu_s for member in members)


def run_load(
    members: Sequence[Member], kinds: Kinds, duration_s: float, rng: random.Random
) -> None:
    """Opens random connections, and pauses between them to stay within CPU_CORES."""
    started_s, started_cpu_s, count, report_s = time.monotonic(), cpu_s(members), 0, REPORT_S
    while (elapsed_s := time.monotonic() - started_s) < duration_s:
        ahead_s = (cpu_s(members) - started_cpu_s) / CPU_CORES - elapsed_s
        time.sleep(min(max(ahead_s, 0), PAUSE_S_MAX))
        # Every second connection reads a large value, so that retained buffers are measurable.
        connect = rng.choice(rng.choice(kinds)) if count % 2 else CONNECTIONS["large value"][0]
        connect(rng.choice(members))
        count += 1
        if elapsed_s > report_s:
            report(f"minute {elapsed_s / 60:.0f}", members)
            report_s += REPORT_S
    print(f"{count} connections, {(cpu_s(members) - started_cpu_s) / elapsed_s:.0%} of one core")


def find_leaks(baseline: dict[Member, Resources]) -> list[str]:
    return [
        f"LEAK: member {member.name}: {name} grew from {before} to {after}"
        for member, resources in baseline.items()
        for name, before, after, allowed in zip(
            Resources._fields, resources, measure(member), TOLERANCE, strict=True
        )
        if after > before + allowed
    ]


def soak(program: Sequence[str], kinds: Kinds, duration_s: float, rng: random.Random) -> list[str]:
    """Returns a line for each resource that does not return to its baseline."""
    with running_members(program, *FLAGS) as members:
        store_data(members[0])
        enable_authentication(members)
        for member in members:  # The first use of a feature imports modules and fills caches.
            for variants in kinds:
                variants[0](member)
        baseline = {member: measure(member) for member in members}
        report("baseline", members)
        run_load(members, kinds, duration_s, rng)
        deadline = time.monotonic() + SETTLE_S
        while (leaks := find_leaks(baseline)) and time.monotonic() < deadline:
            time.sleep(1)
        report("end", members)
        return leaks


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(
        prog="./dev soak", description="Check that members release the resources of connections."
    )
    parser.add_argument("--minutes", type=float, default=30, help="duration (default: 30)")
    parser.add_argument("--program", help="petcd's `etcd` program (default: this checkout)")
    parser.add_argument("--seed", type=int, default=2379, help="random seed for the load")
    parser.add_argument(
        "--skip",
        action="append",
        choices=CONNECTIONS,
        metavar="KIND",
        help="omit this kind of connection (repeatable)",
    )
    chosen = parser.parse_args(arguments)
    if chosen.program and shutil.which(chosen.program) is None:
        parser.error(f"--program {chosen.program} is not an executable file")
    program = [chosen.program] if chosen.program else command_of("petcd")
    kinds = [each for name, each in CONNECTIONS.items() if name not in (chosen.skip or ())]
    try:
        failures = soak(program, kinds, chosen.minutes * 60, random.Random(chosen.seed))
    except (ServerFailed, UnexpectedResponse, OSError) as error:
        failures = [f"FAILED: {error}"]
    print("\n".join(failures) or "memory, descriptors and threads are at their baseline")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
