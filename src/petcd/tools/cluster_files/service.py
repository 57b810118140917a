"""Carries out a `decision`: writes the member's files, and runs it without endangering its cluster.

Every check precedes the first change, and a member is restarted only if the other members keep
their quorum. A member that then fails, or rejects writes that its cluster accepted before, gets its
previous files back. The functions raise ValueError and OSError.
"""

import contextlib
import os
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from petcd.server.config.disk_sizes import ADVICE, TOO_SMALL, DiskSizes
from petcd.server.config.password_sources import read_root_password
from petcd.storage.datadir import INSTALLED
from petcd.tools.cluster_files import (
    host_directories,
    host_files,
    host_system,
    installation,
    rollback,
    staging,
)
from petcd.tools.cluster_files.decision import Decision, Request, decide, has_held_cluster
from petcd.tools.cluster_files.folder import BACKUP_KEY
from petcd.tools.cluster_files.host_system import run
from petcd.tools.cluster_files.installation import HAS_RUN, RECEIVED_DIR, InstallError, Plan
from petcd.tools.cluster_files.installed import Owner
from petcd.tools.cluster_files.live_cluster import LiveCluster
from petcd.tools.cluster_files.member_start import await_member
from petcd.tools.cluster_files.production import ROOT_PASSWORD

_SETTLE_S = 6.0
"""For five seconds after a start, the cluster rejects membership changes, and some clients avoid
the member. The operator's next command must not run before that."""
_EDITS_ADVICE = "\nif an edit on this host is the cause, correct it, or pass --discard-edits"

Report = Callable[[str], None]


def install(request: Request, report: Report) -> None:
    """Install a member's directory, and wait until the member runs."""
    _undo_interrupted(report)
    decision = _unblocked(request)
    host_system.add_user()
    owner = host_system.service_owner()
    has_protected = installation.protect(decision.plan, owner)
    if has_protected or not decision.owner:  # Until now, the service could change these files.
        decision = _unblocked(request)
    if request.is_new_cluster and decision.urls and not decision.plan.member.has_data:
        report("the cluster exists already, so the member joins it")
    with _turn(decision.cluster, report, restarts=decision.starts):
        result = _carry_out(decision, request.program, owner, report)
        if decision.plan.member.has_data:
            _note_data(decision.plan)
            time.sleep(_SETTLE_S if decision.starts else 0)
    staging.delete_copies()
    report(result)


def _unblocked(request: Request) -> Decision:
    decision = decide(request)
    if decision.blockers:
        raise InstallError("\n".join(decision.blockers))
    return decision


def _carry_out(decision: Decision, program: str, owner: Owner, report: Report) -> str:
    """Write the files, start the member if necessary, and return its state."""
    plan = decision.plan
    cluster = decision.cluster
    urls = decision.urls
    links = {}
    if decision.restarts:  # The wait for this host's turn may have been long.
        urls = list(cluster.serving() or urls)
        links = cluster.links(urls)
    took_writes = any(not cluster.write_error(url) for url in urls)
    installation.replace_lost_settings(plan, owner)
    host_directories.create(plan, decision.backup_dir, owner)
    with _reversible(plan, report, starts=decision.starts, took_writes=took_writes):
        _write(plan, owner, report)
        if decision.creates:
            report("checking that the other members are waiting and empty")
            _create_cluster(plan, program, owner)
            report("created the cluster")
        if decision.starts:
            _start(decision, report)
        installation.record(plan)
        result = _verify(decision, report, urls, must_write=took_writes or decision.creates)
        if links:
            LiveCluster(plan.member.config, plan.place).check_links(urls, links)
    return result


def _start(decision: Decision, report: Report) -> None:
    name = decision.plan.member.config.name
    for reason in decision.outdated:
        report(f"{name} needs a restart: {reason}")
    report(f"{'restarting' if decision.is_running else 'starting'} {name}")
    host_system.restart()


def _note_data(plan: Plan) -> None:
    host_files.write(os.path.join(plan.place, INSTALLED, HAS_RUN), b"")
    host_files.delete(os.path.join(plan.place, ROOT_PASSWORD))


def _turn(
    cluster: LiveCluster, report: Report, *, restarts: bool
) -> contextlib.AbstractContextManager[None]:
    state = host_system.state()
    if not restarts or state["MainPID"] == "0":
        return contextlib.nullcontext()
    return cluster.restart_turn(report, has_served=state["SubState"] == "running")


def _write(plan: Plan, owner: Owner, report: Report) -> None:
    installation.write_files(plan, owner)
    installation.mark_data(plan, owner)
    for line in [*plan.differences, *(f"wrote {path}" for path in plan.files), *plan.notes]:
        report(line)
    for edit in plan.edits:
        report(f"kept this host's edit: {edit}")
    for shortfall in DiskSizes(plan.member.config).shortfalls():
        report(f"warning: {TOO_SMALL}: {shortfall}; {ADVICE}")
    host_system.enable()


def _create_cluster(plan: Plan, program: str, owner: Owner) -> None:
    """Create the first member's data. Every other member must report that it is empty."""
    config = plan.member.config
    password = read_root_password(os.path.join(plan.source, ROOT_PASSWORD))
    expected = len({*config.join.urls, *config.advertise_client_urls[:1]})
    run("systemctl", "stop", "etcd")
    try:
        run(
            program,
            f"--config-file={plan.config_path}",
            "--bootstrap-only",
            f"--bootstrap-expect={expected}",
            owner=owner,
            variables={**plan.variables, "ETCD_ROOT_PASSWORD": password},
        )
    except InstallError as error:
        run("systemctl", "start", "--no-block", "etcd")  # The member waits for a cluster to join.
        raise InstallError(
            f"{error}\nInstall all other members before you pass --new-cluster. If the cluster "
            "exists already, repeat this command without --new-cluster."
        ) from None


# -- checking the result ---------------------------------------------------------------------------


def _verify(decision: Decision, report: Report, served: Sequence[str], *, must_write: bool) -> str:
    """Check the member, and return its state. `served` has the URLs that served clients before."""
    plan = decision.plan
    config = plan.member.config
    cluster = LiveCluster(config, plan.place)
    wanted = {cluster.own_url, *(config.join.urls if decision.creates else ())}
    returns = bool(plan.before and plan.before.config.advertise_client_urls[0] in served)
    has_cluster = bool(served) or decision.creates
    if not await_member(cluster, wanted, report, has_cluster=has_cluster, returns=returns):
        return f"{config.name} is running, and waits for its cluster{_next_step(plan)}"
    if not (error := cluster.write_error(cluster.own_url)):
        example = f". {plan.shell_path} && etcdctl member list"
        return f"{config.name} is healthy; to use etcdctl here, run `{example}`"
    if must_write or not (plan.files or plan.records or decision.outdated):
        raise InstallError(f"{config.name} rejects writes: {error}")
    # A repair, such as a larger quota, may take effect only when all members have it.
    return f"{config.name} is running, but the cluster still rejects writes: {error}"


def _next_step(plan: Plan) -> str:
    if plan.member.has_data:
        return ""
    if has_held_cluster(plan):
        return " (a lost cluster needs `petcd backup restore`)"
    is_by_hand = plan.source != RECEIVED_DIR
    return " (the last member of a new cluster needs --new-cluster)" if is_by_hand else ""


# -- restoring the previous files ------------------------------------------------------------------


@contextlib.contextmanager
def _reversible(plan: Plan, report: Report, *, starts: bool, took_writes: bool) -> Iterator[None]:
    """Undo the block's changes if it fails, unless the previous files describe no usable member."""
    if plan.before and plan.before.has_data and plan.before[1:] == plan.member[1:] and plan.files:
        # A new key file has all earlier keys, and the backup may already use the new key.
        paths = [p for p in (*plan.files, *plan.records) if os.path.basename(p) != BACKUP_KEY]
        paths = [path for path in paths if os.path.exists(path) or not path.endswith(".pem")]
        rollback.begin(paths, restarts=starts, took_writes=took_writes)
    process = host_system.state()["InvocationID"]
    try:
        yield
    except (ValueError, OSError) as error:
        advice = _EDITS_ADVICE if starts and plan.edits else ""
        if not (record := rollback.pending()):
            if advice:
                raise InstallError(f"{error}{advice}") from None
            raise
        record.restore_files()
        is_untouched = host_system.state()["InvocationID"] == process and host_system.is_running()
        result = _resume(replace(record, restarts=starts and not is_untouched), report)
        raise InstallError(f"{error}\nrestored the previous files; {result}{advice}") from None
    rollback.end()


def _undo_interrupted(report: Report) -> None:
    if not (record := rollback.pending()):
        return
    record.restore_files()
    if not (found := installation.current()):
        rollback.end()
        return
    cluster = LiveCluster(found[0].config, found[1])
    with _turn(cluster, report, restarts=record.restarts):
        report(f"undid an interrupted installation; {_resume(record, report)}")


def _resume(record: rollback.Rollback, report: Report) -> str:
    """Run the member with its restored files, and return its state."""
    member, place = installation.required()
    cluster, name = LiveCluster(member.config, place), member.config.name
    run("systemctl", "daemon-reload")
    if record.restarts or not host_system.is_running():
        report(f"restarting {name} with its previous files")
        host_system.restart()
    try:
        has_cluster = bool(cluster.serving())
        await_member(cluster, {cluster.own_url}, report, has_cluster=has_cluster, returns=True)
        if record.took_writes:
            cluster.clear_own_alarm()
        problem = cluster.write_error(cluster.own_url)
    except InstallError as error:
        problem = str(error)
    rollback.end()
    time.sleep(_SETTLE_S if record.restarts and not problem else 0)
    return f"{name} still fails: {problem}" if problem else f"{name} accepts writes again"
