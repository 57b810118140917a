"""`petcd init --retire`: takes members out of the description. `--forget` drops their hosts.

`check` makes every refusal before `retire` changes the first file. The functions raise FolderError.
"""

import shutil
from collections.abc import Mapping, Sequence
from typing import Any

from petcd.cli.init_output import Settings, remove_line
from petcd.tools.cluster_files import description as descriptions
from petcd.tools.cluster_files import production
from petcd.tools.cluster_files.description import Description
from petcd.tools.cluster_files.folder import Folder, FolderError
from petcd.tools.cluster_files.members import PlannedMember, member_of


def check(
    description: Description,
    leaving: Mapping[str, Settings],
    joining: Sequence[PlannedMember],
    *,
    is_lost: bool,
) -> None:
    """Refuse a retirement that leaves no member, or that gives up the last copy of the data."""
    present = [name for name in leaving if name in description.members]
    if not present:
        return
    names = ", ".join(present)
    if set(present) == set(description.members) and not (is_lost and joining):
        advice = "add another member, and apply that first"
        if is_lost:
            advice = "add the new hosts in the same command, with --member"
        subject = "member" if len(present) == 1 else "members"
        raise FolderError(f"cannot retire {names}, the last {subject}; {advice}")
    holders = set(description.applied) & set(description.members)
    if holders and holders.issubset(present) and not is_lost:
        verb = "has" if len(holders) == 1 else "have"
        raise FolderError(
            f"only {', '.join(sorted(holders))} {verb} the data; add the other members with "
            "`petcd apply` first, or pass --lost if that data is gone"
        )
    for member in joining:
        if member.name in present and member.place == member_of(leaving[member.name]).place:
            raise FolderError(
                f"{member.name} would keep its name and address, so it needs no retirement; "
                "run `petcd apply`"
            )


def loses_quorum(description: Description, lost: Mapping[str, Settings]) -> bool:
    """Whether the cluster of the last `petcd apply` has no majority without the `lost` members."""
    running = {*description.members, *description.must_clean} - set(lost)
    survivors = running & set(description.applied)
    return bool(description.applied) and 2 * len(survivors) <= len(description.applied)


def retire(
    folder: Folder, description: Description, leaving: Mapping[str, Settings], *, is_lost: bool
) -> str:
    """Move the members to `retired`, unless they are there already. Return the text to print."""
    present = [member_of(leaving[name]) for name in leaving if name in description.members]
    if present:
        _record(folder, description, present)
    if is_lost:
        description.must_clean = [name for name in description.must_clean if name not in leaving]
    names = ", ".join(leaving)
    text = (
        f"retired {names}\nThe certificates of {names} still give root access. If a copy remains, "
        "as on a lost\nhost or a disk image, rotate the CA with --new-ca and --end-old-ca.\n"
    )
    for name, values in leaving.items():
        if member_of(values).is_local:
            text += f"\nremove {name} from the cluster:\n{remove_line(folder, values)}"
    return text


def moving(
    folder: Folder,
    description: Description,
    joining: Sequence[PlannedMember],
    leaving: Mapping[str, Settings],
) -> dict[str, dict[str, Any]]:
    """Return the present members that get another address, and so rejoin without their data."""
    known = folder.configurations()
    found = {each.name: known[each.name] for each in joining if each.name in known}
    moved = {name: found[name] for name in found if name not in leaving}
    if moved and loses_quorum(description, moved) and description.has_run:
        raise FolderError(
            f"the other members have no quorum while {', '.join(moved)} get new addresses; change "
            "one address at a time. If the old addresses are gone already, add --retire "
            f"{','.join(moved)} --lost, and run `petcd apply --recover`"
        )
    return moved


def move(folder: Folder, description: Description, moved: Mapping[str, Settings]) -> str:
    """Retire the old addresses of `moving`, which may no longer exist. Return the text to print."""
    if moved:
        retire(folder, description, moved, is_lost=True)
    return "".join(
        f"{name} leaves {member_of(values).place.host}, and rejoins at its new address\n"
        for name, values in moved.items()
    )


def forget(folder: Folder, description: Description, names: Sequence[str]) -> str:
    """Drop retired members, so that no command contacts their hosts. Return the text to print."""
    retired = list(dict.fromkeys(name for name, _ in description.retired))
    for name in names:
        if name not in retired:
            known = f"the retired members are {', '.join(retired)}" if retired else "no member is"
            raise FolderError(f"cannot forget {name}, because it is not retired; {known}")
        if name in description.applied and name not in description.members:
            raise FolderError(f"the cluster may still list {name}; run `petcd apply` first")
    description.retired = [entry for entry in description.retired if entry[0] not in names]
    description.to_clean = [entry for entry in description.to_clean if entry[0] not in names]
    description.must_clean = [name for name in description.must_clean if name not in names]
    descriptions.revise(folder, description, f"forgot {', '.join(names)}")
    descriptions.save(folder, description)
    for name in names:
        shutil.rmtree(folder.at(f"retired/{name}"), ignore_errors=True)
    return f"forgot {', '.join(names)}; those hosts must never start with their old data\n"


def _record(folder: Folder, description: Description, members: Sequence[PlannedMember]) -> None:
    production.change_join(folder, drop=members)
    for member in members:
        description.members.remove(member.name)
        description.retired.append([member.name, member.place.peer_url])
        description.to_clean.append([member.name, member.place.peer_url])
        description.must_clean.append(member.name)
    names = [member.name for member in members]
    descriptions.revise(folder, description, f"retired {', '.join(names)}")
    descriptions.save(folder, description)
    for name in names:
        production.move_to_retired(folder, name)
