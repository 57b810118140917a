"""Every recipe keeps its invariant and leaks nothing under every hazard.

The table has a cell for each server, hazard, kind of client and recipe. The first test that needs a
cell starts two worker processes, one blocking and one asyncio, which run all recipes through one
occurrence of the hazard. `tests/support/hazards/` has the scenarios and the checks.

To run only some recipes, list them in PETCD_HAZARD_RECIPES, separated by spaces. The blocking
client is interrupted at random times, and at every point of each `__enter__` and `__exit__`. Set
PETCD_HAZARD_FUNCTIONS=. to interrupt it at every point of every function, which takes minutes.
"""

import asyncio
import contextlib
import functools
import inspect
import json
import os
import pkgutil
import re
import secrets
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

import pytest
from external_tools import etcd_kind
from hazards.scenarios import SCENARIOS

import petcd
from petcd.client.aio import recipes
from testkit.clusters import Cluster, fresh_members

SUPPORT = Path(__file__).resolve().parents[1] / "support"
RECIPES = os.environ.get("PETCD_HAZARD_RECIPES", "").split() or list(SCENARIOS)
MODES = ("blocking", "asyncio")
TOKEN_TTL_S = 3
FLAGS = ("--unsafe-no-fsync", "--bcrypt-cost=4")


@contextlib.contextmanager
def expired_token(members) -> Iterator[None]:
    yield
    time.sleep(TOKEN_TTL_S + 0.5)


@contextlib.contextmanager
def frozen_member(members) -> Iterator[None]:
    members[0].process.send_signal(signal.SIGSTOP)
    yield


@contextlib.contextmanager
def outage(members) -> Iterator[None]:
    """The member that the clients use stays up without a quorum, for longer than the TTL."""
    for member in members[1:]:
        member.kill()
    yield
    start_again(members[1:])


@contextlib.contextmanager
def restart(members) -> Iterator[None]:
    for member in members:
        member.kill()
    yield
    start_again(members)


CLUSTER_FAULTS = {
    "expired token": expired_token,
    "frozen member": frozen_member,
    "outage": outage,
    "restart": restart,
}
HAZARDS = ("fork", "cancellation", "interrupt", *CLUSTER_FAULTS)


def endpoints_of(members) -> list[str]:
    return [f"127.0.0.1:{member.port}" for member in members]


def start_again(members) -> None:
    """Returns when every member serves a linearizable read."""
    for member in members:
        member.spawn()
    for endpoint in endpoints_of(members):
        with petcd.Client(endpoint, user="root", password="secret", timeout=60) as client:
            client.get("ready")


class Worker:
    def __init__(self, mode: str, hazard: str, members, log) -> None:
        command = [sys.executable, "-m", "hazards.worker", mode, hazard]
        self.process = subprocess.Popen(
            [*command, ",".join(endpoints_of(members)), *RECIPES],
            cwd=SUPPORT,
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


def run_fault(hazard: str, members, workers: list[Worker], log) -> None:
    for worker in workers:
        ports = worker.wait()
        # On an overloaded machine, a client may have left the first member before the fault.
        has_left = b"failing over" in os.pread(log.fileno(), 1 << 20, 0)
        assert members[0].port in ports or has_left, "no connection to break"
    with CLUSTER_FAULTS[hazard](members):
        for worker in workers:
            worker.resume()
        for worker in workers:
            worker.wait()
    for worker in workers:
        worker.resume()


@contextlib.contextmanager
def cluster_for(server: str, hazard: str) -> Iterator[list]:
    """Yields the members. The first member of three is a follower, and the three have users."""
    kind = "petcd" if server == "petcd" else etcd_kind("3.7")
    cluster = Cluster(fresh_members([kind] * (3 if hazard in CLUSTER_FAULTS else 1), *FLAGS))
    try:
        if hazard == "expired token":  # Unlike a simple token, a JWT expires while it is in use.
            key = cluster.members[0].folder / "key"
            key.write_text(secrets.token_hex())
            options = f"jwt,priv-key={key},sign-method=HS256,ttl={TOKEN_TTL_S}s"
            for member in cluster.members:
                member.flags += (f"--auth-token={options}",)
        asyncio.run(cluster.start())
        leader = asyncio.run(cluster.leader())
        if hazard in CLUSTER_FAULTS:
            with petcd.Client(endpoints_of(cluster.members), timeout=30) as client:
                client.users.add("root", "secret")
                client.users.grant("root", "root")
                client.users.enable()
        yield sorted(cluster.members, key=lambda member: member is leader)
    finally:
        for member in cluster.members:
            member.kill()
        cluster.close()


@functools.cache
def results_of(server: str, hazard: str) -> tuple[dict[str, dict[str, str]], str]:
    """Returns the failure text of each cell by mode, and the workers' log."""
    workers = {}
    with tempfile.TemporaryFile("w+") as log:
        try:
            with cluster_for(server, hazard) as members, contextlib.ExitStack() as stack:
                for mode in MODES:
                    workers[mode] = Worker(mode, hazard, members, log)
                    stack.enter_context(workers[mode].process)
                    stack.callback(workers[mode].process.kill)
                if hazard in CLUSTER_FAULTS:
                    run_fault(hazard, members, list(workers.values()), log)
                for worker in workers.values():
                    worker.wait()
        except Exception as error:  # The cells without a result fail, and do not run again.
            log.write(f"the hazard did not complete: {error!r}")
        log.seek(0)
        return {mode: worker.failures for mode, worker in workers.items()}, log.read()


@pytest.mark.timeout(300)
@pytest.mark.parametrize("recipe", [*RECIPES, "leaks"])
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("hazard", HAZARDS)
@pytest.mark.parametrize("server", ["petcd", "etcd-3.7"])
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
        returned = re.match(r"\w*", str(method.__annotations__.get("return")))[0]
        if name.startswith("_") or "For internal use" in (method.__doc__ or ""):
            continue
        is_stream = returned == "AsyncIterator" and prefix
        if is_stream or hasattr(classes.get(returned), "__aenter__" if prefix else "__init__"):
            if returned in classes or is_stream:
                yield prefix + name
            if returned in classes:
                yield from recipes_of(classes[returned], f"{prefix}{name}.")


def test_every_recipe_of_the_client_is_in_the_table() -> None:
    covered = {name for scenario in SCENARIOS.values() for name in scenario.covers}
    assert {"lease", "watch", *recipes_of(petcd.AsyncClient)} == covered
