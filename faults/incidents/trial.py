"""Draws one incident, runs it, and judges the reports by what really happened."""

import json
import time
from enum import IntFlag, auto
from functools import partial
from random import Random
from typing import NamedTuple

from faults.incidents.falsehoods import falsehoods
from faults.incidents.follower import Follower
from faults.incidents.kinds import GENERATED, KINDS, REPORTED, Fault
from faults.incidents.site import NAMES, Json, Node, Site, at_once
from testkit.polling import WaitTimeout, wait_until

ROUND_S = 6.0
EFFECT_S = 90.0  # Some faults are intermittent, and some must first write their data.
RECOVERY_S = 60.0
DATA_RECOVERY_S = 200.0  # A member replaces itself within two minutes.
ELECTION_S = 30.0
HEALTHY_REPORTS = 3
LOAD_S = 20.0

_APPLICATIONS = (
    *("writes", "large_values", "watchers", "leases", "listings", "short_connections"),
    *("tcp_checks", "maintenance"),
)
_CIRCUMSTANCES = {
    "one-site": ":",
    "latency": "delay_packets 0.01 $(printf '10.0.0.%s\\n' 1 2 3 | grep -v ${NAME#m}$)",
    "restarted": "systemctl restart etcd",
}


class Failure(IntFlag):
    """What went wrong in a trial."""

    CRASHED = auto()
    NO_EFFECT = auto()
    CAUSE_NOT_FIRST = auto()
    NEEDS_SSH = auto()
    NEEDS_MANUAL_WORK = auto()
    HEALTHY_DURING_FAULT = auto()
    FALSE_TOLERANCE = auto()
    FALSE_STATEMENT = auto()
    UNSAFE_ADVICE = auto()
    NOT_RECOVERED = auto()
    LOST_WRITES = auto()
    FINDING_WHEN_HEALTHY = auto()


class Incident(NamedTuple):
    """`faults` maps member names to kinds. A power cut also restarts the other members."""

    faults: dict[str, str]
    has_power_cut: bool = False

    def __str__(self) -> str:
        faults = ",".join(f"{kind}:{name}" for name, kind in self.faults.items())
        return faults + " power-cut" * self.has_power_cut


class Healthy(NamedTuple):
    """A cluster without a fault: its applications, and a script that each host runs first."""

    applications: list[str]
    circumstance: str

    def __str__(self) -> str:
        return " ".join([*self.applications, self.circumstance])


def draw(seed: int) -> Incident:
    """Return one to three faults on different hosts. Some copy of each write always survives."""
    random, kinds, faults = Random(seed), dict(GENERATED), {}
    for host in random.sample(NAMES, random.randint(1, 3)):
        name = faults[host] = random.choices(list(kinds), [k.weight for k in kinds.values()])[0]
        if GENERATED[name].has("backup"):
            kinds = {other: kind for other, kind in kinds.items() if not kind.has("backup")}
        elif name == "rolled-back-disk":  # Raft cannot notice that a majority was rolled back.
            del kinds[name]
    return Incident(faults, len(faults) > 1 and random.random() < 0.3)


def reported(name: str) -> Incident:
    """Return a reported incident. Its position in the file chooses the victim."""
    kind = REPORTED[name]
    hosts = NAMES[2:] if kind.has("named") else NAMES[:2] if kind.has("numbered") else NAMES
    return Incident({hosts[list(REPORTED).index(name) % len(hosts)]: name})


def draw_healthy(seed: int) -> Healthy:
    first = _APPLICATIONS[seed % len(_APPLICATIONS)]
    others = Random(seed).sample([each for each in _APPLICATIONS if each != first], 2)
    return Healthy([first, *others], list(_CIRCUMSTANCES)[seed % len(_CIRCUMSTANCES)])


def start(site: Site, incident: Incident) -> list[Fault]:
    """Start a healthy cluster, and return the faults to inject."""
    site.reset()
    kinds = {n: KINDS[incident.faults[n.name]] for n in site.nodes if n.name in incident.faults}
    for victim, kind in kinds.items():
        for node in site.nodes if kind.has("everywhere-before") else [victim]:
            node.run(kind.before)

    def rank(node: Node) -> int:
        """Only the leader knows what a member has acknowledged, so it is never rolled back."""
        if node not in kinds:
            return 1
        return 0 if kinds[node].has("leader") else 2 + (kinds[node] is KINDS["rolled-back-disk"])

    order = sorted(site.nodes, key=rank)
    site.start(leader=order[0])
    if any(kind.has("data") or kind.has("backup") for kind in kinds.values()):
        site.wait_for_backups()
    return [Fault(site, k, v, [n for n in order if n is not v]) for v, k in kinds.items()]


def inject(site: Site, faults: list[Fault], *, has_power_cut: bool) -> list[Fault]:
    """Inject the faults, and give the members time to notice them while a client writes.

    Returns the faults that never had their effect.
    """
    offline = [fault for fault in faults if fault.kind.has("stopped")]
    victims = [fault.victim for fault in offline]
    at_once(lambda node: node.run("kill_member"), site.nodes if has_power_cut else victims)
    for fault in offline:
        fault.inject()
    # After a power cut, the majority starts first, so that it decides what the cluster becomes.
    others = [node for node in site.nodes if node not in victims]
    for group in (
        sorted((victims, others), key=len, reverse=True) if victims or has_power_cut else ()
    ):
        at_once(lambda node: node.run("systemctl start --no-block etcd"), group)
        time.sleep(3.0)
    for fault in faults:
        if fault not in offline:
            fault.inject()
    until_s = time.monotonic() + max(fault.kind.settle_s for fault in faults)
    while time.monotonic() < until_s:
        site.failing(timeout_s=2)
        time.sleep(1.0)
    # A member that has lost its data may already have repaired itself.
    lasting = [fault for fault in faults if not fault.kind.has("data")]
    while True:
        failing = site.failing()
        ineffective = [fault for fault in lasting if not fault.has_effect(failing)]
        if not ineffective or time.monotonic() > until_s + EFFECT_S:
            return ineffective
        time.sleep(1.0)


def _doctor(site: Site) -> Json:
    report = site.doctor()
    print(time.strftime("%X"), report["verdict"], "tolerance:", report["failure_tolerance"])
    for finding in report["findings"]:
        print(f"    {finding['kind']} {finding['code']}: {finding['problem']}")
    return report


def _undo(faults: list[Fault], finding: Json) -> bool:
    # A member that has repaired itself has all data in its new place.
    due = [f for f in faults if f.awaits_undo and f.is_named_by(finding)]
    for fault in due if finding["code"] != "member_repaired" else ():
        print(f"  undoing the fault on {fault.victim.name}")
        fault.undo()
    return any(not fault.awaits_undo for fault in due)


def _lasting(site: Site, faults: list[Fault]) -> str:
    """Return what is still wrong, without asking doctor."""
    if failing := site.failing():
        return f"requests through {sorted(node.name for node in failing)} fail"
    for fault in faults:
        if fault.has_effect(failing):
            return f"the fault on {fault.victim.name} lasts"
        if fault.kind.has("backup") and not fault.victim.succeeds("verify_backup"):
            return "the backup fails petcd backup verify"
    return "writes are missing" if any(map(site.missing_keys, site.nodes)) else ""


def _is_unsafe(site: Site, steps: list[Json]) -> bool:
    """Whether the steps, followed or not, would leave a write only in data that they set aside."""

    def hosts(text: str) -> set[Node]:
        names = " ".join(step["host"] for step in steps if text in step["command"])
        return {node for node in site.nodes if node.is_mentioned(names)}

    if not (moved := hosts("set-aside") - hosts("verify --expect-lost")):
        return False
    sources = hosts("petcd recover") or set(site.nodes) - moved
    kept = [site.backed_up] if hosts("backup restore") else list(map(site.stored_keys, sources))
    return any(site.stored_keys(node).difference(*kept) for node in moved)


def _tolerates_a_failure(site: Site) -> bool:
    """Freeze each member in turn. The others must serve writes, or reads if no write succeeded."""
    needs_write = bool(site.probe(site.nodes)[1])
    for node in site.nodes:
        others, is_frozen = [n for n in site.nodes if n is not node], node.succeeds("is_frozen")
        node.run("systemctl kill -s STOP etcd || :")
        try:
            wait_until(lambda: site.probe(others, 3)[needs_write], timeout_s=ELECTION_S)  # noqa: B023
        except WaitTimeout:
            print(f"false: no request succeeds without {node.name}")
            return False
        finally:
            node.run(":" if is_frozen else "systemctl kill -s CONT etcd || :")
    return True


def _names_fault(faults: list[Fault], finding: Json) -> bool:
    return any(fault.is_named_by(finding) for fault in faults)


def _has_cause_first(report: Json, faults: list[Fault]) -> bool:
    return any(_names_fault(faults, first) for first in report["findings"][:1])


def _judge_first_report(site: Site, faults: list[Fault]) -> tuple[Json, Failure]:
    failures = Failure(0)
    pids, before = at_once(lambda node: node.run("pid"), site.nodes), site.failing()
    without_ssh, report = site.doctor(flags=""), _doctor(site)
    after = site.failing()
    print("requests fail through:", *(sorted(n.name for n in each) for each in (before, after)))
    print("first report:", json.dumps(report["findings"]))
    running = {n for n, pid in zip(site.nodes, pids, strict=True) if n.run("pid") == pid != "0\n"}
    if not _has_cause_first(report, faults):
        failures |= Failure.CAUSE_NOT_FIRST
    elif not _has_cause_first(without_ssh, faults):
        failures |= Failure.NEEDS_SSH
    if "healthy" in (report["verdict"], without_ssh["verdict"]) and before & after:
        failures |= Failure.HEALTHY_DURING_FAULT
    both = {"findings": report["findings"] + without_ssh["findings"]}
    for reason in falsehoods(both, faults, site.nodes, failing=before | after, running=running):
        print("false:", reason)
        failures |= Failure.FALSE_STATEMENT
    if report["failure_tolerance"]:
        failures |= Failure(0) if _tolerates_a_failure(site) else Failure.FALSE_TOLERANCE
    return report, failures


def _is_clean(site: Site) -> bool:
    """Whether doctor has no finding for a cluster that has just started."""
    for _ in range(5):
        if not _doctor(site)["findings"]:
            return True
        time.sleep(ROUND_S)
    return False


def judge_incident(site: Site, incident: Incident) -> Failure:
    faults = start(site, incident)
    failures = Failure(0) if _is_clean(site) else Failure.FINDING_WHEN_HEALTHY
    if inject(site, faults, has_power_cut=incident.has_power_cut):
        return Failure.NO_EFFECT
    report, first = _judge_first_report(site, faults)
    failures |= first
    follower = Follower(site, partial(_undo, faults), partial(_names_fault, faults))
    is_slow = len(faults) > 1 or faults[0].kind.has("data")
    until_s = time.monotonic() + (DATA_RECOVERY_S if is_slow else RECOVERY_S)
    while time.monotonic() < until_s:
        if any(_is_unsafe(site, f["commands"] + f["fallback"]) for f in report["findings"]):
            print("unsafe advice:", json.dumps(report["findings"]))
            failures |= Failure.UNSAFE_ADVICE
        follower.follow(report)
        time.sleep(ROUND_S)
        before = site.failing(timeout_s=3)
        report = _doctor(site)
        if report["verdict"] == "healthy":
            if before and before & site.failing():
                failures |= Failure.HEALTHY_DURING_FAULT
            if not (wrong := _lasting(site, faults)):
                is_manual = any(fault.is_undone for fault in faults)
                return failures | (Failure.NEEDS_MANUAL_WORK if is_manual else 0)
            print("but", wrong)
            if not report["findings"] and not any(fault.kind.has("data") for fault in faults):
                break
    is_lost = any(map(site.missing_keys, site.nodes))
    return failures | Failure.NOT_RECOVERED | (Failure.LOST_WRITES if is_lost else 0)


def judge_healthy(site: Site, healthy: Healthy) -> Failure:
    start(site, Incident({}))
    for node in site.nodes:
        node.run(_CIRCUMSTANCES[healthy.circumstance])
    site.admin.run("; ".join(f"load {name}" for name in healthy.applications))
    time.sleep(LOAD_S)
    failures = Failure(0)
    for _ in range(HEALTHY_REPORTS):
        report = _doctor(site)
        if report["findings"] or (report["verdict"], report["failure_tolerance"]) != ("healthy", 1):
            failures = Failure.FINDING_WHEN_HEALTHY
        time.sleep(2.0)
    loads = site.admin.run("systemctl list-units --quiet --state=running 'fault-*'").splitlines()
    is_loaded = len(loads) == len(healthy.applications) and not site.failing()
    return failures if is_loaded else Failure.NO_EFFECT
