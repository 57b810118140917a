"""Runs the member of an `installation` as the systemd service, without endangering its cluster.

Every check precedes the first change of a file's content, and a member is restarted only if the
other members keep their quorum. A member that then fails, or rejects writes that its cluster
accepted before, gets its previous files back. The functions raise ValueError and OSError.
"""

import contextlib
import os
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import Any

from petcd.server.config.disk_sizes import ADVICE, TOO_SMALL, DiskSizes
from petcd.server.config.password_sources import read_root_password
from petcd.storage.datadir import INSTALLED
from petcd.tools.cluster_files import (
    host_files,
    host_system,
    installation,
    retirement,
    rollback,
    staging,
)
from petcd.tools.cluster_files.folder import BACKUP_KEY
from petcd.tools.cluster_files.host_system import run
from petcd.tools.cluster_files.installation import HAS_RUN, InstallError, Plan
from petcd.tools.cluster_files.installed import Owner
from petcd.tools.cluster_files.live_cluster import LiveCluster, accepts_connections
from petcd.tools.cluster_files.production import ROOT_PASSWORD

START_TIMEOUT_S = 300.0
"""Covers the wait for a late volume, and the copy of a database of some gigabytes."""
_RETURN_TIMEOUT_S = 60.0
"""How long a member that has opened its data may take to serve again after a change."""
_SETTLE_S = 6.0
"""For five seconds after a start, the cluster rejects membership changes, and some clients avoid
the member. The operator's next command must not run before that."""
_POLL_S = 0.25
_WITHOUT_DATA = (
    " (a lost cluster needs `petcd backup restore`, and the last member of a new one --new-cluster)"
)

Report = Callable[[str], None]


def preview(source: str, program: str) -> dict[str, Any]:
    """Return what `install` would do, and change nothing."""
    if record := rollback.pending():
        changes = ["undo an interrupted installation, and install the files again"]
        return {"changes": changes, "restarts": record.restarts, "notes": []}
    plan, is_running = _checked_plan(source, program), host_system.is_running()
    backup_dir = host_system.check_volumes(plan, creates=False)
    changes = list(plan.changes)
    if plan.before:
        if "quota-backend-bytes" in plan.settings:
            cluster = LiveCluster(plan.member.config, plan.place)
            cluster.check_quota(list(cluster.serving()), plan.before.config.quota_backend_bytes)
        owner = host_system.service_owner()
        if any(installation.exposed(plan, owner)):
            changes.append(f"correct the owners and modes in {plan.place}")
        directories = filter(None, (*plan.member[1:], backup_dir))
        changes += [
            f"create {path}" for path in directories if host_system.is_unprepared(path, owner)
        ]
        changes += ["enable etcd.service"] * (host_system.state()["UnitFileState"] == "disabled")
    changes += [f"start {plan.member.config.name}"] * (not is_running)
    changes += [f"delete {path}" for path in staging.copies() if path != source]
    if plan.records and not changes:
        changes.append("record the version")
    return {"changes": changes, "restarts": is_running and bool(plan.settings), "notes": plan.notes}


def install(source: str, program: str, report: Report, *, is_new_cluster: bool) -> None:
    """Install the member's directory `source`. `program` is the path of `etcd`."""
    _undo_interrupted(report)
    plan = _checked_plan(source, program)
    host_system.add_user()
    owner = host_system.service_owner()
    host_system.check_program(program, owner)
    if installation.protect(plan, owner):  # Until now, the service could change these files.
        plan = _checked_plan(source, program)
    installation.replace_lost_settings(plan, owner)
    cluster, urls = _checked_cluster(plan)
    creates = is_new_cluster and not (plan.member.has_data or urls)
    if is_new_cluster and urls and not plan.member.has_data:
        report("the cluster exists already, so the member joins it")
    is_running = host_system.is_running()
    backup_dir = host_system.check_volumes(plan, creates=creates)
    host_system.make_directories(plan, backup_dir, owner)
    starts = not is_running or bool(plan.settings or creates)
    with _turn(cluster, report, restarts=starts):
        urls = list(cluster.serving() or urls) if starts and is_running else urls
        took_writes = any(not cluster.write_error(url) for url in urls)
        links = cluster.links(urls) if starts and is_running else {}
        with _reversible(plan, report, starts=starts, took_writes=took_writes):
            _write(plan, owner, report)
            if creates:
                _create_cluster(plan, program, owner)
                report("created the cluster")
            if starts:
                report(f"{'restarting' if is_running else 'starting'} {plan.member.config.name}")
                host_system.restart()
            installation.record(plan)
            result = _verify(plan, report, urls, creates=creates, must_write=took_writes or creates)
            if links:
                LiveCluster(plan.member.config, plan.place).check_links(urls, links)
        if plan.member.has_data:
            host_files.write(os.path.join(plan.place, INSTALLED, HAS_RUN), b"")
            host_files.delete(os.path.join(plan.place, ROOT_PASSWORD))
        time.sleep(_SETTLE_S if starts and plan.member.has_data else 0)
    staging.delete_copies()
    report(result)


def _checked_plan(source: str, program: str) -> Plan:
    plan = installation.plan(source)
    if not plan.before:
        plan.settings.append(plan.config_path)  # The member may run, but has lost its files.
        if host_system.is_running() and not plan.member.has_data:
            raise InstallError(
                "etcd.service runs another member; if that member is no longer needed, run "
                "`systemctl stop etcd` first"
            )
        token = plan.member.config.initial_cluster_token
        retirement.check_not_retired(installation.stamp_in(source), token)
    host_system.plan_units(plan, program)
    return plan


def _checked_cluster(plan: Plan) -> tuple[LiveCluster, list[str]]:
    """Refuse files that would harm the cluster. Return it, and the URLs that serve clients."""
    config, old = plan.member.config, (plan.before or plan.member).config
    # A wrong URL or certificate among the new files must not hide the running cluster.
    known = [*old.advertise_client_urls[:1], *old.join.urls, *config.join.urls]
    cluster = LiveCluster(replace(old, join=replace(old.join, urls=tuple(known))), plan.source)
    urls = list(cluster.serving())
    if plan.before and any(path.endswith(".pem") for path in plan.files):
        installed = replace(cluster, directory=plan.place)
        silent = installed.serving(url for url in known if url not in urls)
        # A member that was restarting a moment ago does not count.
        if rejecting := sorted(set(silent) - {cluster.own_url, *cluster.serving(silent)}):
            raise InstallError(
                f"{', '.join(rejecting)} would reject the new certificates; if that member has "
                "missed a step of a CA rotation, install it first, and repeat this command; "
                "otherwise use the current petcd init directory, or stop all members first"
            )
        if silent and not urls:
            cluster, urls = installed, list(silent)
    if not plan.before or old.quota_backend_bytes != config.quota_backend_bytes:
        old_bytes = old.quota_backend_bytes if plan.before else None
        replace(cluster, config=config).check_quota(urls, old_bytes)
    return cluster, urls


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
    for shortfall in DiskSizes(plan.member.config).shortfalls():
        report(f"warning: {TOO_SMALL}: {shortfall}; {ADVICE}")
    host_system.enable()


def _create_cluster(plan: Plan, program: str, owner: Owner) -> None:
    """Create the first member's data, if nothing shows that the cluster has existed before.

    With --bootstrap-expect, every other member must respond, and report that it is empty.
    """
    config = plan.member.config
    directory = config.backup.directory if config.backup else ""
    if directory and host_system.has_backup(directory):
        raise InstallError(
            f"not creating an empty cluster, because {directory} already has a backup; repeat this "
            "command without --new-cluster to join the cluster, or restore the backup if all "
            "members are lost; for a really new cluster, move the backup away"
        )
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


def _verify(
    plan: Plan, report: Report, served: Sequence[str], *, creates: bool, must_write: bool
) -> str:
    """Check the member, and return its state. `served` has the URLs that served clients before."""
    config, cluster = plan.member.config, LiveCluster(plan.member.config, plan.place)
    wanted = {cluster.own_url, *(config.join.urls if creates else ())}
    returns = bool(plan.before and plan.before.config.advertise_client_urls[0] in served)
    if not _await_member(
        cluster, wanted, report, has_cluster=bool(served) or creates, returns=returns
    ):
        hint = "" if plan.member.has_data else _WITHOUT_DATA
        return f"{config.name} is running, and waits for its cluster{hint}"
    if not (error := cluster.write_error(cluster.own_url)):
        return f"{config.name} is healthy; to connect this shell, run: . {plan.shell_path}"
    if must_write or not (plan.files or plan.records):
        raise InstallError(f"{config.name} rejects writes: {error}")
    # A repair, such as a larger quota, may take effect only when all members have it.
    return f"{config.name} is running, but the cluster still rejects writes: {error}"


def _await_member(
    cluster: LiveCluster, urls: set[str], report: Report, *, has_cluster: bool, returns: bool
) -> bool:
    """Wait until `urls` serve clients. Return False if the member runs, but no cluster does."""
    name, own, status = cluster.config.name, cluster.own_url, ""
    started_s = time.monotonic()
    until_s = started_s + START_TIMEOUT_S
    while time.monotonic() < until_s:
        state = host_system.state()
        if state["SubState"] in ("failed", "auto-restart", "dead") and not state["Job"]:
            log = run("journalctl", "-u", "etcd", "-o", "cat", "-n", "8", "--no-pager")
            raise InstallError(f"{name} has exited; the end of its log is:\n{log}")
        is_ready = state["SubState"] == "running"
        if state["StatusText"] not in ("", status) and not is_ready:
            report(f"  {(status := state['StatusText'])}")
        if returns and (is_ready or "no leader" in status):
            until_s = min(until_s, time.monotonic() + _RETURN_TIMEOUT_S)
        if not has_cluster and accepts_connections(own):
            if not cluster.serving([own]):
                return False
            has_cluster = True
        if is_ready and set(cluster.serving(urls)) == urls:
            return True
        time.sleep(_POLL_S)
    raise InstallError(
        f"{', '.join(sorted(urls))} did not serve clients within {until_s - started_s:.0f}s; "
        "`journalctl -u etcd` shows what the member has waited for"
    )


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
        if not (record := rollback.pending()):
            raise
        record.restore_files()
        is_untouched = host_system.state()["InvocationID"] == process and host_system.is_running()
        result = _resume(replace(record, restarts=starts and not is_untouched), report)
        raise InstallError(f"{error}\nrestored the previous files; {result}") from None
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
        _await_member(cluster, {cluster.own_url}, report, has_cluster=has_cluster, returns=True)
        if record.took_writes:
            cluster.clear_own_alarm()
        problem = cluster.write_error(cluster.own_url)
    except InstallError as error:
        problem = str(error)
    rollback.end()
    time.sleep(_SETTLE_S if record.restarts and not problem else 0)
    return f"{name} still fails: {problem}" if problem else f"{name} accepts writes again"
