"""Compares the hosts with the description and the package. The functions raise ToolError."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from itertools import permutations

from petcd.tools import ToolError
from petcd.tools.apply import freshness, old_data, remote
from petcd.tools.apply.old_data import OldData
from petcd.tools.apply.ordering import Action, Listed, Program, State, Step, Target
from petcd.tools.apply.packages import Comparison, Package
from petcd.tools.apply.remote import Preview
from petcd.tools.apply.site import Site, for_each


@dataclass(slots=True)
class Survey:
    """The input of `ordering.plan`, and the details that the plan prints.

    Attributes:
        details: The lines that explain a step.
        notes: What the hosts keep, although the directory has something else or nothing.
        edits: The settings in which a host will still differ from the directory.
        upgrades: The installed version of each host with a complete, older package.
        old_data: The data of other histories, none of which has writes that must be kept.
    """

    states: list[State] = field(default_factory=list)
    listed: tuple[Listed, ...] = ()
    details: dict[Step, list[str]] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)
    edits: list[str] = field(default_factory=list)
    upgrades: dict[Target, str] = field(default_factory=dict)
    old_data: OldData = field(default_factory=OldData)


def take_survey(site: Site, package: Package | None, *, discards_edits: bool) -> Survey:
    """Read the hosts, and refuse an outdated directory, a split cluster and a downgrade."""
    site.read()
    if _separate_members(site):
        # A host reports after its running step, so it may have joined after the others reported.
        site.read()
    statuses = {member: site.statuses[member] for member in site.members}
    freshness.join_histories(site.folder, site.description, statuses.values())
    freshness.check(
        site.folder.path,
        site.description,
        statuses,
        lambda member: remote.export(site.login(member)),
    )
    survey = Survey(listed=_member_list(site))
    survey.old_data = old_data.survey(site, survey.listed)
    comparisons = _compare_packages(site, package) if package else {}
    previews = for_each(
        lambda member: _preview(site, member, discards_edits),
        filter(lambda member: _can_preview(site, member), site.members),
    )
    for target in site.statuses:
        state = _state(site, target, survey.old_data)
        if target in comparisons:
            state = _with_package(state, comparisons[target], survey)
        if target in previews:
            state = _with_preview(site, state, previews[target], survey)
        survey.states.append(state)
    return survey


def _separate_members(site: Site) -> tuple[Target, Target] | None:
    """Return two serving members of which the first does not list the second."""
    for one, other in permutations(site.serving(), 2):
        if not any(other.peer_url in entry.peer_urls for entry in site.statuses[one].members):
            return one, other
    return None


def _member_list(site: Site) -> tuple[Listed, ...]:
    if pair := _separate_members(site):
        one, other = pair
        raise ToolError(
            f"{one.name} ({one.host}) and {other.name} ({other.host}) serve separate clusters; "
            "stop the members of one cluster with `systemctl stop etcd`, and run this command again"
        )
    serving = site.serving()
    return site.statuses[serving[0]].members if serving else ()


def _state(site: Site, target: Target, old: OldData) -> State:
    status = site.statuses[target]
    is_installed = site.is_installed(target, status)
    links = (link for member in site.serving() for link in site.statuses[member].broken_links)
    healthy = (url for member in site.serving() for url in site.statuses[member].healthy_voters)
    # A retired member that only SSH cannot reach must keep voting until its successor votes.
    is_healthy = target in site.retired and target.host in site.unreachable
    is_healthy = is_healthy and target.peer_url in healthy
    return State(
        target,
        status.program,
        is_retired=target not in site.members,
        was_retired=target in site.former and not site.is_recovering,
        is_installed=is_installed,
        is_serving=(is_installed and status.is_serving) or is_healthy,
        was_member=is_installed and status.was_member and not site.is_recovering,
        has_data=is_installed and status.has_data,
        is_foreign=target in old.foreign,
        has_traces=status.has_traces,
        differs=target in site.members,
        cut_off_from=frozenset(peer for own, peer in links if own == target.peer_url),
    )


def _preview(site: Site, member: Target, discards_edits: bool) -> Preview:
    return remote.preview(site.login(member), site.files(member), discards_edits)


def _can_preview(site: Site, member: Target) -> bool:
    """A host that still has its previous member would refuse the files."""
    status = site.statuses[member]
    predecessors = [target for target in site.retired if target.host == member.host]
    is_occupied = any(site.is_installed(target, status) for target in predecessors)
    return status.program is Program.CURRENT and not is_occupied


def _with_preview(site: Site, state: State, preview: Preview, survey: Survey) -> State:
    member = state.target
    survey.notes += [f"{member.name}: {note}" for note in preview.notes]
    survey.edits += [f"{member.name}: {edit}" for edit in preview.edits]
    if state.is_installed:
        survey.details[Step(Action.INSTALL, member)] = preview.changes
    is_current = site.statuses[member].stamp == site.description.stamp
    differs = bool(preview.changes) or not is_current
    return replace(state, differs=differs, restarts=preview.restarts)


def _with_package(state: State, comparison: Comparison, survey: Survey) -> State:
    old, new, is_downgrade = comparison
    survey.details[Step(Action.PACKAGE, state.target)] = [f"{old or 'none'} -> {new}"]
    if old not in ("", new) and not is_downgrade:
        survey.upgrades[state.target] = old
    return replace(state, needs_package=old != new)


def _compare_packages(site: Site, package: Package) -> dict[Target, Comparison]:
    comparisons = for_each(lambda target: package.compare(site.login(target)), site.reachable())
    for target, comparison in comparisons.items():
        if comparison.is_downgrade and not _may_downgrade(site, target, comparisons):
            raise ToolError(
                f"{target.host} runs petcd {comparison.old}, which is newer than {package.path}; "
                "pass the current package, or roll back by hand, as the upgrade guide describes"
            )
    return comparisons


def _may_downgrade(site: Site, target: Target, comparisons: Mapping[Target, Comparison]) -> bool:
    """Allow an older package for a member that fails, and to undo a half-finished upgrade.

    While a member with the older package accepts writes, the cluster uses no later feature.
    """
    status = site.statuses[target]
    accepting = [member for member in site.serving() if not site.statuses[member].write_error]
    if not status.is_serving or (accepting and status.write_error):
        return True
    return any(comparisons[member].old == comparisons[member].new for member in accepting)
