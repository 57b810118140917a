"""The flags, steps and output of `petcd recover`."""

import asyncio
import os
import re
import secrets
import shlex
from collections.abc import Sequence

from petcd.base.guards import LENIENT, STRICT
from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command, UsageError
from petcd.cli.framework.flags import BOOL, STRING, STRINGS, Flag
from petcd.cli.installed_member import (
    MEMBER_VARIABLES,
    become_owner,
    check_data_volumes,
    find_member,
    find_readable_member,
    is_member_path,
)
from petcd.core.cluster import format_id
from petcd.core.member.apply import UnreadableEntry
from petcd.core.raft.errors import JointConsensus
from petcd.server.config.environment import config_file_variable
from petcd.server.config.flag_table import FLAGS
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig, load_config
from petcd.server.start.opening import DataUnusable
from petcd.storage.errors import DataDirLocked, StorageError
from petcd.tools.cluster_files.installed import InstalledMember
from petcd.tools.recover.backup import check_backup
from petcd.tools.recover.checks import RecoveryRejected, check, with_reports
from petcd.tools.recover.directory import SurvivorDirectory, locked_survivor
from petcd.tools.recover.peers import Peer, State, name_of, query_peers
from petcd.tools.recover.survivor import REVISION_BUMP, LogPosition, Survivor
from petcd.transport.tls.contexts import ClientTls
from petcd.transport.tls.settings import TlsError
from petcd.wire.maintenance import AlarmType

MEMBER_FLAGS = (
    Flag(
        "config-file",
        STRING,
        "",
        "the member's configuration file, instead of its flags",
        guard=None,
    ),
    Flag("data-dir", STRING, "", "data directory of the stopped survivor", guard=None),
    Flag("wal-dir", STRING, "", "WAL directory, if it is outside the data directory", guard=None),
    Flag(
        "backup-dir",
        STRING,
        "",
        "the cluster's continuous backup, to compare with the survivor",
        guard=None,
    ),
    Flag("backup-key-file", STRING, "", "encryption key file of --backup-dir", guard=LENIENT),
    Flag(
        "peer-cert-file",
        STRING,
        "",
        "certificate for connections to the other members",
        guard=STRICT,
    ),
    Flag("peer-key-file", STRING, "", "private key of --peer-cert-file", guard=STRICT),
    Flag(
        "peer-trusted-ca-file",
        STRING,
        "",
        "CAs that signed the other members' certificates",
        guard=STRICT,
    ),
    Flag(
        "peer-auto-tls",
        BOOL,
        False,
        "accept the other members' self-signed certificates",
        guard=STRICT,
    ),
)
"""The flags of `etcd` that `petcd recover` also accepts."""

_SURVIVOR = re.compile(r"(.+?) *= *([0-9]{1,20})/([0-9]{1,20})")
_STATES = {
    State.UNREACHABLE: "unreachable, assumed lost",
    State.EMPTY: "running without data",
    State.JOINING: "joining without data",
    State.RUNNING: "running",
    State.REPAIRING: "waiting to repair its database",
    State.STOPPED: "stopped",
    State.UNKNOWN: "unknown",
}


def run(session: Session) -> None:
    """Recover the survivor, or with --dry-run only print the plan."""
    if session.args:
        raise UsageError(f"unexpected argument {session.args[0]!r}; pass the data as --data-dir")
    stopped = dict(map(_parse_survivor, session.flags.strings("survivor")))
    config = _member_config(session)
    try:
        with locked_survivor(config) as directory:
            if directory.is_interrupted:
                _resume(session, directory)
                return
            with directory.open() as survivor:
                peers = with_reports(
                    _query(config, survivor), stopped, session.flags.strings("lost")
                )
                _recover(session, config, directory, survivor, peers)
    except DataDirLocked as error:
        raise CommandError(ERROR, f"{error}; stop this member first") from None
    except (RecoveryRejected, TlsError) as error:
        raise CommandError(ERROR, str(error)) from None
    except (DataUnusable, UnreadableEntry, JointConsensus, StorageError, OSError) as error:
        raise CommandError(ERROR, _failure_text(error, directory)) from None


def _failure_text(error: Exception, directory: SurvivorDirectory) -> str:
    text = str(error)
    if isinstance(error, OSError) and error.filename:
        text = f"{error.filename}: {error.strerror}"
    if directory.is_interrupted:
        return f"{text}; the recovery is incomplete: fix the cause, and run petcd recover again"
    # Replacing a member requires a quorum, so that advice of the storage errors does not apply.
    return text.replace(
        "replace the member with `etcdctl member replace`", "use another survivor or a backup"
    )


def _parse_survivor(text: str) -> tuple[str, LogPosition]:
    found = _SURVIVOR.fullmatch(text.strip())
    if found is None:
        raise UsageError(
            f"invalid --survivor {text!r}: expected NAME=TERM/INDEX, as printed by "
            "`petcd recover --dry-run` on that member"
        )
    return found[1], LogPosition(int(found[2]), int(found[3]))


def _installed_member(session: Session, given: list[str]) -> InstalledMember | None:
    """Return this host's member, if the command names no member or only that member's directory.

    Without its settings, the command could query neither the other survivors nor the backup.
    """
    if MEMBER_VARIABLES & set(session.env):
        return None
    if given == ["data-dir"] and not any(name.startswith("ETCD_") for name in session.env):
        member, path = find_readable_member(), session.flags.string("data-dir")
        return member if member and path and is_member_path(path, member.data_dir) else None
    return None if given or os.path.isdir("default.etcd") else find_member()


def _member_config(session: Session) -> ServerConfig:
    """Read the member's settings as `etcd` does, except that a flag overrides its variable."""
    flags = session.flags
    given = [flag for flag in MEMBER_FLAGS if flag.name in flags.given]
    if member := _installed_member(session, [flag.name for flag in given]):
        check_data_volumes(member)
        become_owner(member)
        return member.config
    overridden = {FLAGS[flag.name].variable for flag in given}
    environment = {name: text for name, text in session.env.items() if name not in overridden}
    path = flags.string("config-file") or config_file_variable(environment)
    for flag in given:
        if path and flag.name != "config-file":
            raise UsageError(f"--{flag.name} conflicts with the configuration file {path}")
    arguments = [f"--{flag.name}={flag.shown(flags.values[flag.name])}" for flag in given]
    try:
        return load_config(arguments, environment)
    except ConfigError as error:
        raise CommandError(ERROR, str(error)) from None


def _query(config: ServerConfig, survivor: Survivor) -> list[Peer]:
    tls = ClientTls(config.peer_client_tls, lambda fault: None, verify=not config.peer_auto_tls)
    return asyncio.run(
        query_peers(
            survivor.others,
            local_id=survivor.local.id,
            cluster_id=survivor.member.membership.cluster_id,
            timeline=survivor.member.applier.timeline,
            tls=tls,
        )
    )


def _resume(session: Session, directory: SurvivorDirectory) -> None:
    if session.flags.boolean("dry-run"):
        session.console.line("A recovery was interrupted. Run without --dry-run to complete it.")
        return
    directory.finish()
    session.console.line("Completed an interrupted recovery.")
    _print_next_steps(session)


def _recover(
    session: Session,
    config: ServerConfig,
    directory: SurvivorDirectory,
    survivor: Survivor,
    peers: Sequence[Peer],
) -> None:
    line = session.console.line
    _print_members(session, survivor, peers)
    check(survivor, peers)
    backup = None if session.flags.boolean("ignore-backup") else config.backup
    if backup is not None:
        check_backup(survivor, backup, session.flags.string("timeline"))
    directory.check_space(survivor)
    _print_plan(session, survivor, peers)
    if backup is None:
        line("Backup:   not compared (see --backup-dir)")
    else:
        line(f"Backup:   {backup.directory} has nothing more recent")
    if session.flags.boolean("dry-run"):
        line("\nDry run: nothing was changed.")
        return
    session.console.flush()
    cluster_id = secrets.randbelow((1 << 64) - 1) + 1
    original = directory.replace(survivor, cluster_id)
    line(f"\nRecovered {name_of(survivor.local)} as cluster {format_id(cluster_id)}.")
    line(f"The original data is in {original}.")
    _print_next_steps(session)


def _print_members(session: Session, survivor: Survivor, peers: Sequence[Peer]) -> None:
    line, local = session.console.line, name_of(survivor.local)
    rows = [(local, f"this member, log position {survivor.position}")]
    for peer in peers:
        position = f", log position {peer.position}" if peer.position else ""
        rows.append((name_of(peer.info), _STATES[peer.state] + position))
    width = max(len(name) for name, _ in rows)
    line(f"Members of cluster {format_id(survivor.member.membership.cluster_id)}:")
    for name, text in rows:
        line(f"  {name:<{width}}  {text}")
    if session.flags.boolean("dry-run"):
        value = shlex.quote(f"{local}={survivor.position}")
        line(f"To compare another survivor with this member, pass --survivor {value} there.")
    session.console.flush()


def _print_plan(session: Session, survivor: Survivor, peers: Sequence[Peer]) -> None:
    line, member = session.console.line, survivor.member
    revision = member.store.revision
    local = survivor.local
    line(f"\nMember:   only {name_of(local)}, with peer URL {', '.join(local.peer_urls)}")
    line(f"Kept:     keys, leases, users and v2 data as of revision {revision}")
    if survivor.is_rebuilt:
        line("          (rebuilt from the WAL, because the database is corrupt)")
    if survivor.has_corrupt_wal:
        line("          (the WAL is corrupt, but only in entries that the database has applied)")
    if survivor.uncommitted:
        line(f"          (including log entries not known to be committed: {survivor.uncommitted})")
    line(f"Revision: {revision + REVISION_BUMP}, with all earlier revisions compacted")
    line(f"Lost:     any writes after revision {revision}, even if they were acknowledged")
    if lost := [name_of(peer.info) for peer in peers if peer.state is State.UNREACHABLE]:
        line(f"Warning:  the logs of {', '.join(lost)} were not compared, and may be more recent.")
        line("          If a member's data survived, start that member or pass --survivor.")
    if empty := ", ".join(name_of(peer.info) for peer in peers if peer.state is State.EMPTY):
        line(f"Warning:  {empty} bootstrapped again on an empty disk, and cannot join like that.")
        line("          Stop each such member, empty its data directory, and give it --join.")
    if any(alarm.memberID in (0, member.id) for alarm in member.alarms.get(AlarmType.CORRUPT)):
        line("Warning:  a CORRUPT alarm applies to this member. Prefer another survivor or a")
        line("          backup. The new cluster keeps the alarm until `etcdctl alarm disarm`.")


def _print_next_steps(session: Session) -> None:
    session.console.line("""
Next steps:
  1. Stop all other members of the old cluster, and run `etcdutl set-aside` for each.
     With their old data they could accept writes until they reach this member.
  2. Start this member with its usual configuration.
  3. Start each other member with --join and a client URL of this member.""")


RECOVER = Command(
    "recover",
    run,
    """
Turns a stopped survivor of a permanent quorum loss into a new single-member cluster. The new
cluster has the survivor's whole Raft log, a new cluster ID and a bumped revision. The original data
stays in the data directory. If the command is interrupted, run it again.

The command queries the other members on their peer ports, so leave other survivors running. It
fails without changing anything if the survivors are a quorum, or if another survivor or the backup
is more recent. The member's settings come from the flags below or from its ETCD_* variables.
Without either, the command recovers the member that is installed on this host.""",
    (
        ("% recover --dry-run", "compare the survivors; change nothing"),
        ("% recover --config-file /etc/etcd/etcd.yaml", "recover the member of this file"),
        ("% recover --data-dir m1.etcd --survivor m2=7/5120", "also compare with a stopped m2"),
    ),
    (
        *MEMBER_FLAGS,
        Flag(
            "dry-run", BOOL, False, "run all checks, print the plan and change nothing", guard=None
        ),
        Flag(
            "ignore-backup",
            BOOL,
            False,
            "recover even if the backup is newer or unreadable",
            guard=None,
        ),
        Flag(
            "timeline",
            STRING,
            "",
            "timeline of the backup to compare with, if several qualify",
            guard=None,
        ),
        Flag(
            "survivor",
            STRINGS,
            [],
            "NAME=TERM/INDEX of a stopped survivor, from its --dry-run",
            guard=None,
        ),
        Flag(
            "lost",
            STRINGS,
            [],
            "name of a lost member whose peer URL another process now uses",
            guard=None,
        ),
    ),
    flag_error_code=UsageError.EXIT_CODE,
)
