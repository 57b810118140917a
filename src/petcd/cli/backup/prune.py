"""`petcd backup prune`: applies the retention rule to a directory that no writer maintains."""

from petcd.cli.backup.arguments import (
    KEY_FILE,
    as_owner_of_backup,
    directory_of,
    explained_choices,
    keys_of,
    period_s,
    reported_errors,
)
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command, UsageError
from petcd.cli.framework.flags import BOOL, STRING, UINT, Flag
from petcd.storage.backup.ancestry import choose_lineage
from petcd.storage.backup.planning import Target
from petcd.storage.backup.replay import check_restorable
from petcd.storage.backup.retention import expire


def run(session: Session) -> None:
    directory, flags = directory_of(session), session.flags
    if "retention" not in flags.given:
        raise UsageError("pass the period to keep restorable, such as --retention 30d")
    if "timeline" in flags.given and not flags.string("timeline"):
        raise UsageError("--timeline is empty; name a timeline, or omit the flag to prune them all")
    age_ms, count = int(period_s(flags, "retention") * 1000), flags.integer("retention-count")
    dry_run = flags.boolean("dry-run")
    with reported_errors(), explained_choices(session):
        keys = keys_of(session)
        directory = as_owner_of_backup(directory)
        lineage = choose_lineage(directory, keys, flags.string("timeline"))
        # An incomplete or damaged copy may still need its old files.
        for branch in lineage:
            check_restorable(directory, Target(timeline=branch.label), keys)
        for branch in lineage:
            paths = expire(branch, keys, age_ms=age_ms, count=count, dry_run=dry_run)
            verb = "would remove" if dry_run else "removed"
            files = f"{len(paths)} of {len(branch.files)} files"
            session.console.line(f"Timeline {branch.label}: {verb} {files}")


PRUNE = Command(
    "prune <directory>",
    run,
    """
Removes old files from a copy of a backup, and from the timelines of earlier clusters. The period
counts back from the end of each timeline, whose last state is never removed.

The command removes nothing if a last state cannot be restored, or if the directory has unrelated
histories and --timeline selects none.""",
    (
        ("% backup prune /srv/copy --retention 30d --dry-run", "count the files to remove"),
        ("% backup prune /srv/copy --retention 30d", "keep 30 days restorable"),
    ),
    (
        Flag(
            "retention",
            STRING,
            "",
            "keep every state of this period restorable, such as 30d",
            guard=None,
        ),
        Flag(
            "retention-count", UINT, 2, "keep at least this many snapshots, however old", guard=None
        ),
        Flag("timeline", STRING, "", "prune only this timeline", guard=None),
        Flag("dry-run", BOOL, False, "only count the files to remove", guard=None),
        KEY_FILE,
        Flag("scratch-dir", STRING, "", "ignored; no temporary files are needed", guard=None),
    ),
)
