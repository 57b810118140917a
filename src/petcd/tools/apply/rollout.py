"""Checks the hosts, shows the steps of `ordering`, asks, and runs them until the first failure.

No progress is stored, because the hosts' state says what remains.
"""

import contextlib
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace

from petcd.tools import ToolError
from petcd.tools.apply import lost_hosts, outcome, steps
from petcd.tools.apply.ordering import Action, State, Step, Target, plan
from petcd.tools.apply.packages import Package
from petcd.tools.apply.preflight import Links, Preflight
from petcd.tools.apply.site import Site, for_each
from petcd.tools.apply.ssh import Login
from petcd.tools.apply.survey import Survey, take_survey
from petcd.tools.cluster_files import description as descriptions
from petcd.tools.cluster_files import production, review
from petcd.tools.cluster_files.description import REBUILD
from petcd.tools.cluster_files.folder import Folder, read
from petcd.tools.cluster_files.members import member_of
from petcd.tools.cluster_files.production import ROOT_PASSWORD

_UNCHECKED = (Action.PACKAGE, Action.RESTART)
"""The steps that restart a member outside `petcd install`."""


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
    discards_edits: bool = False
    given_up: tuple[str, ...] = ()


def apply(folder: Folder, options: Options) -> None:
    """Make the hosts match the directory. Raises ToolError, ValueError and OSError."""
    with locked_site(folder, options) as site:
        for warning in review.warnings(folder):
            options.report(f"warning: {warning}")
        for reason in site.unreachable.values():
            options.report(reason)
        Rollout(site, options).run(Preflight(site, options.report))


@contextlib.contextmanager
def locked_site(folder: Folder, options: Options) -> Iterator[Site]:
    """Check the directory, and lock it and its hosts. Raises ToolError, ValueError and OSError."""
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
        if any(member_of(values).is_local for values in folder.configurations().values()):
            raise ToolError("members on a loopback address have no host to apply files to")
        review.check_settings(folder, description, {})
        production.check(folder)
        descriptions.revise(folder, description)
        site = Site(folder, description, options.login, options.given_up)
        with site.locked():
            yield site


class Rollout:
    """One run of `petcd apply` on a locked site. The methods raise ToolError and OSError."""

    def __init__(self, site: Site, options: Options) -> None:
        self._site = site
        self._options = options
        self._report = options.report
        self._broken_links: Links = {}
        self._listed: set[Target] = set()  # A member that this run removes needs time to exit.
        self._lost_hosts_problem = ""
        self.steps = steps.Steps(
            site,
            options.package,
            options.report,
            discards_edits=options.discards_edits,
            created=self.note_existence,
        )

    def run(self, preflight: Preflight | None) -> None:
        """Converge. `preflight` is None if the caller has made those checks."""
        survey = self.survey()
        if preflight:
            self.check_lost_hosts(survey, is_fatal=self._site.is_recovering)
        planned = self._plan(survey)
        if planned and preflight:
            self.check(preflight, survey)
            planned = self._plan(survey)
            if any(step.action is Action.CREATE for step in planned):
                preflight.check_empty()
        for note in sorted(survey.notes):
            self._report(note)
        if planned and self._options.is_dry_run:
            self._show(survey, planned)
            self._report("dry run: nothing was changed")
            return
        self._finish(self._converge(survey, planned))

    def survey(self) -> Survey:
        """Read the hosts."""
        options = self._options
        survey = take_survey(self._site, options.package, discards_edits=options.discards_edits)
        has_traces = any(state.is_installed and state.has_traces for state in survey.states)
        if has_traces and any(status.has_data for status in self._site.statuses.values()):
            self.note_existence()
        return survey

    def check_lost_hosts(self, survey: Survey, *, is_fatal: bool) -> None:
        """Report the retired members outside the cluster that still accept connections.

        Only a recovery stops here. A stolen host must not be able to prevent a rotation of the
        keys, so any other rollout fails after its steps.
        """
        urls = {url for entry in survey.listed for url in entry.peer_urls}
        self._listed.update(each for each in self._site.retired if each.peer_url in urls)
        found = lost_hosts.answering(self._site, exempt=self._listed)
        self._lost_hosts_problem = lost_hosts.refusal(found) if found else ""
        if found and is_fatal:
            raise ToolError(self._lost_hosts_problem)
        for retired, url in found.items():
            self._report(f"warning: the retired {retired.name} accepts connections at {url}")

    def check(self, preflight: Preflight, survey: Survey) -> None:
        """Make the checks that precede the first change."""
        self._report("checking the hosts' packages, ports and links")
        if package := self._options.package:
            targets = [state.target for state in survey.states if state.needs_package]
            for_each(lambda target: package.check(self._site.login(target)), targets)
        self._broken_links = preflight.check(survey.states)

    def note_existence(self) -> None:
        """Record that the cluster has run, so that this directory never creates it again."""
        description = self._site.description
        if not description.has_run:
            description.has_run = True
            description.new_link = ""
            self.save()

    def save(self) -> None:
        """Store the description, which must precede its installation on a host."""
        if not self._options.is_dry_run:
            descriptions.save(self._site.folder, self._site.description)
            production.update_copies(self._site.folder)

    def _plan(self, survey: Survey) -> list[Step]:
        folder, description = self._site.folder, self._site.description
        is_new = self._options.is_new_cluster or descriptions.is_new(folder, description)
        states = [self._completed(state) for state in survey.states]
        planned = plan(states, survey.listed, may_create=is_new and not description.has_run)
        for step in planned:
            if self.steps.done.count(step) > 1:
                raise ToolError(f"{step}: this step has no lasting effect; check the host")
        if any(step.action is Action.CREATE for step in planned):
            read(folder.at(ROOT_PASSWORD))
        return planned

    def _completed(self, state: State) -> State:
        """Add what only this rollout knows to a surveyed state."""
        has_restarted = Step(Action.RESTART, state.target) in self.steps.done
        return replace(
            state,
            needs_restart=self._options.restarts and not has_restarted,
            cut_off_from=state.cut_off_from.union(self._broken_links.get(state.target, ())),
        )

    def _converge(self, survey: Survey, planned: list[Step]) -> Survey:
        """Run the steps, and plan again until none remains. Return the last survey."""
        approved: set[Step] = set()
        while True:
            if not approved.issuperset(planned):
                self._show(survey, planned)
                approved.update(planned)
                if not self._options.confirm:
                    continue
                self._options.confirm()  # The answer may take long, so a new survey follows.
            elif self._run_some(survey, planned) and self._is_complete(survey, planned):
                return survey
            survey = self.survey()
            planned = self._plan(survey)

    def _show(self, survey: Survey, planned: Sequence[Step]) -> None:
        site = self._site
        self._report(f"steps to version {len(site.description.history)} of {site.folder.path}:")
        for number, step in enumerate(planned, 1):
            self._report(f"{number}. {step}")
            for line in survey.details.get(step, ()):
                self._report(f"     {line}")
        if not survey.listed and planned[-1].action is not Action.CREATE:
            self._report("No member serves clients, and these steps create no cluster.")
        self._show_restarts(survey, planned)
        for edit in survey.edits:
            self._report(f"This edit on a host stays: {edit}")

    def _show_restarts(self, survey: Survey, planned: Sequence[Step]) -> None:
        states = {state.target: state for state in survey.states}
        names = [step.target.name for step in planned if self._restarts(step, states[step.target])]
        if names:
            self._report(f"These members restart, in turn: {', '.join(dict.fromkeys(names))}.")
        elif survey.listed:
            self._report("No member restarts.")
        if names and survey.listed and len(self._site.members) <= 2:
            self._report("With fewer than three members, writes pause during a restart.")

    def _restarts(self, step: Step, state: State) -> bool:
        if step.action in _UNCHECKED:
            return state.is_serving or self._site.statuses[step.target].is_running
        return step.action is Action.INSTALL and state.restarts

    def _run_some(self, survey: Survey, planned: Sequence[Step]) -> bool:
        """Run steps until the hosts must be read again. Return whether no step remains."""
        self.save()
        has_new_package = False
        for index, step in enumerate(planned):
            interrupts = step.action in _UNCHECKED and self._site.statuses[step.target].is_serving
            if (interrupts and index) or (has_new_package and step.action is not Action.PACKAGE):
                return False
            if step.action is Action.PACKAGE and step.target in survey.upgrades:
                self._check_earlier_upgrades(survey, step.target)
            self.steps.run(step, survey)
            has_new_package |= step.action is Action.PACKAGE
        return not has_new_package

    def _check_earlier_upgrades(self, survey: Survey, target: Target) -> None:
        """Refuse to upgrade a member while another one fails with the package of an earlier run.

        That run was interrupted, or could not roll the package back. The upgrades of this run are
        exempt: each was checked, and without a quorum, a fix may need several members.
        """
        if not self._site.statuses[target].name:
            return
        for other in filter(self._was_upgraded_earlier, survey.states):
            try:
                self.steps.await_write(other.target, accepts_old_error=False)
            except ToolError as error:
                raise ToolError(
                    f"not upgrading {target.name}: {other.target.name} has this package, and "
                    f"{error}. Repair that first, or pass the previous package or a corrected one"
                ) from None

    def _was_upgraded_earlier(self, state: State) -> bool:
        has_package = state.is_installed and not (state.is_retired or state.needs_package)
        is_from_this_run = Step(Action.PACKAGE, state.target) in self.steps.done
        return has_package and self._site.statuses[state.target].has_data and not is_from_this_run

    def _is_complete(self, survey: Survey, planned: Sequence[Step]) -> bool:
        """Wait for writes. A plan that was made without a quorum may lack steps."""
        if planned:
            self._site.read()
        if not survey.listed and any(state.needs_package for state in survey.states):
            return False
        if not self._await_writes(had_quorum=bool(survey.listed)):
            return False
        return bool(survey.listed) or any(step.action is Action.CREATE for step in planned)

    def _await_writes(self, *, had_quorum: bool) -> bool:
        """Return False if a quorum has appeared, but not all members accept writes."""
        until_s = time.monotonic() + steps.SETTLE_S
        is_announced = False
        while problem := outcome.write_problem(self._site):
            if not had_quorum and self._site.serving():
                return False
            if time.monotonic() > until_s:
                raise ToolError(problem)
            if not is_announced:
                self._report(f"waiting {steps.SETTLE_S:.0f} seconds for all members to take writes")
                is_announced = True
            time.sleep(1)
            self._site.read()
        return True

    def _finish(self, survey: Survey) -> None:
        site, description = self._site, self._site.description
        outcome.check_all_reached(site)
        self._record_success(outcome.uncleaned(site))
        problems = outcome.differences(site, survey)
        if self.steps.done:  # A lost host may have returned meanwhile.
            self.check_lost_hosts(survey, is_fatal=False)
        if self._lost_hosts_problem:
            problems.append(self._lost_hosts_problem)
        if description.must_clean:
            problems.append(
                f"the keys of the retired {', '.join(description.must_clean)} were not deleted. "
                "Run petcd apply again when they can be deleted. For a host that is destroyed or "
                "stolen, run `petcd init --retire NAME --lost`."
            )
        version = f"version {len(description.history)}"
        if problems:
            summary = f"Otherwise, {version} is applied, and the cluster accepts writes."
            raise ToolError("\n".join([*problems, summary]))
        exception = ", except as noted above" if survey.notes else ""
        result = f"the hosts match {version}{exception}; the cluster accepts writes"
        self._report(result if self.steps.done else f"nothing to change: {result}")

    def _record_success(self, uncleaned: Sequence[Target]) -> None:
        for retired in uncleaned:
            reason = self._site.unreachable.get(retired.host, "run petcd apply with --package")
            self._report(
                f"the host of the retired {retired.name} may still have its keys ({reason}); "
                "unless its disk is destroyed, treat it as stolen, or run petcd apply when it is "
                f"back. If it never returns, run `petcd init --forget {retired.name}`"
            )
        description = self._site.description
        names = [retired.name for retired in uncleaned]
        description.to_clean = [[retired.name, retired.peer_url] for retired in uncleaned]
        description.must_clean = [name for name in names if name in description.must_clean]
        description.applied = list(description.members)
        description.awaits_apply = False
        description.has_run = True
        description.new_link = ""
        description.origin = {}
        description.recoveries = [each for each in description.recoveries if each["child"]]
        self.save()
        if not self._options.is_dry_run:
            self._site.note_recovery(is_running=False)
