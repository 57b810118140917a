"""`petcd backup restore`: restores a revision or time to a data directory or a snapshot file."""

import os
import secrets
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from typing import Final

from petcd.cli.backup import undo
from petcd.cli.backup.arguments import (
    KEY_FILE,
    SCRATCH_DIR,
    directory_of,
    explained_choices,
    keys_of,
    reported_errors,
    scratch_of,
    use_installed_backup,
)
from petcd.cli.backup.times import parse_time
from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.output.bar import BYTES, Bar
from petcd.cli.ctl.session import Session
from petcd.cli.ctl.snapshot import CLUSTER_FLAGS, restored_config
from petcd.cli.framework.commands import Command, UsageError
from petcd.cli.framework.flags import BOOL, STRING, UINT, Flag, FlagSet
from petcd.cli.installed_member import become_owner, check_data_volumes, find_member, owner_of
from petcd.server.config.flag_texts import ConfigError
from petcd.server.offline.restore import (
    RestoreRejected,
    locked_target,
    requiring_auth,
    restore_buckets,
)
from petcd.server.offline.revision_bump import BUMPED_MAX
from petcd.storage.backup.names import format_time
from petcd.storage.backup.planning import Target
from petcd.storage.backup.replay import State, open_state
from petcd.storage.directory_lock import DirectoryLock
from petcd.storage.errors import DataDirLocked, StorageError
from petcd.storage.snapshots.file import save_buckets
from petcd.tools.cluster_files.installed import InstalledMember, give_tree, make_owned
from petcd.tools.special_files import is_stream

# By default, the store continues at a multiple of this step that is more than one step above the
# backup's highest revision. Rounding gives members the same revision while the backup still grows.
BUMP_STEP: Final = 1_000_000_000
_DESTINATIONS: Final = ("data-dir", "snapshot", "prefix")


def run(session: Session) -> None:
    flags, console = session.flags, session.console
    target = _target_of(flags)
    installed = _use_installed_member(session)
    directory = directory_of(session)
    _check_flags(flags)
    with (
        reported_errors(),
        explained_choices(session),
        _rejections(),
        closing(Bar(unit=BYTES)) as progress,
        _destination(session, installed) as lock,
    ):
        keys, scratch = keys_of(session), scratch_of(session)
        with open_state(directory, target, keys, scratch, progress.show) as state:
            progress.close()
            if target.time_ms is not None:
                console.line(f"Requested time: {format_time(target.time_ms)}")
            console.line(
                f"Restoring revision {state.revision} of timeline {state.timeline}, "
                f"recorded at {format_time(state.time_ms)}"
            )
            _print_warnings(session, state)
            if "prefix" in flags.given:
                undo.run_undo(session, state, lambda: _finish_reading(session, state, progress))
                return
            _check_users(flags, state)
            bumped = _bumped_revision(flags, state)
            state.record_origin()
            _write(flags, lock, state, bumped)
            _finish_reading(session, state, progress)
            _print_result(session, target, state, bumped)
    if installed:
        console.line("Next, run `systemctl start etcd` on this host, and then on the other hosts.")


def _use_installed_member(session: Session) -> InstalledMember | None:
    """Fill in the missing arguments from this host's member. Return it if it is the destination."""
    flags = session.flags
    destinations = flags.given & set(_DESTINATIONS)
    member = None
    if not session.args or not destinations:
        member = find_member()
    elif flags.string("data-dir"):
        with suppress(CommandError):
            member = find_member()
    if member is None:
        return None
    path = flags.string("data-dir") if destinations else member.data_dir
    if path and not flags.given & {"name", "initial-advertise-peer-urls", "initial-cluster"}:
        name, urls = member.config.name, member.config.initial_advertise_peer_urls
        _default(flags, "name", name)
        _default(flags, "initial-advertise-peer-urls", ",".join(urls))
        _default(flags, "initial-cluster", ",".join(f"{name}={url}" for url in urls))
        _default(flags, "initial-cluster-token", secrets.token_hex(16))
    if not path or os.path.realpath(path) != os.path.realpath(member.data_dir):
        if not session.args:
            use_installed_backup(session, member)
        return None
    check_data_volumes(member)
    _default(flags, "wal-dir", member.wal_dir)
    flags.set(flags.flags["data-dir"], member.data_dir)
    has_own_paths = bool(flags.given & {"key-file", "scratch-dir"})
    if use_installed_backup(session, member) and not has_own_paths:
        with reported_errors():
            _make_data_dir(member)
        become_owner(member)
    return member


def _default(flags: FlagSet, name: str, text: str) -> None:
    if text and name not in flags.given:
        flags.set(flags.flags[name], text)


def _make_data_dir(member: InstalledMember) -> None:
    if not os.geteuid():
        for path in filter(None, (os.path.dirname(member.data_dir), *member[1:])):
            make_owned(path, owner_of(member))


def _target_of(flags: FlagSet) -> Target:
    if len(given := sorted(flags.given & {"to-revision", "to-time", "to-index"})) > 1:
        raise UsageError(f"pass either --{given[0]} or --{given[1]}, not both")
    if "to-revision" in flags.given and not flags.integer("to-revision"):
        raise UsageError("--to-revision must be at least 1; omit it to restore the latest state")
    time_ms = None
    if "to-time" in flags.given:
        time_ms = parse_time(flags.string("to-time"), time.time_ns() // 1_000_000)
    revision = flags.integer("to-revision")
    index = flags.integer("to-index") if "to-index" in flags.given else None
    return Target(
        revision=revision, time_ms=time_ms, index=index, timeline=flags.string("timeline")
    )


def _check_flags(flags: FlagSet) -> None:
    given = [name for name in _DESTINATIONS if name in flags.given]
    if len(given) != 1 or not (flags.string(given[0]) or given == ["prefix"]):
        raise UsageError(f"pass exactly one of {', '.join(f'--{name}' for name in _DESTINATIONS)}")
    for flag in CLUSTER_FLAGS:
        if flag.name in flags.given and given != ["data-dir"]:
            raise UsageError(f"--{flag.name} applies only with --data-dir")
    for name in ("endpoints", *(flag.name for flag in undo.FLAGS)):
        if name in flags.given and given != ["prefix"]:
            raise UsageError(f"--{name} applies only with --prefix")
    if given == ["prefix"] and flags.given & {"bump-revision", "mark-compacted"}:
        raise UsageError("--bump-revision and --mark-compacted do not apply with --prefix")
    is_bumped = "bump-revision" not in flags.given or flags.integer("bump-revision") > 0
    if "mark-compacted" in flags.given and flags.boolean("mark-compacted") != is_bumped:
        raise UsageError(
            "a restore marks the old revisions as compacted exactly if it bumps the revision; omit "
            "--mark-compacted, and pass --bump-revision 0 to do neither"
        )


@contextmanager
def _destination(
    session: Session, installed: InstalledMember | None
) -> Iterator[DirectoryLock | None]:
    """Check the destination before the backup is read, and yield the lock of a --data-dir."""
    flags = session.flags
    if installed:
        with _installed_target(flags, installed) as lock:
            yield lock
        return
    if flags.string("data-dir"):
        with locked_target(restored_config(flags)) as lock:
            yield lock
        return
    if "prefix" in flags.given:
        session.log_in()
    elif path := flags.string("snapshot"):
        if os.path.lexists(path) or is_stream(path):
            raise CommandError(ERROR, f"--snapshot {path} already exists; name a new file")
        if not os.path.isdir(os.path.dirname(path) or "."):
            raise CommandError(ERROR, f"the directory of --snapshot {path} does not exist")
    yield None


@contextmanager
def _installed_target(flags: FlagSet, member: InstalledMember) -> Iterator[DirectoryLock]:
    """Lock the installed member's directories, and give the restored files to its user."""
    owner = owner_of(member)
    _make_data_dir(member)
    with ExitStack() as stack:
        try:
            lock = stack.enter_context(locked_target(restored_config(flags)))
        except (RestoreRejected, DataDirLocked) as error:
            advice = "run `systemctl stop etcd && etcdutl set-aside` on every host first"
            raise CommandError(ERROR, f"{error}; to replace the cluster, {advice}") from None
        yield lock
        for path in filter(None, member[1:]) if not os.geteuid() else ():
            give_tree(path, owner)


def _check_users(flags: FlagSet, state: State) -> None:
    if (nearest := state.nearest_exact) and not flags.boolean("allow-stale-users"):
        raise CommandError(
            ERROR,
            f"the backup lacks the users and roles of revision {state.revision}, and its earlier "
            f"ones may protect the keys less; restore revision {nearest.revision} with its own "
            f"users by passing --to-index {nearest.index} instead, or accept the earlier users, "
            "roles and authentication setting with --allow-stale-users",
        )


def _bumped_revision(flags: FlagSet, state: State) -> int:
    """Return the revision at which the restored store continues, or 0 without a bump."""
    bumped = (state.highest_revision // BUMP_STEP + 2) * BUMP_STEP
    if "bump-revision" in flags.given:
        bump = flags.integer("bump-revision")
        bumped = state.revision + bump if bump else 0
    if bumped > BUMPED_MAX:
        text = f"the bumped revision {bumped} exceeds {BUMPED_MAX}; pass a smaller --bump-revision"
        raise CommandError(ERROR, text)
    if 0 < bumped <= state.highest_revision:
        state.warnings.append(
            f"the backup has revisions up to {state.highest_revision}, which the restored cluster "
            "will reuse for different data; omit --bump-revision to avoid that"
        )
    return bumped


def _write(flags: FlagSet, lock: DirectoryLock | None, state: State, bumped: int) -> None:
    buckets = state.buckets(bumped=bumped)
    if lock is None:
        save_buckets(buckets, flags.string("snapshot"), replace=False)
        return
    if flags.boolean("require-auth"):
        buckets = requiring_auth(buckets)
    restore_buckets(lock, buckets, restored_config(flags), binds_state=True)


def _finish_reading(session: Session, state: State, progress: Bar) -> None:
    progress.close()
    _print_warnings(session, state)


def _print_warnings(session: Session, state: State) -> None:
    session.console.flush()
    while state.warnings:
        session.console.error_line(f"Warning: {state.warnings.pop(0)}")


def _print_result(session: Session, target: Target, state: State, bumped: int) -> None:
    flags, line = session.flags, session.console.line
    where = flags.string("data-dir") or flags.string("snapshot")
    if bumped:
        line(f"Restored to {where} at revision {bumped}; earlier revisions are marked as compacted")
    else:
        line(f"Restored to {where} at revision {state.revision}")
    if len({one.partition("=")[0] for one in flags.string("initial-cluster").split(",")}) > 1:
        point = f"revision {state.revision}" if target.revision else f"index {state.index}"
        line(
            "Restore the other members from the same backup with: "
            f"--timeline {state.timeline} --to-{point} "
            f"--bump-revision {bumped and bumped - state.revision}"
        )


@contextmanager
def _rejections() -> Iterator[None]:
    try:
        yield
    except (ConfigError, RestoreRejected, StorageError) as error:
        raise CommandError(ERROR, str(error)) from None


RESTORE = Command(
    "restore [directory]",
    run,
    """
Restores keys, leases, users and v2 data as of a revision or time, by default the latest state. If
the timeline or the moment is doubtful, the command lists the candidates and changes nothing.

On a host with an installed member, the defaults are that member's backup, key, data directory,
name, peer URL and user. The member then starts as a new cluster, which the other members join.

--data-dir creates the data directory for one member of a new cluster, with the cluster flags of
`etcdutl snapshot restore`. --snapshot writes a snapshot file that both petcd and etcd can restore.

The restored store continues at a revision far above all revisions in the backup, and the earlier
revisions are marked as compacted. Clients that cache by revision, such as Kubernetes, then reload
their data. --bump-revision 0 preserves the revision and the history instead.

--prefix undoes changes in the running cluster at --endpoints: the command shows how the keys with
that prefix differ, asks for confirmation, and writes the old values as new revisions. It skips keys
that change in the meantime, and keys whose lease has expired.""",
    (
        ("% backup restore", "restore this host's stopped member from its own backup"),
        ("% backup restore /var/backups/etcd --data-dir new.etcd", "restore the latest state"),
        (
            '% backup restore /var/backups/etcd --to-time "10m ago" --data-dir new.etcd',
            "restore the state of ten minutes ago",
        ),
        (
            "% backup restore /var/backups/etcd --to-revision 1234 --snapshot restored.db",
            "write a snapshot file of revision 1234",
        ),
        (
            '% backup restore /var/backups/etcd --to-time "10m ago" --prefix /app/',
            "undo the last ten minutes under /app/ in the running cluster",
        ),
    ),
    (
        Flag("to-revision", UINT, 0, "revision to restore (default: the latest)", guard=None),
        Flag(
            "to-time",
            STRING,
            "",
            'time to restore: RFC 3339, local time, or like "10m ago"',
            guard=None,
        ),
        Flag("to-index", UINT, 0, "exact state to restore, as printed by this command", guard=None),
        Flag(
            "allow-stale-users",
            BOOL,
            False,
            "restore a revision whose users are not known",
            guard=None,
        ),
        Flag("timeline", STRING, "", "timeline to restore, if several qualify", guard=None),
        Flag(
            "snapshot",
            STRING,
            "",
            "snapshot file to create instead of a data directory",
            guard=None,
        ),
        Flag(
            "bump-revision",
            UINT,
            0,
            "amount to add to the revision, 0 for none (default: auto)",
            guard=None,
        ),
        Flag(
            "mark-compacted", BOOL, False, "no effect; a bump always implies this flag", guard=None
        ),
        *CLUSTER_FLAGS,
        *undo.FLAGS,
        KEY_FILE,
        SCRATCH_DIR,
    ),
)
