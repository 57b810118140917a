"""Stages incidents on real hosts, and judges the diagnosis and the advice of petcd doctor. Needs
root, `debootstrap` and `nft`."""

import argparse
import multiprocessing
import os
import queue
import sys
import traceback
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import closing, contextmanager, redirect_stdout, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from devtools.packaging.development import current_deb
from faults.incidents import trial
from faults.incidents.kinds import KINDS, REPORTED, SETS
from faults.incidents.site import NAMES, Site
from faults.incidents.trial import Failure, Healthy, Incident
from faults.namespaces import die_with_parent
from testkit.hosts import image
from testkit.hosts.production import production_hosts
from testkit.servers import ROOT

SHARE_MIN = 0.9
"""The share of incidents whose cause must come first, and of those that the advice must end."""


@contextmanager
def _site(deb: Path) -> Iterator[Site]:
    with (
        TemporaryDirectory(prefix="incident-") as root,
        production_hosts(Path(root), deb) as cluster,
        closing(Site(cluster)) as site,
    ):
        site.install()
        yield site


def run_trial(site: Site, case: Incident | Healthy, logs: Path) -> Failure:
    """Run one trial, and write its transcript and the members' journals into `logs`."""
    logs.mkdir(parents=True, exist_ok=True)
    with (logs / "transcript").open("w", buffering=1) as transcript, redirect_stdout(transcript):
        print(case)
        try:
            if isinstance(case, Healthy):
                result = trial.judge_healthy(site, case)
            else:
                result = trial.judge_incident(site, case)
        except Exception:
            traceback.print_exc(file=transcript)
            result = Failure.CRASHED
    for node in (*site.nodes, site.admin):
        journal = node.run("journalctl -q -u etcd -u 'fault-*' -o short-iso")
        (logs / f"{node.name}.log").write_text(journal)
    return result


def _work(
    waiting: queue.Queue[tuple[str, Incident | Healthy]], deb: Path, logs: Path
) -> list[Failure]:
    os.setsid()  # Linux divides the CPU by session, and many clusters time out on one share.
    die_with_parent()
    results = []
    with _site(deb) as site, suppress(queue.Empty):
        while True:
            name, case = waiting.get_nowait()
            results.append(run_trial(site, case, logs / name))
            print(f"{name}: {results[-1].name or 'ok'}: {case}", flush=True)
    return results


def _hold(incident: Incident, deb: Path, command: str) -> int:
    with _site(deb) as site:
        trial.inject(site, trial.start(site, incident), has_power_cut=incident.has_power_cut)
        ended = site.run_advice(None, command)
    print(ended.stdout + ended.stderr, end="")
    return ended.returncode


def _faults(text: str) -> dict[str, str]:
    faults = {name: kind for kind, _, name in (each.partition(":") for each in text.split(","))}
    if not (faults.keys() <= set(NAMES) and set(faults.values()) <= KINDS.keys()):
        raise argparse.ArgumentTypeError(f"members: {', '.join(NAMES)}; kinds: {', '.join(KINDS)}")
    return faults


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m faults.incidents", description=__doc__)
    add = parser.add_argument
    sets = ("all", *SETS)
    names = f"incidents of reported.toml, or the sets {', '.join(sets)}"
    choices = [*sets, *REPORTED]
    add("--reported", nargs="+", default=[], choices=choices, metavar="NAME", help=names)
    add("--generated", type=int, default=0, help="number of generated incidents")
    add("--healthy", type=int, default=0, help="number of healthy clusters under load")
    add("--seed", type=int, default=0, help="seed of the first generated incident and cluster")
    add("--faults", type=_faults, nargs="+", default=[], metavar="KIND:MEMBER,...")
    add("--power-cut", action="store_true", help="with --faults: restart all members")
    add("--run", metavar="COMMAND", help="run COMMAND on the admin machine during the incident")
    add("--deb", type=Path, help="package to install (default: the petcd that this Python imports)")
    add("--jobs", type=int, default=3, help="number of clusters that run at once")
    add("--logs", type=Path, default=ROOT / ".cache/incidents", help="directory for the logs")
    return parser.parse_args()


def _cases(given: argparse.Namespace) -> dict[str, Incident | Healthy]:
    cases: dict[str, Incident | Healthy] = {}
    for name, kind in REPORTED.items():
        if {"all", next(filter(kind.has, SETS), "first"), name} & set(given.reported):
            cases[name] = trial.reported(name)
    for seed in range(given.seed, given.seed + given.generated):
        cases[f"seed-{seed}"] = trial.draw(seed)
    for number, faults in enumerate(given.faults):
        cases[f"given-{number}"] = Incident(faults, given.power_cut)
    for seed in range(given.seed, given.seed + given.healthy):
        cases[f"healthy-{seed}"] = trial.draw_healthy(seed)
    return cases


def main() -> int:
    given = _arguments()
    cases = _cases(given)
    incidents = [case for case in cases.values() if isinstance(case, Incident)]
    if not (incidents if given.run else cases):
        sys.exit("nothing to run: pass --reported, --generated, --faults or --healthy")
    if obstacle := image.machine_obstacle() or image.missing_tools():
        sys.exit(obstacle)
    deb = given.deb.resolve() if given.deb else current_deb()
    if given.run:
        return _hold(incidents[0], deb, given.run)
    jobs = max(1, min(given.jobs, len(cases)))
    context = multiprocessing.get_context("fork")  # A fork server cannot import this `__main__`.
    with context.Manager() as manager, ProcessPoolExecutor(jobs, context) as pool:
        waiting = manager.Queue()
        for item in cases.items():
            waiting.put(item)
        workers = [pool.submit(_work, waiting, deb, given.logs.resolve()) for _ in range(jobs)]
        results = [result for worker in workers for result in worker.result()]
    counts = {kind: sum(kind in each for each in results) for kind in Failure}
    print(f"{len(incidents)} incidents and {given.healthy} healthy clusters; logs: {given.logs}")
    print(", ".join(f"{kind.name}: {count}" for kind, count in counts.items()))
    del counts[Failure.NEEDS_SSH], counts[Failure.NEEDS_MANUAL_WORK]
    misses = max(counts.pop(Failure.CAUSE_NOT_FIRST), counts.pop(Failure.NOT_RECOVERED))
    return int(len(incidents) - misses < SHARE_MIN * len(incidents) or any(counts.values()))


if __name__ == "__main__":
    sys.exit(main())
