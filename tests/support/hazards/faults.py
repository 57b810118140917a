"""The faults of a cluster, a network or a machine. Each lasts until the workers have checked it."""

import asyncio
import contextlib
import mmap
import os
import shutil
import signal
import struct
import subprocess
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

import petcd
from tests.support.clients.slow_link import SlowLink
from tests.support.hazards.scenario import TTLS

TOKEN_TTL_S = 3
QUOTA_BYTES = 8 << 20
REVISIONS_BEFORE_RESET = 1500
"""A plain watch or a subscription notices a reset only while the cluster is below its revision."""


@dataclass
class Site:
    """What a fault acts on. The workers subtract the seconds in `slept` from `time.monotonic`."""

    members: list
    link: SlowLink | None
    slept: mmap.mmap
    isolate: Callable[[str], None] | None
    workers: list[subprocess.Popen] = field(default_factory=list)


def endpoints_of(members) -> list[str]:
    return [f"127.0.0.1:{member.port}" for member in members]


def as_root(members) -> petcd.Client:
    return petcd.Client(endpoints_of(members), user="root", password="secret", timeout=60)


def enable_authentication(members) -> None:
    with petcd.Client(endpoints_of(members), timeout=60) as client:
        client.roles.add("app")
        client.roles.grant("app", "readwrite", prefix="")
        for name in ("root", "app"):
            client.users.add(name, "secret")
            client.users.grant(name, name)
        client.users.enable()


async def advance_revision(members) -> None:
    async with petcd.AsyncClient(endpoints_of(members), timeout=60) as client:
        await asyncio.gather(*(client.put("old", "") for _ in range(REVISIONS_BEFORE_RESET)))


def start_again(members) -> None:
    """Returns when every member serves a linearizable read."""
    for member in members:
        member.spawn()
    for member in members:
        with as_root([member]) as client:
            client.get("ready")


def expired_token(site: Site) -> Iterator[None]:
    yield
    time.sleep(TOKEN_TTL_S + 0.5)


def frozen_member(site: Site) -> Iterator[None]:
    site.members[0].process.send_signal(signal.SIGSTOP)
    yield


def partitioned_member(site: Site) -> Iterator[None]:
    """The clients still reach the first member, but its peers do not."""
    site.isolate(site.members[0].name)
    yield


def lost_quorum(site: Site) -> Iterator[None]:
    """The member that the clients use stays up. In an "outage", this lasts longer than the TTL."""
    for member in site.members[1:]:
        member.kill()
    yield
    start_again(site.members[1:])


def restart(site: Site) -> Iterator[None]:
    for member in site.members:
        member.kill()
    yield
    start_again(site.members)


def reset(site: Site) -> Iterator[None]:
    """The cluster returns with the same IDs, but without its keys, leases and users."""
    for member in site.members:
        member.kill()
        shutil.rmtree(member.folder / "data")
    yield
    start_again(site.members)


def latency(site: Site) -> Iterator[None]:
    """A round trip to any member takes a third of the TTL, and longer than the ping timeout."""
    site.link.set_round_trip(TTLS["latency"] / 3)
    yield
    site.link.set_round_trip(0)


def denial(site: Site) -> Iterator[None]:
    with as_root(site.members) as root:
        root.users.revoke("app", "app")
        yield
        root.users.grant("app", "app")


def full_quota(site: Site) -> Iterator[None]:
    with as_root(site.members) as root:
        while not root.maintenance.alarms():
            with contextlib.suppress(petcd.errors.ResourceExhausted, petcd.errors.OutcomeUnknown):
                root.put("filler", "x" * (1 << 20))
        yield
        root.compact(root.delete("filler").revision, physical=True)
        for endpoint in endpoints_of(site.members):
            root.maintenance.defragment(endpoint)
        for alarm in root.maintenance.alarms():
            root.maintenance.disarm(alarm)


def machine_sleep(site: Site) -> Iterator[None]:
    """The workers stop for longer than the TTL, and their monotonic clock omits that time."""
    for worker in site.workers:
        worker.send_signal(signal.SIGSTOP)
        os.waitpid(worker.pid, os.WUNTRACED)
    seconds = TTLS["machine sleep"] + 2
    time.sleep(seconds)
    struct.pack_into("d", site.slept, 0, seconds)
    for worker in site.workers:
        worker.send_signal(signal.SIGCONT)
    yield


FAULTS = {
    fault.__name__.replace("_", " "): contextlib.contextmanager(fault)
    for fault in (
        *(expired_token, frozen_member, partitioned_member, restart, lost_quorum, reset),
        *(latency, denial, full_quota, machine_sleep),
    )
} | dict.fromkeys(("outage", "request rate"), contextlib.contextmanager(lost_quorum))
