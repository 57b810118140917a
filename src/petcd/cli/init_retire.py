"""`petcd init --retire`: takes members out of the description.

`check` makes every refusal before `retire` changes the first file. The functions raise FolderError.
"""

from collections.abc import Mapping, Sequence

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
