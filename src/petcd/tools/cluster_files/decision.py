"""Decides what an installation will do on this host, and changes nothing.

--dry-run and the installation share `decide`, so both raise the same refusals. The exceptions are
the `Decision.blockers`. The functions raise ValueError and OSError.
"""

import os
from dataclasses import dataclass, replace
from typing import NamedTuple

from petcd.server.config.password_sources import read_root_password
from petcd.storage.datadir import INSTALLED, OLD_PREFIX
from petcd.storage.old_data import has_old_data
from petcd.tools.cluster_files import (
    host_directories,
    host_system,
    installation,
    retirement,
    rollback,
    running_member,
    staging,
)
from petcd.tools.cluster_files.installation import HAS_RUN, InstallError, Plan
from petcd.tools.cluster_files.installed import Owner
from petcd.tools.cluster_files.live_cluster import LiveCluster
from petcd.tools.cluster_files.production import ROOT_PASSWORD
from petcd.transport.tls.cipher_suites import cipher_list
from petcd.transport.tls.contexts import TlsError


class Request(NamedTuple):
    """A member's directory, the path of `etcd`, and the flags of `petcd install`."""

    source: str
    program: str
    is_new_cluster: bool = False
    discards_edits: bool = False


@dataclass(frozen=True, slots=True)
class Decision:
    """The files to write, and what happens to the member.

    Attributes:
        owner: The service's user, or None if it does not exist yet.
        urls: The URLs of `cluster` that serve clients.
        backup_dir: The backup directory, or "" if its volume is missing.
        creates: The installation creates the cluster.
        outdated: The reasons why the running process differs from the host's present files.
        blockers: The refusals that a change on another host can end. A rollout may make that change
            before it gets to this host, so they must not fail its preview.
    """

    plan: Plan
    owner: Owner | None
    cluster: LiveCluster
    urls: list[str]
    backup_dir: str
    is_running: bool
    creates: bool
    outdated: list[str]
    blockers: list[str]

    @property
    def restarts(self) -> bool:
        """Whether the installation replaces a running process."""
        return self.is_running and bool(self.plan.settings or self.outdated or self.creates)

    @property
    def starts(self) -> bool:
        """Whether the installation starts a new process."""
        return self.restarts or not self.is_running


class Preview(NamedTuple):
    """The result of --dry-run. `Plan` and `Decision` describe the lists."""

    changes: list[str]
    restarts: bool
    notes: list[str]
    edits: list[str]
    blockers: list[str]


def decide(request: Request) -> Decision:
    """Run all checks of an installation, and return what it will do."""
    plan = _checked_plan(request)
    owner = host_system.existing_owner()
    host_system.check_program(request.program, owner)
    cluster, urls, blockers = _find_cluster(plan)
    creates = request.is_new_cluster and not (plan.member.has_data or urls)
    backup_dir = host_system.check_volumes(plan, creates=creates)
    host_directories.check(plan, backup_dir, owner)
    if creates:
        _check_new_cluster(plan)
    is_running = host_system.is_running()
    outdated = running_member.reasons_to_restart(plan, request.program, owner) if is_running else []
    decision = Decision(
        plan, owner, cluster, urls, backup_dir, is_running, creates, outdated, blockers
    )
    _check_quota(decision)
    if decision.starts:
        host_directories.check_logs(plan, owner)
        check_tls_settings(plan)
    return decision


def preview(request: Request) -> Preview:
    """Return what the installation would do."""
    if record := rollback.pending():
        installation.read_source(request.source)  # The other checks need the restored files.
        changes = ["undo an interrupted installation, and install the files again"]
        return Preview(changes, record.restarts, notes=[], edits=[], blockers=[])
    decision = decide(request)
    plan = decision.plan
    blockers = list(decision.blockers)
    if decision.restarts and decision.urls:
        try:
            decision.cluster.check_restart()
        except InstallError as error:
            blockers.append(str(error))
    return Preview(_changes(decision), decision.restarts, plan.notes, plan.edits, blockers)


def check_tls_settings(plan: Plan) -> None:
    """Refuse the TLS versions and cipher suites that a member checks only when it starts."""
    config = plan.member.config
    try:
        for settings in config.client_tls, config.peer_tls:
            settings.versions()
            cipher_list(settings)
    except TlsError as error:
        if plan.edits:
            advice = f"correct {plan.config_path} if it has that edit, or pass --discard-edits"
        else:
            advice = "correct the setting with `petcd init --set`"
        raise InstallError(f"the member would not start: {error}; {advice}") from None


def has_held_cluster(plan: Plan) -> bool:
    """Whether a backup or another file shows that a cluster has run on this host."""
    return bool(_existing_backup(plan)) or _has_had_data(plan)


def _changes(decision: Decision) -> list[str]:
    plan = decision.plan
    name = plan.member.config.name
    changes = list(plan.changes)
    if plan.before and decision.owner:
        changes += _repairs(plan, decision.backup_dir, decision.owner)
    changes += [f"{name} needs a restart: {reason}" for reason in decision.outdated]
    if decision.creates:
        changes.append("create the cluster")
    if not decision.is_running:
        changes.append(f"start {name}")
    changes += [f"delete {path}" for path in staging.copies() if path != plan.source]
    if plan.records and not changes:
        changes.append("record the version")
    return changes


def _repairs(plan: Plan, backup_dir: str, owner: Owner) -> list[str]:
    repairs = []
    if any(installation.exposed(plan, owner)):
        repairs.append(f"correct the owners and modes in {plan.place}")
    repairs += [f"create {path}" for path in host_directories.unprepared(plan, backup_dir, owner)]
    if host_system.state()["UnitFileState"] == "disabled":
        repairs.append("enable etcd.service")
    return repairs


def _checked_plan(request: Request) -> Plan:
    plan = installation.plan(request.source, discards_edits=request.discards_edits)
    if not plan.before:
        plan.settings.append(plan.config_path)  # The member may run, but has lost its files.
        if host_system.is_running() and not plan.member.has_data:
            raise InstallError(
                "etcd.service runs another member; if that member is no longer needed, run "
                "`systemctl stop etcd` first"
            )
        token = plan.member.config.initial_cluster_token
        retirement.check_not_retired(installation.stamp_in(plan.source), token)
    host_system.plan_units(plan, request.program)
    return plan


def _find_cluster(plan: Plan) -> tuple[LiveCluster, list[str], list[str]]:
    """Return the cluster, the URLs that serve clients, and the blockers of new certificates."""
    config = plan.member.config
    old = (plan.before or plan.member).config
    # A wrong URL or certificate among the new files must not hide the running cluster.
    known = [*old.advertise_client_urls[:1], *old.join.urls, *config.join.urls]
    cluster = LiveCluster(replace(old, join=replace(old.join, urls=tuple(known))), plan.source)
    urls = list(cluster.serving())
    if not (plan.before and any(path.endswith(".pem") for path in plan.files)):
        return cluster, urls, []
    installed = replace(cluster, directory=plan.place)
    silent = installed.serving(url for url in known if url not in urls)
    blockers = []
    # A member that was restarting a moment ago does not count.
    if rejecting := sorted(set(silent) - {cluster.own_url, *cluster.serving(silent)}):
        blockers.append(
            f"{', '.join(rejecting)} would reject the new certificates; if that member has "
            "missed a step of a CA rotation, install it first, and repeat this command; "
            "otherwise use the current petcd init directory, or stop all members first"
        )
    if silent and not urls:
        return installed, list(silent), blockers
    return cluster, urls, blockers


def _check_quota(decision: Decision) -> None:
    plan = decision.plan
    cluster = replace(decision.cluster, config=plan.member.config)
    if not plan.before or decision.outdated:  # The host's file does not have the quota in effect.
        cluster.check_quota(decision.urls, None)
    elif plan.before.config.quota_backend_bytes != plan.member.config.quota_backend_bytes:
        cluster.check_quota(decision.urls, plan.before.config.quota_backend_bytes)


def _check_new_cluster(plan: Plan) -> None:
    """Refuse to create a cluster if anything shows that it has existed before."""
    if directory := _existing_backup(plan):
        raise InstallError(
            f"not creating an empty cluster, because {directory} already has a backup; repeat this "
            "command without --new-cluster to join the cluster, or restore the backup if all "
            "members are lost; for a new cluster, move the backup away"
        )
    if _has_had_data(plan):
        record = os.path.join(plan.place, INSTALLED, HAS_RUN)
        raise InstallError(
            "not creating an empty cluster, because this host has had a cluster's data; repeat "
            "this command without --new-cluster to join the cluster, or run `petcd backup restore` "
            f"if all members are lost; for a new cluster, move {OLD_PREFIX}* out of "
            f"{plan.member.data_dir}, and delete {record}"
        )
    read_root_password(os.path.join(plan.source, ROOT_PASSWORD))


def _existing_backup(plan: Plan) -> str:
    backup = plan.member.config.backup
    return backup.directory if backup and host_system.has_backup(backup.directory) else ""


def _has_had_data(plan: Plan) -> bool:
    has_run = os.path.exists(os.path.join(plan.place, INSTALLED, HAS_RUN))
    return has_run or has_old_data(plan.member.data_dir)
