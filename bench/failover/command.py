"""The command line of `./dev bench failover`, and its output."""

import argparse
from collections.abc import Callable

from bench.failover import busy_host, failed_requests, joining, leader_kills, leadership
from bench.failover.scenario import Scenario, Setup, Skipped
from bench.h2load import LoadFailed
from bench.scenario_options import scenario_options
from testkit.connection import GrpcError
from testkit.servers import ServerFailed

SCENARIOS: dict[str, Scenario] = {
    "kill": leader_kills.kill,
    "requests-kill": failed_requests.requests_kill,
    "requests-freeze": failed_requests.requests_freeze,
    "requests-partition": failed_requests.requests_partition,
    "requests-reset": failed_requests.requests_reset,
    "slow-disk": leadership.slow_disk,
    "preferred-member": leadership.preferred_member,
    "busy-host": busy_host.busy_host,
    "wipe": joining.wipe,
    "grow": joining.grow,
}
SERVERS = ("petcd", "etcd")


def options(arguments: list[str]) -> argparse.Namespace:
    return scenario_options(
        arguments,
        name="failover",
        description="Causes failures in a cluster of petcd and then of etcd, both with the "
        "default timers, and measures the recovery.",
        scenarios=SCENARIOS,
        servers=SERVERS,
        quick_help="use less data and fewer rounds",
    )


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
            figures, targets = await run_one(name, Setup(server, chosen.quick))
            say(f"  {server:5}  {figures}")
            if server == "petcd" and targets:
                missed.append(f"{name} ({', '.join(targets)})")
    if chosen.server != "etcd":
        say("petcd missed: " + "; ".join(missed) if missed else "petcd met every target")
    return 1 if missed else 0
