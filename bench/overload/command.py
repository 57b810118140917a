"""The command line of `./dev bench overload`, and its table of results."""

import argparse
from collections.abc import Callable

from bench.overload import tenants
from bench.overload.floods import FLOODS
from bench.overload.scenarios import REQUESTS
from bench.overload.trial import Skipped, Trial
from bench.scenario_options import scenario_options
from testkit.clusters import running_cluster
from testkit.connection import GrpcError
from testkit.servers import ServerFailed

SCENARIOS = REQUESTS | FLOODS | {"tenant": tenants.tenant}
SERVERS = ("petcd", "etcd")
QUICK_SCALE = 0.05
STALL_MAX_S = 0.05
GROWTH_BYTES_MAX = 256_000_000
RATE_KEPT_MIN = 0.9
HEADING = (
    f"{'':7}{'took':>8}{'stall':>9}{'get max':>9}{'put p99':>9}{'put max':>9}{'memory':>9}"
    f"{'elections':>11}  lease"
)


def options(arguments: list[str]) -> argparse.Namespace:
    return scenario_options(
        arguments,
        name="overload",
        description="Overloads a three-member cluster of petcd and then of etcd, and measures "
        "what other clients experience.",
        scenarios=SCENARIOS,
        servers=SERVERS,
        quick_help="use a twentieth of the load",
    )


def misses(name: str, trial: Trial) -> list[str]:
    """Return the targets that the server missed in a scenario."""
    seen = trial.observed
    has_exited = any(
        m.process is None or m.process.poll() is not None for m in trial.cluster.members
    )
    checks = {
        "a member exited": has_exited,
        "election": trial.elections > 0,
        "lease lost": seen.is_lease_lost,
        "stall": seen.stall_s >= STALL_MAX_S,
        "memory": name == "many-lists" and seen.memory_growth_bytes >= GROWTH_BYTES_MAX,
        "failed calls": "delete" in name and name in REQUESTS and seen.failed_calls > 0,
        "rate": trial.rate_kept is not None and trial.rate_kept < RATE_KEPT_MIN,
        "probe": "no response" in trial.note,
        "an error without a reason": "NO MESSAGE" in trial.note or "lost" in trial.note,
    }
    return [target for target, is_missed in checks.items() if is_missed]


def row(server: str, trial: Trial) -> str:
    if trial.rate_kept is not None:
        return f"  {server:5}  {trial.note}"
    seen = trial.observed
    times_s = (seen.stall_s, seen.get_max_s, seen.put_p99_s, seen.put_max_s)
    failed = f" ({seen.failed_calls} calls of the observer failed)" if seen.failed_calls else ""
    return (
        f"  {server:5}{trial.took_s:6.1f} s"
        + "".join(f"{time_s * 1e3:6.0f} ms" for time_s in times_s)
        + f"{seen.memory_growth_bytes / 1e6:+6.0f} MB{trial.elections:11}  "
        + f"{'LOST' if seen.is_lease_lost else 'kept'}   {trial.note}{failed}"
    )


async def run_one(name: str, server: str, scale: float) -> tuple[str, list[str]]:
    """Run a scenario on a new cluster. Return its row of the table and the missed targets."""
    flags = tenants.FLAGS if (name, server) == ("tenant", "petcd") else ()
    try:
        async with running_cluster([server] * 3, *flags) as cluster:
            trial = Trial(cluster, await cluster.leader(), scale)
            await SCENARIOS[name](trial)
            return row(server, trial), misses(name, trial)
    except Skipped as reason:
        return f"  {server:5}  skipped: {reason}", []
    except (ServerFailed, GrpcError, OSError, TimeoutError) as error:
        return f"  {server:5}  failed: {str(error) or type(error).__name__}", ["failed"]


async def run(chosen: argparse.Namespace, say: Callable[[str], None]) -> int:
    """Run the chosen scenarios, pass each line of the table to `say`, and return the exit code."""
    missed: list[str] = []
    say(HEADING)
    for name in chosen.names or SCENARIOS:
        say(f"{name}: {SCENARIOS[name].__doc__}")
        for server in [chosen.server] if chosen.server else SERVERS:
            line, targets = await run_one(name, server, QUICK_SCALE if chosen.quick else 1.0)
            say(line)
            if server == "petcd" and targets:
                missed.append(f"{name} ({', '.join(targets)})")
    if chosen.server != "etcd":
        say("petcd missed: " + "; ".join(missed) if missed else "petcd met every target")
    return 1 if missed else 0
