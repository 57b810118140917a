"""`etcdutl migrate`. petcd has only one storage format, so this command converts nothing and only
validates the target version."""

from __future__ import annotations

import os
import re

from petcd.cli.commands import Command
from petcd.cli.ctl.exits import BAD_ARGUMENTS, ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.flags import BOOL, STRING, Flag
from petcd.cli.utl.snapshot import need_data_dir
from petcd.go_text.quoting import quote
from petcd.storage.datadir import has_etcd_database

CALLER = "utl/migrate.py"
FORMAT = "3.5"


def run(session: Session) -> None:
    data_dir, target = need_data_dir(session), session.flags.string("target-version")
    if not target:
        raise CommandError(ERROR, 'required flag(s) "target-version" not set')
    if not re.fullmatch(r"\d+\.\d+", target):
        text = f'wrong target version format, expected "X.Y", got {quote(target)}'
        raise CommandError(BAD_ARGUMENTS, text)
    if tuple(map(int, target.split("."))) < (3, 5):
        text = f'target version {quote(target)} not supported. Minimal "3.5"'
        raise CommandError(BAD_ARGUMENTS, text)
    member = os.path.join(data_dir, "member")
    if not os.path.isdir(member):
        raise CommandError(ERROR, f"no member data found in {data_dir}")
    if has_etcd_database(member):
        raise CommandError(
            ERROR,
            f"{data_dir} is an etcd data directory. Migrate it with etcd's own etcdutl, or "
            "convert it for petcd with `etcdutl take-over`",
        )
    if target != FORMAT:
        raise CommandError(
            ERROR,
            f"petcd supports only storage version {FORMAT}. To move to etcd {target}, run "
            f"`etcdutl snapshot save FILE --data-dir {data_dir}`, then restore FILE with "
            "that etcd version",
        )
    session.log()("info", CALLER, "storage version up-to-date", {"storage-version": FORMAT})


MIGRATE = Command(
    "migrate --data-dir <directory> --target-version <X.Y>",
    run,
    """
A petcd data directory always has storage version 3.5, so this command changes nothing. For any
later target version, it fails and explains how to move the data with a snapshot.""",
    (
        (
            "% migrate --data-dir default.etcd --target-version 3.5",
            "confirm that no migration is needed",
        ),
    ),
    (
        Flag("data-dir", STRING, "", "data directory of a stopped member (required)"),
        Flag("target-version", STRING, "", "etcd version to migrate to, such as 3.5 (required)"),
        Flag("force", BOOL, False, "no effect; accepted for compatibility"),
    ),
)
