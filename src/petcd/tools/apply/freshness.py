"""Refuses a `petcd init` directory that would undo changes that the hosts already have.

The functions raise ToolError.
"""

from collections.abc import Callable, Mapping

from petcd.tools import ToolError
from petcd.tools.apply.ordering import Program, Target
from petcd.tools.apply.remote import Files, Status
from petcd.tools.cluster_files.description import Description
from petcd.tools.cluster_files.versions import comparison, differences, member_version


def check(
    path: str,
    description: Description,
    statuses: Mapping[Target, Status],
    export: Callable[[Target], Files],
) -> None:
    """Compare the directory at `path` with the `statuses` of its members' hosts."""
    for target, status in statuses.items():
        _check_stamp(path, description, target, status)
    for target, status in statuses.items():
        runs = (status.name, status.token) == (target.name, description.cluster)
        has_no_history = status.program is Program.CURRENT and runs and not status.stamp
        if has_no_history and target.name in description.origin:
            _check_origin(path, description, target, export(target))


def _check_stamp(path: str, own: Description, target: Target, status: Status) -> None:
    if status.token != own.cluster and status.name and (status.stamp or status.is_serving):
        if status.has_data or status.is_serving:
            raise ToolError(
                f"{target.host} runs {status.name} of another cluster than the one in "
                f"{path}; use that cluster's directory. If it is lost, run "
                f"`petcd init NEW-DIRECTORY --rebuild {target.host}`, which keeps the data"
            )
    elif status.stamp and (how := own.stamp.relation_to(status.stamp)) in ("stale", "diverged"):
        lacking = [version for version in status.stamp.history if version not in own.history]
        members = own.latest["members"]  # A retired host keeps only the history.
        found = differences(status.stamp.description.get("members", members), members)
        raise ToolError(
            f"{path} {'is outdated' if how == 'stale' else 'has diverged'}: it lacks "
            f"these versions of {target.name}:\n"
            + "".join(f"  {version}\n" for version in lacking)
            + (f"The differences are:\n{comparison(found)}" if found else "")
            + _advice(target)
        )


def _check_origin(path: str, own: Description, target: Target, files: Files) -> None:
    """Hosts of 0.5.0 have no history, so the directory must have matched them at its import."""
    name = target.name
    host = {name: member_version(files)}
    unexplained = {found.subject for found in differences(host, {name: own.origin[name]})}
    current = differences(host, {name: own.latest["members"][name]})
    if remaining := [found for found in current if found.subject in unexplained]:
        raise ToolError(
            f"{path} is outdated, or has changes of an earlier release that "
            f"were never installed:\n{comparison(remaining)}{_advice(target)}"
        )


def _advice(target: Target) -> str:
    return (
        f"Use the current directory, or update this one with `petcd init --rebuild {target.host}`, "
        "and repeat your change."
    )
