"""The command line of `./dev bench failover`, and its output."""

import argparse
from collections.abc import Callable

from bench.connection import GrpcError
from bench.failover import busy_host, joining, leader_kills, leadership
from bench.failover.scenario import Scenario, Setup, Skipped
from bench.h2load import LoadFailed
from bench.servers import ServerFailed

SCENARIOS: dict[str, Scenario] = {
    "kill": leader_kills.kill,
    "slow-disk": leadership.slow_disk,
    "preferred-member": leadership.preferred_member,
    "busy-host": busy_host.busy_host,
    "wipe": joining.wipe,
    "grow": joining.grow,
}
SERVERS = {"petcd": "petcd", "etcd": "etcd-3.7"}


def options(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="./dev bench failover",
        description="Causes failures in a cluster of petcd and then of etcd 3.7, both with the "
        "default timers, and measures the recovery. Exits with 1 if petcd misses a target.",
        epilog="scenarios:\n"
        + "\n".join(f"  {name:21}{run.__doc__}" for name, run in SCENARIOS.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("names", nargs="*", metavar="SCENARIO", help="run only these scenarios")
    parser.add_argument("--server", choices=SERVERS, help="benchmark only this server")
    parser.add_argument("--quick", action="store_true", help="use less data and fewer rounds")
    chosen = parser.parse_args(arguments)
    for name in chosen.names:
        if name not in SCENARIOS:
            parser.error(f"no scenario {name!r}; --help lists the scenarios")
    return chosen


async def run_one(name: str, setup: Setup) -> tuple[str, list[str]]:
    """Run a scenario against one server. Return the figures and the missed targets."""
    try:
        result = await SCENARIOS[name](setup)
    except Skipped as reason:
        return f"skipped: {reason}", []
    except (LoadFailed, ServerFailed, GrpcError, OSError, TimeoutError) as error:
        return f"failed: {str(error) or type(error).__name__}", ["failed"]
    return result.figures, [target for target, is_met in result.targets.items() if not is_met]


async def run(chosen: argparse.Namespace, say: Callable[[str], None]) -> int:
    """Run the chosen scenarios, pass each line of output to `say`, and return the exit code."""
    missed: list[str] = []
    for name in chosen.names or SCENARIOS:
        say(f"{name}: {SCENARIOS[name].__doc__}")
        for server in [chosen.server] if chosen.server else SERVERS:
            figures, targets = await run_one(name, Setup(SERVERS[server], chosen.quick))
            say(f"  {server:5}  {figures}")
            if server == "petcd" and targets:
                missed.append(f"{name} ({', '.join(targets)})")
    if chosen.server != "etcd":
        say("petcd missed: " + "; ".join(missed) if missed else "petcd met every target")
    return 1 if missed else 0
