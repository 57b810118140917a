"""Performs the operations that the flags of `petcd init` request on the directory of certificates
and configuration files, and builds the text that the command prints."""

import datetime
import os
import shlex
from collections.abc import Sequence

from petcd.cli.framework.flags import FlagSet
from petcd.cli.init_output import (
    bootstrap_line,
    console_lines,
    copy_lines,
    etcdctl_line,
    install_lines,
    program_called,
    remove_line,
    root_line,
    start_lines,
    stop_line,
    table,
)
from petcd.tools.cluster_files import production
from petcd.tools.cluster_files.folder import BACKUP_KEY, Folder, FolderError, Hosts
from petcd.tools.cluster_files.members import PlannedMember, checked_name, member_of, members_from

FOLDER = "petcd-tls"
MEMBER = "m1=127.0.0.1"
CLIENT = "root"
_AUTH_ADVICE = "A running cluster keeps its users, and gets authentication only if you enable it.\n"


def act(action: str, flags: FlagSet, now: datetime.datetime) -> str:
    """Run an action of `petcd init`, and return the text to print. Raises ValueError or OSError.

    `action` is the name of an action flag, such as "renew". If `action` is "", the directory is
    created or, if it exists, members and clients are added to it.
    """
    path = os.path.abspath((flags.args or [FOLDER])[0])
    folder = Folder(path, now, datetime.timedelta(days=flags.integer("days")))
    if "retire" in flags.given:
        action = "retire"
    if not action and not folder.exists:
        return _create(folder, flags)
    if not folder.exists:
        raise FolderError(f"{path} is not a petcd init directory; omit --{action} to create it")
    if action == "list":
        return table(folder.entries(), folder)
    with folder.locked():
        if folder.is_production:
            production.complete(folder)
        elif "backup-dir" not in flags.given:
            _reject_production_flags(flags)
        if action == "commands":
            return f"install or update each member:\n{install_lines(folder)}"
        if action == "retire":
            return _retire(folder, flags.string("retire"))
        if action == "renew":
            return _renew(folder, everything=flags.boolean("all"))
        if action == "new-ca":
            return _change_authorities(folder)
        if action == "end-old-ca":
            return _end_former_authorities(folder)
        if folder.is_production or "backup-dir" in flags.given:
            return _change(folder, flags)
        return _add(folder, flags)


def _reject_production_flags(flags: FlagSet) -> None:
    for name in sorted(flags.given & {"set", "retire", "commands"}):
        raise FolderError(f"--{name} needs the production setup; add that with --backup-dir first")


def _create(folder: Folder, flags: FlagSet) -> str:
    members = members_from(flags.strings("member") or [MEMBER])
    clients = [checked_name(name) for name in flags.strings("client") or [CLIENT]]
    if "backup-dir" in flags.given:
        return _create_for_production(folder, members, clients, flags)
    _reject_production_flags(flags)
    folder.create(members, clients, _hosts(flags))
    return (
        f"created {folder.path}\n{start_lines(folder, [member.name for member in members])}\n"
        f"then, as client {clients[0]}:\n{etcdctl_line(folder, clients[0], 'endpoint health')}"
        f"\n{console_lines(folder, clients[0])}"
        "\nThis cluster has only TLS. For production, see --backup-dir in `petcd init --help`.\n"
    )


def _create_for_production(
    folder: Folder, members: Sequence[PlannedMember], clients: Sequence[str], flags: FlagSet
) -> str:
    changes, backup_dir = _changes(flags), _backup_dir(flags, members)

    def add_production(part: Folder) -> None:
        production.enable(part, backup_dir)
        production.change_settings(part, changes)

    folder.create(members, clients, _hosts(flags), add_production)
    production.complete(folder)
    if members[0].is_local:
        names = [member.name for member in members]
        steps = f"create the cluster:\n{bootstrap_line(folder)}{start_lines(folder, names)}"
    else:
        steps = (
            "install the members in this order; the last command creates the cluster:\n"
            + install_lines(folder, is_new=True)
        )
    return (
        f"created {folder.path}\n{_key_advice(folder)}\n{steps}\n"
        f"check the cluster:\n{root_line(folder, 'petcd', 'doctor')}"
    )


def _key_advice(folder: Folder) -> str:
    key = folder.at(BACKUP_KEY)
    return f"Keep a copy of this directory: a backup cannot be restored without {key}.\n"


def _change(folder: Folder, flags: FlagSet) -> str:
    """Add the production setup, settings, members and clients."""
    members, clients = _additions(folder, flags)
    changes, text = _changes(flags), ""
    known = [member_of(values) for values in folder.configurations().values()]
    folder.check_additions(members, clients)
    if "backup-dir" in flags.given:
        text = "" if folder.is_production else _key_advice(folder) + _AUTH_ADVICE
        production.enable(folder, _backup_dir(flags, [*known, *members]))
    production.change_settings(folder, changes)
    folder.add(members, clients, _hosts(flags))
    production.change_join(folder, add=members)
    production.complete(folder)
    text = "".join(f"wrote {folder.at(name)}\n" for name in dict.fromkeys(folder.written)) + text
    retired = {member_of(each).place.peer_url for each in folder.configurations("retired").values()}
    for member in members:
        text += f"\nadd {member.name} to the cluster:\n"
        if member.place.peer_url in retired:
            words = f"member add {member.name} --peer-urls {shlex.quote(member.place.peer_url)}"
            text += root_line(folder, "etcdctl", words)
        is_local = member.is_local
        text += (start_lines if is_local else install_lines)(folder, [member.name])
    if members or flags.given & {"set", "backup-dir"}:
        text += _update_lines(folder, [member.name for member in known])
    for name in clients:
        text += (
            f"\nThe certificate {folder.at(f'clients/{name}.pem')} logs in as the user {name}.\n"
        )
    return text


def _update_lines(folder: Folder, names: Sequence[str] = ()) -> str:
    if lines := install_lines(folder, names):
        return f"\nupdate the members, one at a time:\n{lines}"
    return "\nThe members read their new settings at their next start.\n"


def _retire(folder: Folder, name: str) -> str:
    values = production.retire(folder, name)
    production.complete(folder)
    text = f"retired {name}\n\nremove {name} from the cluster:\n{remove_line(folder, values)}"
    text += _update_lines(folder)
    if not member_of(values).is_local:
        text += f"\nif the host of {name} still runs, disable its member:\n{stop_line(values)}"
    return text


def _changes(flags: FlagSet) -> dict[str, str]:
    changes: dict[str, str] = {}
    for text in flags.strings("set"):
        name, equals, value = text.partition("=")
        if not equals:
            raise FolderError(f"expected --set NAME=VALUE, such as {name}=true")
        changes[name.removeprefix("--")] = value
    production.check_changes(changes)
    return changes


def _backup_dir(flags: FlagSet, members: Sequence[PlannedMember]) -> str:
    _check_hosts(members)
    path = flags.string("backup-dir")
    if members[0].is_local:
        return os.path.abspath(path)
    if not os.path.isabs(path):
        raise FolderError(f"--backup-dir must be an absolute path on the hosts, not {path}")
    return os.path.normpath(path)


def _check_hosts(members: Sequence[PlannedMember]) -> None:
    if len({member.is_local for member in members}) > 1:
        raise FolderError("other hosts cannot reach a loopback address; use the member's own")
    hosts = [member.place.host for member in members if not member.is_local]
    for host in (host for host in hosts if hosts.count(host) > 1):
        raise FolderError(f"{host} would run two members; use another host, or --retire one first")


def _additions(folder: Folder, flags: FlagSet) -> tuple[list[PlannedMember], list[str]]:
    known = [member_of(values) for values in folder.configurations().values()]
    members = members_from(flags.strings("member"), known)
    clients = [checked_name(name) for name in flags.strings("client")]
    if folder.is_production and members:
        _check_hosts([*known, *members])
    if not (members or clients or flags.given & {"set", "backup-dir"}):
        raise FolderError(
            f"{folder.path} already exists: use --list to show its certificates, --client or "
            "--member to add to it, or --renew to renew certificates"
        )
    return members, clients


def _add(folder: Folder, flags: FlagSet) -> str:
    members, clients = _additions(folder, flags)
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
    command = f"{program_called('petcd')} init {shlex.quote(folder.path)} --end-old-ca"
    # The indented commands of a production setup can all be run at once, unlike this one.
    finish = f" `{command}`." if folder.is_production else f":\n  {command}"
    return (
        f"{_renewal_summary(folder)}\n"
        "The new CAs have issued all certificates, and the old CAs are still trusted. Give each\n"
        "client its new certificate and ca.pem, and restart clients that do not reload them.\n"
        f"When all members and clients have their new files, finish the rotation with{finish}\n"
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
