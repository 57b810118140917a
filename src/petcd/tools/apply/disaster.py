"""`petcd apply --recover`: makes a new cluster from the most recent copy of a lost cluster's data.

1. Read the members' data and the backups, choose a copy (`recover.choice`), and ask.
2. Stop all members, and choose again. Only the choice among stopped members is final.
3. Set the data of all other members aside.
4. Recover or restore the first member, and start it.
5. Let the other members join, with an ordinary rollout.

Step 3 precedes step 4, so the hosts never have two histories that could start. Nothing is deleted.
After an interruption, the chosen copy is therefore either still the most recent one, or already a
cluster of one member, which needs only step 5. A file in the directory distinguishes that cluster
from one that needs no recovery. The description records the chosen copy, so that `old_data` can
tell which writes a lost host has added when it returns.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from urllib.parse import urlsplit

from petcd.storage.backup.names import format_time
from petcd.tools import ToolError
from petcd.tools.apply import lineage, offsite, old_data, preflight
from petcd.tools.apply import recovery_commands as commands
from petcd.tools.apply.ordering import Action, Program, Step, Target, cleanups
from petcd.tools.apply.rollout import Options, Rollout, locked_site
from petcd.tools.apply.site import Site, for_each
from petcd.tools.apply.ssh import Login
from petcd.tools.apply.survey import Survey
from petcd.tools.cluster_files.folder import Folder
from petcd.tools.recover import choice
from petcd.tools.recover.checks import RecoveryRejected
from petcd.tools.recover.choice import Source
from petcd.tools.recover.copies import Backup, Copies, Log

_BY_HAND = (
    'The page "Restore and recovery" (docs/operating/disaster-recovery.md) has the steps by hand.'
)


@dataclass(frozen=True, slots=True)
class Selection:
    """The flags that widen or narrow the copies. `backup_dir` is a path on the hosts."""

    backup_dir: str = ""
    timeline: str = ""
    ignores_backups: bool = False


def recover(folder: Folder, options: Options, selection: Selection) -> None:
    """Recover the cluster of the directory. Raises ToolError, ValueError and OSError."""
    with locked_site(folder, options) as site:
        try:
            _Recovery(site, options, selection).run()
        except RecoveryRejected as error:
            raise ToolError(f"{error}\n{_BY_HAND}") from None


class _Recovery:
    def __init__(self, site: Site, options: Options, selection: Selection) -> None:
        self._site = site
        self._options = options
        self._selection = selection
        self._report = options.report
        self._members = {member.name: member for member in site.members}
        # One confirmation covers the recovery and the rollout that completes it.
        self._rollout = Rollout(site, replace(options, confirm=None))

    def run(self) -> None:
        site = self._site
        if site.unreachable:
            text = "Nothing was changed: an unreachable host may have the most recent data."
            lines = [*site.unreachable.values(), text, site.advice_for_lost_hosts()]
            raise ToolError("\n".join(lines))
        checks = preflight.Preflight(site, self._report, self._selection.backup_dir)
        survey = self._rollout.survey()
        self._rollout.check_lost_hosts(survey, is_fatal=True)
        hosts = {} if site.serving() else self._read_copies()
        if self._has_new_cluster(hosts):
            self._report("continuing an interrupted recovery")
            Rollout(site, self._options).run(checks)
        else:
            _check_retired_hosts(site)
            self._rollout.check(checks, survey)
            if self._download_offsite_copy():
                checks = preflight.Preflight(site, self._report, self._selection.backup_dir)
                hosts = self._read_copies()
            self._recover(survey, hosts, checks)

    def _download_offsite_copy(self) -> bool:
        """Add the off-site copy to the selection, unless the operator has chosen the backups."""
        if self._selection.backup_dir or self._selection.ignores_backups:
            return False
        directory = offsite.download(self._site, self._report)
        self._selection = replace(self._selection, backup_dir=directory)
        return bool(directory)

    def _has_new_cluster(self, hosts: dict[str, Copies | None]) -> bool:
        """Refuse a cluster that needs no recovery, unless an interrupted recovery created it."""
        known = {name: copies for name, copies in hosts.items() if copies}
        if self._site.is_recovering and not self._options.is_dry_run:
            for name in (name for name, copies in known.items() if copies.is_half_recovered):
                self._act(name, "complete the recovery", commands.recover)
                return True
        serving = [member.name for member in self._site.serving()]
        intact = serving or choice.intact_quorum(known)
        if not intact or self._site.is_recovering:
            return bool(intact)
        state = "serve clients with a quorum" if serving else "have their data, and are a quorum"
        if names := _retired_in_quorum(self._site):
            raise ToolError(
                "the cluster needs no recovery, because it has a quorum with the retired "
                f"{', '.join(names)}. To undo the retirement, restore SSH to their hosts, and run "
                f"`petcd init --rebuild {self._site.serving()[0].host}`. Nothing was changed."
            )
        raise ToolError(
            f"the cluster needs no recovery, because {', '.join(intact)} {state}; `petcd apply` "
            "starts and replaces members without losing a write. Nothing was changed."
        )

    def _recover(
        self, survey: Survey, hosts: dict[str, Copies | None], checks: preflight.Preflight
    ) -> None:
        if packages := self._needed_packages(survey, hosts, checks):
            self._report("petcd is needed to read these hosts' data and backups:")
            if not self._confirm(list(map(str, packages))):
                return
            for step in packages:
                self._rollout.steps.run(step, survey)
            survey = self._rollout.survey()
            hosts = self._read_copies()
            self._needed_packages(survey, hosts, checks)
        source = self._choose(hosts)
        self._check_other_histories(source, hosts)
        if not self._confirm(self._describe(source)):
            return
        self._rollout.note_existence()
        self._rollout.save()
        self._create_first_member(source, hosts)
        self._rollout.run(preflight=None)

    # -- choosing ----------------------------------------------------------------------------------

    def _read_copies(self) -> dict[str, Copies | None]:
        """Return the copies by member, or None for a host without petcd."""
        self._report("reading the members' data and the backups")
        found = for_each(self._copies_on, self._site.members)
        return {member.name: copies for member, copies in found.items()}

    def _copies_on(self, member: Target) -> Copies | None:
        site, selection = self._site, self._selection
        if site.statuses[member].program is not Program.CURRENT:
            return None
        copies = commands.copies(site.login(member), site.files(member), selection.backup_dir)
        # A retired member's data cannot start under its successor's name or address.
        # `_check_retired_hosts` refuses to continue without that data.
        if any(each.host == member.host and site.statuses[each].has_data for each in site.retired):
            copies = replace(copies, log=None, log_problem="")
        if selection.ignores_backups:
            return replace(copies, backups=(), backup_problem="")
        return copies

    def _needed_packages(
        self, survey: Survey, hosts: dict[str, Copies | None], checks: preflight.Preflight
    ) -> list[Step]:
        """Return the upgrades of the hosts that may have a copy, but cannot report it."""
        steps = []
        for state in survey.states:
            member = state.target
            if state.is_retired or hosts[member.name]:
                continue
            if not state.needs_package:
                raise RecoveryRejected(
                    f"{member.host} has no petcd; pass --package FILE, or install petcd there."
                )
            facts = checks.facts[member]
            has_backup = facts.may_have_backup and not self._selection.ignores_backups
            if state.program is not Program.MISSING or facts.has_data or has_backup:
                steps.append(Step(Action.PACKAGE, member))
        return steps

    def _choose(self, hosts: dict[str, Copies | None]) -> Source:
        known = {name: copies for name, copies in hosts.items() if copies}
        if intact := choice.intact_quorum(known):
            raise RecoveryRejected(
                f"the cluster needs no recovery, because {', '.join(intact)} have their data, and "
                "are a quorum; `petcd apply` starts them without losing a write."
            )
        known |= self._further_backups(known)
        directory = self._selection.backup_dir
        if directory and all(copies == Copies() for copies in known.values()):
            raise RecoveryRejected(f"no member's host has data, or a backup in {directory}.")
        source = choice.choose(known, self._selection.timeline)
        if source.member not in self._members:
            raise RecoveryRejected(
                f"the most recent copy is {source}. Copy that backup to a member's host, and pass "
                "--backup-dir DIRECTORY."
            )
        self._report("copies of the cluster's data:")
        for other in choice.sources(known):
            self._report(f"  {'*' if other == source else ' '} {other}")
        return source

    def _check_other_histories(self, source: Source, hosts: Mapping[str, Copies | None]) -> None:
        """The chosen copy is the most recent one only within its own timeline."""
        timeline = source.copy.timeline
        others = {
            self._members[name]: copies
            for name, copies in hosts.items()
            if copies and copies.log and copies.log.timeline != timeline
        }
        old_data.check(self._site, timeline, others)

    def _further_backups(self, members: dict[str, Copies]) -> dict[str, Copies]:
        """Return the retired hosts' backups that no member's host has too. They get no secret."""
        site = self._site
        hosts = {member.host for member in site.members}
        found = {}
        for retired in site.retired if not self._selection.ignores_backups else ():
            status = site.statuses[retired]
            if not status.has_backup or retired.host in hosts:
                continue
            copies = commands.copies(site.login(retired), None, "")
            found[f"the retired {retired.name}"] = choice.without_duplicates(copies, members)
        return found

    def _describe(self, source: Source) -> list[str]:
        """Report what can be lost, and return the steps."""
        copy, first = source.copy, source.member
        if isinstance(copy, Backup):
            lost = f"any writes after {format_time(copy.time_ms)} (revision {copy.revision})"
            creation = f"restore the backup on {first}"
        else:
            lost = f"any writes that {first} had not received"
            creation = f"recover {first} from its own data"
        self._report(f"The most recent copy is marked with *. Lost: {lost}, even if acknowledged.")
        self._report("The lost hosts must never start again with their old data.")
        return [
            "stop all members, and set the data that is not used aside; nothing is deleted",
            f"{creation}, as a new cluster with a higher revision",
            "install and start the other members, and make all hosts match the directory",
        ]

    def _confirm(self, steps: Sequence[str]) -> bool:
        """Return False in a dry run."""
        for number, step in enumerate(steps, 1):
            self._report(f"{number}. {step}")
        if self._options.is_dry_run:
            self._report("dry run: nothing was changed")
            return False
        if self._options.confirm:
            self._options.confirm()
        return True

    # -- acting ------------------------------------------------------------------------------------

    def _create_first_member(self, source: Source, hosts: dict[str, Copies | None]) -> None:
        site, name = self._site, source.member
        survey = self._rollout.survey()  # The answer may have taken long.
        if site.serving():
            raise ToolError("the cluster has regained its quorum, and needs no recovery")
        _check_retired_hosts(site)
        self._rollout.check_lost_hosts(survey, is_fatal=True)
        self._prepare(source, hosts, survey)
        installed = [member.name for member in site.members if site.statuses[member].name]
        for other in installed:
            self._act(other, "stop the member", commands.stop)
        recovery = lineage.recovery_from(self._final_copy(source))
        finished = [each for each in site.description.recoveries if each["child"]]
        site.description.recoveries = [*finished, recovery]
        self._rollout.save()
        if isinstance(source.copy, Backup):
            self._restore(name, source.copy, installed)
        else:
            self._act(name, "check the recovery", commands.check_recovery)
            self._set_aside([other for other in installed if other != name])
            self._act(name, "recover the member", commands.recover)
        self._act(name, "start the new cluster", commands.start)

    def _restore(self, name: str, backup: Backup, installed: Sequence[str]) -> None:
        config = self._site.configs[self._members[name]]
        # Data that is set aside no longer counts as a copy, so the backup must be usable.
        if config.backup and any(status.has_data for status in self._site.statuses.values()):
            verify = partial(commands.verify, backup, config.backup.key_file)
            self._act(name, "verify the backup", verify)
        self._set_aside(installed)
        self._act(name, "restore the backup", partial(commands.restore, backup))

    def _set_aside(self, names: Sequence[str]) -> None:
        self._site.note_recovery(is_running=True)
        for name in names:
            self._act(name, "set the member's data aside", commands.set_aside)

    def _prepare(self, source: Source, hosts: dict[str, Copies | None], survey: Survey) -> None:
        """Install the members that have or get data, because the commands read their settings.

        A restore also needs the directory's backup key, which the host may not have received yet.
        """
        for state in survey.states:
            member = state.target
            if state.is_retired:
                continue
            copies = hosts[member.name]
            is_first = member.name == source.member
            is_needed = is_first or bool(copies and copies.log)
            lacks_key = is_first and state.differs and isinstance(source.copy, Backup)
            if lacks_key or (is_needed and not state.is_installed):
                for step in (*cleanups(survey.states, [member.host]), Step(Action.INSTALL, member)):
                    self._rollout.steps.run(step, survey)
                self._site.read()

    def _final_copy(self, shown: Source) -> Log | Backup:
        """Refuse if the stopped members reveal a better copy than the operator has confirmed."""
        known = {name: copies for name, copies in self._read_copies().items() if copies}
        problem = "the copies have changed since they were shown; run the same command again."
        try:
            final = choice.choose(known, shown.copy.timeline)
            if choice.is_same_state(final, shown) and not choice.intact_quorum(known):
                self._check_other_histories(final, known)
                return final.copy
        except RecoveryRejected as error:
            problem = str(error)
        raise RecoveryRejected(f"{problem}\nThe members are stopped, and their data is unchanged.")

    def _act(
        self, name: str, title: str, command: Callable[[Login, Callable[[str], None]], None]
    ) -> None:
        member = self._members[name]
        self._site.check_locks()
        self._report(f"==> {member.name} ({member.host}): {title}")
        try:
            command(self._site.login(member), self._rollout.steps.progress)
        except ToolError as error:
            raise ToolError(
                f"{error}\nStopped at {name}. No data was deleted, but the members may be stopped. "
                f"Correct the cause, and run the same command again. {_BY_HAND}"
            ) from None


def _retired_in_quorum(site: Site) -> list[str]:
    """Return the retired voters of a serving cluster, if the others alone are not a majority.

    A health check cannot tell that they are back: a host that has just booted may fail the check.
    """
    if not (serving := site.serving()):
        return []
    voters = [entry for entry in site.statuses[serving[0]].members if not entry.is_learner]
    listed = {(voter.name, url) for voter in voters for url in voter.peer_urls}
    listed -= {(member.name, member.peer_url) for member in site.members}
    retired = {each.name for each in site.retired if (each.name, each.peer_url) in listed}
    return sorted(retired) if 2 * len(retired) >= len(voters) else []


def _check_retired_hosts(site: Site) -> None:
    """A retired member could have the most recent data, or be part of a running quorum."""
    kept = [retired for retired in site.retired if not site.is_given_up(retired)]
    if serving := [retired for retired in kept if site.statuses[retired].is_serving]:
        names = ", ".join(retired.name for retired in serving)
        raise RecoveryRejected(
            f"the cluster needs no recovery, because the retired {names} serve clients with a "
            f"quorum; undo the retirement with `petcd init --rebuild {serving[0].host}`."
        )
    for retired in (retired for retired in kept if site.statuses[retired].has_data):
        advice = f"add it again with `petcd init --member {retired.name}={retired.host}`"
        if (old := urlsplit(retired.peer_url).hostname) != retired.host:
            advice = f"give its host its old address {old}, and run `petcd init --rebuild {old}`"
        raise RecoveryRejected(
            f"the retired {retired.name} still has data, which may be the most recent; {advice}, "
            f"or give its data up with --discard-writes {retired.host}."
        )
    lost = [retired for retired in kept if retired.host in site.unreachable]
    for retired in (retired for retired in lost if retired.name in site.description.must_clean):
        raise RecoveryRejected(
            f"{site.unreachable[retired.host]}\nThe retired {retired.name} may have the most "
            f"recent data. If it is lost, run `petcd init --retire {retired.name} --lost`."
        )
