"""Performs the operations that the flags of `petcd init` request on the directory of certificates
and configuration files, and builds the text that the command prints."""

import datetime
import os
import re
import shlex
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

from petcd.cli import init_retire
from petcd.cli.framework.flags import FlagSet
from petcd.cli.init_output import (
    apply_lines,
    bootstrap_line,
    console_lines,
    copy_lines,
    etcdctl_line,
    install_lines,
    program_called,
    root_line,
    start_lines,
    table,
)
from petcd.tools.apply import rebuild
from petcd.tools.apply.ssh import Login
from petcd.tools.cluster_files import application_users, checkout, production, review
from petcd.tools.cluster_files import description as descriptions
from petcd.tools.cluster_files.application_users import GRANT_FLAGS
from petcd.tools.cluster_files.description import REBUILD, Description
from petcd.tools.cluster_files.folder import BACKUP_KEY, FOLDER, Folder, FolderError, Hosts
from petcd.tools.cluster_files.inheritance import majority
from petcd.tools.cluster_files.members import (
    PlannedMember,
    checked_name,
    member_of,
    members_from,
    ssh_addresses_from,
)

MEMBER = "m1=127.0.0.1"
CLIENT = "root"
_AUTH_ADVICE = "A running cluster keeps its users, and gets authentication only if you enable it.\n"


def act(action: str, flags: FlagSet, now: datetime.datetime, warn: Callable[[str], None]) -> str:
    """Run an action of `petcd init`, and return the text to print. Raises ValueError or OSError.

    `action` is the name of an action flag, such as "renew". If `action` is "", the directory is
    created or, if it exists, members and clients are added to it.
    """
    path = os.path.abspath((flags.args or [FOLDER])[0])
    folder = Folder(path, now, flags.integer("days"))
    if action == "rebuild":
        return _rebuild(folder, flags)
    if not folder.exists:
        _check_creation(folder, action, flags)
        return _create(folder, flags)
    if action == "list":
        return table(folder.entries(), folder)
    with folder.locked():
        description = descriptions.load(folder)
        if not folder.is_production and "backup-dir" not in flags.given:
            _reject_production_flags(flags)
        if action == "history":
            return "".join(f"{n} {each}\n" for n, each in enumerate(description.history, 1))
        if folder.is_production:
            review.check_settings(folder, description, _changes(flags))
            production.complete(folder)
            descriptions.revise(folder, description)  # Another copy may have applied these edits.
        if "days" in flags.given and action in ("renew", "new-ca"):
            description.days = folder.days = flags.integer("days")
            folder.own_days.clear()
        text = _edit(action, folder, description, flags)
        descriptions.revise(folder, description)
        descriptions.save(folder, description)
        if folder.is_production:
            checkout.keep_line_endings(folder)
            for warning in review.warnings(folder):
                warn(warning)
        return text


def _edit(action: str, folder: Folder, description: Description, flags: FlagSet) -> str:
    if action == "commands":
        # From here on, the directory does not learn what the hosts have.
        description.new_link, description.applied, description.awaits_apply = "", [], False
        return f"install or update each member:\n{install_lines(folder)}"
    if action == "new-backup-key":
        production.add_backup_key(folder)
        production.update_copies(folder)
        return _key_advice(folder) + _update_lines(folder)
    if action == "renew":
        if folder.has_unused_authority():
            raise FolderError("the directory was rebuilt with new CAs; renew with --new-ca")
        return _renew(folder, everything=flags.boolean("all"))
    if action in ("new-ca", "end-old-ca"):
        return _rotate(action, folder, description)
    if "forget" in flags.given:
        text = init_retire.forget(folder, description, flags.strings("forget"))
        return text + _update_lines(folder)
    if flags.given & GRANT_FLAGS.keys():
        return _grant(folder, description, flags)
    if folder.is_production or "backup-dir" in flags.given:
        return _change(folder, description, flags)
    return _add(folder, flags)


def _grant(folder: Folder, description: Description, flags: FlagSet) -> str:
    """Create a client's user, and then its certificate unless that exists."""
    name = checked_name(flags.strings("client")[0])
    access = {p: kind for flag, kind in GRANT_FLAGS.items() for p in flags.strings(flag)}
    application_users.grant(folder, name, access)
    words = {"read": "read", "readwrite": "read and write"}
    text = "".join(f"granted {name} {words[access[p]]} access to the prefix {p}\n" for p in access)
    if os.path.exists(path := folder.at(f"clients/{name}.pem")):
        return f"{text}kept {path}\n"
    return text + _change(folder, description, flags)


def _rotate(action: str, folder: Folder, description: Description) -> str:
    if description.awaits_apply and (action == "end-old-ca" or folder.has_unused_authority()):
        raise FolderError(
            "some hosts may lack the previous step of the CA rotation; run `petcd apply` first"
        )
    if action == "new-ca":
        description.awaits_apply = bool(description.applied)
        return _change_authorities(folder)
    return _end_former_authorities(folder)


def _rebuild(folder: Folder, flags: FlagSet) -> str:
    lines: list[str] = []
    users = [text for text in flags.strings("ssh") if "=" not in text]
    login = Login(
        flags.string("rebuild"), users[-1] if users else "", may_prompt=sys.stderr.isatty()
    )
    given = [text for text in flags.strings("ssh") if "=" in text]
    recorded = rebuild.recorded_addresses(folder)
    exports, addresses = rebuild.collect(login, recorded, given, lines.append)
    has_new_authority = rebuild.rebuild(folder, exports, addresses, lines.append)
    lines.append(f"rebuilt {folder.path} with the members {', '.join(folder.configurations())}")
    if has_new_authority:
        lines.append(
            "No host has the CAs' keys, so the directory has new CAs. After `petcd apply`, give\n"
            "each application the new ca.pem, and a certificate from `petcd init --client NAME`.\n"
            "Then rotate the CAs with --new-ca and --end-old-ca, and reset the root password."
        )
    return "\n".join(lines) + "\n" + _update_lines(folder)


def _check_creation(folder: Folder, action: str, flags: FlagSet) -> None:
    """Refuse to create new CAs for a command that was meant for an existing directory."""
    problem = f"{folder.path} is not a petcd init directory; pass the cluster's directory"
    if (
        action
        or flags.given & {"retire", "forget", *GRANT_FLAGS}
        or (flags.given & {"set", "ssh"} and "backup-dir" not in flags.given)
    ):
        if flags.given & {"set", "ssh"} and "member" in flags.given:
            _reject_production_flags(flags)
        raise FolderError(f"{problem}, or restore a lost one with {REBUILD}")
    if "backup-dir" in flags.given or CLIENT in flags.strings("client"):
        return
    if flags.args and os.path.isdir(folder.path) and not os.listdir(folder.path):
        return  # The directory was made for this command, as with `mktemp -d`.
    members = members_from(flags.strings("member"))
    if _are_additions(members, folder, flags) if members else "client" in flags.given:
        raise FolderError(f"{problem}. For a new cluster with new CAs, add --client {CLIENT}")


def _are_additions(members: Sequence[PlannedMember], folder: Folder, flags: FlagSet) -> bool:
    """--member both creates and extends a cluster, so only the circumstances can tell.

    Scripts for 0.5.0 create small clusters with the same words, so only evidence of an existing
    cluster counts: numbered names without a first one, such as m4, or a directory nearby.
    """
    if len(members) > 2:
        return False
    numbers = [re.search(r"[0-9]+$", member.name) for member in members]
    if all(number and int(number[0]) > 1 for number in numbers):
        return True
    nearby = list(Path(folder.path).parents)
    if not members[0].is_local:
        nearby += [each / FOLDER for each in (*nearby, Path(os.path.expanduser("~")))]
    return not flags.args and any(os.path.exists(each / "peer-ca.key") for each in nearby)


def _reject_production_flags(flags: FlagSet) -> None:
    names = {
        "set",
        "ssh",
        "retire",
        "forget",
        *GRANT_FLAGS,
        "commands",
        "history",
        "new-backup-key",
    }
    for name in sorted(flags.given & names):
        raise FolderError(f"--{name} needs the production setup; add that with --backup-dir first")


def _create(folder: Folder, flags: FlagSet) -> str:
    members = members_from(flags.strings("member") or [MEMBER])
    clients = [checked_name(name) for name in flags.strings("client") or [CLIENT]]
    if "backup-dir" in flags.given:
        return _create_for_production(folder, members, clients, flags)
    _reject_production_flags(flags)
    description = Description(days=folder.days)
    folder.create(
        members, clients, _hosts(flags), lambda part: descriptions.save(part, description)
    )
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
    addresses = ssh_addresses_from(flags.strings("ssh"), [member.name for member in members])
    description = Description(days=folder.days)

    def add_production(part: Folder) -> None:
        production.enable(part, backup_dir)
        review.check_settings(part, description, changes)
        production.change_settings(part, changes)
        production.complete(part)
        part.set_ssh_addresses(addresses)
        os.remove(part.at(production.SHELL_FILE))  # It has the paths of the unfinished directory.
        descriptions.adopt_members(part, description)
        descriptions.revise(part, description, "created")
        descriptions.save(part, description)

    folder.create(members, clients, _hosts(flags), add_production)
    production.update_copies(folder)
    checkout.keep_line_endings(folder)
    text = f"created {folder.path}\n{_key_advice(folder)}\ncreate the cluster"
    if members[0].is_local:
        return (
            f"{text}:\n{bootstrap_line(folder)}{start_lines(folder, description.members)}\n"
            f"check the cluster:\n{root_line(folder, 'petcd', 'doctor')}"
        )
    descriptions.mark_as_new(folder, description)
    descriptions.save(folder, description)
    return f"{text}; for hosts without petcd, add --package FILE:\n{apply_lines(folder)}"


def _key_advice(folder: Folder) -> str:
    key = folder.at(BACKUP_KEY)
    return f"Keep a copy of this directory: a backup cannot be restored without {key}.\n"


def _change(folder: Folder, description: Description, flags: FlagSet) -> str:
    """Retire members, and add the production setup, settings, members, clients and SSH addresses.

    All checks come before the first change.
    """
    leaving = {name: production.retiring(folder, name) for name in flags.strings("retire")}
    is_lost = flags.boolean("lost")
    members, clients = _additions(folder, flags)
    moving = init_retire.moving(folder, description, members, leaving)
    changes = _changes(flags)
    known = [member_of(values) for values in folder.configurations().values()]
    names = [member.name for member in (*known, *members)] + list(folder.configurations("retired"))
    addresses = ssh_addresses_from(flags.strings("ssh"), dict.fromkeys(names))
    init_retire.check(description, leaving, members, is_lost=is_lost)
    reused = {*moving, *(leaving if is_lost else ())}
    folder.check_additions([member for member in members if member.name not in reused], clients)
    if members:
        folder.check_can_issue()
    joins = bool(members) and folder.is_production
    backup_dir = _backup_dir_of_new(folder, flags, members) if joins else ""
    recovers = is_lost and init_retire.loses_quorum(description, leaving)

    text = init_retire.retire(folder, description, leaving, is_lost=is_lost) if leaving else ""
    text += init_retire.move(folder, description, moving)
    leaving |= moving
    if "backup-dir" in flags.given and not joins:
        text = "" if folder.is_production else _key_advice(folder) + _AUTH_ADVICE
        production.enable(folder, _backup_dir(flags, [*known, *members]))
        if changes:
            review.check_settings(folder, description, changes)
        descriptions.adopt_members(folder, description)
    production.change_settings(folder, changes)
    folder.add(members, clients, _hosts(flags), list(leaving.values()), backup_dir)
    description.members += [member.name for member in members]
    production.change_join(folder, add=members, drop=map(member_of, leaving.values()))
    production.complete(folder)
    folder.set_ssh_addresses(addresses)

    text = _written_lines(folder) + text
    text += _local_start_lines(folder, description, members)
    if flags.given & {"member", "set", "backup-dir", "retire"}:
        text += _update_lines(folder, recovers=recovers)
    text += _client_lines(folder, clients)
    return text or "no host needs an update\n"


def _written_lines(folder: Folder) -> str:
    return "".join(f"wrote {folder.at(name)}\n" for name in dict.fromkeys(folder.written))


def _client_lines(folder: Folder, clients: Sequence[str]) -> str:
    return "".join(
        f"\nThe certificate {folder.at(f'clients/{name}.pem')} logs in as the user {name}.\n"
        for name in clients
    )


def _local_start_lines(
    folder: Folder, description: Description, members: Sequence[PlannedMember]
) -> str:
    text = ""
    for member in (member for member in members if member.is_local):
        text += f"\nadd {member.name} to the cluster:\n"
        if any(url == member.place.peer_url for _, url in description.retired):
            words = f"member add {member.name} --peer-urls {shlex.quote(member.place.peer_url)}"
            text += root_line(folder, "etcdctl", words)
        text += start_lines(folder, [member.name])
    return text


def _update_lines(folder: Folder, *, recovers: bool = False) -> str:
    if lines := apply_lines(folder, recovers=recovers):
        title = "if those hosts are down, recover the cluster" if recovers else "update the members"
        return f"\n{title}:\n{lines}"
    return "\nThe members read their new settings at their next start.\n"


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


def _backup_dir_of_new(folder: Folder, flags: FlagSet, members: Sequence[PlannedMember]) -> str:
    """Return the backup directory of members that join, or "" if they need none."""
    if "backup-dir" in flags.given:
        return _backup_dir(flags, members)
    if (changed := _changes(flags).get("backup-dir")) is not None:
        return changed
    paths = {
        name: str(each.get("backup-dir") or "") for name, each in folder.configurations().items()
    }
    staying = [path for name, path in paths.items() if name not in flags.strings("retire")]
    for candidates in staying, list(paths.values()):
        if (path := majority(candidates)) is not None:
            return str(path)
    raise FolderError(
        f"the members have different backup directories ({', '.join(paths.values())}); pass that "
        "of the new member with --backup-dir"
    )


def _check_hosts_reach_each_other(members: Sequence[PlannedMember]) -> None:
    if len({member.is_local for member in members}) > 1:
        raise FolderError("other hosts cannot reach a loopback address; use the member's own")


def _check_hosts(members: Sequence[PlannedMember]) -> None:
    _check_hosts_reach_each_other(members)
    hosts = [member.place.host for member in members if not member.is_local]
    for host in (host for host in hosts if hosts.count(host) > 1):
        raise FolderError(f"{host} would run two members; use another host, or --retire one first")


def _additions(folder: Folder, flags: FlagSet) -> tuple[list[PlannedMember], list[str]]:
    known = [member_of(values) for values in folder.configurations().values()]
    named = [word.partition("=")[0] for word in flags.strings("member") if "=" in word]
    can_move = folder.is_production and not any(member.is_local for member in known)
    replaced = {*flags.strings("retire"), *(named if can_move else ())}
    staying = [member for member in known if member.name not in replaced]
    members = members_from(flags.strings("member"), staying)
    clients = [checked_name(name) for name in flags.strings("client")]
    if folder.is_production and members:
        _check_hosts([*staying, *members])
        _check_hosts_reach_each_other([*known, *members])
    members = [member for member in members if not _is_described(member, known, flags)]
    if not (clients or flags.given & {"member", "set", "backup-dir", "retire", "ssh"}):
        raise FolderError(
            f"{folder.path} already exists: use --list to show its certificates, --client or "
            "--member to add to it, or --renew to renew certificates"
        )
    _set_lifetimes(folder, flags, members, clients)
    return members, clients


def _set_lifetimes(
    folder: Folder, flags: FlagSet, members: Sequence[PlannedMember], clients: Sequence[str]
) -> None:
    paths = [f"clients/{name}.pem" for name in clients]
    for member in members:
        paths += [f"members/{member.name}/{name}.pem" for name in ("server", "peer", "root")]
    for path in paths:
        folder.own_days.pop(path, None)
        if "days" in flags.given:
            folder.own_days[path] = flags.integer("days")


def _is_described(member: PlannedMember, known: Sequence[PlannedMember], flags: FlagSet) -> bool:
    """A member that the description has at this address needs only `petcd apply`."""
    if member.name in flags.strings("retire") or all(each.place != member.place for each in known):
        return False
    if len(member.hosts) > 1 or flags.given & {"backup-dir", "data-dir", "config-dir", "days"}:
        raise FolderError(
            f"{member.name} is already a member at this address, and --member cannot change its "
            "files; retire it, and add it under a new name"
        )
    return True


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
    if expires < folder.now + folder.lifetime():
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
