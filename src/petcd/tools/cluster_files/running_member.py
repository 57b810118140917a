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
from petcd.tools.cluster_files.installed import (
    Owner,
    has_data,
    parse_variables,
    read_environment_file,
)
from petcd.tools.cluster_files.live_cluster import LiveCluster
from petcd.version import PETCD_VERSION
from petcd.wire.doctor import MemberFacts, StateFacts

_NOTICE_S = 3.0
"""A member reads its changed configuration file within this time."""
_NOT_IN_EFFECT = " has changes that are not in effect: "
_READ_AT_FIRST_START = ("initial-", "discovery", "join", "bootstrap-")
_START_TICKS_FIELD = 19
"""In /proc/PID/stat, after the command's name."""


def reasons_to_restart(plan: Plan, program: str, owner: Owner | None) -> list[str]:
    """Return why the running member needs a restart, apart from `plan.settings`.

    Raises InstallError if that restart would endanger the member's data.
    """
    if not plan.before:
        return []
    state = host_system.state()
    reasons = outdated_variables(int(state["MainPID"]), plan.environment_path)
    time.sleep(_time_to_notice_s(plan.config_path))
    cluster = LiveCluster(plan.before.config, plan.place)
    facts = cluster.facts_at(cluster.own_url) or MemberFacts()
    check_pending_edits(plan, facts)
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
    if not (names := _pending_settings(facts)):
        return []
    return [f"it was started before the change of {', '.join(names)} in {path}"]


def check_pending_edits(plan: Plan, facts: MemberFacts) -> None:
    """Refuse to put an edit into effect that no rollback could undo."""
    name = plan.member.config.name
    undo = f"undo that edit of {plan.config_path}, or pass --discard-edits"
    if plan.member.config.force_new_cluster and "force-new-cluster" in _pending_settings(facts):
        raise InstallError(f"a restart would make {name} act on force-new-cluster; {undo}")
    state = facts.state or StateFacts()
    settings = {setting.name: setting.value for setting in state.settings}
    running = [settings.get("data-dir", ""), settings.get("wal-dir", "")]
    planned = [plan.member.data_dir, plan.member.wal_dir]
    if running[0] and has_data(*running) and _real_paths(running) != _real_paths(planned):
        raise InstallError(
            f"{name} runs with its data in {running[0]}, but would restart with another data-dir "
            f"or wal-dir; stop the member and move the data, {undo}"
        )


def _real_paths(paths: list[str]) -> list[str]:
    return [os.path.realpath(path) for path in paths if path]


def _pending_settings(facts: MemberFacts) -> list[str]:
    for condition in facts.conditions:
        if condition.code == "restart_differs" and _NOT_IN_EFFECT in condition.detail:
            return condition.detail.partition(_NOT_IN_EFFECT)[2].split(", ")
    return []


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
            if version := re.search(r"(?m)^petcd(?: Version)?: (\S+)", output):
                return version[1]
    return ""
