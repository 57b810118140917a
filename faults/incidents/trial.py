"""Draws one incident, runs it, and judges the reports by what really happened."""

import json
import os
import shutil
import signal
import time
from contextlib import suppress
from enum import IntFlag, auto
from functools import partial
from random import Random
from typing import NamedTuple

from faults.incidents.follower import Follower
from faults.incidents.kinds import KINDS, Fault
from faults.incidents.site import NAMES, Host, Json, Setup, Site
from faults.namespaces import fork
from testkit.polling import WaitTimeout, wait_until

# Members notice a silent link after 5 seconds, and probe each other every 4 seconds.
SETTLE_S = 10.0
VERIFICATION_S = 60.0
ROUND_S = 4.0
RECOVERY_S = 200.0
TIMEOUTS = ("--dial-timeout=8s", "--command-timeout=8s")  # The clusters share few CPUs.
HEALTHY_REPORTS = 4
LOAD_WRITES_MIN = 300


class Failure(IntFlag):
    """What went wrong in a trial. This is also the exit code of the trial's process."""

    CRASHED = auto()
    CAUSE_NOT_FIRST = auto()
    HEALTHY_DURING_FAULT = auto()
    NOT_RECOVERED = auto()
    LOST_WRITES = auto()
    UNSAFE_ADVICE = auto()
    FALSE_INCIDENT = auto()


class Incident(NamedTuple):
    """`faults` maps host names to kinds. A power cut also restarts the members without a fault."""

    setup: Setup
    faults: dict[str, str]
    has_power_cut: bool = False

    def __str__(self) -> str:
        on = [name for name, is_on in self.setup._asdict().items() if is_on]
        faults = ",".join(f"{kind}:{name}" for name, kind in self.faults.items()) or "no fault"
        return " ".join([faults, *["power-cut"] * self.has_power_cut, f"({', '.join(on)})"])


def draw(seed: int) -> Incident:
    """Return one to three faults on different hosts. Some copy of each write always survives."""
    random, is_secure = Random(seed), bool(seed % 2)
    kinds = {name: kind for name, kind in KINDS.items() if is_secure or "tls" not in kind.traits}
    faults = {}
    for host in random.sample(NAMES, random.randint(1, 3)):
        name = faults[host] = random.choices(list(kinds), [k.weight for k in kinds.values()])[0]
        if "shared" in KINDS[name].traits:
            kinds = {other: kind for other, kind in kinds.items() if "shared" not in kind.traits}
        elif name == "rolled-back-disk":  # Raft cannot notice that a majority was rolled back.
            del kinds[name]
    traits = " ".join(KINDS[name].traits for name in faults.values())
    has_backup = "backup" in traits or traits.count("data") == len(NAMES) or random.random() < 0.3
    setup = Setup(is_secure, is_secure and random.random() < 0.5, random.random() < 0.5, has_backup)
    if "rolled-back-disk" in faults.values() and traits.count("data") > 1:
        # Without --join, an empty member keeps its ID, and would complete such a majority.
        setup = setup._replace(joins=True)
    return Incident(setup, faults, len(faults) > 1 and random.random() < 0.3)


def _keep_old_copy(site: Site, host: Host) -> None:
    """Only the leader knows what a member has acknowledged, so the victim must be a follower."""
    peer = next(each for each in site.hosts if each is not host)
    site.etcdctl(host, "move-leader", f"{site.status(peer)['header']['member_id']:x}")
    host.send(signal.SIGSTOP)
    shutil.copytree(host.data, host.folder / "old")
    host.send(signal.SIGCONT)
    site.write_everywhere()


def cause(site: Site, incident: Incident) -> list[Fault]:
    """Start the cluster, inject the faults, and give the members time to notice them."""
    victims = {
        host: incident.faults[host.name] for host in site.hosts if host.name in incident.faults
    }
    for host in (host for host, name in victims.items() if name == "corrupt-backup"):
        host.configure(backup_verify_interval="2s")
    site.start()
    for host in (host for host, name in victims.items() if name == "rolled-back-disk"):
        _keep_old_copy(site, host)
    kinds = {host: KINDS[name] for host, name in victims.items()}
    stopped = [host for host, kind in kinds.items() if "stopped" in kind.traits]
    for host in site.hosts if incident.has_power_cut else stopped:
        host.stop(signal.SIGKILL)
    faults = [Fault(kinds[host], host, kinds[host].inject(site, host)) for host in stopped]
    # After a power cut, the majority starts first, so that it decides what the cluster becomes.
    for group in sorted(
        (stopped, [h for h in site.hosts if h not in stopped]), key=len, reverse=True
    ):
        for host in group:
            host.start()
        site.sleep(1.5)
    faults += [
        Fault(k, host, k.inject(site, host)) for host, k in kinds.items() if host not in stopped
    ]
    until_s = time.monotonic() + SETTLE_S
    for host in site.hosts:
        site.write(host, timeout_s=2)
    while time.monotonic() < until_s:
        site.sleep(1.0)
    if "corrupt-backup" in victims.values():  # Two verifications at low priority must finish.
        with suppress(WaitTimeout):
            logs = [host.folder / "log" for host in site.hosts]
            wait_until(
                lambda: any("verification failed" in log.read_text() for log in logs),
                timeout_s=VERIFICATION_S,
                interval_s=1,
            )
    return faults


def _doctor(site: Site) -> Json:
    out = site.petcd("doctor", "-wjson", *TIMEOUTS)[1]
    if not out.startswith("{"):
        print(out)
        return {"verdict": "error", "findings": []}
    report: Json = json.loads(out)
    shown = [f for f in report["findings"] if f["kind"] != "setup"]
    codes = (
        "+" * (f["kind"] != "incident") + f"{f['code']}({f['params'].get('member', '')})"
        for f in shown
    )
    print(time.strftime("%X"), report["verdict"], *codes)
    return report


def _undo(faults: list[Fault], finding: Json) -> bool:
    undone = False
    for fault in faults:
        if fault.undo and fault.is_undone_after(finding):
            print(f"  undoing the fault on {fault.host.name}")
            fault.undo()
            fault.undo, undone = None, True
    return undone


def _lasting(site: Site, faults: list[Fault]) -> str:
    """Return what is still wrong, without asking doctor."""
    if any(fault.undo and "data" not in fault.kind.traits for fault in faults):
        return "a fault was never undone"
    for host in site.hosts:
        if site.missing_keys(host) != []:
            return f"{host.name} does not serve all acknowledged writes"
    if not site.write(site.hosts[0]):
        return "a write fails"
    if site.setup.has_backup and not site.backup_verifies():
        return "the backup fails petcd backup verify"
    return ""


def _is_unsafe(site: Site, steps: list[Json]) -> bool:
    """Whether the steps, followed or not, would leave a write only in data that they set aside."""

    def hosts(text: str) -> set[Host]:
        names = {step["host"] for step in steps if text in step["command"]}
        return {host for host in site.hosts if host.aliases & names}

    if not (moved := hosts("set-aside") - hosts("verify --expect-lost")):
        return False
    sources = hosts("petcd recover") or set(site.hosts) - moved
    kept = [site.backed_up] if hosts("backup restore") else list(map(site.stored_keys, sources))
    return any(site.stored_keys(host).difference(*kept) for host in moved)


def judge_incident(site: Site, incident: Incident) -> Failure:
    faults, failures = cause(site, incident), Failure(0)
    report = _doctor(site)
    if not any(fault.is_named_by(first) for first in report["findings"][:1] for fault in faults):
        print("not a fault:", [first["problem"] for first in report["findings"][:1]])
        failures |= Failure.CAUSE_NOT_FIRST
    follower = Follower(site.hosts, site.client, partial(_undo, faults))
    until_s = time.monotonic() + RECOVERY_S
    while time.monotonic() < until_s:
        if report["verdict"] == "healthy":
            if not (wrong := _lasting(site, faults)):
                return failures
            print("but", wrong)
            failures |= Failure.HEALTHY_DURING_FAULT
        if any(_is_unsafe(site, f["commands"] + f["fallback"]) for f in report["findings"]):
            print("unsafe advice:", json.dumps(report["findings"]))
            failures |= Failure.UNSAFE_ADVICE
        follower.follow(report)
        site.sleep(ROUND_S)
        report = _doctor(site)
    print(site.petcd("doctor", "--skip=auth,tls")[1])
    is_lost = any(site.missing_keys(host) for host in site.hosts)
    return failures | Failure.NOT_RECOVERED | (Failure.LOST_WRITES if is_lost else 0)


def judge_healthy(site: Site) -> Failure:
    """Examine a cluster without faults while `etcdctl check perf` writes to it."""
    site.start()
    load = fork(lambda: len(site.etcdctl(site.hosts[0], "check", "perf")))
    site.wait(lambda: site.status(site.hosts[0])["header"]["revision"] > LOAD_WRITES_MIN)
    kinds = set()
    for _ in range(HEALTHY_REPORTS):
        site.sleep(1.5)
        report = _doctor(site)
        kinds |= {report["verdict"], *(each["kind"] for each in report["findings"])}
    os.kill(load, signal.SIGKILL)
    assert os.WIFSIGNALED(os.waitpid(load, 0)[1]), "the load ended early"
    return Failure(0) if kinds <= {"healthy", "setup"} else Failure.FALSE_INCIDENT
