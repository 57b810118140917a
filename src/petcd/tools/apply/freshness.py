"""Refuses a `petcd init` directory that would undo changes that the hosts already have.

A copy that lacks a host's version is accepted if it has the same changes. The hosts compare only
histories, so the copy then adopts their entries. The functions raise ToolError.
"""

import os
from collections.abc import Callable, Iterable, Mapping
from typing import cast

from petcd.tools import ToolError
from petcd.tools.apply.ordering import Program, Target
from petcd.tools.apply.remote import Files, Status
from petcd.tools.cluster_files import description as descriptions
from petcd.tools.cluster_files.description import Description
from petcd.tools.cluster_files.folder import DESCRIPTION, Folder
from petcd.tools.cluster_files.stamp import Stamp
from petcd.tools.cluster_files.versions import (
    Difference,
    Version,
    comparison,
    differences,
    member_version,
)


def join_histories(folder: Folder, own: Description, statuses: Iterable[Status]) -> None:
    """Add the history of each host whose changes the directory has too."""
    stamps = [each.stamp for each in statuses if each.stamp and each.stamp.cluster == own.cluster]
    included = [stamp for stamp in stamps if _includes(folder, own, stamp)]
    entries = [entry for stamp in included for entry in stamp.history]
    if set(entries) <= set(own.history):
        return
    for stamp in included:
        if stamp.description == own.latest and set(entries) <= set(stamp.history):
            own.history = list(stamp.history)  # This host needs no new stamp.
            return
    last = own.history[-1]
    own.history = list(dict.fromkeys([*entries, *own.history]))
    if own.history[-1] != last or last in entries:  # The last entry must identify the content.
        descriptions.add_entry(own, folder.now, "merged with the hosts' versions")


def _includes(folder: Folder, own: Description, host: Stamp) -> bool:
    if host.history[-1] in own.history or own.stamp.has_had(host):
        return True
    if not host.description:  # A retired host keeps only the history.
        return False
    return host.description == own.latest or _has_same_edits(folder, own, host)


def _has_same_edits(folder: Folder, own: Description, host: Stamp) -> bool:
    """Whether the files have everything that the host has changed since `cluster.json` was saved.

    That happens if a job applies each commit from a new clone, and commits nothing.
    """
    path = folder.at(DESCRIPTION)
    saved = descriptions.parse(path) if os.path.exists(path) else Description()
    if not saved.history or saved.history[-1] not in host.history:
        return False
    base, theirs = saved.latest, cast(Version, host.description)
    if (base["days"], base["retired"]) != (theirs["days"], theirs["retired"]):
        return False
    changed, remaining = (
        {(each.member, each.subject) for each in differences(other["members"], theirs["members"])}
        for other in (base, own.latest)
    )
    return changed.isdisjoint(remaining)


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
            + _advice_for_git(found)
        )


def _advice_for_git(found: list[Difference]) -> str:
    """Reverting keys or members would undo a rotation or a retirement, so it gets no advice."""
    if not found or any(not each.old or each.subject.startswith("member ") for each in found):
        return ""
    return (
        f"\nIn Git, commit {DESCRIPTION} after each change, and never revert that file. After a "
        f"`git revert COMMIT`, run `git checkout COMMIT -- {DESCRIPTION}` in the directory."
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
