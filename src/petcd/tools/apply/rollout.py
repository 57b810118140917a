"""Shows the steps of `ordering`, asks, and runs them until the first failure.

No progress is stored, because the hosts' state says what remains. `petcd install` checks the quorum
and the writes for its own steps. A package or a restart has no such check, so it runs only straight
after a survey, and is followed by a write.
"""

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from petcd.tools import ToolError
from petcd.tools.apply import remote
from petcd.tools.apply.ordering import Action, Program, Step, Target, plan
from petcd.tools.apply.packages import Package
from petcd.tools.apply.ssh import Login, Unreachable
from petcd.tools.apply.survey import Site, Survey
from petcd.tools.cluster_files import description as descriptions
from petcd.tools.cluster_files import production
from petcd.tools.cluster_files.description import REBUILD, Description
from petcd.tools.cluster_files.folder import Folder, read
from petcd.tools.cluster_files.members import member_of
from petcd.tools.cluster_files.production import ROOT_PASSWORD

_SETTLE_S = 30.0
_UNCHECKED = (Action.PACKAGE, Action.RESTART)


@dataclass(frozen=True, slots=True)
class Options:
    """The flags of `petcd apply`. `confirm` raises to refuse the steps, and is None for --yes."""

    login: Login
    report: Callable[[str], None]
    confirm: Callable[[], None] | None = None
    package: Package | None = None
    is_dry_run: bool = False
    restarts: bool = False
    is_new_cluster: bool = False


def apply(folder: Folder, options: Options) -> None:
    """Make the hosts match the directory. Raises ToolError, ValueError and OSError."""
    if not folder.exists:
        raise ToolError(
            f"{folder.path} is not a petcd init directory; pass the cluster's directory, or "
            f"restore a lost one with {REBUILD}"
        )
    with folder.locked():
        description = descriptions.load(folder)
        if not description.is_production:
            raise ToolError(
                f"{folder.path} has only the TLS setup; if it is the right directory, add the "
                "production setup with `petcd init --backup-dir DIRECTORY`"
            )
        if any(member_of(each).is_local for each in folder.configurations().values()):
            raise ToolError("members on a loopback address have no host to apply files to")
        production.check(folder)
        descriptions.revise(folder, description)
        rollout = _Rollout(folder, description, options)
        with rollout.site.locked():
            rollout.run()


class _Rollout:
    def __init__(self, folder: Folder, description: Description, options: Options) -> None:
        self.folder, self.description, self.options = folder, description, options
        self.site, self.report = Site(folder, description, options.login), options.report
        self.done: list[Step] = []

    def run(self) -> None:
        for reason in self.site.unreachable.values():
            self.report(reason)
        survey, steps = self._plan()
        for note in sorted(survey.notes):
            self.report(note)
        if steps and self.options.is_dry_run:
            self._show(survey, steps)
            self.report("dry run: nothing was changed")
            return
        approved: set[Step] = set()
        while True:
            if not approved.issuperset(steps):
                self._show(survey, steps)
                approved.update(steps)
                if self.options.confirm:
                    self.options.confirm()
                    survey, steps = self._plan()  # The answer may have taken long.
            elif self._run_some(survey, steps) and self._is_complete(survey, steps):
                break
            else:
                survey, steps = self._plan()
        self._finish()

    def _is_complete(self, survey: Survey, steps: Sequence[Step]) -> bool:
        """Wait for writes. A plan that was made without a quorum may lack steps."""
        if steps:
            self.site.read()
        if not survey.listed and any(each.needs_package for each in survey.states):
            return False
        until_s = time.monotonic() + _SETTLE_S
        while problem := self._problem():
            if not survey.listed and self.site.serving():
                return False
            if time.monotonic() > until_s:
                raise ToolError(problem)
            time.sleep(1)
            self.site.read()
        return bool(survey.listed) or any(step.action is Action.CREATE for step in steps)

    def _plan(self) -> tuple[Survey, list[Step]]:
        survey = self.site.survey(self.options.package)
        if any(each.is_installed and each.has_traces for each in survey.states):
            self._note_existence()
        states = [
            replace(each, needs_restart=Step(Action.RESTART, each.target) not in self.done)
            if self.options.restarts
            else each
            for each in survey.states
        ]
        is_new = self.options.is_new_cluster or descriptions.is_new(self.folder, self.description)
        steps = plan(states, survey.listed, may_create=is_new and not self.description.has_run)
        for step in steps:
            if self.done.count(step) > 1:
                raise ToolError(f"{_title(step)}: this step has no lasting effect; check the host")
        if any(step.action is Action.CREATE for step in steps):
            read(self.folder.at(ROOT_PASSWORD))
        return survey, steps

    def _note_existence(self) -> None:
        statuses = self.site.statuses.values()
        if any(each.has_data for each in statuses) and not self.description.has_run:
            self.description.has_run, self.description.new_link = True, ""
            self._save()

    def _save(self) -> None:
        if not self.options.is_dry_run:
            descriptions.save(self.folder, self.description)
            production.update_copies(self.folder)

    def _show(self, survey: Survey, steps: Sequence[Step]) -> None:
        self.report(f"steps to version {len(self.description.history)} of {self.folder.path}:")
        for number, step in enumerate(steps, 1):
            self.report(f"{number}. {_title(step)}")
            for line in survey.details.get(step, ()):
                self.report(f"     {line}")
        if any(self.site.statuses[each].program is Program.OUTDATED for each in self.site.members):
            self.report("The members' files are compared after the upgrade.")
        elif not survey.listed and steps[-1].action is not Action.CREATE:
            self.report("No member serves clients, and these steps create no cluster.")
        restarts = any(each.restarts for each in survey.states)
        restarts |= any(step.action in _UNCHECKED for step in steps)
        if restarts and survey.listed and len(self.site.members) <= 2:
            self.report("With fewer than three members, writes pause during a restart.")

    def _run_some(self, survey: Survey, steps: Sequence[Step]) -> bool:
        """Run steps until the hosts must be read again. Return whether no step remains."""
        self._save()
        has_new_package = False
        for index, step in enumerate(steps):
            interrupts = step.action in _UNCHECKED and self.site.statuses[step.target].is_serving
            if (interrupts and index) or (has_new_package and step.action is not Action.PACKAGE):
                return False
            if step.action is Action.PACKAGE and step.target in survey.upgrades:
                self._check_package(survey, step.target)
            self.site.check_locks()
            self.report(f"==> {_title(step)}")
            try:
                self._run(step, survey)
            except ToolError as error:
                raise ToolError(
                    f"{error}\nStopped at {step.target.name}. Correct the cause, and run "
                    "petcd apply again."
                ) from None
            self.done.append(step)
            has_new_package |= step.action is Action.PACKAGE
        return not has_new_package

    def _check_package(self, survey: Survey, target: Target) -> None:
        """Refuse to upgrade a member while another one fails with the package of an earlier run.

        That run was interrupted, or could not roll the package back. The upgrades of this run are
        exempt: each was checked, and without a quorum, a fix may need several members.
        """
        if not self.site.statuses[target].name:
            return
        for state in survey.states:
            other, status = state.target, self.site.statuses[state.target]
            has_package = state.is_installed and not (state.is_retired or state.needs_package)
            if not (has_package and status.has_data) or Step(Action.PACKAGE, other) in self.done:
                continue
            try:
                self._await_write(other, accepts_old_error=False)
            except ToolError as error:
                raise ToolError(
                    f"not upgrading {target.name}: {other.name} has this package, and {error}. "
                    "Repair that first, or pass the previous package or a corrected one"
                ) from None

    def _run(self, step: Step, survey: Survey) -> None:
        site, target, login = self.site, step.target, self.site.login(step.target)
        match step.action:
            case Action.PACKAGE:
                self._install_package(target, survey.upgrades.get(target, ""))
            case Action.INSTALL:
                remote.install(login, site.files(target), self._progress)
            case Action.CREATE:
                self._create(target)
            case Action.RESTART:
                remote.restart(login)
                self._await_return(target)
            case Action.READMIT:
                remote.readmit_member(site.login(site.serving()[0]), target.name, target.peer_url)
            case Action.REMOVE:
                remote.remove_member(site.login(site.serving()[0]), target.peer_url, self._progress)
                self._await_write(site.serving()[0])
            case Action.CLEAN:
                remote.retire(login, target.name, self._progress)

    def _install_package(self, target: Target, previous: str) -> None:
        """Roll an upgrade back to the version `previous` if the member works worse than before."""
        package, login = self.options.package, self.site.login(target)
        assert package, target
        status = self.site.statuses[target]
        is_waiting = bool(previous) and target in self.site.members and not status.is_serving
        is_waiting = is_waiting and remote.keeps_running(login)
        package.install(login)
        try:
            self._await_return(target, was_waiting=is_waiting)
        except ToolError as error:
            if not previous or isinstance(error, Unreachable):
                raise
            self._progress(f"rolling back to petcd {previous}")
            try:
                package.roll_back(login, previous)
                self._await_return(target, was_waiting=is_waiting)
            except ToolError as failure:
                raise ToolError(f"{error}\nThe rollback to {previous} failed: {failure}") from None
            raise ToolError(f"{error}\n{target.name} runs petcd {previous} again.") from None

    def _await_return(self, target: Target, *, was_waiting: bool = False) -> None:
        """Check a restarted member. `was_waiting` means that it ran, but served no clients."""
        login = self.site.login(target)
        if was_waiting and not remote.keeps_running(login):
            raise ToolError(f"{target.name} has exited; see `journalctl -u etcd` on {target.host}")
        if self.site.statuses[target].is_serving and target in self.site.members:
            remote.await_start(login)
            self._await_write(target)

    def _create(self, target: Target) -> None:
        files = self.site.files(target) | {ROOT_PASSWORD: read(self.folder.at(ROOT_PASSWORD))}
        remote.install(self.site.login(target), files, self._progress, is_new_cluster=True)
        self.description.has_run, self.description.new_link = True, ""
        self._save()
        for other in self.site.members[:-1]:  # Each host records that it has had data.
            remote.install(self.site.login(other), self.site.files(other), lambda line: None)

    def _progress(self, line: str) -> None:
        self.report(f"    {line}")

    def _await_write(self, target: Target, *, accepts_old_error: bool = True) -> None:
        """By default, accept a write error that is not new, because a later step may fix it."""
        before = self.site.statuses[target].write_error if accepts_old_error else ""
        until_s = time.monotonic() + _SETTLE_S
        while True:
            status = remote.status(self.site.login(target))
            if status.is_serving and status.write_error in ("", before):
                return
            if time.monotonic() > until_s:
                raise ToolError(f"a write through {target.name} failed: {status.write_error}")
            time.sleep(1)

    def _finish(self) -> None:
        site, description = self.site, self.description
        if skipped := [each for each in site.members if each.host in site.unreachable]:
            raise ToolError(
                "".join(f"{site.unreachable[each.host]}\n" for each in skipped)
                + f"Skipped {', '.join(each.name for each in skipped)}; the other hosts match. Run "
                "petcd apply when the host is back, or first `petcd init --retire NAME`."
            )
        left = [each for each in site.retired if site.statuses[each].program is not Program.MISSING]
        for each in left:
            reason = site.unreachable.get(each.host, "run petcd apply with --package")
            self.report(
                f"the host of the retired {each.name} may still have its keys ({reason}); unless "
                "its disk is destroyed, treat it as stolen, or run petcd apply when it is back"
            )
        description.to_clean = [[each.name, each.peer_url] for each in left]
        description.must_clean = [each.name for each in left if each.name in description.must_clean]
        description.applied, description.awaits_apply = list(description.members), False
        description.has_run, description.new_link, description.origin = True, "", {}
        self._save()
        result = f"the hosts match version {len(description.history)}; the cluster accepts writes"
        if description.must_clean:
            raise ToolError(
                f"the keys of the retired {', '.join(description.must_clean)} were not deleted; "
                f"otherwise, {result}. Run petcd apply again when they can be deleted. For a host "
                "that is destroyed or stolen, run `petcd init --retire NAME --lost`"
            )
        self.report(result if self.done else f"nothing to change: {result}")

    def _problem(self) -> str:
        """Say why the cluster takes no writes. Raises ToolError if waiting cannot help."""
        statuses, serving = self.site.statuses, self.site.serving()
        if not any(each.has_data for each in statuses.values()):
            raise ToolError(self._lost_cluster())
        if not serving:
            return (
                "the members are installed, but the cluster has no quorum; start the other hosts, "
                "and check ports 2379 and 2380. If a majority's data is permanently lost, stop a "
                "surviving member, and run `petcd recover` on its host"
            )
        for each in (each for each in self.site.members if each.host not in self.site.unreachable):
            if each not in serving:
                return f"{each.name} is not serving; see `systemctl status etcd` on {each.host}"
            if error := statuses[each].write_error:
                return f"a write through {each.name} failed: {error}; run `petcd doctor`"
        return ""

    def _lost_cluster(self) -> str:
        has_traces = any(each.has_traces for each in self.site.statuses.values())
        text = (
            "not creating an empty cluster: no reachable member has data, but the cluster {}. The "
            "members are installed, and wait. If the data is lost, run on one host: "
            "`systemctl stop etcd && petcd backup restore && systemctl start etcd`."
        )
        if self.description.has_run:
            return text.format("has run before")
        if has_traces:
            advice = (
                " For a new cluster, move the hosts' backups and old data away, and delete "
                "/etc/etcd/NAME/.installed/has-run."
            )
            return text.format("or an earlier one has left a backup or other files") + advice
        advice = " If the cluster has never existed, pass --new-cluster."
        return text.format("may have run, because this directory is a copy or not new") + advice


def _title(step: Step) -> str:
    return f"{step.target.name} ({step.target.host}): {step.action.value}"
