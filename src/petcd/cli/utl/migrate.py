"""`etcdutl migrate`. petcd has one storage format, so this command only checks the target."""

from __future__ import annotations

import os
import re

from petcd.cli.commands import Command
from petcd.cli.ctl.exits import BAD_ARGUMENTS, ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.flags import BOOL, STRING, Flag
from petcd.cli.utl.snapshot import need_data_dir
from petcd.go_text.quoting import quote
from petcd.storage.datadir import is_etcds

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
        raise CommandError(ERROR, f"no member's data in {data_dir}")
    if is_etcds(member):
        raise CommandError(
            ERROR,
            f"{data_dir} is of an etcd server: its own etcdutl migrates it, and "
            "`etcdutl take-over` makes it one of petcd",
        )
    if target != FORMAT:
        raise CommandError(
            ERROR,
            f"petcd's data has the format of etcd {FORMAT} only; for etcd {target}: "
            f"`etcdutl snapshot save FILE --data-dir {data_dir}`, and restore it there",
        )
    session.log()("info", CALLER, "storage version up-to-date", {"storage-version": FORMAT})


MIGRATE = Command(
    "migrate --data-dir <directory> --target-version <X.Y>",
    run,
    """
petcd's directories always have the format of etcd 3.5; for others this says what leads there.""",
    (("% migrate --data-dir default.etcd --target-version 3.5", "nothing is to be done"),),
    (
        Flag("data-dir", STRING, "", "the directory of a stopped member"),
        Flag("target-version", STRING, "", "the etcd that shall use it, such as 3.5"),
        Flag("force", BOOL, False, "changes nothing: there is nothing to force"),
    ),
)
