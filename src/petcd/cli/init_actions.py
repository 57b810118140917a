"""Performs the operations that the flags of `petcd init` request on the directory of certificates
and configuration files, and builds the text that the command prints."""

import datetime
import os
import shlex

from petcd.cli.framework.flags import FlagSet
from petcd.cli.init_output import (
    console_lines,
    copy_lines,
    etcdctl_line,
    program_called,
    start_lines,
    table,
)
from petcd.tools.cluster_files.folder import Folder, FolderError, Hosts
from petcd.tools.cluster_files.members import checked_name, member_of, members_from

FOLDER = "petcd-tls"
MEMBER = "m1=127.0.0.1"
CLIENT = "root"


def act(action: str, flags: FlagSet, now: datetime.datetime) -> str:
    """Run an action of `petcd init`, and return the text to print. Raises ValueError or OSError.

    `action` is the name of an action flag, such as "renew". If `action` is "", the directory is
    created or, if it exists, members and clients are added to it.
    """
    path = os.path.abspath((flags.args or [FOLDER])[0])
    folder = Folder(path, now, datetime.timedelta(days=flags.integer("days")))
    if not action and not folder.exists:
        return _create(folder, flags)
    if not folder.exists:
        raise FolderError(f"{path} is not a petcd init directory; omit --{action} to create it")
    if action == "list":
        return table(folder.entries(), folder)
    with folder.locked():
        if action == "renew":
            return _renew(folder, everything=flags.boolean("all"))
        if action == "new-ca":
            return _change_authorities(folder)
        if action == "end-old-ca":
            return _end_former_authorities(folder)
        return _add(folder, flags)


def _create(folder: Folder, flags: FlagSet) -> str:
    members = members_from(flags.strings("member") or [MEMBER])
    clients = [checked_name(name) for name in flags.strings("client") or [CLIENT]]
    folder.create(members, clients, _hosts(flags))
    return (
        f"created {folder.path}\n{start_lines(folder, [member.name for member in members])}\n"
        f"then, as client {clients[0]}:\n{etcdctl_line(folder, clients[0], 'endpoint health')}"
        f"\n{console_lines(folder, clients[0])}"
    )


def _add(folder: Folder, flags: FlagSet) -> str:
    known = [member_of(values) for values in folder.configurations().values()]
    members = members_from(flags.strings("member"), known)
    clients = [checked_name(name) for name in flags.strings("client")]
    if not members and not clients:
        raise FolderError(
            f"{folder.path} already exists: use --list to show its certificates, --client or "
            "--member to add to it, or --renew to renew certificates"
        )
    folder.add(members, clients, _hosts(flags))
    text = "".join(f"created {folder.path}/{name}\n" for name in folder.written)
    for member in members:
        words = f"member add {member.name} --peer-urls {member.place.peer_url}"
        line = etcdctl_line(folder, folder.a_client(), words, without=member.name)
        text += f"\nadd {member.name} to the cluster:\n{line}{start_lines(folder, [member.name])}"
    for name in clients:
        text += f"\nas client {name}:\n{etcdctl_line(folder, name, 'endpoint health')}"
    return text


def _renew(folder: Folder, *, everything: bool) -> str:
    folder.renew(everything=everything)
    text = (
        _renewal_summary(folder) or "no certificate expires soon; add --all to renew them anyway\n"
    )
    expires = min(entry.expires for entry in folder.entries() if entry.is_authority)
    if expires < folder.now + folder.lifetime:
        text += f"a CA expires on {expires:%Y-%m-%d}: rotate it before then with --new-ca\n"
    return text


def _change_authorities(folder: Folder) -> str:
    folder.change_authorities()
    return (
        f"{_renewal_summary(folder)}\n"
        "The new CAs have issued all certificates, and the old CAs are still trusted. Give each\n"
        "client its new certificate and ca.pem, and restart clients that do not reload them.\n"
        "When all members and clients have their new files, finish the rotation with:\n"
        f"  {program_called('petcd')} init {shlex.quote(folder.path)} --end-old-ca\n"
    )


def _end_former_authorities(folder: Folder) -> str:
    folder.end_former_authorities()
    return (
        f"removed the old CAs from all files\n{_renewal_summary(folder, verb='updated')}\n"
        "No key has changed. Distribute the files again: a member or client trusts the old CAs\n"
        "until it has the updated files. Give each client its updated certificate and ca.pem,\n"
        "and restart clients that do not reload them.\n"
    )


def _renewal_summary(folder: Folder, verb: str = "renewed") -> str:
    """Return the text to print after files were rewritten.

    The text has one line per file, such as "renewed FILE", where the first word is `verb`.
    Instructions for copying the files to the members follow.
    """
    if not folder.written:
        return ""
    copying = copy_lines(folder)
    advice = f"copy the files to the members, which reload them without a restart:\n{copying}"
    names = "".join(f"{verb} {name}\n" for name in folder.written)
    return names + (advice if copying else "running members reload the files without a restart\n")


def _hosts(flags: FlagSet) -> Hosts:
    return Hosts(*(_absolute(flags.string(name)) for name in ("config-dir", "data-dir")))


def _absolute(path: str) -> str:
    return os.path.abspath(path) if path else ""
