"""`etcdutl migrate`. petcd's storage version follows the cluster version, so this command converts
nothing. It compares the target version with the storage version of a data directory."""

import os
import re
from contextlib import closing, suppress

from petcd.base.go_text.quoting import quote
from petcd.cli.ctl.exits import BAD_ARGUMENTS, ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, STRING, Flag
from petcd.cli.utl.lock_wait import when_unlocked
from petcd.cli.utl.snapshot import need_data_dir
from petcd.core.cluster.versions import OLDEST, RELEASES, Minor, load_storage_version, major_minor
from petcd.server.offline.replay import apply_log, wal_dir_of
from petcd.server.start.opening import DataUnusable
from petcd.storage.datadir import has_etcd_database, stopped_member
from petcd.storage.errors import NoMemberData, StorageError, WalNotFound
from petcd.storage.lmdb.backend import LmdbBackend

CALLER = "utl/migrate.py"


def run(session: Session) -> None:
    data_dir, target = need_data_dir(session), session.flags.string("target-version")
    if not target:
        raise CommandError(ERROR, 'required flag(s) "target-version" not set')
    if not re.fullmatch(r"[0-9]{1,9}\.[0-9]{1,9}", target):
        text = f'wrong target version format, expected "X.Y", got {quote(target)}'
        raise CommandError(BAD_ARGUMENTS, text)
    major, minor = map(int, target.split("."))
    wanted = (major, minor)
    if wanted < OLDEST:
        text = f'target version {quote(target)} not supported. Minimal "3.5"'
        raise CommandError(BAD_ARGUMENTS, text)
    if has_etcd_database(os.path.join(data_dir, "member")):
        raise CommandError(
            ERROR,
            f"{data_dir} is an etcd data directory. Migrate it with etcd's own etcdutl, or "
            "convert it for petcd with `etcdutl take-over`",
        )
    try:
        current = when_unlocked(session, lambda: _storage_version(data_dir))
    except NoMemberData:
        raise CommandError(ERROR, f"no member data found in {data_dir}") from None
    except (DataUnusable, StorageError) as error:
        raise CommandError(ERROR, str(error)) from None
    if wanted != current:
        raise CommandError(
            ERROR,
            f"{data_dir} has storage version {_text(current)}, and petcd's storage version always "
            f"follows the cluster version. {_advice(current, wanted)}To move to etcd, run "
            f"`etcdutl snapshot save FILE --data-dir {data_dir}`, then restore FILE with etcd "
            f"{_text(current)} or later",
        )
    session.log()("info", CALLER, "storage version up-to-date", {"storage-version": _text(current)})


def _storage_version(data_dir: str) -> Minor:
    with stopped_member(data_dir) as directory, closing(LmdbBackend(directory.db_path)) as backend:
        with suppress(WalNotFound):  # This command has no --wal-dir, as in etcd.
            apply_log(backend, wal_dir_of(directory))
        return major_minor(load_storage_version(backend)) or OLDEST


def _advice(current: Minor, wanted: Minor) -> str:
    if wanted < current:
        previous = _text((current[0], current[1] - 1))
        return f"To lower it, start the member and run `etcdctl downgrade enable {previous}`. "
    if wanted in RELEASES:
        return f"To raise it, start the member with --etcd-version {_text(wanted)}. "
    return ""


def _text(version: Minor) -> str:
    return f"{version[0]}.{version[1]}"


MIGRATE = Command(
    "migrate --data-dir <directory> --target-version <X.Y>",
    run,
    """
petcd's storage version follows the cluster version, so this command changes nothing. If the
target version differs from the data directory's, the command fails and explains what to do.""",
    (
        (
            "% migrate --data-dir default.etcd --target-version 3.5",
            "confirm that no migration is needed",
        ),
    ),
    (
        Flag("data-dir", STRING, "", "data directory of a stopped member (required)", guard=None),
        Flag(
            "target-version",
            STRING,
            "",
            "etcd version to migrate to, such as 3.5 (required)",
            guard=None,
        ),
        Flag("force", BOOL, False, "no effect; accepted for compatibility", guard=None),
    ),
)
