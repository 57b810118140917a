"""`petcd install DIR`: installs or updates a member of `petcd init` as a systemd service."""

import json
import os
import signal
from contextlib import AbstractContextManager, nullcontext, suppress
from dataclasses import asdict
from functools import partial

from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command, UsageError
from petcd.cli.framework.flags import BOOL, STRING, Flag
from petcd.cli.render import installed_etcd
from petcd.doctor import sudo
lazy from petcd.server.config.flag_texts import ConfigError
lazy from petcd.tools.cluster_files import (
    host_copies,
    host_status,
    installation,
    retirement,
    service,
    staging,
)
lazy from petcd.tools.cluster_files.decision import Preview, Request, preview
lazy from petcd.tools.cluster_files.live_cluster import LiveCluster

_SYSTEMD = "/run/systemd/system"
_WITHOUT_DIRECTORY = ("export", "check-restart", "retire", "remove-member")
_ACTIONS = ("new-cluster", "dry-run", "status", "copies", *_WITHOUT_DIRECTORY)


def run(session: Session) -> None:
    """Install the member and wait until it runs, or do what a flag selects instead."""
    action = _action_of(session)
    if os.geteuid():
        raise CommandError(ERROR, "only root can install a member; run this command with sudo")
    if not os.path.isdir(_SYSTEMD):
        text = "this host does not run systemd; start the member with `etcd --config-file`"
        raise CommandError(ERROR, text)
    path = "".join(session.args)
    source: AbstractContextManager[str] = nullcontext(path and os.path.abspath(path))
    is_by_hand = path != "-" and action in ("", "new-cluster")
    if path == "-":
        source = staging.received(session.console.stdin.read())
    elif is_by_hand:
        source = staging.copied(os.path.abspath(path))
    signal.signal(signal.SIGHUP, signal.SIG_IGN)  # The checks outlive a lost ssh connection.
    try:
        with staging.exclusive(), source as directory:
            if is_by_hand:
                staging.check_no_rollout()
            _act(session, action, directory)
    except (ValueError, ConfigError) as error:
        raise CommandError(ERROR, _for_login(str(error))) from None
    except OSError as error:
        where = f"{error.filename}: " if error.filename else ""
        raise CommandError(ERROR, f"{where}{(error.strerror or str(error)).lower()}") from None


def _action_of(session: Session) -> str:
    flags = session.flags
    actions = [name for name in _ACTIONS if name in flags.given and flags.values[name] is not False]
    if actions == ["new-cluster", "dry-run"]:
        actions.remove("new-cluster")
    if len(actions) > 1:
        raise UsageError(f"pass either --{actions[0]} or --{actions[1]}, not both")
    action = "".join(actions)
    if flags.boolean("json") and action not in ("dry-run", "status", "export"):
        raise UsageError("--json applies only with --dry-run")
    if "backup-dir" in flags.given and action != "copies":
        raise UsageError("--backup-dir applies only with --copies")
    if flags.boolean("discard-edits") and action not in ("", "new-cluster", "dry-run"):
        raise UsageError(f"--discard-edits does not apply with --{action}")
    has_directory = len(session.args) == 1 and bool(session.args[0])
    if action in _WITHOUT_DIRECTORY:
        if session.args:
            raise UsageError(f"--{action} takes no directory")
        if not flags.values[action]:
            raise UsageError(f"--{action} needs a value")
    elif not has_directory and (session.args or action not in ("status", "copies")):
        raise UsageError("expected one argument, a copy of members/NAME from petcd init")
    return action


def _act(session: Session, action: str, source: str) -> None:
    flags, program, report = session.flags, installed_etcd(), partial(_report, session)
    request = Request(source, program, flags.boolean("new-cluster"), flags.boolean("discard-edits"))
    match action:
        case "status":
            session.console.line(json.dumps(host_status.status(source)))
        case "export":
            session.console.line(json.dumps(host_status.export()))
        case "copies":
            copies = host_copies.copies(source, flags.string("backup-dir"))
            session.console.line(json.dumps(asdict(copies)))
        case "check-restart":
            member, place = installation.required()
            LiveCluster(member.config, place).await_restart(report)
        case "retire":
            retirement.retire(flags.string(action), program, report)
        case "remove-member":
            member, place = installation.required()
            LiveCluster(member.config, place).remove_member(flags.string(action))
            report(f"the cluster now has no member at {flags.string(action)}")
        case "dry-run":
            _show(session, preview(request))
        case _:
            service.install(request, report)


def _show(session: Session, preview: Preview) -> None:
    if session.flags.boolean("json"):
        session.console.line(json.dumps(preview._asdict()))
        return
    lines = list(preview.changes)
    if preview.restarts:
        lines.append("restart the member")
    edits = [f"kept this host's edit: {edit}" for edit in preview.edits]
    for line in [*(lines or ["nothing to change"]), *preview.notes, *edits]:
        _report(session, line)
    if preview.blockers:
        raise ValueError("\n".join(preview.blockers))


def _report(session: Session, line: str) -> None:
    with suppress(OSError):  # The ssh connection may be gone.
        session.console.line(_for_login(line))
        session.console.flush()


def _for_login(text: str) -> str:
    return sudo.in_text(text) if sudo.is_used(os.environ) else text


INSTALL = Command(
    "install <directory>",
    run,
    """
Installs a member on this host, from a copy of its members/NAME directory of `petcd init`. The
command creates the etcd user and the directories, writes the files below /etc/etcd, enables
etcd.service, and waits until the member runs. It must run as root. With `-` as the directory, it
reads a tar archive of the files from stdin. `petcd apply` runs this command on each host.

Run the command again to apply renewed certificates or changed settings. It restarts the member only
for a changed setting, or if the process does not run the installed settings or version, and only if
the other members keep their quorum. It keeps your edits of the host's files; --discard-edits resets
the settings to those of the directory. It refuses a host that has the data of another member or
cluster, and files from an outdated copy of the directory. If the member then fails or rejects
writes, the command restores the previous files. Hosts that run the command at the same time restart
their members in turn.

An installed member never creates a cluster by itself: without data, it waits for a cluster to join.
--new-cluster creates the cluster, if all other members are waiting, and this host has no backup and
has never had data.""",
    (
        ("% install ./m1", "install or update the member m1"),
        ("% install ./m3 --new-cluster", "install the last member, and create the cluster"),
    ),
    (
        Flag("new-cluster", BOOL, False, "create a new, empty cluster", guard=None),
        Flag("dry-run", BOOL, False, "only run the checks, and show the changes", guard=None),
        Flag("discard-edits", BOOL, False, "undo edits of the settings on this host", guard=None),
        Flag("json", BOOL, False, "print the result of --dry-run as JSON", guard=None),
        Flag("status", BOOL, False, "print the state of this host as JSON", guard=None),
        Flag("export", BOOL, False, "print the installed files and keys as JSON", guard=None),
        Flag("check-restart", BOOL, False, "fail if a restart would cost the quorum", guard=None),
        Flag("copies", BOOL, False, "describe the member's data and backup as JSON", guard=None),
        Flag("backup-dir", STRING, "", "with --copies: a further backup directory", guard=None),
        Flag(
            "retire",
            STRING,
            "",
            "remove this host's member of that name, and delete its keys",
            guard=None,
        ),
        Flag(
            "remove-member",
            STRING,
            "",
            "remove the member with this peer URL from the cluster",
            guard=None,
        ),
    ),
)
