"""Maps the flags of `petcd init` to operations on its directory, and builds the output."""

import datetime
import os
import shlex

from petcd.cli.flags import FlagSet
from petcd.cli.init_output import (
    copy_lines,
    etcdctl_line,
    program_called,
    start_lines,
    table,
)
from petcd.cluster_files.folder import Folder, FolderError, Hosts
from petcd.cluster_files.members import checked_name, member_of, members_from

FOLDER = "petcd-tls"
MEMBER = "m1=127.0.0.1"
CLIENT = "root"


def act(action: str, flags: FlagSet, now: datetime.datetime) -> str:
    """Run the action that the flag `action` names ("" creates or adds), and return its output.

    Raises ValueError, OSError.
    """
    path = os.path.abspath((flags.args or [FOLDER])[0])
    folder = Folder(path, now, datetime.timedelta(days=flags.integer("days")))
    if not action and not folder.exists:
        return _create(folder, flags)
    if not folder.exists:
        raise FolderError(f"{path} was not made by petcd init; without --{action} it would be")
    if action == "list":
        return table(folder.entries(), folder)
    with folder.locked():
        if action == "renew":
            return _renew(folder, everything=flags.boolean("all"))
        if action == "new-ca":
            return _change_authorities(folder)
        if action == "end-old-ca":
            folder.end_former_authorities()
            return "the former authorities are in no file any more\n" + _news(folder)
        return _add(folder, flags)


def _create(folder: Folder, flags: FlagSet) -> str:
    members = members_from(flags.strings("member") or [MEMBER])
    clients = [checked_name(name) for name in flags.strings("client") or [CLIENT]]
    folder.create(members, clients, _hosts(flags))
    return (
        f"made {folder.path}\n{start_lines(folder, [member.name for member in members])}\n"
        f"then, as client {clients[0]}:\n{etcdctl_line(folder, clients[0], 'endpoint health')}"
    )


def _add(folder: Folder, flags: FlagSet) -> str:
    known = [member_of(values) for values in folder.configurations().values()]
    members = members_from(flags.strings("member"), known)
    clients = [checked_name(name) for name in flags.strings("client")]
    if not members and not clients:
        raise FolderError(
            f"{folder.path} is there already: --list shows what is in it, --client and --member "
            "add to it, --renew renews it"
        )
    folder.add(members, clients, _hosts(flags))
    text = "".join(f"made {folder.path}/{name}\n" for name in folder.written)
    for member in members:
        words = f"member add {member.name} --peer-urls {member.place.peer_url}"
        line = etcdctl_line(folder, folder.a_client(), words, without=member.name)
        text += f"\ntell the cluster of {member.name}:\n{line}{start_lines(folder, [member.name])}"
    for name in clients:
        text += f"\nas client {name}:\n{etcdctl_line(folder, name, 'endpoint health')}"
    return text


def _renew(folder: Folder, *, everything: bool) -> str:
    folder.renew(everything=everything)
    text = _news(folder) or "no certificate ends soon; --all renews them all the same\n"
    ends = min(entry.ends for entry in folder.entries() if entry.is_authority)
    if ends < folder.now + folder.lifetime:
        text += f"an authority ends on {ends:%Y-%m-%d}: change it before with --new-ca\n"
    return text


def _change_authorities(folder: Folder) -> str:
    folder.change_authorities()
    return (
        f"{_news(folder)}\n"
        "The new authorities sign now, and the former ones are trusted beside them. Give clients\n"
        "their new file and ca.pem, and restart those that do not read them again. When all\n"
        "members and clients have theirs, the second step is:\n"
        f"  {program_called('petcd')} init {shlex.quote(folder.path)} --end-old-ca\n"
    )


def _news(folder: Folder) -> str:
    """List the replaced files, and explain how to copy them to the members."""
    if not folder.written:
        return ""
    copying = copy_lines(folder)
    advice = f"bring them to the members, which then read them without a restart:\n{copying}"
    names = "".join(f"renewed {name}\n" for name in folder.written)
    return names + (advice if copying else "running members read them without a restart\n")


def _hosts(flags: FlagSet) -> Hosts:
    return Hosts(*(_absolute(flags.string(name)) for name in ("config-dir", "data-dir")))


def _absolute(path: str) -> str:
    return os.path.abspath(path) if path else ""
