"""`./dev bench proxy`: how much work `etcd grpc-proxy` takes off a petcd member's event loop."""

import argparse
import contextlib
import socket
from collections.abc import Callable
from pathlib import Path
from statistics import median

from bench.loads.setups import KEYS, LOADS, QUICK_KEYS, SOURCE, Load, Target
from testkit.clusters import Cluster, enable_tls, fresh_members
from testkit.go_programs import GoUnavailable, build_go_program
from testkit.polling import wait_until
from testkit.ports import free_port
from testkit.servers import ConfiguredServer, Server, ServerFailed

_LOADS = (LOADS["gets"], LOADS["puts"], Load("Events for 100 connections", "watch", 100, 100))


def options(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="./dev bench proxy",
        description="Measures the CPU time per operation of one petcd member's event loop, with "
        "Go clients that connect with TLS directly, and through petcd's gRPC proxy.",
    )
    parser.add_argument("--quick", action="store_true", help="run one short round on few keys")
    return parser.parse_args(arguments)


def _loop_cpu_s(member: Server) -> float:
    assert member.process is not None
    pid = member.process.pid
    return int(Path(f"/proc/{pid}/task/{pid}/schedstat").read_text().split()[0]) / 1e9


def _accepts(port: int) -> bool:
    with socket.socket() as probe:
        return not probe.connect_ex(("127.0.0.1", port))


async def _compare(say: Callable[[str], None], *, is_quick: bool) -> None:
    keys, rounds, duration_s = (QUICK_KEYS, 1, 0.2) if is_quick else (KEYS, 3, 2.0)
    command = [str(build_go_program(SOURCE)), f"-keys={keys}"]
    [member], port = fresh_members(["petcd"]), free_port()
    url, proxy = enable_tls(member), ConfiguredServer("petcd")
    proxy.flags = (
        *("grpc-proxy", "start", f"--endpoints={url}", "--insecure-skip-tls-verify"),
        *(f"--listen-addr=127.0.0.1:{port}", "--auto-tls", f"--data-dir={proxy.folder}"),
    )
    with contextlib.closing(Cluster([member])) as cluster, contextlib.closing(proxy):
        await cluster.start()
        proxy.spawn()
        wait_until(lambda: _accepts(port), proxy.log)
        urls = (url, f"https://127.0.0.1:{port}")
        targets = [Target(cluster, [each], command, _loop_cpu_s) for each in urls]
        await targets[0].prepare()
        for load in _LOADS:
            runs = [[await each.run(load, duration_s) for each in targets] for _ in range(rounds)]
            direct, proxied = (median(pair[n].cpu_s for pair in runs) * 1e6 for n in (0, 1))
            say(f"| {load.title} | {direct:.1f} µs | {proxied:.1f} µs | {direct / proxied:.1f}x |")


async def run(chosen: argparse.Namespace, say: Callable[[str], None]) -> int:
    """Print a row for each load, and return the exit code."""
    say("| Load | Direct | Through the proxy | Saving |\n| --- | ---: | ---: | ---: |")
    try:
        await _compare(say, is_quick=chosen.quick)
    except (GoUnavailable, ServerFailed) as error:
        say(f"failed: {error}")
        return 1
    return 0
