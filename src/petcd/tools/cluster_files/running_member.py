"""Finds out whether the member's process runs what the host's files say.

The member reports its version, and compares its settings with its configuration file, since petcd
0.5.0. The kernel has the process's variables. Every reason ends with a restart, so installations
converge. A member reloads its certificates, and reads `join` only at a start, so neither counts.
"""

import os
import re
import time
from contextlib import suppress

from petcd.server.config.flag_table import FLAGS
from petcd.tools.cluster_files import host_system
from petcd.tools.cluster_files.installation import InstallError, Plan
from petcd.tools.cluster_files.installed import Owner, parse_variables, read_environment_file
from petcd.tools.cluster_files.live_cluster import LiveCluster
from petcd.version import PETCD_VERSION
from petcd.wire.doctor import MemberFacts

_NOTICE_S = 3.0
"""A member reads its changed configuration file within this time."""
_NOT_IN_EFFECT = " has changes that are not in effect: "
_READ_AT_FIRST_START = ("initial-", "discovery", "join", "bootstrap-")
_START_TICKS_FIELD = 19
"""In /proc/PID/stat, after the command's name."""


def reasons_to_restart(plan: Plan, program: str, owner: Owner | None) -> list[str]:
    """Return why the running member needs a restart, apart from `plan.settings`."""
    if not plan.before:
        return []
    state = host_system.state()
    reasons = outdated_variables(int(state["MainPID"]), plan.environment_path)
    time.sleep(_time_to_notice_s(plan.config_path))
    cluster = LiveCluster(plan.before.config, plan.place)
    facts = cluster.facts_at(cluster.own_url) or MemberFacts()
    reasons += outdated_settings(facts, plan.config_path, plan.adopted)
    if facts.petcd_version not in ("", PETCD_VERSION):
        installed = _version_of_unit(state["ExecStart"], program, owner)
        if installed in ("", facts.petcd_version):
            plan.notes.append(
                f"etcd.service starts petcd {facts.petcd_version}, not {program}, which is "
                f"{PETCD_VERSION}; `systemctl cat etcd` shows the unit"
            )
        else:
            reasons.append(f"it runs petcd {facts.petcd_version}, but {installed} is installed")
    return reasons


def outdated_settings(facts: MemberFacts, path: str, adopted: list[str]) -> list[str]:
    """Return the reason if a member lacks settings of its file, or may lack the `adopted` ones."""
    if not facts.shared:  # The member does not respond, or withholds its settings.
        return [f"it may not run with the new {', '.join(adopted)}"] if adopted else []
    details = [fact.detail for fact in facts.conditions if fact.code == "restart_differs"]
    names = [detail.partition(_NOT_IN_EFFECT)[2] for detail in details if _NOT_IN_EFFECT in detail]
    return [f"it was started before the change of {text} in {path}" for text in names]


def outdated_variables(pid: int, path: str) -> list[str]:
    """Return the reason if the process `pid` lacks a change of the environment file at `path`."""
    try:
        # A drop-in may set variables too, so a difference from an older file would never end.
        if os.stat(path).st_ctime < _start_unix_s(pid):
            return []
        with open(f"/proc/{pid}/environ", "rb") as file:
            entries = os.fsdecode(file.read()).split("\0")
    except OSError:
        return []
    running = dict(entry.split("=", 1) for entry in entries if "=" in entry)
    wanted = parse_variables(read_environment_file(path))
    changed = [
        flag.variable
        for name, flag in FLAGS.items()
        if flag.is_petcd_only and not name.startswith(_READ_AT_FIRST_START)
        if running.get(flag.variable, "") != wanted.get(flag.variable, "")
    ]
    return [f"it was started before the change of {name} in {path}" for name in changed]


def _start_unix_s(pid: int) -> float:
    with open(f"/proc/{pid}/stat", "rb") as file:
        ticks = int(file.read().rpartition(b")")[2].split()[_START_TICKS_FIELD])
    age_s = time.clock_gettime(time.CLOCK_BOOTTIME) - ticks / os.sysconf("SC_CLK_TCK")
    return time.time() - age_s


def _time_to_notice_s(path: str) -> float:
    with suppress(OSError):
        age_s = time.time() - os.stat(path).st_ctime
        if 0 <= age_s < _NOTICE_S:
            return _NOTICE_S - age_s
    return 0


def _version_of_unit(exec_start: str, program: str, owner: Owner | None) -> str:
    """Return the version that a restart would run, or "". An edited unit may name any program."""
    command = re.search(r"\bpath=(.*?) ;", exec_start)
    path = command[1] if command else program
    if os.path.basename(path) == "etcd":
        with suppress(InstallError, OSError):
            output = host_system.run(path, "--version", owner=owner)
            if version := re.search(r"(?m)^petcd Version: (\S+)", output):
                return version[1]
    return ""
