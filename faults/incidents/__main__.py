"""Generates incidents, and judges the diagnosis and the advice of petcd doctor. Needs Linux with
user namespaces, and `ip`."""

import argparse
import gc
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory

from faults.incidents.kinds import KINDS
from faults.incidents.site import NAMES, Setup, Site
from faults.incidents.trial import Failure, Incident, cause, draw, judge_healthy, judge_incident
from faults.namespaces import fork, isolate, mount_memory
from testkit.servers import ROOT

NAMED_SHARE_MIN = 0.95
_PRELOADED = (
    *("cli.etcd_member", "cli.doctor", "cli.backup.verify", "cli.backup.listing", "cli.ctl.get"),
    *("server.backup.service", "transport.tls.self_check", "transport.tls.server_session"),
    *("client.tls_stream", "transport.tls.server_socket", "server.health.backup_directory"),
)


@contextmanager
def _site(root: Path, setup: Setup) -> Iterator[Site]:
    isolate()
    mount_memory(root, 4096)
    os.chdir(root)
    for name in [name for name in os.environ if name.startswith(("ETCD_", "ETCDCTL_"))]:
        del os.environ[name]
    os.environ["TMPDIR"] = str(root)
    with closing(Site(root, setup)) as site:
        yield site


def _trial(root: Path, incident: Incident, logs: Path) -> int:
    os.setsid()  # Linux divides the CPU by session, and many clusters time out on one share.
    logs.mkdir(parents=True, exist_ok=True)
    sys.stdout = sys.stderr = (logs / "transcript").open("w", buffering=1)
    print(incident)
    with _site(root, incident.setup) as site:
        try:
            return judge_incident(site, incident) if incident.faults else judge_healthy(site)
        finally:
            for log in root.glob("m?/log"):
                (logs / f"{log.parent.name}.log").write_bytes(log.read_bytes())


def _hold(root: Path, incident: Incident, command: list[str]) -> int:
    with _site(root, incident.setup) as site:
        cause(site, incident)
        return subprocess.run(
            command, env=os.environ | site.client, cwd=ROOT, check=False
        ).returncode


def _run_all(root: Path, trials: dict[str, Incident], jobs: int, logs: Path) -> dict[str, Failure]:
    results: dict[str, Failure] = {}
    running: dict[int, str] = {}
    waiting = list(trials)
    while waiting or running:
        if waiting and len(running) < jobs:
            name = waiting.pop(0)
            running[fork(partial(_trial, root, trials[name], logs / name))] = name
            time.sleep(1.0)  # Most of a trial's CPU time is at its start.
            continue
        pid, status = os.wait()
        name, code = running.pop(pid), os.waitstatus_to_exitcode(status)
        results[name] = Failure(code) if code >= 0 else Failure.CRASHED
        print(f"{name}: {results[name].name or 'ok'}: {trials[name]}", flush=True)
    return results


def _faults(text: str) -> dict[str, str]:
    faults = {name: kind for kind, _, name in (each.partition(":") for each in text.split(","))}
    if not (faults.keys() <= set(NAMES) and set(faults.values()) <= KINDS.keys()):
        raise argparse.ArgumentTypeError(f"hosts: {', '.join(NAMES)}; kinds: {', '.join(KINDS)}")
    return faults


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m faults.incidents", description=__doc__)
    add = parser.add_argument
    add("--incidents", type=int, default=10, help="number of incidents")
    add("--healthy", type=int, default=0, help="number of healthy clusters under load")
    add("--seed", type=int, default=0, help="seed of the first incident")
    add("--only", type=int, nargs="+", help="run the incidents with these seeds instead")
    add("--jobs", type=int, default=10, help="number of clusters that run at once")
    add("--logs", type=Path, default=ROOT / ".cache/incidents", help="directory for the logs")
    add("--hold", type=_faults, metavar="KIND:HOST,...", help="run COMMAND during this incident")
    add("--faults", type=_faults, metavar="KIND:HOST,...", help="judge only this incident")
    add("--secure", action="store_true", help="with given faults: enable TLS and authentication")
    add("--static", action="store_true", help="with given faults: do not use --join")
    add("--power-cut", action="store_true", help="with given faults: restart all members")
    add("command", nargs="*", metavar="COMMAND", default=["sh"], help="gets ETCDCTL_* variables")
    return parser.parse_args()


def main() -> int:
    given = _arguments()
    for module in _PRELOADED:
        import_module(f"petcd.{module}")
    gc.freeze()
    seeds = given.only or range(given.seed, given.seed + given.incidents)
    trials = {f"seed-{seed}": draw(seed) for seed in seeds}
    setup = Setup(given.secure, False, joins=not given.static, has_backup=True)
    incident = Incident(setup, given.hold or given.faults, given.power_cut)
    trials = {"given": incident} if given.faults else trials
    total = len(trials)
    for seed in range(given.seed, given.seed + given.healthy):
        trials[f"healthy-{seed}"] = Incident(draw(seed).setup, {})
    with TemporaryDirectory(prefix="incident-") as root:  # Each trial mounts its own files here.
        if given.hold:
            pid = fork(partial(_hold, Path(root), incident, given.command))
            return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        results = _run_all(Path(root), trials, max(1, given.jobs), given.logs.resolve())
    counts = {kind: sum(kind in each for each in results.values()) for kind in Failure}
    print(f"{total} incidents and {given.healthy} healthy clusters; logs are in {given.logs}")
    print(", ".join(f"{kind.name}: {count}" for kind, count in counts.items()))
    print(f"CPU time: {sum(os.times()[:4]):.0f} s")
    named = total - counts.pop(Failure.CAUSE_NOT_FIRST)
    return int(named < NAMED_SHARE_MIN * total or any(counts.values()))


if __name__ == "__main__":
    sys.exit(main())
