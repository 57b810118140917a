"""Says whether the cluster works and the hosts match, after the last step of a rollout."""

from petcd.tools import ToolError
from petcd.tools.apply import packages
from petcd.tools.apply.ordering import Program, Target
from petcd.tools.apply.site import Site, for_each
from petcd.tools.apply.survey import Survey

_RESTORE = (
    "systemctl stop etcd && etcdutl set-aside && petcd backup restore && systemctl start etcd"
)


def write_problem(site: Site) -> str:
    """Say why the cluster takes no writes, if so. Raises ToolError if waiting cannot help."""
    if not any(status.has_data for status in site.statuses.values()):
        raise ToolError(_lost_cluster(site))
    if not (serving := site.serving()):
        return (
            "the members are installed, but the cluster has no quorum; start the other hosts, "
            "and check ports 2379 and 2380. If a majority's data is permanently lost, run "
            "`petcd apply --recover`"
        )
    for member in site.reachable():
        as_typed = site.login(member).as_typed
        if member not in serving:
            command = as_typed("systemctl status etcd")
            return f"{member.name} is not serving; see `{command}` on {member.host}"
        if error := site.statuses[member].write_error:
            advice = f"run `{as_typed('petcd doctor')}` on {member.host}"
            return f"a write through {member.name} failed: {error}; {advice}"
    return ""


def _lost_cluster(site: Site) -> str:
    if site.description.has_run:
        reason, advice = "has run before", ""
    elif any(status.has_traces for status in site.statuses.values()):
        reason = "or an earlier one has left a backup or other files"
        advice = (
            " For a new cluster, move the hosts' backups and old data away, and delete "
            "/etc/etcd/NAME/.installed/has-run."
        )
    else:
        reason = "may have run, because this directory is a copy or not new"
        advice = " If the cluster has never existed, pass --new-cluster."
    by_hand = site.login(site.reachable()[0]).as_typed(_RESTORE)
    return (
        f"not creating an empty cluster: no reachable member has data, but the cluster {reason}. "
        f"The members are installed, and wait.{advice} If the data is lost, restore the most "
        "recent backup with `petcd apply --recover`.\n"
        f"To restore one host's backup by hand instead, run there: `{by_hand}`"
    )


def check_all_reached(site: Site) -> None:
    """Raise ToolError if the rollout has skipped a member."""
    if skipped := [member for member in site.members if member not in site.reachable()]:
        raise ToolError(
            "".join(f"{site.unreachable[member.host]}\n" for member in skipped)
            + f"Skipped {', '.join(member.name for member in skipped)}; the other hosts are "
            "updated. Run petcd apply when the host is back, or first `petcd init --retire NAME`."
        )


def uncleaned(site: Site) -> list[Target]:
    """Return the retired members whose hosts may still have keys."""
    return [
        retired
        for retired in site.retired
        if site.statuses[retired].program is Program.CURRENT
        or (retired.host in site.unreachable and site.may_have_keys(retired))
    ]


def differences(site: Site, survey: Survey) -> list[str]:
    """Return a text for each way in which the hosts differ, although no step remains."""
    found = []
    if survey.edits:
        found.append(
            "these settings were edited on a host:\n"
            + "".join(f"  {edit}\n" for edit in survey.edits)
            + "To keep an edit, make the same edit in members/NAME/etcd.yaml of the directory. To "
            "undo the edits, run `petcd apply --discard-edits`."
        )
    if versions := _differing_versions(site):
        listed = ", ".join(f"{member.name} has {version}" for member, version in versions.items())
        found.append(
            f"the hosts have different versions of petcd: {listed}. Complete the upgrade, or undo "
            "it, with `petcd apply --package FILE`."
        )
    return found


def _differing_versions(site: Site) -> dict[Target, str]:
    """Packages of one release for different Python versions count as equal."""
    members = site.reachable()
    programs = {member: site.statuses[member].version for member in members}
    if len(set(programs.values())) > 1:
        return programs
    found = for_each(lambda member: packages.installed_version(site.login(member)), members)
    releases = {version.partition(".py")[0] for version in found.values() if version}
    if len(releases) > 1:
        return {member: version or "no package" for member, version in found.items()}
    return {}
