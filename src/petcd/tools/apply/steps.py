"""Runs one step of `ordering` on its host, and checks the result. The methods raise ToolError.

`petcd install` checks the quorum and the writes for its own steps. For a package or a restart, the
host's check of the quorum precedes the step, and a write follows it.
"""

import time
from collections.abc import Callable

from petcd.tools import ToolError
from petcd.tools.apply import recovery_commands, remote
from petcd.tools.apply.ordering import Action, Step, Target
from petcd.tools.apply.packages import Package
from petcd.tools.apply.site import Site
from petcd.tools.apply.ssh import Unreachable
from petcd.tools.apply.survey import Survey
from petcd.tools.cluster_files.folder import read
from petcd.tools.cluster_files.production import ROOT_PASSWORD

SETTLE_S = 30.0
"""How long writes may fail after a change. Covers several elections."""


class Steps:
    """Changes the hosts of a site. `done` has the steps that have succeeded."""

    def __init__(
        self,
        site: Site,
        package: Package | None,
        report: Callable[[str], None],
        *,
        discards_edits: bool,
        created: Callable[[], None],
    ) -> None:
        """`created` is called as soon as a new cluster exists."""
        self._site = site
        self._package = package
        self._report = report
        self._discards_edits = discards_edits
        self._created = created
        self.done: list[Step] = []

    def run(self, step: Step, survey: Survey) -> None:
        """Run a step that was planned from `survey`."""
        self._site.check_locks()
        self._report(f"==> {step}")
        try:
            self._run(step, survey)
        except ToolError as error:
            raise ToolError(
                f"{error}\nStopped at {step.target.name}. Correct the cause, and run the same "
                "command again."
            ) from None
        self.done.append(step)

    def _run(self, step: Step, survey: Survey) -> None:
        site, target = self._site, step.target
        login = site.login(target)
        match step.action:
            case Action.PACKAGE:
                self._check_restart(target)
                self._install_package(target, survey.upgrades.get(target, ""))
            case Action.INSTALL:
                flags = ["--discard-edits"] if self._discards_edits else []
                remote.install(login, site.files(target), self.progress, *flags)
            case Action.CREATE:
                self._create(target)
            case Action.RESTART:
                self._check_restart(target)
                remote.restart(login)
                self._await_return(target)
            case Action.READMIT:
                remote.readmit_member(site.login(site.serving()[0]), target.name, target.peer_url)
            case Action.REMOVE:
                remote.remove_member(site.login(site.serving()[0]), target.peer_url, self.progress)
                self.await_write(site.serving()[0])
            case Action.SET_ASIDE:
                survey.old_data.stop_and_check(site, target, self.progress)
                recovery_commands.stop(login, self.progress)
                recovery_commands.set_aside(login, self.progress)
            case Action.CLEAN:
                survey.old_data.stop_and_check(site, target, self.progress)
                remote.retire(login, target.name, self.progress)

    def progress(self, line: str) -> None:
        """Report a line that belongs to the current step."""
        self._report(f"    {line}")

    def _check_restart(self, target: Target) -> None:
        """The plan knows who serves, but not who lags or keeps restarting."""
        if self._site.statuses[target].is_serving:
            remote.check_restart(self._site.login(target), self.progress)

    def _install_package(self, target: Target, previous: str) -> None:
        """Roll an upgrade back to the version `previous` if the member works worse than before."""
        package, login = self._package, self._site.login(target)
        assert package, target
        is_down = target in self._site.members and not self._site.statuses[target].is_serving
        is_waiting = bool(previous) and is_down and self._keeps_running(target)
        package.install(login)
        try:
            self._await_return(target, was_waiting=is_waiting)
        except ToolError as error:
            if not previous or isinstance(error, Unreachable):
                raise
            self.progress(f"rolling back to petcd {previous}")
            try:
                package.roll_back(login, previous)
                self._await_return(target, was_waiting=is_waiting)
            except ToolError as failure:
                raise ToolError(f"{error}\nThe rollback to {previous} failed: {failure}") from None
            raise ToolError(f"{error}\n{target.name} runs petcd {previous} again.") from None

    def _await_return(self, target: Target, *, was_waiting: bool = False) -> None:
        """Check a restarted member. `was_waiting` means that it ran, but served no clients."""
        login = self._site.login(target)
        if was_waiting and not self._keeps_running(target):
            command = login.as_typed("journalctl -u etcd")
            raise ToolError(f"{target.name} has exited; see `{command}` on {target.host}")
        if self._site.statuses[target].is_serving and target in self._site.members:
            self.progress(f"waiting for {target.name} to start, and to accept a write")
            remote.await_start(login)
            self.await_write(target)

    def _keeps_running(self, target: Target) -> bool:
        self.progress(f"waiting 15 seconds to see whether {target.name} keeps running")
        return remote.keeps_running(self._site.login(target))

    def _create(self, target: Target) -> None:
        site = self._site
        files = site.files(target) | {ROOT_PASSWORD: read(site.folder.at(ROOT_PASSWORD))}
        remote.install(site.login(target), files, self.progress, "--new-cluster")
        self._created()
        for other in site.members[:-1]:  # Each host records that it has had data.
            remote.install(site.login(other), site.files(other), lambda line: None)

    def await_write(self, target: Target, *, accepts_old_error: bool = True) -> None:
        """By default, accept a write error that is not new, because a later step may fix it."""
        before = self._site.statuses[target].write_error if accepts_old_error else ""
        until_s = time.monotonic() + SETTLE_S
        reported = ""
        while True:
            status = remote.status(self._site.login(target))
            if status.is_serving and status.write_error in ("", before):
                return
            if time.monotonic() > until_s:
                raise ToolError(f"a write through {target.name} failed: {status.write_error}")
            if status.write_error != reported:
                reported = status.write_error
                self.progress(f"waiting for a write through {target.name}: {reported}")
            time.sleep(1)
