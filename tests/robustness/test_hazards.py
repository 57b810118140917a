"""Every recipe keeps its invariant and leaks nothing under every hazard.

The table has a cell for each server, hazard, kind of client and recipe. The first test that needs a
cell starts two worker processes, one blocking and one asyncio, which run all recipes through one
occurrence of the hazard. `tests/support/hazards/` has the scenarios and the checks.

By default, the hazards in `DEFAULT` run. PETCD_HAZARDS=all runs every hazard on both servers.
To run only some recipes, list them in PETCD_HAZARD_RECIPES, separated by spaces. The blocking
client is interrupted at random times, and at every point of each `__enter__` and `__exit__`. Set
PETCD_HAZARD_FUNCTIONS=. to interrupt it at every point of every function, which takes minutes.
"""

import asyncio
import contextlib
import functools
import inspect
import json
import mmap
import os
import pkgutil
import re
import secrets
import subprocess
import sys
import tempfile
import threading
from annotationlib import Format
from collections.abc import Callable, Iterator
from importlib import import_module
from pathlib import Path

import pytest

import petcd
from petcd.client.aio import recipes
from testkit.clusters import Cluster, fresh_members
from testkit.ports import free_ports
from testkit.proxied_cluster import ProxiedCluster
from tests.support.clients.slow_link import SlowLink
from tests.support.harness.external_tools import etcd_kind
from tests.support.hazards import faults
from tests.support.hazards.faults import FAULTS, TOKEN_TTL_S, Site, endpoints_of
from tests.support.hazards.scenarios import SCENARIOS

ROOT = Path(__file__).resolve().parents[2]
RECIPES = os.environ.get("PETCD_HAZARD_RECIPES", "").split() or list(SCENARIOS)
MODES = ("blocking", "asyncio")
FLAGS = ("--unsafe-no-fsync", "--bcrypt-cost=4")
ON_ONE_MEMBER = ("fork", "cancellation", "interrupt", "foreign key")
HAZARDS = (*ON_ONE_MEMBER, *FAULTS)
IN_BOTH = ("expired token", "frozen member", "outage", "restart")
DEFAULT = {
    "petcd": (*ON_ONE_MEMBER, *IN_BOTH, "reset", "partitioned member", "request rate"),
    "etcd-3.7": (*IN_BOTH, "machine sleep"),
}
COLUMNS = [
    (server, hazard)
    for server, hazards in DEFAULT.items()
    for hazard in (HAZARDS if os.environ.get("PETCD_HAZARDS") == "all" else hazards)
]


class Worker:
    def __init__(self, mode: str, hazard: str, members, log, environment) -> None:
        command = [sys.executable, "-m", "tests.support.hazards.worker", mode, hazard]
        self.process = subprocess.Popen(
            [*command, ",".join(endpoints_of(members)), *RECIPES],
            cwd=ROOT,
            env=os.environ | environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=log,
        )
        self.failures: dict[str, str] = {}

    def wait(self) -> list[int]:
        """Collects results until the worker pauses or exits. Returns the ports that it uses."""
        for line in map(json.loads, self.process.stdout):
            if "ports" in line:
                return line["ports"]
            self.failures[line["cell"]] = line["failure"]
        return []

    def resume(self) -> None:
        os.write(self.process.stdin.fileno(), b"\n")


def run_fault(hazard: str, site: Site, workers: list[Worker], log) -> None:
    for worker in workers:
        ports = worker.wait()
        # On an overloaded machine, a client may have left the first member before the fault.
        has_left = b"failing over" in os.pread(log.fileno(), 1 << 20, 0)
        # Only the fault of one member leaves the connections to the other members unaffected.
        members = site.members[:1] if hazard.endswith(" member") else site.members
        affected = site.link.ports if site.link else [member.port for member in members]
        assert set(affected) & set(ports) or has_left, "no connection to break"
    with FAULTS[hazard](site):
        for worker in workers:
            worker.resume()
        for worker in workers:
            worker.wait()
    for worker in workers:
        worker.resume()


@contextlib.contextmanager
def running_proxies(cluster: ProxiedCluster) -> Iterator[Callable[[str], None]]:
    """Starts the cluster, and yields a function that partitions a member from its peers."""

    async def isolate(name: str) -> None:
        for member in cluster.members:
            for link in cluster.network.both(name, member.name):
                link.held = True
        cluster.network.changed()

    def run(work) -> None:
        asyncio.run_coroutine_threadsafe(work, loop).result()

    with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
        loop = runner.get_loop()
        thread = threading.Thread(target=loop.run_forever)
        thread.start()
        try:
            run(cluster.start())
            yield lambda name: run(isolate(name))
        finally:
            run(cluster.network.close())
            loop.call_soon_threadsafe(loop.stop)
            thread.join()


@contextlib.contextmanager
def cluster_for(server: str, hazard: str) -> Iterator[tuple[list, Callable[[str], None] | None]]:
    """Yields the members and `Site.isolate`. Three members have users, and the first follows."""
    kind = "petcd" if server == "petcd" else etcd_kind("3.7")
    members = fresh_members([kind] * (3 if hazard in FAULTS else 1), *FLAGS)
    has_proxies, isolate, stack = hazard == "partitioned member", None, contextlib.ExitStack()
    cluster = ProxiedCluster(members, free_ports(3)) if has_proxies else Cluster(members)
    try:
        if hazard == "expired token":  # Unlike a simple token, a JWT expires while it is in use.
            key = cluster.members[0].folder / "key"
            key.write_text(secrets.token_hex())
            options = f"jwt,priv-key={key},sign-method=HS256,ttl={TOKEN_TTL_S}s"
            for member in cluster.members:
                member.flags += (f"--auth-token={options}",)
        if hazard == "full quota":
            for member in cluster.members:
                member.flags += (f"--quota-backend-bytes={faults.QUOTA_BYTES}",)
        if has_proxies:
            isolate = stack.enter_context(running_proxies(cluster))
        else:
            asyncio.run(cluster.start())
        leader = asyncio.run(cluster.leader())
        if hazard == "reset":
            asyncio.run(faults.advance_revision(cluster.members))
        if hazard in FAULTS:
            faults.enable_authentication(cluster.members)
        yield sorted(cluster.members, key=lambda member: member is leader), isolate
    finally:
        for member in cluster.members:
            member.kill()
        stack.close()
        cluster.close()


def site_for(
    hazard: str, members, isolate, stack: contextlib.ExitStack
) -> tuple[Site, dict[str, str]]:
    """Returns the site, and the environment that describes the site to the workers."""
    path = members[0].folder / "slept"
    path.write_bytes(bytes(8))
    with path.open("r+b") as file:
        site = Site(members, None, stack.enter_context(mmap.mmap(file.fileno(), 8)), isolate)
    if hazard != "latency":
        return site, {"HAZARD_SLEPT": str(path)}
    site.link = SlowLink(*(member.port for member in members))
    stack.callback(site.link.close)
    return site, {"HAZARD_LINK": ",".join(site.link.endpoints)}


@functools.cache
def results_of(server: str, hazard: str) -> tuple[dict[str, dict[str, str]], str]:
    """Returns the failure text of each cell by mode, and the workers' log."""
    workers = {}
    with tempfile.TemporaryFile("w+") as log:
        try:
            with cluster_for(server, hazard) as (members, isolate), contextlib.ExitStack() as stack:
                site, environment = site_for(hazard, members, isolate, stack)
                for mode in MODES:
                    workers[mode] = Worker(mode, hazard, members, log, environment)
                    site.workers.append(workers[mode].process)
                    stack.enter_context(workers[mode].process)
                    stack.callback(workers[mode].process.kill)
                if hazard in FAULTS:
                    run_fault(hazard, site, list(workers.values()), log)
                for worker in workers.values():
                    worker.wait()
        except Exception as error:  # The cells without a result fail, and do not run again.
            log.write(f"the hazard did not complete: {error!r}")
        log.seek(0)
        return {mode: worker.failures for mode, worker in workers.items()}, log.read()


@pytest.mark.timeout(300)
@pytest.mark.parametrize("recipe", [*RECIPES, "leaks"])
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize(("server", "hazard"), COLUMNS)
def test_a_recipe_survives_a_hazard(server: str, hazard: str, mode: str, recipe: str) -> None:
    failures, log = results_of(server, hazard)
    if failure := failures.get(mode, {}).get(recipe, "the worker did not finish this cell"):
        print(log[-8000:])
        pytest.fail(failure, pytrace=False)


def recipes_of(owner: type, prefix: str = "") -> Iterator[str]:
    """Yields the public methods of `owner` that return a recipe or a stream, and theirs in turn."""
    modules = pkgutil.iter_modules(recipes.__path__, f"{recipes.__name__}.")
    classes = {
        name: value
        for module in modules
        for name, value in vars(import_module(module.name)).items()
        if inspect.isclass(value) and value.__module__ == module.name
    }
    for name, method in inspect.getmembers(owner, inspect.isfunction):
        annotations = inspect.get_annotations(method, format=Format.STRING)
        returned = re.match(r"\w*", str(annotations.get("return")))[0]
        if name.startswith("_") or "For internal use" in (method.__doc__ or ""):
            continue
        is_stream = returned == "AsyncIterator" and prefix and name != "jobs"  # A finite listing.
        if is_stream or hasattr(classes.get(returned), "__aenter__" if prefix else "__init__"):
            if returned in classes or is_stream:
                yield prefix + name
            if returned in classes:
                yield from recipes_of(classes[returned], f"{prefix}{name}.")


def test_every_recipe_of_the_client_is_in_the_table() -> None:
    covered = {name for scenario in SCENARIOS.values() for name in scenario.covers}
    assert {"lease", "watch", *recipes_of(petcd.AsyncClient)} == covered
