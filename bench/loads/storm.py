"""`./dev bench storm`: all clients of a killed member reconnect to the other members at once."""

import argparse
from collections.abc import Callable
from statistics import median

from bench.loads.setups import KEYS, QUICK_KEYS, SETUPS, SOURCE, Storm, running_target
from testkit.go_programs import GoUnavailable, build_go_program
from testkit.servers import ServerFailed, real_version

CLIENTS, QUICK_CLIENTS = 1_000, 20
SHARE_MAX = 0.5
"""The target for petcd's time, as a share of etcd's."""
VICTIMS = {"leader": 0, "follower": 1}


def options(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="./dev bench storm",
        description=f"{CLIENTS:,} Go clients with TLS each hold a lease and a watch. Their member "
        "is killed, and they connect to the other two members, log in, list 200 keys and resume.",
    )
    parser.add_argument("--kill", choices=VICTIMS, help="the member to kill (default: both cases)")
    parser.add_argument("--server", choices=("petcd", "etcd"), help="measure only this server")
    parser.add_argument(
        "--repeat", type=int, metavar="N", choices=range(1, 100), help="rounds (default: 3)"
    )
    parser.add_argument("--quick", action="store_true", help="run one round with few clients")
    return parser.parse_args(arguments)


async def _measure(kind: str, victim: str, *, is_quick: bool) -> Storm:
    keys, clients = (QUICK_KEYS, QUICK_CLIENTS) if is_quick else (KEYS, CLIENTS)
    async with running_target(kind, SETUPS["production"], build_go_program(SOURCE), keys) as target:
        return await target.storm(VICTIMS[victim], clients)


async def run(chosen: argparse.Namespace, say: Callable[[str], None]) -> int:
    """Print a row for each case and server. The exit code is 1 if petcd misses its target."""
    say("| Killed | Server | All served | Leases lost | Worst latency | Members' CPU |")
    say("| --- | --- | ---: | ---: | ---: | ---: |")
    missed = []
    for victim in [chosen.kill] if chosen.kill else VICTIMS:
        kinds = [chosen.server] if chosen.server else ["petcd", "etcd"]
        runs: dict[str, list[Storm]] = {kind: [] for kind in kinds}
        try:
            for kind in kinds * (chosen.repeat or (1 if chosen.quick else 3)):
                runs[kind].append(await _measure(kind, victim, is_quick=chosen.quick))
        except (GoUnavailable, ServerFailed) as error:
            say(f"failed: {error}")
            return 1
        served_s = {kind: median(each.served_s for each in runs[kind]) for kind in kinds}
        for kind, some in runs.items():
            say(
                f"| {victim.title()} | {kind if kind == 'petcd' else f'etcd {real_version()}'} "
                f"| {served_s[kind]:.1f} s | {sum(each.leases_lost for each in some)} "
                f"| {median(each.worst_s for each in some):.2f} s "
                f"| {median(each.cpu_s for each in some):.1f} s |"
            )
        if any(each.leases_lost for each in runs.get("petcd", ())):
            missed.append(f"no lost lease ({victim})")
        if len(kinds) > 1 and served_s["petcd"] > SHARE_MAX * served_s["etcd"]:
            missed.append(f"half of etcd's time ({victim})")
    if missed or not chosen.server:
        say("petcd missed: " + "; ".join(missed) if missed else "petcd met every target")
    return int(bool(missed))
